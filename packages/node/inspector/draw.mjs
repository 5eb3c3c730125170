/** The inspector's elements, tables and pictures. Strings become text nodes, and never markup. */

/** @import { Row } from "./filter.mjs" */
/** @typedef {Node | string} Child */

export const PLOT_MS = 120_000;
const PICTURED = 10;
/** @type {Record<string, string>} */
const TONES = { ok: "good", online: "good", connected: "good", joined: "good", complete: "good", failed: "bad", blocked: "bad", changed: "bad" };
for (const word of ["degraded", "starting", "connecting", "joining", "isolated", "partial", "offline", "local_only"]) TONES[word] = "warn";

/** @param {string} tag @param {object} properties @param {Child[]} children @returns {any} */
export function el(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

/** @param {string} tag @param {Record<string, string | number>} attributes @param {Child[]} children */
function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/** Leaves `parent` alone if nothing has changed, so that selected text and the focus stay. @param {Element} parent @param {Child[]} children */
export function put(parent, ...children) {
  const fresh = parent.cloneNode();
  Object(fresh).append(...children);
  if (!fresh.isEqualNode(parent)) parent.replaceChildren(...Array.from(fresh.childNodes));
}

export const note = (/** @type {string} */ text) => el("p", { className: "faint" }, text);
export const code = (/** @type {string} */ text) => el("code", {}, text);
export const state = (/** @type {string} */ word) => el("span", { className: `state ${TONES[word] ?? "faint"}` }, word.replace("_", " "));
export const time = (/** @type {number} */ ms) => el("span", { className: "faint", title: new Date(ms).toLocaleString() }, new Date(ms).toTimeString().slice(0, 8));
export const cut = (/** @type {Row} */ list) => (list.isCut ? note(`There are more than these ${list.rows.length}.`) : "");

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(3, Math.floor(Math.log10(bytes || 1) / 3));
  return `${Number((bytes / 1000 ** power).toPrecision(3))} ${["B", "kB", "MB", "GB"][power]}`;
}

/** @param {string} label @param {string} value @param {boolean} isChosen @param {(value: string) => void} choose */
export function choice(label, value, isChosen, choose) {
  return el("button", { value, ariaPressed: String(isChosen), onclick: () => choose(value) }, label);
}

/** @param {string[]} heads @param {Array<Array<Child | number | undefined>>} rows @param {string} ifEmpty */
export function table(heads, rows, ifEmpty) {
  if (rows.length === 0) return note(ifEmpty);
  const line = (/** @type {string} */ tag, /** @type {typeof rows[0]} */ cells) =>
    el("tr", {}, ...cells.map((cell) => el(tag, {}, cell instanceof Node ? cell : String(cell ?? ""))));
  return el("table", {}, el("thead", {}, line("th", heads)), el("tbody", {}, ...rows.map((cells) => line("td", cells))));
}

/**
 * Draws this device, its connections to peers, and the rooms in which each peer is its neighbour.
 * @param {Row} overview @param {(id: string) => string} nameOf
 */
export function picture({ endpoint_id, ...overview }, nameOf) {
  /** @type {Row[][]} */
  const all = [overview.peers.rows.filter((/** @type {Row} */ peer) => peer.state === "connected"), overview.rooms.rows];
  const [peers, rooms] = all.map((rows) => rows.slice(0, PICTURED));
  const height = Math.max(5, peers.length, rooms.length) * 40;
  const yOf = (/** @type {Row[]} */ rows, /** @type {Row} */ row) => ((rows.indexOf(row) + 0.5) * height) / rows.length;
  /** @param {number} x @param {number} y @param {string} id @param {string} tone @param {number} radius */
  function box(x, y, id, tone, radius) {
    const name = [...nameOf(id)];
    const label = svg("text", { x: x + 65, y: y + 4, "text-anchor": "middle" }, name.length > 17 ? `${name.slice(0, 16).join("")}…` : name.join(""));
    return svg("g", { class: tone }, svg("title", {}, id), svg("rect", { x, y: y - 14, width: 130, height: 28, rx: radius }), label);
  }
  const links = peers.flatMap((peer) => {
    const y = yOf(peers, peer);
    const label = `${peer.path === "relay" ? "relayed" : "direct"}${peer.rtt_ms === undefined ? "" : ` · ${peer.rtt_ms} ms`}`;
    const tone = peer.path === "relay" ? "warn relay" : "good";
    const shared = rooms.filter((room) => room.neighbors.includes(peer.endpoint_id)).map((room) => yOf(rooms, room));
    return [
      svg("g", { class: tone }, svg("path", { d: `M131 ${height / 2}C175 ${height / 2} 165 ${y} 210 ${y}H320` }), svg("text", { x: 312, y: y - 6, "text-anchor": "end" }, label)),
      ...shared.map((to) => svg("path", { class: "faint", d: `M450 ${y}C510 ${y} 510 ${to} 569 ${to}` })),
      box(320, y, peer.endpoint_id, "peer", 14),
    ];
  });
  const boxes = rooms.map((room) => box(569, yOf(rooms, room), room.topic_id, TONES[room.state] ?? "faint", 4));
  const alone = peers.length > 0 ? "" : svg("text", { class: "faint", x: 350, y: height / 2 + 4, "text-anchor": "middle" }, "No peer is connected");
  const drawn = svg("svg", { viewBox: `0 0 700 ${height}`, role: "img", "aria-label": "Peers and rooms" }, ...links, ...boxes, alone, box(1, height / 2, endpoint_id, "accent", 14));
  return [drawn, all.some((rows) => rows.length > PICTURED) ? note(`The picture has the first ${PICTURED} peers and rooms.`) : ""];
}

/** Plots bytes per second. A line breaks where the page has not looked. @param {Row[]} samples */
export function plot(samples) {
  const now = samples.at(-1)?.at ?? 0;
  const span = Math.max(20_000, now - samples[0]?.at);
  const most = Math.max(1000, ...samples.flatMap((one) => [one.up_bytes_per_s, one.down_bytes_per_s]));
  /** @param {string} field @param {string} tone */
  function line(field, tone) {
    const steps = samples.map((one, index) => `${one.at - samples[index - 1]?.at < 5000 ? "L" : "M"}${500 - ((now - one.at) / span) * 430} ${72 - (one[field] / most) * 64}`);
    return svg("path", { class: tone, d: steps.join("") });
  }
  const label = (/** @type {number} */ x, /** @type {number} */ y, /** @type {string} */ text, anchor = "end") => svg("text", { class: "faint", x, y, "text-anchor": anchor }, text);
  const labels = [label(62, 12, `${size(most)}/s`), label(62, 76, "0"), label(70, 90, `${Math.round(span / 1000)} s ago`, "start"), label(500, 90, "now")];
  const grid = svg("path", { class: "grid", d: "M70 8H500M70 40H500M70 72H500" });
  return svg("svg", { viewBox: "0 0 500 94", role: "img", "aria-label": "Traffic" }, grid, ...labels, line("down_bytes_per_s", "accent"), line("up_bytes_per_s", "good"));
}
