/** What the inspector's server gives away, and that looking changes nothing. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Readable, Writable } from "node:stream";
import { after, test } from "node:test";

import { MAX_PAGES } from "../inspector/server.mjs";
import { CALLS } from "../inspector/calls.mjs";
import { InspectorFeed, MAX_WAITING_BYTES } from "../inspector/feed.mjs";
import { content, mask, MAX_TEXT, shownEvent } from "../inspector/filter.mjs";
import { ask, send, startPlugin, subscriptions, watch } from "../testing/inspected.mjs";
import { until } from "../testing/ports.mjs";

const LIMIT = { timeout: 120_000 };
const READS = ["overview", "people", "messages", "count", "state", "files"];
const { plugin, printed, url, nodeOf, close } = await startPlugin();
after(close);
const [ada, ben] = await Promise.all([nodeOf("ada"), nodeOf("ben")]);
const base64 = (text) => Buffer.from(text).toString("base64");
const watchers = (node, count) => until(async () => (await subscriptions(node))[1] === count);

async function watched(t) {
  const page = await watch(t, url);
  await Promise.all([watchers(ada, 1), watchers(ben, 1)]);
  t.after(() => watchers(ada, 0));
  return page;
}

test("only the terminal has the token, and only the inspector's own page is answered", LIMIT, async () => {
  const { hash, port, hostname } = new URL(url);
  assert.equal(hostname, "127.0.0.1");
  assert.deepEqual(printed.slice(1), [`  ➜  Inspector: ${url}`]);
  const page = await send(url, "/", { method: "GET", origin: null, authorization: null });
  assert.match(page.headers["content-security-policy"], /^default-src 'none'; script-src 'self';/);
  for (const text of [plugin.transform("function createHotContext", "vite/dist/client/client.mjs").code, String(await page.toArray())]) assert.ok(!text.includes(hash.slice(1)));

  const strangers = [
    ...[null, "", "Bearer ", `Bearer ${"0".repeat(32)}`, `Bearer ${hash.slice(1)}0`, `Bearer ${process.env.KUKURI_DEV_KEY}`].map((authorization) => ({ authorization })),
    ...[null, "null", "http://127.0.0.1:5173", `http://localhost:${port}`].map((origin) => ({ origin })),
    { host: `other.invalid:${port}`, origin: `http://other.invalid:${port}` },
    { method: "GET" },
    { method: "OPTIONS" },
  ];
  for (const path of ["/events", "/overview?profile=ada", "/offline?profile=ada&offline=true"]) {
    for (const changes of strangers) assert.equal((await send(url, path, changes)).statusCode, 403, JSON.stringify(changes));
  }
  assert.equal((await send(url, "/vite.mjs", { method: "GET" })).statusCode, 403);
  for (const name of ["call", "constructor", "config.get", "topic.invite"]) assert.equal((await send(url, `/${name}?profile=ada`)).statusCode, 404);
  assert.equal((await ask(url, "overview", { profile: "ada" })).working_offline, false);
});

test("no key, invitation or payload for one peer reaches the page", LIMIT, async (t) => {
  const page = await watched(t);
  const room = await ada.create("Roses", { state: true });
  const invitation = await room.invite();
  const theirs = await ben.join(invitation);
  await ben.call("group.wait", { topic_id: room.id });
  const { person } = await ben.call("group.members", { topic_id: room.id });
  await until(() => room.people.length === 2);
  const { recovery } = await ada.call("group.export", { topic_id: room.id });
  const file = await room.sharePrivate(person, Buffer.from("a diary"));
  const wrapped = invitation.toUpperCase().replace(/.{30}/g, "$&\n> ");
  const cutTicket = file.ticket.slice(0, 100); // The sidecar refuses to send a whole one to everybody.
  const pasted = [invitation, { text: `come: ${wrapped}` }, invitation.slice(20), { [recovery]: 1 }, cutTicket, { password: "SECRET-1" }, "socks5://ada:SECRET-2@127.0.0.1:1"];
  for (const data of [...pasted, Buffer.from(invitation), `${" ".repeat(MAX_TEXT - 35)}${invitation.slice(20)}`]) await room.send(data);
  await room.state.set(invitation.slice(0, 200), { link: `https://example.invalid/#${invitation}` });
  await room.state.set("password", "SECRET-3");
  await room.sendPrivate(person, "SECRET-4");
  const listener = ben.sidecar.subscribe({ types: ["peer.message"] });
  await ben.call("topic.handle", { topic_id: room.id, names: ["ask"], messages: true, signals: true, owner: "test" });
  await until(async () => (await room.signal("SECRET-8", { key: "SECRET-9" }), page.of("topic.signal").length > 0));
  await ada.call("peer.send", { endpoint_id: ben.id, payload_b64: base64("SECRET-5") });
  await ada.call("topic.send", { topic_id: room.id, endpoint_id: ben.id, payload_b64: base64("SECRET-6") }).catch(() => {});
  const asked = new AbortController();
  ada.call("topic.request", { topic_id: room.id, endpoint_id: ben.id, name: "ask", payload_b64: base64("SECRET-7") }, { signal: asked.signal }).catch(() => {});
  await room.send("the last word");
  await until(() => ["peer.message", "topic.direct", "topic.request", "state.changed"].every((type) => page.of(type).length > 0));
  await until(async () => page.of("topic.message").some(({ event }) => event.payload === "the last word") && (await theirs.history({ withPerson: true })).messages.length === 2);
  asked.abort();
  await listener.return();

  const answers = [];
  for (const profile of ["ada", "ben"]) for (const name of [...READS, "diagnose"]) answers.push(await ask(url, name, { profile, room: room.id }));
  assert.deepEqual(answers.filter(({ error }) => error), []);
  assert.equal(answers[2].rows.length, pasted.length + 3);
  const seen = JSON.stringify([answers, page.lines]).toLowerCase();
  assert.doesNotMatch(seen, /secret-|_b64|kukuritopic/);
  for (const secret of [invitation, recovery, file.ticket.slice(0, "private.".length + 64)]) {
    for (let at = 0; at + 16 <= secret.length; at++) assert.ok(!seen.includes(secret.slice(at, at + 16)), `${at} of ${secret}`);
  }
  assert.deepEqual(shownEvent({ type: "later.event", key: "k", ticket: "t", payload_b64: "aGk=" }), { type: "later.event", payload: "[hidden]" });
  const named = JSON.stringify(content(btoa(JSON.stringify({ passphrase: "one", apiKey: "two", "role/secretary": "Ada" }))));
  assert.deepEqual(["one", "two", "Ada"].map((value) => named.includes(value)), [false, false, true]);
});

test("ordinary text is shown as it is, and hostile text is bounded", () => {
  for (const text of ["<script>alert(1)</script>", "my kukuri topic today", "https://example.invalid/a/long/path?page=2"]) assert.equal(mask(text), text);
  for (const length of [MAX_TEXT - 1, MAX_TEXT]) assert.equal(content(base64("-".repeat(length))).length, length);
  assert.match(content(base64("-".repeat(MAX_TEXT + 1))), /-… \[1 more characters\]$/);
  assert.match(content(base64(`${"[".repeat(50_000)}${"]".repeat(50_000)}`)), /^\[+"…"\]+$/);
});

test("looking starts no profile, resumes no room, and makes only plain reads", LIMIT, async (t) => {
  assert.match((await ask(url, "overview", { profile: "cleo" })).error, /has not opened/);
  const { topic_id } = await ada.call("topic.join", { topic: "paused", mode: "signed", history: {}, state: {}, presence: {} });
  await ada.call("topic.publish", { topic_id, payload_b64: base64("kept"), if_isolated: "queue" });
  await ada.call("topic.leave", { topic_id, forget: false });
  const { mock } = t.mock.method(ada, "call");
  for (const name of READS) assert.equal((await ask(url, name, { profile: "ada", room: topic_id, search: "kept", folded: true, method: "topic.join" })).error, undefined, name);
  const made = mock.calls.map((call) => call.arguments);
  assert.deepEqual(Object.keys(CALLS), [...READS, "diagnose", "offline"]);
  for (const [method] of made) assert.match(method, /\.(info|get|list|members|history|count)$/);
  for (const [, params] of made) for (const name in params) assert.match(name, /^(topic_ids?|cursor|limit|search|before|prefix|partial)$/);
  assert.equal((await ada.call("topic.list", { topic_ids: [topic_id] })).topics[0].state, "paused");
});

test("all pages share one passive subscription, which ends with the last", LIMIT, async (t) => {
  assert.deepEqual(await subscriptions(ada), [1, 0]);
  const pages = [];
  while (pages.length <= MAX_PAGES) pages.push(await watch(t, url));
  assert.deepEqual(pages.map(({ status }) => status), [...Array(MAX_PAGES).fill(200), 429]);
  assert.deepEqual(await subscriptions(ada), [1, 1]);
  await until(() => pages[0].lines.length > 0);
  assert.deepEqual(pages[0].lines[0].profiles.map(({ name }) => name).sort(), ["ada", "ben"]);
  for (const page of pages) page.close();
  await watchers(ada, 0);
});

test("a slow app loses nothing while it is inspected", LIMIT, async (t) => {
  const COUNT = 50; // 10 MB, which is more than the subscriptions hold
  const busy = { topic: "busy", mode: "signed", max_message_bytes: 1 << 18 };
  const { topic_id } = await ada.call("topic.join", busy);
  await ben.call("topic.join", { ...busy, bootstrap: [(await ada.call("node.ticket")).ticket] });
  await until(async () => (await ben.call("topic.list", { topic_ids: [topic_id] })).topics[0].state === "joined");
  const page = await watched(t);
  const app = ada.sidecar.subscribe({ types: ["topic.message", "topic.gap"] }, { highWaterMark: 1 });
  await ada.call("events.unsubscribe", { subscription: 1 }); // That of the rooms, as the fastest reader sets the pace.
  const publish = (_, n) => ben.call("topic.publish", { topic_id, payload_b64: base64(Buffer.alloc(200_000, n)), if_busy: "wait" });
  const sent = Promise.all(Array.from({ length: COUNT }, publish));
  await until(() => page.of("topic.message").length > 0);
  // The app reads nothing for as long as the page gets more.
  for (let seen = 0; seen < page.lines.length; ) {
    seen = page.lines.length;
    for (let turn = 0; turn < 20; turn++) await ask(url, "overview", { profile: "ada" });
  }
  const read = new Set();
  for await (const event of app) {
    assert.equal(event.type, "topic.message");
    if (read.add(event.message_id).size === COUNT) break;
  }
  await sent;
});

test("a stalled page piles up a bounded amount, and is told how much it has missed", LIMIT, async () => {
  const COUNT = 1000;
  const events = Readable.from(Array(COUNT).fill({ type: "topic.message", payload_b64: base64("-".repeat(MAX_TEXT)) }));
  const node = { sidecar: { subscribe: () => events[Symbol.asyncIterator]() } };
  const [written, ended] = [[], once(events, "close")];
  const stalled = new Writable({ write: (line, _, done) => void ended.then(() => done(null, written.push(JSON.parse(line).event))) });
  let most = 0;
  events.on("end", () => (most = stalled.writableLength));
  new InspectorFeed(() => new Map([["ada", node]])).add(stalled);
  await until(() => written.at(-1)?.type === "lagged");
  assert.ok(most >= MAX_WAITING_BYTES && most < MAX_WAITING_BYTES + 2 * MAX_TEXT, `${most}`);
  assert.equal(written.filter((event) => event?.type === "topic.message").length + written.at(-1).missed, COUNT);
});

test("inspector: false serves nothing, and prints no address", async () => {
  const off = await startPlugin({ inspector: false });
  assert.deepEqual([off.url, off.printed.slice(1)], [undefined, []]);
  await off.close();
});
