/** How the main process of docs/guides/electron.md starts and ends. Electron's program is not on npm. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { guideFiles, REPOSITORY, write } from "../testing/project.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";

const main = (await guideFiles("electron"))["main.mjs"];

/** As Electron, it emits no `window-all-closed` on `quit()`, and lives on after a rejection. */
const ELECTRON = `import { EventEmitter } from "node:events";
const nothing = () => {};
function isAlive() {
  try {
    return process.kill(globalThis.node.sidecar.pid, 0);
  } catch {
    return false;
  }
}
process.on("unhandledRejection", nothing);
export const dialog = { showErrorBox: (title, text) => console.log("shown:", text) };
export const app = Object.assign(new EventEmitter(), {
  whenReady: async () => {},
  requestSingleInstanceLock: () => true,
  exit: () => (console.log("exit, sidecar", isAlive() ? "runs" : "ended"), process.exit()),
  quit() {
    let isPrevented = false;
    for (const name of ["before-quit", "will-quit"]) if (!isPrevented) app.emit(name, { preventDefault: () => (isPrevented = true) });
    if (!isPrevented) app.exit();
  },
});
export function BrowserWindow() {
  const loadFile = async () => (process.argv[2] ? Promise.reject(new Error(process.argv[2])) : setImmediate(app.quit));
  this.webContents = { ipc: { on: nothing }, on: nothing, setWindowOpenHandler: nothing, loadFile };
}`;

async function run(t, options, ...args) {
  const root = await mkdtemp(join(tmpdir(), "electron-"));
  t.after(() => rm(root, { recursive: true }));
  const own = JSON.stringify({ ephemeral: true, config: initialize.config, command, ...options });
  const code = main
    .replace('"electron"', '"./electron.mjs"')
    .replace('"kukuri-sidecar"', `"${new URL("../client.mjs", import.meta.url)}"`)
    .replace('"kukuri-sidecar/bridge"', `"${new URL("../bridge.mjs", import.meta.url)}"`)
    .replace("await Kukuri.open({", () => `globalThis.node = await Kukuri.open({ ...${own},`);
  await write(root, { "main.mjs": code, "electron.mjs": ELECTRON });
  return spawnSync(process.execPath, ["main.mjs", ...args], { cwd: root, env, encoding: "utf8", timeout: 60_000 }).stdout;
}

test("app.quit() closes the node first", async (t) => {
  assert.equal(await run(t, {}), "exit, sidecar ended\n");
});

test("a failed start is shown, and ends the app", async (t) => {
  assert.match(await run(t, { command: ["./missing"] }), /^shown: .*cannot start .*\nexit/s);
  assert.equal(await run(t, {}, "no page"), "shown: no page\nexit, sidecar ended\n");
});

test("the window has the permissions of the template's page", async () => {
  const granted = (code) => /permissions = \[(.*?)\]/s.exec(code)[1].match(/"[^"]+"/g);
  const needed = granted(await readFile(join(REPOSITORY, "templates/react/vite.config.ts"), "utf8"));
  assert.deepEqual(granted(main), needed);
});
