/** What a provider leaves behind in a group, and what editors expect of one. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath, pathToFileURL } from "node:url";
import { promisify } from "node:util";
import * as Y from "yjs";

import { Kukuri } from "../../../packages/node/client.mjs";
import { until } from "../../../packages/node/testing/ports.mjs";
import { command, env, initialize } from "../../../packages/node/testing/real_sidecar.mjs";
import { RoomProvider } from "../provider.mjs";

const LIMIT = { timeout: 120_000 };
const HERE = fileURLToPath(new URL("..", import.meta.url));
const folder = await mkdtemp(join(tmpdir(), "yjs-"));
const options = { app: "yjs-test", config: { ...initialize.config, relay: { mode: "disabled" } }, command };
// tests/compat names a release, whose provider, client and sidecar are then Ben's.
const release = JSON.parse(process.env.KUKURI_TEST_RELEASE ?? "null");
const { Kukuri: BensKukuri } = release ? await import(pathToFileURL(join(release.folder, "packages/node/client.mjs"))) : { Kukuri };
const [ada, ben] = await Promise.all([
  Kukuri.open({ ...options, env, dataDir: join(folder, "ada") }),
  BensKukuri.open({ ...options, env, dataDir: join(folder, "ben"), command: release?.command ?? command }),
]);
after(() => Promise.all([ada.close(), ben.close()]).then(() => rm(folder, { recursive: true })));

async function releasedProvider() {
  await cp(join(release.folder, "host-example/yjs/provider.mjs"), join(folder, "provider.mjs"));
  await symlink(join(HERE, "node_modules"), join(folder, "node_modules"));
  return (await import(pathToFileURL(join(folder, "provider.mjs")))).RoomProvider;
}
const BensProvider = release ? await releasedProvider() : RoomProvider;

function edit(t, room, Provider = RoomProvider, doc = new Y.Doc()) {
  const errors = [];
  const provider = new Provider(room, doc, { onError: (error) => errors.push(error) });
  t.after(async () => {
    await provider.destroy();
    doc.destroy();
    assert.deepEqual(errors, []);
  });
  return { doc, text: doc.getText(), provider, cursors: provider.awareness.getStates() };
}

async function admit(group) {
  const room = await ben.join(await group.invite());
  await room.admitted();
  return room;
}

test("a newcomer beside us gets the document, and none of 3,000 deleted keystrokes", LIMIT, async (t) => {
  const group = await ada.create("typed");
  const ours = edit(t, group);
  for (let count = 0; count < 3000; count++) {
    ours.text.insert(count, "秘");
    if (count % 10 === 0) await sleep(1);
  }
  await ours.provider.flush();
  ours.text.applyDelta([{ delete: 3000 }, { insert: "tea" }]);
  await ours.provider.flush();
  const room = await admit(group);
  await until(async () => (await room.synced()).complete);
  assert.equal((await room.history({ limit: 3000 })).messages.length, 0);
  assert.ok((await room.state.list()).every(({ value }) => !Buffer.from(value).includes("秘")));
  const theirs = edit(t, room, BensProvider);
  await until(() => theirs.text.toString() === "tea");
  theirs.text.insert(3, " rice");
  ours.text.insert(0, "miso ");
  await until(() => [ours, theirs].every(({ text }) => text.toString() === "miso tea rice") && ours.provider.synced);
});

test("destroy ends the cursors here and beside us", LIMIT, async (t) => {
  const group = await ada.create("cursors");
  const [ours, theirs] = [edit(t, group), edit(t, await admit(group), BensProvider)];
  await until(() => ours.cursors.size === 2 && theirs.cursors.size === 2);
  const removal = new Promise((resolve) => theirs.provider.awareness.on("change", ({ removed }, origin) => removed.length && resolve(origin)));
  for (const cursor of [1, 2, 3]) ours.provider.awareness.setLocalState({ cursor });
  await ours.provider.destroy();
  assert.deepEqual([...ours.cursors.keys()], [ours.doc.clientID]);
  assert.notEqual(await removal, "timeout");
  assert.equal(theirs.cursors.size, 1);
});

test("a program ends after destroy and close", LIMIT, async () => {
  const code = `
    import * as Y from "yjs";
    import { Kukuri } from "../../packages/node/client.mjs";
    import { RoomProvider } from "./provider.mjs";
    const node = await Kukuri.open(${JSON.stringify({ ...options, ephemeral: true })});
    await new RoomProvider(await node.join("notes", { state: true }), new Y.Doc()).destroy();
    await node.close();`;
  await promisify(execFile)(process.execPath, ["--input-type=module", "-e", code], { cwd: HERE, env, timeout: 60_000 });
});

for (const state of [true, false]) {
  test(`sync is told once the document is here, from ${state ? "the state alone" : "a member without state"}`, LIMIT, async (t) => {
    const ours = edit(t, await ada.join(t.name, { state }));
    ours.text.insert(0, "tea");
    await ours.provider.loaded;
    assert.equal(ours.provider.synced, false);
    if (state) await ours.provider.destroy();
    const { provider, text } = edit(t, await ben.join(t.name, { state, peers: [(await ada.call("node.ticket")).ticket] }));
    const told = [];
    for (const name of ["synced", "sync"]) provider.on(name, (value) => told.push(`${name} ${value} ${text}`));
    await until(() => provider.synced);
    await provider.destroy();
    assert.deepEqual(told, ["synced true tea", "sync true tea", "synced false tea", "sync false tea"]);
  });
}

test("a subdocument is warned of, and travels in a room of its own", LIMIT, async (t) => {
  const { mock } = t.mock.method(console, "warn", () => {});
  const [book, chapter] = [await ada.create("book"), await ada.create("chapter")];
  const ours = edit(t, book);
  for (const name of ["one", "two"]) ours.doc.getMap("parts").set(name, new Y.Doc());
  assert.deepEqual(mock.calls.map((call) => /subdocument/.test(call.arguments[0])), [true]);
  edit(t, chapter, RoomProvider, ours.doc.getMap("parts").get("one")).text.insert(0, "tea");
  const parts = edit(t, await admit(book)).doc.getMap("parts");
  await until(() => parts.has("one"));
  const { text } = edit(t, await admit(chapter), RoomProvider, parts.get("one"));
  await until(() => text.toString() === "tea");
});

test("a read-only member reads without errors, and a refused edit waits until the ruling is lifted", LIMIT, async (t) => {
  const group = await ada.create("ruled");
  const room = await admit(group);
  await group.setReadOnly(room.person);
  await until(() => room.ruling === "read_only");
  const [ours, doc, errors] = [edit(t, group), new Y.Doc(), []];
  const provider = new RoomProvider(room, doc, { onError: (error) => errors.push(error) });
  t.after(() => provider.destroy());
  provider.awareness.setLocalStateField("cursor", 1);
  ours.text.insert(0, "rules");
  await until(() => doc.getText().toString() === "rules");
  assert.deepEqual(errors, []);

  doc.getText().insert(5, " and more");
  await assert.rejects(provider.flush(), { kind: "not_permitted" });
  assert.deepEqual([errors[0].details.ruling, ours.text.toString()], ["read_only", "rules"]);
  await group.setReadOnly(room.person, false);
  await until(() => provider.isKept && ours.text.toString() === "rules and more");
});
