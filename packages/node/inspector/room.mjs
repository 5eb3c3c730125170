/** The inspector's view of one room. */
import { choice, code, cut, el, note, put, size, state, table, time } from "./draw.mjs";

/** @import { Row } from "./filter.mjs" */
/**
 * `stamp` changes with the room's events and counters.
 * @typedef {{ ask(name: string, query: Row, signal: AbortSignal): Promise<Row>, room(): Row, stamp(): string, names: Map<string, string>, nameOf(id: string): string }} Page
 * @typedef {(page: Page, signal: AbortSignal) => Node[]} Tab
 */

export const sleep = (/** @type {number} */ ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Repeats `work` whenever `stamp` has changed. It rests five times as long as it has worked, to leave the sidecar to the app.
 * @param {AbortSignal} signal @param {() => Promise<void>} work @param {(message: string) => void} fail @param {() => unknown} stamp
 */
export async function poll(signal, work, fail, stamp = Math.random) {
  for (let done; !signal.aborted; ) {
    const [begin, now] = [performance.now(), stamp()];
    try {
      if (now !== done) await work();
      done = now;
    } catch (error) {
      if (!signal.aborted) fail(Object(error).message);
    }
    await sleep(Math.min(15_000, Math.max(1000, 5 * (performance.now() - begin))));
  }
}

/** Returns a function that aborts the signal which it has returned before. @param {AbortSignal} [outer] */
export function renewing(outer) {
  let latest = new AbortController();
  outer?.addEventListener("abort", () => latest.abort());
  return () => {
    latest.abort();
    latest = new AbortController();
    return latest.signal;
  };
}

const failIn = (/** @type {Element} */ parent) => (/** @type {string} */ message) => put(parent, el("p", { className: "bad" }, message));
const scroll = () => el("div", { className: "scroll" });
const bar = (/** @type {Node[]} */ ...children) => el("div", { className: "bar" }, ...children);

/** Draws a group's rulings and requests to join. @param {Row} found */
function moderation({ admins_only, awaits_approval, request, join_requests, join_requests_full, hidden }) {
  const requests = join_requests.map((/** @type {Row} */ one) => [code(one.endpoint_id.slice(0, 8)), code(one.greeting)]);
  const persons = hidden.map((/** @type {string} */ person) => [code(person.slice(0, 8))]);
  return [
    admins_only && note("Only admins can post."),
    awaits_approval && note(`This device waits for an admin's approval. Its request: ${request}.`),
    requests.length > 0 && table(["Asks to join", "Greeting"], requests, ""),
    join_requests_full && note("The list of requests is full, so further ones are turned away."),
    persons.length > 0 && table(["Persons whose messages are hidden"], persons, ""),
  ].filter(Boolean);
}

/** @type {Record<string, Tab>} */
const TABS = {
  Messages({ ask, room, stamp: heard, nameOf }, signal) {
    if (!room().hasHistory) return [note("This room stores no messages. New ones show under Events.")];
    // A message that is written while alone causes no event and moves no counter, so only the history tells of it.
    let newest = "";
    const stamp = () => `${heard()} ${newest}`;
    async function look() {
      newest = (await ask("messages", {}, signal)).rows.map((/** @type {Row} */ one) => one.message_id).join();
    }
    void poll(signal, look, () => {}); // The list shows the error.
    /** @type {string[]} the cursors of the pages that were turned */
    const turned = [];
    const [list, total, reading, counting] = [scroll(), el("span", { id: "count", className: "faint" }), renewing(signal), renewing(signal)];
    const input = el("input", { type: "search", placeholder: "Search messages", ariaLabel: "Search messages", oninput: search });
    const newer = el("button", { onclick: () => turned.pop() && read() }, "Newer");
    const older = el("button", { onclick: () => turned.push(older.value) && read() }, "Older");
    function read() {
      const [own, query] = [reading(), { search: input.value.trim(), before: turned.at(-1) ?? "" }];
      Object.assign(list, { scrollTop: 0 });
      [newer.disabled, older.disabled] = [turned.length === 0, true];
      const work = async () => {
        const { rows, before } = await ask("messages", query, own);
        const lines = rows.map((/** @type {Row} */ one) => [time(one.author_time_ms), nameOf(one.author), code(one.text)]);
        put(list, table(["Time", "From", "Message"], lines, query.search ? "No message matches." : "No messages yet."));
        Object.assign(older, { value: before, disabled: !before });
      };
      void poll(own, work, failIn(list), stamp);
    }
    function search() {
      const [own, query] = [counting(), { search: input.value.trim() }];
      turned.length = 0;
      put(total);
      read();
      const work = async () => put(total, `${(await ask("count", query, own)).count.toLocaleString("en")} ${query.search ? "found" : "stored"}`);
      void poll(own, work, () => put(total), stamp);
    }
    search();
    return [bar(input, total, newer, older), list];
  },

  People({ ask, nameOf }, signal) {
    const list = scroll();
    async function work() {
      const found = await ask("people", {}, signal);
      const present = new Map(found.rows.map((/** @type {Row} */ one) => [one.endpoint_id, one.state]));
      const paths = new Map(found.rows.map((/** @type {Row} */ one) => [one.endpoint_id, one.path]));
      const roles = new Map(found.people.flatMap((/** @type {Row} */ one) => one.devices.map((/** @type {string} */ id) => [id, one.read_only ? `${one.role}, read-only` : one.role])));
      const lines = [...new Set([...roles.keys(), ...present.keys()])].map((id) => {
        return [nameOf(id), code(id.slice(0, 8)), roles.get(id), state(present.has(id) ? "online" : "away"), code(JSON.stringify(present.get(id)) ?? ""), paths.get(id)];
      });
      put(list, table(["Name", "Device", "Role", "State", "Presence", "Path"], lines, "This room has no presence, so it does not know its people."), cut(found), ...moderation(found));
    }
    void poll(signal, work, failIn(list));
    return [list];
  },

  State({ ask, room, nameOf }, signal) {
    if (!room().hasState) return [note("This room has no shared state.")];
    const [list, reading] = [scroll(), renewing(signal)];
    const input = el("input", { type: "search", placeholder: "Keys that begin with", ariaLabel: "Keys that begin with", oninput: read });
    function read() {
      const own = reading();
      const work = async () => {
        const found = await ask("state", { prefix: input.value }, own);
        const lines = found.rows.map((/** @type {Row} */ one) => [el("code", { title: one.key }, one.key), time(one.time_ms), nameOf(one.author), code(one.value)]);
        put(list, cut(found), table(["Key", "Time", "From", "Value"], lines, "No keys."));
      };
      void poll(own, work, failIn(list));
    }
    read();
    return [bar(input), list];
  },

  Files({ ask }, signal) {
    const list = scroll();
    async function work() {
      const found = await ask("files", {}, signal);
      const kindOf = (/** @type {Row} */ one) => [one.files === undefined ? "file" : `folder of ${one.files}`, one.public && "public", one.cache && "cached"].filter(Boolean).join(", ");
      const lines = found.rows.map((/** @type {Row} */ one) => [el("code", { title: one.hash }, one.hash.slice(0, 16)), size(one.size), state(one.state), kindOf(one)]);
      put(list, cut(found), table(["Hash", "Size", "State", "Kind"], lines, "This device holds no file of the room."));
    }
    void poll(signal, work, failIn(list));
    return [list];
  },

  Diagnose({ ask }, signal) {
    const list = el("div", { className: "scroll" }, note("Asking the room's members. This can take some seconds."));
    function show(/** @type {Row} */ { findings, searches }) {
      const causes = findings.map((/** @type {Row} */ one) => [code(one.code), `${one.message} ${one.remedy}`]);
      const ways = searches.map((/** @type {Row} */ one) => [one.way, one.lookups, one.found, one.resting ? "resting" : one.announced ? "yes" : "no"]);
      put(list, table(["Finding", "Cause and remedy"], causes, "No findings: the room is healthy."), table(["Search by", "Look-ups", "Found", "Announced"], ways, ""));
    }
    ask("diagnose", {}, signal).then(show, (error) => failIn(list)(error.message)); // Only once for a click, as it dials peers.
    return [list];
  },
};

/** Shows a room in `parent` until `signal` is aborted. @param {Element} parent @param {Page} page @param {AbortSignal} signal */
export function showRoom(parent, page, signal) {
  const [about, tabs, body, opening] = [note(""), el("nav", { ariaLabel: "Views of the room" }), el("div", {}), renewing(signal)];
  function open(/** @type {string} */ chosen) {
    put(tabs, ...Object.keys(TABS).map((name) => choice(name, name, name === chosen, open)));
    body.replaceChildren(...TABS[chosen](page, opening()));
  }
  async function learn() {
    const room = page.room();
    const facts = [room.standing ? `group, ${room.standing}` : room.access, `neighbours: ${room.neighbors.length}`, `${room.messages_in} in, ${room.messages_out} out`];
    put(about, state(room.state), ` · ${facts.join(" · ")}`, room.lagged ? el("span", { className: "bad" }, ` · the app has missed ${room.lagged} events`) : "");
    const { rows, people, name } = await page.ask("people", {}, signal);
    if (name) page.names.set(room.topic_id, name);
    for (const one of rows) if (typeof one.state?.name === "string") page.names.set(one.endpoint_id, one.state.name);
    for (const one of people) for (const id of one.name ? one.devices : []) page.names.set(id, one.name);
  }
  void poll(signal, learn, () => {}); // The tab People shows the error.
  parent.replaceChildren(about, tabs, body);
  open("Messages");
}
