/** The client's rules that need no sidecar. */
import assert from "node:assert/strict";
import { mkdir, mkdtemp, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, sep } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { Backlog } from "../backlog.mjs";
import { Joins, MAX_PEERS } from "../joins.mjs";
import { LastingNames } from "../lasting_names.mjs";
import { Session } from "../page/bridge_session.mjs";
import { Permissions } from "../page/permissions.mjs";
import { encode, toBase64 } from "../payload.mjs";
import { filtersOf } from "../queries.mjs";
import { State } from "../state.mjs";

function stateOf(inTopic) {
  const checks = { entries: (all) => all, refusalOf() {}, require: async (_, key) => assert.notEqual(key, "refused") };
  return new State({ call() {}, id() {}, openTopic() {}, inTopic }, { attach() {}, checks, backlog: new Backlog() });
}

test("no link leads a page out of its folder", async (t) => {
  const folder = await realpath(await mkdtemp(join(tmpdir(), "kukuri-")));
  t.after(() => rm(folder, { recursive: true }));
  const [granted, other] = [join(folder, "granted"), join(folder, "other")];
  for (const one of [granted, other]) await mkdir(one);
  await writeFile(join(other, "old"), "");
  await symlink(other, join(granted, "link"), "junction");
  const page = new Permissions({ permissions: ["blob.get"], allowPath: (path) => path.startsWith(granted + sep) });
  const get = (name) => page.call(async () => ({ path: other }), "blob.get", { path: granted + sep + name });
  for (const name of ["link/new", "link/old", "link/new/new", "../new"]) await assert.rejects(get(name), { kind: "not_allowed" });
  assert.deepEqual(await get("new"), { path: null });
});

test("reads wait for the writes before a refused one", async () => {
  const calls = [];
  let answer;
  const written = new Promise((resolve) => (answer = resolve));
  const state = stateOf(async (method) => {
    calls.push(method);
    return method === "state.set" ? written : { key: "a", value_b64: null, entries: [], next: null, full: false };
  });
  const first = state.set("a", 1);
  await assert.rejects(state.set("refused", 1));
  const reads = [state.get("a"), state.list()];
  await setImmediate();
  assert.deepEqual(calls, ["state.set"]);
  answer({});
  await Promise.all([first, ...reads]);
});

test("a rejoin by an invitation has the latest greeting, and one by the group's id has none", () => {
  const joins = new Joins();
  const room = { topic_id: "id", standing: "waiting" };
  const greetings = () => joins.repeats({}).map(({ greeting }) => greeting);
  joins.add({ invitation: "link", greeting: "hello" }, room);
  assert.deepEqual(greetings(), ["hello"]);
  joins.add({ invitation: "link" }, room);
  assert.deepEqual(greetings(), [undefined]);
  joins.add({ invitation: "link", greeting: "hello" }, { ...room, remembered: true });
  assert.deepEqual(greetings(), [undefined]);
});

test("a rejoin has the peers and limits of all joins, and no link of a remembered group", () => {
  const joins = new Joins();
  const peers = Array.from({ length: MAX_PEERS + 1 }, (_, at) => String(at));
  const limits = { history: { max_messages: 5 }, state: { max_bytes: 9 } };
  const room = { topic_id: "id", access: "private", presence: false };
  joins.add({ invitation: "link", bootstrap: peers.slice(1), ...limits }, room);
  joins.add({ bootstrap: peers.slice(0, 2), history: {}, state: {} }, { ...room, standing: "member", remembered: true });
  assert.deepEqual(joins.repeats({}), [{ ...room, ...limits, bootstrap: peers.slice(0, MAX_PEERS) }]);
});

test("an empty or missing value never widens a filter", () => {
  assert.deepEqual(filtersOf("count", { from: [], notFrom: "ada" }, []), { from: [], notFrom: ["ada"] });
  for (const name of ["from", "notFrom", "muted", "withPerson", "unread"]) assert.throws(() => filtersOf("count", { [name]: undefined }, []), TypeError);
});

test("a page frees only the cursors that it holds in the present process", async () => {
  const freed = [];
  let cursor = 0;
  const sidecar = { state: {}, onState: new Set(), call: async (method, params) => freed.push([method, params]) };
  const permissions = { requireCommand() {}, call: (pass, method, params) => pass(method, params) };
  const session = new Session({ sidecar, call: async () => ({ cursor: ++cursor }) }, permissions);
  const follow = () => session.answer("call", { method: "topic.follow" }, new AbortController());
  await follow();
  for (const restarted of sidecar.onState) restarted();
  await follow();
  await session.close();
  assert.deepEqual(freed, [["topic.unfollow", { cursor: 2 }]]);
});

test("a name whose read has failed is read again", async () => {
  const shown = [];
  const room = { group: { view: { standing: "active", people: [] } }, renamed: (name) => shown.push(name) };
  const names = Object.assign(new LastingNames(room), { isOn: true });
  room.read = () => Promise.reject(new Error("the process has ended"));
  await names.refresh();
  room.read = async () => ({ value_b64: toBase64(encode("Family")) });
  await names.refresh();
  assert.deepEqual(shown, ["Family"]);
});
