/** Accounts in Node, in pages and in the stores, with real sidecars. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { CALLS } from "../inspector/calls.mjs";
import { InspectorFeed } from "../inspector/feed.mjs";
import { mask } from "../inspector/filter.mjs";
import { Joins } from "../joins.mjs";
import { connect } from "../page.mjs";
import { accountStore, roomsStore, settingsStore } from "../stores.mjs";
import { portMain, until } from "../testing/ports.mjs";
import { command, env, initialize, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const NAMES = { names: true };
const folder = await mkdtemp(join(tmpdir(), "account-"));
const config = { ...initialize.config, relay: { mode: "disabled" } };
const open = (name) => Kukuri.open({ app: "account-test", dataDir: join(folder, name), config, command, env, firstPauseMs: 10 });
const [desktop, laptop] = await Promise.all([open("desktop"), open("laptop")]);
after(() => Promise.all([desktop.close(), laptop.close()]).then(() => rm(folder, { recursive: true })));

function page(t, host, ...permissions) {
  const { port1, port2 } = new MessageChannel();
  t.after(() => port2.close());
  void serve(host, port1, { permissions: ["default", ...permissions] });
  return connect(port2);
}

function shown(t, store) {
  t.after(store.subscribe(() => {}));
  return () => store.getSnapshot().data;
}

test("without an account, a window lists the group that another creates", LIMIT, async (t) => {
  const window = await page(t, desktop, "talk");
  const store = roomsStore(window);
  const rooms = shown(t, store);
  await until(() => store.getSnapshot().status === "ready");
  const room = await desktop.create("notes");
  await until(() => rooms()[0]?.id === room.id);
  assert.equal((await window.account.get()).standing, null);
  await assert.rejects(window.account.settings.get("theme"), /need an account/);
  await assert.rejects(window.account.create(), { kind: "not_allowed", message: /"account"/ });
  await assert.rejects(desktop.account.link("keeper"), TypeError);
  await room.leave({ discard: true });
});

test("groups, settings and the name follow to a page on the laptop, until it is removed", LIMIT, async (t) => {
  let inspected = "";
  const inspector = new PassThrough().on("data", (line) => (inspected += line));
  new InspectorFeed(() => new Map([["desktop", desktop]])).add(inspector);
  t.after(() => inspector.destroy());
  const { account } = desktop;
  const club = await desktop.create("club", NAMES);
  await club.setName("Captain");
  const secret = await account.create();
  await account.setName("Ada");
  const garden = await desktop.create("garden", NAMES);
  await until(() => garden.people[0].name === "Ada");

  const window = await page(t, laptop, "talk", "account");
  const [rooms, info, settings] = [roomsStore(window, NAMES), accountStore(window), settingsStore(window)].map((store) => shown(t, store));
  const link = await account.link();
  for (const text of [secret, secret.replace("KUKURI-SECRET-", "").replaceAll("-", " ").toLowerCase(), link]) {
    await assert.rejects(window.join(text), { kind: "invalid_params" });
    assert.match(mask(`see ${text}`), /^\[text with/);
  }
  await accountStore(window).getSnapshot().join(link);
  await until(() => info()?.name === "Ada" && rooms().filter(({ people }) => people[0]?.name).length === 2);
  await account.settings.set("theme", "dark");
  await until(() => settings()[0]?.value === "dark");
  await window.account.setName("Ada L.");
  await until(() => garden.people[0].name === "Ada L.");
  assert.deepEqual(rooms().map(({ people }) => people[0].name).sort(), ["Ada L.", "Captain"]);

  const steps = [];
  const { fetched } = await accountStore(window).getSnapshot().fetch(desktop.id, { onProgress: (step) => steps.push(step) });
  assert.deepEqual([fetched.length, steps[0]], [2, { roomsDone: 0, rooms: 2, filesDone: 0, files: 0 }]);

  const reader = await page(t, desktop);
  await assert.rejects(reader.account.fetch(laptop.id), { kind: "not_allowed" });
  assert.equal(await reader.account.settings.get("theme"), "dark");
  await assert.rejects(reader.account.settings.set("theme", "light"), { kind: "not_allowed" });

  assert.deepEqual((await account.remove(laptop.id)).exposed, []);
  await until(() => rooms().every(({ standing }) => standing === "removed"));
  const { store } = await desktop.call("account.get");
  assert.deepEqual([garden.id, store, "theme"].map((text) => inspected.includes(text)), [true, false, false]);
  await assert.rejects(CALLS.state({ call: desktop.call, query: { room: store } }), /no such room/);

  // No client keeps the secret, so a new process is locked.
  const own = shown(t, accountStore(desktop));
  await until(() => own()?.unlocked);
  killSidecar(desktop.sidecar.pid);
  await until(() => !own().unlocked);
  await assert.rejects(account.link(), { kind: "not_permitted" });
});

test("events go on after a change of the account that touches no setting", LIMIT, async (t) => {
  const node = await open("busy");
  t.after(() => node.close());
  await node.account.create();
  await node.account.get(); // From now on the node follows the account.
  const changes = await node.subscribe({ types: ["state.changed"] });
  await node.create("club"); // The account notes the group beside the settings.
  for await (const { entries } of changes) if (entries.length === 0) break;
  const views = node.account.settings.watch();
  assert.deepEqual((await views.next()).value, []);
  await node.account.settings.set("theme", "dark");
  assert.equal((await views.next()).value[0].value, "dark");
});

test("a page gets a name that changes while it first reads the account", LIMIT, async (t) => {
  const node = await open("renamed");
  t.after(() => node.close());
  await node.account.create();
  const { port1, port2 } = new MessageChannel();
  t.after(() => port2.close());
  const port = portMain(port1);
  let asked, release;
  const idOf = (text) => JSON.parse(text).kukuri.id;
  port.on("message", ({ data }) => data.includes('"state.get"') && (asked ??= idOf(data)));
  port.postMessage = (text) => (asked && idOf(text) === asked ? (release = () => port1.postMessage(text)) : port1.postMessage(text));
  void serve(node, port, { permissions: ["default"] });
  const window = await connect(port2);
  let name;
  window.on("account", (info) => (name = info.name));
  await until(() => release);
  await node.account.setName("Ada");
  await node.setOffline(true); // Once the page knows this, it has had the name's event.
  await until(() => window.offline);
  release();
  await until(() => name === "Ada");
});

test("a page on a second device asks for approval only with askAnyway", LIMIT, async (t) => {
  const nodes = await Promise.all(["admin", "first", "second"].map(open));
  t.after(() => Promise.all(nodes.map((one) => one.close())));
  const [admin, first, second] = nodes;
  const club = await admin.create("club");
  const { invitation } = await club.invite({ approval: true, withNotes: true });
  await first.join(invitation);
  await first.account.create();
  await first.create("sign"); // Once this has followed, the second device has the earlier entries too.
  const arrived = new Promise((resolve) => second.on("room", resolve));
  await second.account.join(await first.account.link());
  await arrived;
  const window = await page(t, second, "talk");
  const [shown, own] = [await window.join(invitation), await second.join(invitation)];
  for (const room of [shown, own]) assert.deepEqual([room.otherDeviceAsks, room.notes.map(({ code }) => code)], [true, ["other_device_asks"]]);
  await window.join(invitation, { askAnyway: true });
  await until(() => club.joinRequests.some(({ id }) => id === second.id));
  await until(() => own.requestState === "held");
  for (const room of [shown, own]) assert.deepEqual([room.otherDeviceAsks, room.note, room.notes], [false, null, []]);
});

test("askAnyway is not repeated after a crash", () => {
  const joins = new Joins();
  joins.add({ invitation: "link", ask_anyway: true }, { access: "private" });
  assert.deepEqual(joins.repeats({}).map((one) => "ask_anyway" in one), [false]);
});

test("finishing a move ends the rooms that have moved, and no other", LIMIT, async (t) => {
  const [old, fresh] = await Promise.all([open("old"), open("fresh")]);
  t.after(() => Promise.all([old.close(), fresh.close()]));
  const [diary, square] = [await old.create("diary"), await old.join("square", { access: "public", history: true })];
  await old.account.create();
  await fresh.account.join(await old.account.link());
  await fresh.account.fetch(old.id);
  await assert.rejects((await page(t, old, "account.finish_move")).account.finishMove(fresh.id), { kind: "not_allowed" });
  await assert.rejects((await page(t, old, "account", "talk")).account.finishMove(fresh.id, { removeFiles: true }), { kind: "not_allowed" });
  await assert.rejects(old.account.finishMove(fresh.id), { kind: "move_incomplete", details: { topic_ids: [square.id] } });

  const lastWords = diary.state.set("last", "words");
  assert.deepEqual((await old.account.finishMove(fresh.id, { without: [square.id] })).moved, [diary.id]);
  await lastWords;
  await assert.rejects(diary.send("too late"), /this room was left/);
  assert.equal(await square.count(), 0);
  assert.equal(await (await fresh.remembered())[0].state.get("last"), "words");
});
