/** Which program gets the storage key of a packaged app. Node stands in for Electron. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test as anywhere } from "node:test";

import { Kukuri, Sidecar } from "../client.mjs";
import { command, env, initialize, killSidecar } from "../testing/real_sidecar.mjs";

const test = (name, body) => anywhere(name, { timeout: 120_000, skip: process.platform === "win32" && "the programs are shell scripts" }, body);
const storageKey = "5a".repeat(32);
const PACKAGE = `kukuri-sidecar-${process.platform}-${process.arch}`;

/** `program(path)` writes a script that notes its start and becomes the sidecar. */
function packagedApp(t) {
  const root = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "packaged-")));
  const put = (name, text) => {
    fs.mkdirSync(dirname(join(root, name)), { recursive: true });
    fs.writeFileSync(join(root, name), text, { mode: 0o755 });
    return join(root, name);
  };
  const program = (name) => put(name, `#!/bin/sh\necho ${name} >> '${root}/starts'\nexec '${command.join("' '")}' "$@"\n`);
  const install = (folder) => put(`${folder}/${PACKAGE}/package.json`, '{"main": "program"}') && program(`${folder}/${PACKAGE}/program`);
  put("resources/app/index.js", "");
  Object.assign(process, { type: "browser", resourcesPath: join(root, "resources") });
  t.after(() => {
    for (const name of ["type", "resourcesPath", "defaultApp"]) delete process[name];
    fs.rmSync(root, { recursive: true });
  });
  const options = { app: "garden", dataDir: join(root, "profile"), config: initialize.config, env: { ...env, KUKURI_SIDECAR_BIN: program("named") } };
  const starts = () => fs.readFileSync(join(root, "starts"), "utf8").trim().split("\n");
  const open = async (more) => (await (await Kukuri.open({ ...options, ...more })).close(), starts().at(-1));
  return { root, program, install, options, starts, open };
}

test("the bundled program gets the key at the start, after a crash and to restore", async (t) => {
  const { root, program, options, starts } = packagedApp(t);
  program("resources/sidecar/kukuri-sidecar");
  const warn = t.mock.method(process, "emitWarning", () => {});
  let onDown;
  const died = new Promise((resolve) => (onDown = resolve));
  const node = await Kukuri.open({ ...options, storageKey, firstPauseMs: 1, onDown });
  killSidecar(node.sidecar.pid);
  await died;
  await node.backup(join(root, "backup"), { password: "thorn" }).finally(() => node.close());
  await Kukuri.restore(join(root, "backup"), { ...options, storageKey, dataDir: join(root, "restored"), password: "thorn" });
  assert.deepEqual(starts(), Array(3).fill("resources/sidecar/kukuri-sidecar"));
  assert.equal(warn.mock.calls.filter((call) => call.arguments[0].startsWith("KUKURI_SIDECAR_BIN is ignored")).length, 2);
});

test("a package outside the bundle is not the app's own", async (t) => {
  const { install, open } = packagedApp(t);
  install("node_modules");
  assert.equal(await open({ storageKey }), "named");
});

test("a package inside the bundle is, even if its program cannot run", async (t) => {
  const { install, open } = packagedApp(t);
  const bundled = install("resources/app/node_modules");
  assert.equal(await open({ storageKey }), `resources/app/node_modules/${PACKAGE}/program`);
  fs.chmodSync(bundled, 0o644);
  await assert.rejects(open({ storageKey }), /not executable/);
});

test("without a key or in development the variable wins, and a path in code always does", async (t) => {
  const { program, open } = packagedApp(t);
  program("resources/sidecar/kukuri-sidecar");
  assert.equal(await open(), "named");
  assert.equal(await open({ storageKey, binary: program("own") }), "own");
  process.defaultApp = true;
  assert.equal(await open({ storageKey }), "named");
});

test("the low-level client sends no key to a program that the variable has chosen", async (t) => {
  const { program, options } = packagedApp(t);
  program("resources/sidecar/kukuri-sidecar");
  const params = { ...initialize, ephemeral: false, data_dir: options.dataDir, storage_key_hex: storageKey };
  const sidecar = Sidecar.spawn({ env: options.env });
  t.after(() => sidecar.close());
  await assert.rejects(sidecar.call("profile.restore", params), /unset KUKURI_SIDECAR_BIN/);
  const keep = (given) => Sidecar.keep((next) => next.call("initialize", params), { env: given });
  await assert.rejects(keep(options.env).start(), /unset KUKURI_SIDECAR_BIN/);
  assert.ok(!fs.existsSync(options.dataDir));
  const kept = keep({ ...env, KUKURI_SIDECAR_BIN: "" });
  await kept.start();
  await kept.close();
});
