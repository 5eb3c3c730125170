/** Private files from pages, with real sidecars. */
import assert from "node:assert/strict";
import { resolveObjectURL } from "node:buffer";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { PIECE_BYTES } from "../page/files.mjs";
import { fileUrlStore } from "../stores.mjs";
import { until } from "../testing/ports.mjs";
import { command, env } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "private-files-"));
const hosts = await Promise.all(["ada", "ben"].map((name) => Kukuri.open({ app: "private-files", dataDir: join(folder, name), network, command, env })));
const ports = [];
after(async () => {
  for (const port of ports) port.close();
  await Promise.all([...hosts, network].map((one) => one.close()));
  await rm(folder, { recursive: true });
});

const [ours, theirs] = await Promise.all(
  hosts.map((host) => {
    const { port1, port2 } = new MessageChannel();
    ports.push(port2);
    serve(host, port1, { permissions: ["default", "talk", "files", "groups"] });
    return connect(port2);
  }),
);
const ada = await ours.create("family");
const ben = await theirs.join(await ada.invite());
await ben.admitted();

test("a page sends a File of any size, and the other shows it with the store behind useFileUrl", LIMIT, async () => {
  const inbox = ben.messages({ withPerson: true, past: true });
  for (const size of [PIECE_BYTES, 2 * PIECE_BYTES + 1]) {
    const bytes = randomBytes(size);
    const { file, id } = await ada.sharePrivate(ben.person, new File([bytes], "薔薇.png", { type: "image/png" }), { fields: { text: "psst" }, withId: true });
    const { value } = await inbox.next();
    assert.deepEqual([value.id, value.data, file.name, file.size], [id, { text: "psst", privateFile: file }, "薔薇.png", size]);
    const store = fileUrlStore(ben, value.data.privateFile);
    const stop = store.subscribe(() => {});
    await until(() => store.getSnapshot().data);
    const blob = resolveObjectURL(store.getSnapshot().data);
    assert.ok(blob.type === "image/png" && bytes.equals(Buffer.from(await blob.arrayBuffer())));
    stop();
    assert.deepEqual([await ada.kept(file, { timeoutMs: 0 }), await ada.removeFile(file)], ["no_keeper", true]);
  }
  assert.equal(await ben.count(), 0);
});

test("a call that fails leaves no file", LIMIT, async () => {
  const bytes = new Uint8Array(3);
  for (const wrong of [[bytes], [undefined, bytes], ["", bytes], [ben.person]]) await assert.rejects(ada.sharePrivate(...wrong), /person's id/);
  await assert.rejects(ada.sharePrivate("ab".repeat(32), bytes), { kind: "unknown_member" });
  await assert.rejects(ada.sharePrivate(ben.person, bytes, { fields: { text: "x".repeat(300_000) } }), { kind: "message_too_large" });
  await assert.rejects(ada.sharePrivate(ben.person, join(folder, "ben", "identity.json")), { kind: "not_allowed" });
  assert.equal((await ada.fileUsage()).files, 0);
});
