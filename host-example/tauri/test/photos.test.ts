import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";

import { MAX_AWAITED, obtain } from "../src/photos.ts";

// The plugin's rooms are those of the Node package, which can start a sidecar without Tauri.
const { Kukuri } = await import(pathToFileURL("../../packages/node/client.mjs").href);
const PROGRAM = process.env.KUKURI_SIDECAR_BIN ?? resolve("../../dist/kukuri-sidecar/kukuri-sidecar");
const LOOPBACK = { DHT__BOOTSTRAP_NODES: "", DNS__ORIGINS: "", PKARR__RELAYS: "", RELAY__URLS: "", ENABLE_LOCAL: "false", NET__BIND_V4: "127.0.0.1:0", NET__BIND_V6: "null", NET__PORT_MAPPING: "false" };
for (const [name, value] of Object.entries(LOOPBACK)) process.env[`KUKURI_SIDECAR_${name}`] = value;

test("a picture whose author has left comes from the keeper, or when its author is back", { timeout: 120_000 }, async (t) => {
  const folder = mkdtempSync(`${tmpdir()}/kanoko-`);
  const ends: (() => unknown)[] = [() => rmSync(folder, { recursive: true })];
  t.after(async () => {
    for (const end of ends) await end();
  });
  const open = async (name: string) => {
    const node = await Kukuri.open({ app: "kanoko", dataDir: `${folder}/${name}`, command: [PROGRAM] });
    ends.unshift(() => node.close());
    return node;
  };
  const [ada, ben] = await Promise.all([open("ada"), open("ben")]);
  const room = await ada.join("roses", { key: randomBytes(32).toString("hex"), history: true });
  writeFileSync(`${folder}/list`, await room.invite("keeper"));
  const options = ["--data-dir", `${folder}/keeper`, "--invitations", `${folder}/list`, "--files", "1M"];
  const keeper = spawn(PROGRAM, ["serve", "keeper", ...options], { stdio: ["pipe", "pipe", "ignore"] });
  const ended = once(keeper, "exit");
  ends.unshift(() => (keeper.kill(), ended));
  const [kept, unkept] = [new Uint8Array(randomBytes(200_000)), new Uint8Array(randomBytes(100))];
  const [shared, added] = [await room.share(kept), await room.add(unkept)];
  assert.equal(await room.kept(shared, { timeoutMs: 60_000 }), "kept");
  const invitation = await room.invite();
  await ada.close();

  const later = await ben.join(invitation, { history: true });
  for await (const { data } of later.messages({ past: true })) {
    assert.deepEqual(await obtain(later, data.file, () => {}), kept);
    break;
  }

  let picture: Promise<Uint8Array> | undefined;
  await new Promise<void>((onWait, fail) => (picture = obtain(later, added, onWait)).catch(fail));
  await (await open("ada")).join(await later.invite(), { history: true });
  assert.deepEqual(await picture, unkept);
});

test("only so many pictures wait, and none for a fault that no member would mend", async () => {
  const photo = { name: "", hash: "", size: 1, ticket: "blob" };
  const arrivals: (() => void)[] = [];
  const room = (kind: string) => ({
    async fetch(_: unknown, options?: { wait?: boolean }) {
      if (!options?.wait) throw { kind };
      await new Promise<void>((arrive) => arrivals.push(arrive));
      return { path: "", bytes: new Uint8Array(1) };
    },
  });
  await assert.rejects(obtain(room("disk_full"), photo, assert.fail), { kind: "disk_full" });
  for (const _ of ["first", "with the places that have become free"]) {
    const pictures = Array.from({ length: MAX_AWAITED }, () => obtain(room("unknown_blob"), photo, () => {}));
    await assert.rejects(obtain(room("unknown_blob"), photo, assert.fail), { kind: "unknown_blob" });
    for (const arrive of arrivals.splice(0)) arrive();
    assert.equal((await Promise.all(pictures)).length, MAX_AWAITED);
  }
});
