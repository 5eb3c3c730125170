import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { command, env } from "../testing/real_sidecar.mjs";
import { newKey, PASSWORD } from "../testing/room_secrets.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "files-"));
const ours = await Kukuri.open({ app: "files-test", network, command, env });
after(() => Promise.all([ours.close(), network.close(), rm(folder, { recursive: true })]));

const paths = async (node) => Object.fromEntries((await node.call("blob.list")).blobs.map(({ hash, path }) => [hash, path]));

async function share(room, name, size, options) {
  await writeFile(join(folder, name), new Uint8Array(size));
  return await room.share(join(folder, name), options);
}

test("share copies unless it is told not to, and tells when an original is lost", LIMIT, async () => {
  await ours.call("config.set", { patch: { limits: { blob_store_bytes: 30_000 } } });
  const room = await ours.join("copies", { history: true });
  const small = await share(room, "small", 20_000);
  const large = await share(room, "large", 40_000, { copy: false });
  const linked = await share(room, "linked", 10, { copy: false });
  assert.deepEqual(await paths(ours), { [small.hash]: null, [large.hash]: join(folder, "large"), [linked.hash]: join(folder, "linked") });
  const told = new Promise((resolve) => room.on("unavailable", resolve));
  await rm(join(folder, "large"));
  await paths(ours);
  assert.deepEqual(await told, { hash: large.hash });
  await room.leave({ discard: true, removeFiles: true });
  assert.deepEqual(await paths(ours), {});
});

for (const host of ["Node", "a page"]) {
  test(`in ${host}, the sender's name for a file cannot lead out of a folder`, LIMIT, async (t) => {
    const [node, { port1, port2 }] = [await Kukuri.open({ app: "files-test", network, command, env }), new MessageChannel()];
    const bridge = serve(node, port1, { permissions: ["default", "talk", "files"], allowPath: () => true });
    t.after(() => bridge.close().then(() => (port2.close(), node.close())));
    const home = await mkdtemp(join(folder, "home-"));
    const downloads = join(home, "downloads");
    await mkdir(downloads);
    const ada = await ours.join("names", { key: newKey() });
    t.after(() => ada.leave({ discard: true, removeFiles: true }));
    const ben = await (host === "Node" ? node : await connect(port2)).join(await ada.invite());
    const file = await ada.share(new Uint8Array([7]), { name: "../outside.txt" });
    for (const name of [file.name, "..\\outside.txt", "/outside.txt", "a/b", "..", ".", "D:outside.txt", [file.name]]) {
      const fetched = ben.fetch({ ...file, name }, { path: join(downloads, `${name}`), overwrite: true });
      await assert.rejects(fetched, { kind: "file_error", message: /a name of your own/ }, `${name}`);
    }
    assert.deepEqual(await readdir(home, { recursive: true }), ["downloads"]);
    assert.deepEqual((await ben.fetch(file)).bytes, new Uint8Array([7]));
    for (const [at, name] of ["rose.txt", "..rose", "rose..", "12:30.png", "", undefined, null].entries()) {
      await ben.fetch({ ...file, name }, { path: join(downloads, `${at}`) });
      assert.deepEqual([...(await readFile(join(downloads, `${at}`)))], [7]);
    }
  });
}

test("fetch waits for the file, and leave removes it", LIMIT, async (t) => {
  const node = await Kukuri.open({ app: "files-test", network, command, env });
  t.after(() => node.close());
  const ada = await ours.join("waiting", { password: PASSWORD });
  const ben = await node.join(await ada.invite());
  const [file, never] = [await ada.share(new Uint8Array([1]), { name: "rose.JPG" }), await ada.share(new Uint8Array([2]))];
  await ours.call("blob.clear", { topic_id: ada.id });
  const abort = new AbortController();
  const aborted = assert.rejects(ben.fetch(never, { wait: true, signal: abort.signal }), { name: "AbortError" });
  const forsaken = assert.rejects(ben.fetch(never, { wait: true }), /was left/);
  const waiting = ben.fetch(file, { wait: true });
  await assert.rejects(ben.fetch(file), { kind: "unknown_blob" });
  await ada.share(new Uint8Array([1]));
  assert.deepEqual((await waiting).bytes, new Uint8Array([1]));
  assert.deepEqual((await ada.fetch(await share(ben, "mine", 3))).bytes, new Uint8Array(3));
  assert.match((await waiting).path, /\.jpg$/);
  for (const name of ["a.svg", 7]) assert.match((await ben.fetch({ ...file, name })).path, /\.data$/);
  abort.abort();
  await aborted;
  await ben.leave({ discard: true, removeFiles: true });
  await forsaken;
  assert.deepEqual(await paths(node), {});
});

test("a keeper takes a file that is only in the state", LIMIT, async (t) => {
  const keeper = await Kukuri.open({ app: "files-test", network, command, env });
  t.after(() => keeper.close());
  await assert.rejects(ours.join("kept", { state: true, mirror: { bytes: 1 } }), TypeError);
  const room = await ours.join("kept", { key: newKey(), state: true, mirror: { maxBytes: 1000 } });
  const file = await room.add(new Uint8Array(9), { name: "me.png" });
  assert.equal(await room.kept(file, { timeoutMs: 0 }), "no_keeper");
  await keeper.call("topic.join", { invitation: await room.invite("keeper"), mirror: {} });
  await room.state.set("avatar", file);
  assert.equal(await room.kept(file), "kept");
});

test("a folder is shared and fetched like a file", LIMIT, async (t) => {
  const node = await Kukuri.open({ app: "files-test", network, command, env });
  t.after(() => node.close());
  const ada = await ours.join("folders", { password: PASSWORD });
  const ben = await node.join(await ada.invite());
  await mkdir(join(folder, "思い出", "夏"), { recursive: true });
  await Promise.all([writeFile(join(folder, "思い出", "夏", "a"), "sea"), writeFile(join(folder, "思い出", "b"), "")]);
  const file = await ada.share(join(folder, "思い出"));
  assert.deepEqual([file.name, file.size, file.files], ["思い出", 3, 2]);
  await rm(join(folder, "思い出"), { recursive: true });
  const path = join(folder, "fetched");
  assert.deepEqual(await ben.fetch(file, { path }), { path, bytes: null });
  assert.equal(await readFile(join(path, "夏", "a"), "utf8"), "sea");
});

test("a full store refuses a copy, and files are freed", LIMIT, async (t) => {
  const node = await Kukuri.open({ app: "files-test", network, command, env, config: { limits: { blob_store_bytes: 30_000 } } });
  t.after(() => node.close());
  const room = await node.join("freed", { history: true, state: true, freeFiles: true });
  await assert.rejects(share(room, "refused", 40_001), { kind: "limit_reached" });
  const large = await share(room, "too large", 40_000, { copy: false });
  assert.deepEqual([await room.removeFile(large), await room.removeFile(large)], [true, false]);
  for (let version = 0; version < 4; version++) await room.state.set("picture", await room.add(new Uint8Array(12_000).fill(version)));
  assert.deepEqual(await room.fileUsage(), { files: 2, storedBytes: 24_000, mirroredBytes: 0, spareBytes: 0, trashBytes: 0 });
});

test("a share that nobody awaits is unsent from its call on, and closing waits for it", LIMIT, async (t) => {
  const ada = await Kukuri.open({ app: "files-test", network, command, env });
  t.after(() => ada.close());
  const ben = await ours.create("photos");
  const room = await ada.join(await ben.invite());
  await room.admitted();
  await writeFile(join(folder, "photo"), new Uint8Array(5_000_000).fill(7));
  const shared = room.share(join(folder, "photo"));
  assert.equal((await room.synced({ timeoutMs: 0 })).unsent, true);
  const { unsent, unsentFiles } = await room.synced({ sent: true });
  assert.deepEqual([unsent, unsentFiles], [false, []]);
  const last = room.share(new Blob([new Uint8Array(2_000_000)]));
  await ada.close();
  assert.equal((await last).size, 2_000_000);
  await ben.fetch(await shared, { path: join(folder, "photo of Ben") });
  assert.equal((await readFile(join(folder, "photo of Ben"))).length, 5_000_000);
});

test("unsentFiles says why a file is stuck, and a link in a folder needs skipLinks", LIMIT, async () => {
  const room = await ours.create("alone");
  await mkdir(join(folder, "album"));
  await writeFile(join(folder, "album", "a"), "sea");
  await symlink("a", join(folder, "album", "b"));
  await assert.rejects(room.share(join(folder, "album")), { kind: "file_error", message: /skipLinks/ });
  const { hash, size, files } = await room.share(join(folder, "album"), { skipLinks: true });
  assert.equal(files, 1);
  assert.deepEqual((await room.synced({ timeoutMs: 0 })).unsentFiles, [{ hash, size, sentBytes: 0, state: "alone" }]);
});

test("any sidecar joins with freeFiles", LIMIT, async (t) => {
  const node = await Kukuri.open({ app: "files-test", network, command, env });
  t.after(() => node.close());
  const room = await node.join("freed anywhere", { history: true, freeFiles: true });
  const file = await room.share(new Uint8Array(3));
  assert.equal(await room.removeFile(file), !(file.hash in (await paths(node))));
});
