/** The client's rules that need no sidecar. */
import assert from "node:assert/strict";
import { mkdir, mkdtemp, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, sep } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import { Joins, MAX_PEERS } from "../joins.mjs";
import { Permissions } from "../page/permissions.mjs";
import { filtersOf } from "../queries.mjs";
import { State } from "../state.mjs";

function stateOf(inTopic) {
  const checks = { entries: (all) => all, require: async (_, key) => assert.notEqual(key, "refused") };
  return new State({ call() {}, id() {}, openTopic() {}, inTopic }, { attach() {}, checks });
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
  for (const name of ["from", "notFrom", "withPerson", "unread"]) assert.throws(() => filtersOf("count", { [name]: undefined }, []), TypeError);
});
