/** The option `storageKey`, and Electron's recipe in docs/guides/keychain.md. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { connect } from "../page.mjs";
import { until } from "../testing/ports.mjs";
import { command, env, initialize, killSidecar } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";

const LIMIT = { timeout: 120_000 };
const LOCKED = { kind: "profile_locked" };
const [KEY, OTHER] = ["5a".repeat(32), "6b".repeat(32)];
const OPTIONS = { app: "garden", command, env, firstPauseMs: 10, config: { ...initialize.config, log: { level: "debug" } } };
const folder = fs.mkdtempSync(join(tmpdir(), "keychain-"));
after(() => fs.rmSync(folder, { recursive: true }));

test("an empty or malformed key starts nothing", async () => {
  const isRefusal = (error) => error instanceof TypeError && error.message.startsWith("storageKey") && !error.message.includes("5a5a");
  for (const storageKey of [undefined, null, "", KEY.slice(2), `${KEY}\n`, [KEY], Promise.resolve(KEY)]) {
    const options = { app: "garden", binary: join(folder, "missing"), storageKey };
    await assert.rejects(Kukuri.open(options), isRefusal);
    await assert.rejects(Kukuri.restore("backup", options), isRefusal);
  }
  for (const name of ["storage_key", "storageKeyHex"]) await assert.rejects(Kukuri.open({ app: "garden", binary: join(folder, "missing"), [name]: KEY }), (error) => /has no option.*storageKey/.test(error.message) && !error.message.includes("5a5a"));
});

test("a page of Tauri is told that it cannot set a key", async () => {
  const page = await loadPage(folder, null, "main");
  delete globalThis.__TAURI_INTERNALS__;
  assert.throws(() => page.Kukuri.open({ storageKey: KEY }), /a page cannot set storageKey/);
  assert.throws(() => page.Kukuri.restore("backup", { storageKey: KEY }), /a page cannot set storageKey/);
});

test("the key outlasts a restart and shows nowhere, and a locked profile is not tried again", LIMIT, async (t) => {
  const [dataDir, restored, backup] = ["own", "restored", "backup"].map((name) => join(folder, name));
  const [shown, pauses] = [[], []];
  const onDown = (reason, pauseMs) => {
    shown.push(reason);
    if (pauses.push(pauseMs) !== 2) return;
    fs.renameSync(dataDir, join(folder, "aside"));
    fs.renameSync(restored, dataDir);
  };
  fs.mkdirSync(dataDir);
  fs.writeFileSync(join(dataDir, "groups.json.bak"), "{}");
  process.on("warning", ({ message }) => shown.push(message));
  const node = await Kukuri.open({ ...OPTIONS, dataDir, storageKey: KEY, onDown, onLog: (line) => shown.push(line) });
  const { port1, port2 } = new MessageChannel();
  const served = serve(node, port1, { permissions: ["default", "manage", "backup", "restore"] });
  t.after(() => served.close().then(() => node.close()).then(() => port1.close()));
  port2.on("message", (message) => shown.push(message));
  const page = await connect(port2);
  for (const method of ["initialize", "profile.restore"]) await assert.rejects(page.call(method, { storage_key_hex: OTHER }), { kind: "not_allowed" });

  const room = await node.create("roses");
  assert.ok(shown.some((one) => String(one).startsWith("'groups.json.bak' may hold keys")));
  killSidecar(node.sidecar.pid);
  await new Promise((resolve) => room.on("rejoin", resolve));
  for (const method of ["node.info", "config.get", "log.get"]) shown.push(await node.call(method));
  if (process.platform === "linux") for (const name of ["cmdline", "environ"]) shown.push(fs.readFileSync(`/proc/${node.sidecar.pid}/${name}`, "utf8"));
  await assert.rejects(node.backup(backup, { unencrypted: true }), /sealed/);
  await node.backup(backup, { password: "thorn" });
  await Kukuri.restore(backup, { ...OPTIONS, dataDir: restored, password: "thorn", storageKey: OTHER });

  const toPage = [];
  port2.on("message", (message) => toPage.push(JSON.parse(message).kukuri));
  const next = room.messages().next();
  killSidecar(node.sidecar.pid);
  await assert.rejects(next, LOCKED);
  for (const caller of [node, page]) await assert.rejects(caller.call("node.info"), LOCKED);
  await assert.rejects(node.sidecar.subscribe().next(), LOCKED);
  await assert.rejects(node.call("node.info"), { details: { reason: "wrong", data_dir: dataDir } });
  await assert.rejects(page.call("node.info"), { details: { reason: "wrong" } });
  await until(() => toPage.some(({ value }) => value?.phase === "failed"));
  assert.ok(!JSON.stringify(toPage).includes(dataDir));
  assert.deepEqual(pauses.slice(2), [Infinity]);
  assert.ok(!inspect([shown, node], { depth: null, maxArrayLength: null, maxStringLength: null }).includes(KEY));
});

/** Electron's program is not in its npm package, so `keychain` stands in for it. */
async function recipe(platform) {
  const guide = fs.readFileSync(new URL("../../../docs/guides/keychain.md", import.meta.url), "utf8");
  const standIn = `
    export const keychain = { isLocked: false, folder: ${JSON.stringify(fs.mkdtempSync(join(folder, "app-")))}, asked: [] };
    const process = { platform: "${platform}" };
    const app = { getPath: (name) => (keychain.asked.push(name), keychain.folder) };
    const safeStorage = {
      encryptStringAsync: async (text) => Buffer.from((keychain.isLocked || process.platform !== "linux" ? "v10" : "v11") + btoa(text)),
      decryptStringAsync: async (data) => (keychain.isLocked && data.indexOf("v11") === 0 ? Promise.reject(new Error("locked")) : { result: atob(data.subarray(3)) }),
    };`;
  return await import(`data:text/javascript,${encodeURIComponent(/```js([^]*?)```/.exec(guide)[1].replace(/import .* "electron";/, standIn))}`);
}

test("Electron's recipe neither makes nor replaces a key while the keychain is locked", async () => {
  const { storageKey, keychain } = await recipe("linux");
  const keys = [];
  while (keys.length < 2) {
    keychain.isLocked = true;
    await assert.rejects(storageKey(), /locked/);
    keychain.isLocked = false;
    keys.push(await storageKey());
  }
  assert.match(keys.join(), /^([0-9a-f]{64}),\1$/);
});

test("on Windows, the recipe waits until Electron has saved its own key", async () => {
  const { storageKey, keychain } = await recipe("win32");
  const key = storageKey();
  await until(() => keychain.asked.includes("sessionData"));
  assert.deepEqual(fs.readdirSync(keychain.folder), []);
  fs.writeFileSync(join(keychain.folder, "Local State"), '{"os_crypt":{"encrypted_key":"RFBBUEk="}}');
  assert.equal(await key, await storageKey());
});
