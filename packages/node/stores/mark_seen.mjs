/** Moves a read mark to the newest row that is on the screen. */
import { ON_INVALID } from "../inside.mjs";
import { checkOptions } from "../options.mjs";
import { FILTERS } from "../queries.mjs";
import { warn, warnOnce } from "../warnings.mjs";
import { patiently } from "./core.mjs";
import { isKept } from "./messages.mjs";

// Ours. A row is seen when half of it shows, or a few lines of a tall one.
const [SEEN_RATIO, SEEN_PX] = [0.5, 100];
const THRESHOLDS = [0, 0.01, 0.05, 0.1, 0.25, SEEN_RATIO];
const NO_ROWS = "useMarkRead and markSeen find no rows: give each the attribute data-message-id";

const isWatched = () => !document.hidden && document.hasFocus();

/** @type {typeof import("../stores.d.mts").markSeen} */
export function markSeen(list, room, messages, mark = "", filters = {}) {
  checkOptions("markSeen", filters, FILTERS);
  const ids = messages.filter(isKept).map(({ id }) => id);
  const rows = /** @type {Element} */ (list).querySelectorAll("[data-message-id]");
  const whose = filters.withPerson ? { withPerson: filters.withPerson } : {};
  const stopping = new AbortController();
  const { signal } = stopping;
  let newestSeen = -1;

  // What was seen is marked even after a stop, so this takes no signal.
  const isAllRead = async () => (await room.unread(mark, filters)) === 0;

  async function move() {
    if (await isAllRead()) return;
    if (newestSeen >= 0) await room.markRead(mark, { ...whose, upTo: ids[newestSeen] });
    if (newestSeen < ids.length - 1 || signal.aborted || (await isAllRead())) return;
    // Messages that the schema leaves out have no row, and would keep the badge on.
    let upTo = "";
    const leftOut = { [ON_INVALID]: (/** @type {{ id: string }} */ { id }) => (upTo ||= id) };
    const rest = await room.history({ folded: true, ...filters, ...leftOut, unread: mark, limit: 1, signal });
    if (rest.messages.length === 0 && upTo && !signal.aborted) await room.markRead(mark, { ...whose, upTo });
  }

  const save = () => patiently(signal, move).catch((error) => signal.aborted || error.kind === "unknown_message" || warn(`messages stay unread: ${error.message}`));
  const observer = new IntersectionObserver(see, { threshold: THRESHOLDS });

  /** @param {IntersectionObserverEntry[]} changes */
  function see(changes) {
    const seen = changes.filter((row) => row.intersectionRatio >= SEEN_RATIO || row.intersectionRect.height >= SEEN_PX);
    const newest = Math.max(...seen.map(({ target }) => ids.indexOf(target.getAttribute("data-message-id") ?? "")));
    if (!isWatched() || newest <= newestSeen) return;
    newestSeen = newest;
    void save();
  }

  function look() {
    observer.disconnect();
    if (!isWatched()) return;
    for (const row of rows) observer.observe(row);
    if (ids.length === 0) void save();
    else if (rows.length === 0) warnOnce(NO_ROWS);
  }

  look();
  document.addEventListener("visibilitychange", look, { signal });
  window.addEventListener("focus", look, { signal });
  return () => {
    see(observer.takeRecords());
    stopping.abort();
    observer.disconnect();
  };
}
