/** Values from another realm, such as a frame or the sandbox of a test runner, count as those of ours do. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, test } from "node:test";
import { runInNewContext as foreign } from "node:vm";

import { Kukuri } from "../client.mjs";
import { copyOf, freeze, isUnedited } from "../copies.mjs";
import { sizeOf } from "../tables/format.mjs";
import { config, startNodes } from "../testing/nodes.mjs";
import { command, env } from "../testing/real_sidecar.mjs";

const { nodes: [node], close } = await startNodes(1);
after(close);
const room = await node.create("Realms");

test("bytes are sent, stored and shared as bytes", async () => {
  const kinds = ["bytes.buffer", "bytes", "new DataView(bytes.buffer)", "new Uint16Array(bytes.buffer)", "shared"];
  for (const kind of kinds) {
    const value = foreign(`const bytes = Uint8Array.of(1, 2), shared = new SharedArrayBuffer(2); new Uint8Array(shared).set(bytes); ${kind}`);
    await room.state.set(kind, value);
    await room.send(value);
    const { path } = await room.fetch(await room.add(value));
    const got = [await room.state.get(kind), (await room.history({ limit: 1 })).messages[0].data, new Uint8Array(await readFile(path))];
    assert.deepEqual(got, Array(3).fill(Uint8Array.of(1, 2)), kind);
    await assert.rejects(room.send({ value }), /has at .value bytes/, kind);
  }
  assert.deepEqual(sizeOf("", [{ key: "", value: foreign("new Uint8Array(9)") }]), sizeOf("", [{ key: "", value: new Uint8Array(9) }]));
});

test("what JSON loses is refused", async () => {
  const lost = { "an invalid Date": "new Date(NaN)", "a Map": "new Map()", "a Set": "new Set()", "a RegExp": "/a/", "an Error": "new Error()", "a Promise": "Promise.resolve()" };
  for (const [loss, value] of Object.entries(lost)) await assert.rejects(room.send(foreign(`({ value: ${value} })`)), new RegExp(`at .value ${loss}`));
});

test("tables, maps and lists are taken as options", async () => {
  await room.state.setMany(foreign('new Map([["map", { n: 1 }]])'));
  assert.deepEqual(await room.state.get("map"), { n: 1 });
  const { id } = await room.send(foreign("({ n: 1 })"));
  await room.edit(id, foreign("({ text: 'edited' })"));
  assert.equal(await room.count(foreign("({ where: { n: [1] }, folded: true })")), 1);
});

test("a private file is deleted if a TypeError keeps its message from being sent", async () => {
  const before = await room.fileUsage();
  // The first reading comes before the file is added.
  const fields = foreign("({ note: { reads: 0, toJSON() { if (this.reads++) throw new TypeError('no JSON'); } } })");
  await assert.rejects(room.sharePrivate(room.people[0].person, Uint8Array.of(7), { fields }), /no JSON/);
  assert.equal((await room.fileUsage()).files, before.files);
});

test("each reader gets its own copy of what a schema has made", () => {
  const made = () => Object.assign(foreign("({ list: [{ n: 1 }], bytes: Uint8Array.of(1) })"), { buffer: Buffer.of(1) });
  for (const edit of [(copy) => copy.list[0].n++, (copy) => copy.bytes[0]++, (copy) => copy.buffer[0]++]) {
    const value = made();
    const copy = copyOf(value);
    assert.ok(isUnedited(value, copy) && isUnedited(value, made()));
    edit(copy);
    assert.deepEqual([isUnedited(value, copy), JSON.stringify(value)], [false, JSON.stringify(made())]);
  }
  assert.ok(Object.isFrozen(freeze(copyOf(made())).list[0]));
  const instance = foreign("new (class Card {})()");
  assert.equal(copyOf(instance), instance);
});

test("a section of the configuration adds to that of the test network", async () => {
  const network = { config: { ...config, limits: { topics: 9 } } };
  const other = await Kukuri.open({ app: "test", command, env, network, config: foreign("({ limits: { publish_per_s: 7 } })") });
  const { limits } = (await other.call("config.get").finally(() => other.close())).config;
  assert.deepEqual([limits.topics, limits.publish_per_s], [9, 7]);
});
