/** No plain read calls a value missing that is on its way, or that the schema refuses. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { userMessage } from "../page/user_message.mjs";
import { entriesStore, entryStore, roomsStore, settingsStore, syncStore } from "../stores.mjs";
import { eventually, groupOf, startNodes } from "../testing/nodes.mjs";
import { newKey } from "../testing/room_secrets.mjs";
import { bury, cap } from "../testing/slow_state.mjs";

const { nodes, close } = await startNodes(2);
after(close);
const [ada, ben] = nodes;
const NUMBER = { "~standard": { version: 1, validate: (value) => (typeof value === "number" ? { value } : { issues: [{ message: "no number" }] }) } };

/** Returns each status and values that a subscriber sees. */
function record(t, store) {
  const seen = [];
  const note = (line) => seen.at(-1) === line || seen.push(line);
  t.after(store.subscribe(({ status, data }) => note([status, ...[data ?? []].flat().map(({ value }) => value)].join(" "))));
  return seen;
}

test("a get just after joining a private room by its invitation finds the value", async () => {
  const hers = await ada.join("flat", { key: newKey(), state: true });
  await hers.state.set("budget", 500);
  const his = await ben.join(await hers.invite());
  assert.equal(await his.state.get("budget"), 500);
});

test("a value that the schema refuses is not missing", async (t) => {
  const room = await ada.create("Checked", { schema: { state: NUMBER } });
  const fromNewerApp = (key) => ada.call("state.set", { topic_id: room.id, key, value_b64: btoa('{"cents":5}') });
  const told = [];
  room.on("invalid", () => {});
  room.on("state", ({ entries }) => told.push(...entries));
  await fromNewerApp("budget");
  for (const read of [() => room.state.get("budget"), () => room.state.entry("budget", { partial: true })]) {
    await assert.rejects(read, { kind: "invalid", retryable: false, details: { key: "budget", value: { cents: 5 }, reason: "no number" } });
  }
  assert.deepEqual([await room.state.list(), (await room.state.watch().next()).value], [[], []]);

  const store = entryStore(room, "budget");
  const [one, all, shorter] = [store, entriesStore(room), entryStore(room, "bud")].map((each) => record(t, each));
  await eventually(() => [one, all, shorter], [["loading", "error"], ["loading", "ready"], ["loading", "ready"]]);
  assert.equal(store.getSnapshot().error.kind, "invalid");
  assert.match(userMessage(store.getSnapshot().error), /update the app/);
  for (const [change, line] of [
    [() => room.state.set("budget", 1), "ready 1"],
    [() => fromNewerApp("budget"), "error"],
    [() => ada.call("state.delete", { topic_id: room.id, key: "budget" }), "ready"],
    [() => fromNewerApp("budget"), "error"],
  ]) {
    const expected = [...one, line];
    await change();
    await eventually(() => one, expected);
  }
  assert.deepEqual(all, ["loading", "ready", "ready 1", "ready"]);
  assert.deepEqual(Object.keys(told.at(-1)), ["key", "value", "author", "person", "time", "own"]);
});

test("a newcomer's stores load until they have something, or the state has arrived", async (t) => {
  const [hers] = await groupOf([ada]);
  await hers.state.set("budget", 500);
  await bury(hers.state);
  await cap(ada, 16_384);
  const his = await ben.join(await hers.invite());
  await his.admitted();
  const seen = ["budget", "missing", "own"].flatMap((key) => [entryStore(his, key), entriesStore(his, key)]).map((store) => record(t, store));
  const sync = syncStore(his);
  t.after(sync.subscribe(() => {}));
  await his.state.set("own", 1);
  await eventually(() => seen.map((lines) => lines.at(-1)), ["loading", "loading", "loading", "loading", "ready 1", "ready 1"]);
  await eventually(() => sync.getSnapshot().data?.partial, true);

  await cap(ada, 0);
  await eventually(() => seen, ["ready 500", "ready 500", "ready", "ready", "ready 1", "ready 1"].map((line) => ["loading", line]));
  await eventually(() => sync.getSnapshot().data.partial, false);
});

test("the stores stop loading when the wait for an inviter ends by time", async (t) => {
  const hers = await ada.join("deserted", { key: newKey(), state: true });
  const invitation = await hers.invite();
  await hers.leave();
  const his = await ben.join(invitation);
  const seen = [entryStore(his, "budget"), entriesStore(his)].map((store) => record(t, store));
  assert.equal((await his.synced({ timeoutMs: 500 })).partial, true);
  assert.deepEqual(seen, [["loading"], ["loading"]]);
  await eventually(() => seen, [["loading", "ready"], ["loading", "ready"]]);
});

test("a linked laptop's store of settings loads until they have arrived", async (t) => {
  await ada.account.create();
  await ada.account.settings.set("muted", "eve");
  await bury(ada.account.settings);
  await cap(ada, 16_384);
  const [muted, missing] = ["muted", "missing"].map((prefix) => record(t, settingsStore(ben, prefix)));
  await eventually(() => muted, ["loading", "ready"]);
  await ben.account.join(await ada.account.link());
  await eventually(async () => (await ben.account.get()).standing, "active");
  await ben.account.settings.set("own", 1);
  await cap(ada, 0);
  await eventually(() => [muted, missing], [["loading", "ready", "loading", "ready eve"], ["loading", "ready", "loading", "ready"]]);
});

test("the store of rooms joins a name only if an option says that it is meant", async () => {
  const { join } = roomsStore(ben).getSnapshot();
  const invitation = await (await ada.create("Family")).invite();
  const count = async () => (await ben.call("topic.list")).topics.length;
  const before = await count();
  for (const [text, options] of [["family"], [invitation.slice(72)], ["family", { history: true, access: undefined }]]) {
    await assert.rejects(join(text, options), { kind: "invalid_params", message: /invitationOnly: false/ });
  }
  await assert.rejects(join("family", { access: "public", invitationOnly: true }), { kind: "invalid_params" });
  assert.equal(await count(), before);

  assert.equal((await join(invitation)).name, "Family");
  for (const [name, options, access] of [
    ["a", { access: "public" }, "public"],
    ["b", { invitationOnly: false }, "public"],
    ["c", { key: newKey() }, "private"],
    ["d", { password: "otter maple violin quartz ladder" }, "private"],
  ]) {
    assert.equal((await join(name, options)).access, access);
  }
  assert.equal((await roomsStore(ada, { invitationOnly: false }).getSnapshot().join("e")).access, "public");
});

test("admitted fails in a public room, and not in a private one", async () => {
  await assert.rejects((await ben.join("square")).admitted(), { kind: "access_mismatch", message: /public room/ });
  await (await ben.join("cellar", { key: newKey() })).admitted();
});
