/** The stores show own writes at once, and whole. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { entriesStore, entryStore } from "../stores.mjs";
import { eventually, range, startNodes } from "../testing/nodes.mjs";
import { until } from "../testing/ports.mjs";
import { killSidecar } from "../testing/real_sidecar.mjs";
import { prefixScope, View, Watch } from "../watch.mjs";

const { nodes: [node], close } = await startNodes(1);
after(close);
const schemaOf = (validate) => ({ "~standard": { version: 1, validate } });
const upper = (value) => (typeof value === "string" ? { value: value.toUpperCase() } : { issues: [{ message: "no text" }] });
const room = await node.create("Group", { schema: { state: { checked: schemaOf(upper), slow: schemaOf(async (value) => upper(value)) } } });
/** Writes as another window would. */
const fromOutside = (keys, value) => node.call("state.set", { topic_id: room.id, entries: keys.map((key) => ({ key, value_b64: btoa(JSON.stringify(value)) })) });

for (const storeOf of [entriesStore, entryStore]) {
  /** Returns the key, and each value that a subscriber sees. */
  async function record(t, name) {
    const [key, seen] = [`${name} ${storeOf.name}`, []];
    const note = (value) => seen.at(-1) === value || seen.push(value);
    t.after(storeOf(room, key).subscribe(({ status, data }) => status === "ready" && note([data].flat()[0]?.value ?? null)));
    await until(() => seen.length > 0);
    return [key, seen];
  }

  test(`${storeOf.name} shows each write at once, and no echo goes back`, async (t) => {
    const [key, seen] = await record(t, "typed");
    for (const n of range(20)) {
      const written = room.state.set(key, n);
      assert.equal(seen.at(-1), n);
      if (n % 4 === 3) await written;
    }
    const deleted = room.state.delete(key);
    assert.equal(seen.at(-1), null);
    await deleted;
    await room.state.delete(key);
    await fromOutside([key], "theirs");
    await eventually(() => seen, [null, ...range(20), null, "theirs"]);
  });

  test(`${storeOf.name} takes back a failed write, but not the one after it`, async (t) => {
    const [key, seen] = await record(t, "failed");
    const fail = () => assert.rejects(room.state.setMany({ [key]: "bad", "~other/key": 1 }), { kind: "not_owner" });
    await Promise.all([fail(), room.state.set(key, "good")]);
    await fail();
    await eventually(() => seen, [null, "bad", "good", "bad", "good"]);
  });

  test(`${storeOf.name} shows only a schema's output`, async (t) => {
    for (const [name, atOnce] of [["checked", "A"], ["slow", null]]) {
      const [key, seen] = await record(t, name);
      await assert.rejects(room.state.set(key, 7), TypeError);
      void room.state.set(key, "a");
      assert.equal(seen.at(-1), atOnce);
      await eventually(() => seen, [null, "A"]);
    }
  });
}

test("single keys never show half of a write, also while they mount and after a restart", async (t) => {
  const [keys, stores, halves] = [range(40).map((n) => `half/${n}`), [], []];
  const values = () => stores.map((store) => store.getSnapshot()).filter(({ status }) => status === "ready").map(({ data }) => data?.value);
  for (const [n, key] of keys.entries()) {
    stores.push(entryStore(room, key));
    t.after(stores[n].subscribe(() => new Set(values()).size > 1 && halves.push(values())));
    await (n % 3 ? fromOutside(keys, n) : room.state.setMany(keys.map((one) => [one, n])));
  }
  const back = new Promise((resolve) => room.on("rejoin", resolve));
  killSidecar(node.sidecar.pid);
  await back;
  for (const n of range(5)) await fromOutside(keys, n);
  await eventually(values, keys.map(() => 4));
  assert.deepEqual(halves, []);
});

test("the view of a dead process never counts as having a write of the next one", async () => {
  let [version, isReached] = [9, false];
  const watch = new Watch({ run: () => 1 }, prefixScope("", () => ({ version, entries: [], next: null })));
  await watch.next();
  watch.stopped();
  watch.expect((version = 1), () => (isReached = true));
  const next = watch.next();
  assert.equal(isReached, false);
  watch.reload();
  await next;
  assert.equal(isReached, true);
});

test("a watch sleeps through changes to other keys, unless it needs their version", async (t) => {
  const watch = new Watch({ run: () => 1 }, prefixScope("ours/", () => ({ version: 0, entries: [], next: null })));
  await watch.next();
  const next = watch.next();
  const takes = t.mock.method(View.prototype, "take");
  const hear = async (version, key) => watch.hear(1, version, [{ key, value: version }]);
  for (const version of [1, 2, 3]) await hear(version, "theirs");
  assert.equal(takes.mock.callCount(), 0);
  await hear(4, "ours/a");
  assert.equal((await next).value.length, 1);
  const reached = new Promise((resolve) => watch.expect(5, resolve));
  const last = watch.next();
  await hear(5, "theirs");
  await Promise.all([reached, last]);
});

test("a malformed key fails only its own store", async (t) => {
  const stores = ["\ud800", "k".repeat(1025), "k".repeat(1024)].map((key) => entryStore(room, key));
  for (const store of stores) t.after(store.subscribe(() => {}));
  await eventually(() => stores.map((store) => store.getSnapshot().status), ["failed", "failed", "ready"]);
});
