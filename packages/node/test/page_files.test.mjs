import assert from "node:assert/strict";
import { resolveObjectURL } from "node:buffer";
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { PIECE_BYTES } from "../page/files.mjs";
import { command, env } from "../testing/real_sidecar.mjs";
import { OTHER_PASSWORD, PASSWORD } from "../testing/room_secrets.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "page-files-"));
const open = (name) => Kukuri.open({ app: "page-files", dataDir: join(folder, name), network, command, env });
const [ours, theirs] = await Promise.all([open("ada"), open("ben")]);
after(async () => {
  await Promise.all([ours.close(), theirs.close(), network.close()]);
  await rm(folder, { recursive: true });
});
const ada = await ours.join("album", { password: PASSWORD });
const ben = await theirs.join(await ada.invite());

const isAt = async (url, bytes) => bytes.equals(Buffer.from(await resolveObjectURL(url).arrayBuffer()));
const drafts = async () => (await readdir(join(folder, "ada", "blobs"))).filter((name) => name.endsWith(".new"));
const large = () => new Blob([randomBytes(2 * PIECE_BYTES + 1)]);

test("a File of any size reaches a member's URL, with progress on both sides", LIMIT, async () => {
  for (const size of [0, PIECE_BYTES - 1, PIECE_BYTES, PIECE_BYTES + 1, 3 * PIECE_BYTES]) {
    const [bytes, sent, received] = [randomBytes(size), [], []];
    const source = new File([bytes], "薔薇.png", { type: "image/png" });
    const file = await ada.share(source, { onProgress: (progress) => sent.push(progress.bytes) });
    assert.deepEqual([file.name, file.size, file.type], ["薔薇.png", size, "image/png"]);
    assert.ok(await isAt(await ben.url(file, { onProgress: (progress) => received.push(progress.bytes) }), bytes));
    assert.deepEqual([sent[0], sent.at(-1), received.at(-1)], [0, size, size]);
    assert.ok(sent.length > size / PIECE_BYTES);
  }
  assert.ok((await ours.call("blob.list")).blobs.every((blob) => !blob.public));
});

test("a URL shows the ticket's file, and no folder", LIMIT, async () => {
  const bytes = randomBytes(PIECE_BYTES + 1);
  const [file, other] = [await ada.add(new Blob([bytes])), await ada.add(large())];
  assert.ok(await isAt(await ada.url({ ...file, hash: other.hash }), bytes));
  await mkdir(join(folder, "notes"));
  await writeFile(join(folder, "notes", "a"), "a");
  await assert.rejects(ben.url({ ...(await ada.add(join(folder, "notes"))), files: undefined }), /a folder has no URL/);
  await assert.rejects(ben.url(undefined), /not a file/);
});

test("a page forwards a file with the guide's code, and gains no right by it", LIMIT, async (t) => {
  const guide = await readFile(new URL("../../../docs/guides/files.md", import.meta.url), "utf8");
  const { forward } = await import(`data:text/javascript,export ${encodeURIComponent(/^async function forward.*?^}/ms.exec(guide)[0])}`);
  const second = await theirs.join("forwarded", { password: OTHER_PASSWORD });
  async function roomsInPage(...permissions) {
    const { port1, port2 } = new MessageChannel();
    const served = serve(ours, port1, { permissions: ["default", "talk", ...permissions] });
    t.after(() => served.close().then(() => port1.close()));
    const page = await connect(port2);
    return [await page.join(await ben.invite()), await page.join(await second.invite())];
  }
  const [[source, target], messages] = [await roomsInPage("files"), second.messages()];
  for (const size of [0, PIECE_BYTES, PIECE_BYTES + 1]) {
    const bytes = randomBytes(size);
    const file = await ben.add(new File([bytes], "rose.png", { type: "image/png" }));
    await forward(file, source, target);
    const sent = (await messages.next()).value.data.file;
    assert.deepEqual([sent.name, sent.type, sent.hash], ["rose.png", "image/png", file.hash]);
    assert.ok(await isAt(await second.url(sent), bytes));
  }
  assert.ok((await ours.call("blob.list")).blobs.every((blob) => !blob.public));

  const [file, secret] = [await ben.add(large()), await (await ours.create("secrets")).add(large())];
  assert.equal((await forward({ ...file, hash: secret.hash }, source, target)).hash, file.hash);
  await assert.rejects(forward(secret, source, target), { kind: "unknown_blob" });
  await assert.rejects(forward(file, ...(await roomsInPage())), { kind: "not_allowed" });
  await assert.rejects(target.share((await source.fetch(file)).path), /room\.blob/);
  assert.equal((await source.blob({ ...file, type: "text/html" })).type, "application/octet-stream");
});

test("a signal ends running and waiting uploads, and revokes a URL", LIMIT, async () => {
  const abort = new AbortController();
  const { signal } = abort;
  const url = await ada.url(await ada.add(new Blob(["a"])), { signal });
  const add = () => ada.add(large(), { signal, onProgress: ({ bytes }) => bytes > 0 && abort.abort() });
  await Promise.all(Array.from({ length: 6 }, () => assert.rejects(add(), { name: "AbortError" })));
  assert.deepEqual([resolveObjectURL(url), await drafts()], [undefined, []]);
  const files = await Promise.all(Array.from({ length: 9 }, (_, size) => ada.add(new Blob([randomBytes(size)]))));
  assert.equal(files.at(-1).size, 8);
});

test("an upload outlasts a killed sidecar", LIMIT, async () => {
  const bytes = randomBytes(2 * PIECE_BYTES);
  const victims = [ours.sidecar.pid];
  const onProgress = (progress) => progress.bytes > 0 && victims.length > 0 && process.kill(victims.pop(), "SIGKILL");
  assert.ok(await isAt(await ada.url(await ada.add(new Blob([bytes]), { onProgress })), bytes));
  assert.deepEqual([victims, await drafts()], [[], []]);
});

test("a file that the store cannot take is refused before it is read", LIMIT, async () => {
  await ours.call("config.set", { patch: { limits: { blob_store_bytes: 1_000_000 } } });
  await assert.rejects(ada.share(new Blob([randomBytes(1_000_001)]), { onProgress: assert.fail }), { kind: "limit_reached" });
});
