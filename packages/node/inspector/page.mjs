/** The inspector's page. It runs in the browser, and only server.mjs serves it. */
import { choice, code, cut, el, note, picture, plot, PLOT_MS, put, size, state, table, time } from "./draw.mjs";
import { poll, renewing, showRoom, sleep } from "./room.mjs";

/** @import { Row } from "./filter.mjs" */

const KEPT_EVENTS = 2000; // for each profile
const SHOWN_EVENTS = 200;
/** @type {Record<string, string>} */
const WAYS = { dht: "DHT", dns: "DNS", pkarr: "pkarr relays", local: "Local network", relay: "Relay", udp: "UDP" };
/** @type {Record<string, string>} */
const FOUND_BY = { ...WAYS, bootstrap: "given address", inbound: "it called us", gossip: "another member" };

const $ = (/** @type {string} */ id) => /** @type {any} */ (document.getElementById(id));
const [choosingProfile, choosingRoom] = [renewing(), renewing()];
/** @type {Map<string, Row[]>} the latest events of each profile, oldest first */
const feeds = new Map();
/** @type {Map<string, string>} the names of people and rooms, by id */
const names = new Map();
/** @type {Row[]} */
let profiles = [];
/** @type {Row[]} */
let rooms = [];
/** @type {Row[] | null} the events as they were when the feed was paused */
let paused = null;
let [profile, roomId, roomEvents, isDrawDue] = ["", "", 0, false];

const nameOf = (/** @type {string} */ id) =>
  names.get(id) || profiles.find((one) => one.id === id)?.name || rooms.find((one) => one.topic_id === id)?.name || id.slice(0, 8);
const warn = (/** @type {string} */ text) => put($("notice"), ...(text ? [text] : []));

/** @param {string} name @param {Row} query @param {AbortSignal} [signal] */
async function post(name, query, signal) {
  const headers = { authorization: `Bearer ${location.hash.slice(1)}` };
  const response = await fetch(`/${name}?${new URLSearchParams(query)}`, { method: "POST", headers, signal }).catch(() => null);
  if (!response) throw new Error("Vite does not answer. If you have started it anew, open the address that it has printed.");
  if (!response.ok) throw new Error((await response.json()).error);
  return response;
}

/** @param {string} name @param {Row} query @param {AbortSignal} [signal] @returns {Promise<Row>} */
async function ask(name, query, signal) {
  const answer = await (await post(name, { profile, room: roomId, ...query }, signal)).json();
  signal?.throwIfAborted();
  return answer;
}

/** @param {string} name */
function chooseProfile(name) {
  const signal = choosingProfile();
  /** @type {Row[]} */
  let samples = [];
  [profile, rooms, paused] = [name, [], null];
  chooseRoom("");
  drawProfiles();
  async function work() {
    const overview = await ask("overview", {}, signal);
    samples = [...samples.filter(({ at }) => at > Date.now() - PLOT_MS), { ...overview.traffic, at: Date.now() }];
    drawOverview(overview, samples);
  }
  if (name) void poll(signal, work, warn);
}

/** @param {string} id */
function chooseRoom(id) {
  const signal = choosingRoom();
  roomId = id;
  drawRooms();
  const room = () => rooms.find((one) => one.topic_id === id) ?? {};
  const stamp = () => `${roomEvents} ${room().messages_in} ${room().messages_out} ${names.size}`;
  if (id) showRoom($("room"), { ask, room, stamp, names, nameOf }, signal);
  else put($("room"), note("The app has joined no room yet."));
}

function drawProfiles() {
  put($("profiles"), ...profiles.map(({ name }) => choice(name, name, name === profile, chooseProfile)));
  Object(document.querySelector("main")).hidden = $("offline").disabled = !profile;
  if (!profile) put($("node"));
  if (!profile) warn("No profile is running. Open your app in a browser tab, and it shows here.");
  drawEvents();
}

function drawRooms() {
  put($("rooms"), ...rooms.map(({ topic_id }) => choice(nameOf(topic_id), topic_id, topic_id === roomId, chooseRoom)));
}

/** @param {Row} overview @param {Row[]} samples */
function drawOverview(overview, samples) {
  const { peers, traffic } = overview;
  rooms = overview.rooms.rows;
  warn(overview.rooms.isCut ? `Only the first ${rooms.length} rooms are shown.` : "");
  put($("node"), state(overview.online), " · ", el("code", { title: overview.endpoint_id }, overview.endpoint_id.slice(0, 8)), ` · ${overview.version}`);
  if (!$("offline").disabled) $("offline").checked = overview.working_offline;
  put($("picture"), ...picture(overview, nameOf));
  const lines = peers.rows.map((/** @type {Row} */ one) => [
    el("span", { title: one.endpoint_id }, nameOf(one.endpoint_id)),
    state(one.state),
    one.path === "relay" ? "relayed" : code(one.address ?? one.last_error ?? ""),
    one.rtt_ms === undefined ? "" : `${one.rtt_ms} ms`,
    one.found_by.map((/** @type {string} */ way) => FOUND_BY[way] ?? way).join(", "),
  ]);
  put($("peers"), table(["Peer", "State", "Path", "Round trip", "Found by"], lines, "No peer is known yet."), cut(peers));
  const ways = overview.ways.map((/** @type {Row} */ one) => [WAYS[one.way], state(one.state), one.queries, [one.detail, one.last_error].filter(Boolean).join(": ")]);
  put($("ways"), table(["Way", "State", "Queries", "Detail"], ways, ""));
  put($("rates"), el("span", { className: "accent" }, `↓ ${size(traffic.down_bytes_per_s)}/s in`), " · ", el("span", { className: "good" }, `↑ ${size(traffic.up_bytes_per_s)}/s out`));
  put($("traffic"), plot(samples));
  drawEvents(); // They may name a room that was unknown when they came.
  if (rooms.some((one) => one.topic_id === roomId)) drawRooms();
  else chooseRoom(rooms[0]?.topic_id ?? "");
}

/** @param {Row} event */
function describe({ type: _type, ts_ms: _time, ...fields }) {
  const word = (/** @type {any} */ value) => (typeof value !== "string" ? JSON.stringify(value) : /^[0-9a-f]{64}$/.test(value) ? nameOf(value) : value);
  const shown = Object.entries(fields).filter(([name, value]) => value !== false || name === "ok");
  return shown.map(([name, value]) => `${name.replace(/_id$/, "")}: ${word(value)}`).join(" · ");
}

function drawEvents() {
  isDrawDue = false;
  /** @type {string[]} */
  const words = $("filter").value.toLowerCase().split(/\s+/).filter((/** @type {string} */ word) => word && word !== "-");
  const kept = paused ?? feeds.get(profile) ?? [];
  const matches = kept.filter((event) => {
    const text = words.length > 0 ? `${event.type} ${describe(event)}`.toLowerCase() : "";
    return words.every((word) => (word.startsWith("-") ? !text.includes(word.slice(1)) : text.includes(word)));
  });
  const lines = matches.slice(-SHOWN_EVENTS).reverse().map((event) => [time(event.ts_ms), el("code", { className: event.type === "lagged" ? "warn" : "accent" }, event.type), describe(event)]);
  put($("events"), table(["Time", "Event", "Details"], lines, words.length > 0 ? "No event matches." : "No events since this page was opened."));
  const limit = matches.length > lines.length || kept.length >= KEPT_EVENTS ? `Showing ${lines.length} of the latest ${kept.length} events.` : "";
  $("feed-note").textContent = profiles.find(({ name }) => name === profile)?.failure ?? limit;
  $("pause").textContent = paused ? "Resume" : "Pause";
}

/** @param {Row} told a line of the server's stream */
function hear(told) {
  if (told.profiles) {
    profiles = told.profiles;
    if (!profiles.some(({ name }) => name === profile)) chooseProfile(profiles[0]?.name ?? "");
    return drawProfiles();
  }
  const feed = feeds.get(told.profile) ?? [];
  feeds.set(told.profile, feed);
  if (feed.push(told.event) > KEPT_EVENTS) feed.shift();
  if (told.profile !== profile) return;
  if (told.event.topic_id === roomId || told.event.type === "lagged") roomEvents += 1;
  if (!isDrawDue && !paused) setTimeout(drawEvents, 250);
  isDrawDue ||= !paused;
}

async function listen() {
  const reader = Object((await post("events", {})).body).pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", read; !(read = await reader.read()).done; ) {
    const lines = (rest + read.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) hear(JSON.parse(line));
  }
}

$("filter").oninput = drawEvents;
$("pause").onclick = () => {
  paused = paused ? null : [...(feeds.get(profile) ?? [])];
  drawEvents();
};
$("offline").onchange = async () => {
  $("offline").disabled = true;
  await ask("offline", { offline: $("offline").checked }).catch((error) => alert(error.message));
  $("offline").disabled = false;
};
for (;;) {
  await listen().catch((error) => warn(error.message));
  await sleep(2000);
}
