/** How the main process of docs/guides/electron.md starts, opens windows and ends. Electron's program is not on npm. */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { guideFiles, REPOSITORY, write } from "../testing/project.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";

const main = (await guideFiles("electron"))["main.mjs"];

/** As Electron, it emits no `window-all-closed` on `quit()`, and lives on after a rejection. */
const ELECTRON = `import { EventEmitter } from "node:events";
import * as fs from "node:fs";
import { join } from "node:path";
import { connect } from "${new URL("../page.mjs", import.meta.url)}";
import { portMain } from "${new URL("../testing/ports.mjs", import.meta.url)}";
let userData = join(process.cwd(), "Garden");
fs.mkdirSync(userData, { recursive: true });
export const windows = [];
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
  commandLine: { getSwitchValue: (name) => process.argv.find((one) => one.startsWith("--" + name + "="))?.split("=")[1] ?? "" },
  getPath: () => userData,
  setPath: (_, path) => (userData = fs.realpathSync(path)),
  requestSingleInstanceLock: () => !fs.existsSync(join(userData, "lock")) && (fs.writeFileSync(join(userData, "lock"), ""), true),
  exit: () => (console.log("exit, sidecar", isAlive() ? "runs" : "ended"), process.exit()),
  quit() {
    let isPrevented = false;
    for (const name of ["before-quit", "will-quit"]) if (!isPrevented) app.emit(name, { preventDefault: () => (isPrevented = true) });
    if (!isPrevented) app.exit();
  },
});
export function BrowserWindow() {
  const ipc = new EventEmitter();
  const { port1, port2 } = new MessageChannel();
  const page = () => (ipc.emit("kukuri", { ports: [portMain(port1)] }), connect(port2));
  windows.push({ page, close: () => port2.close() });
  const loadFile = async () => (process.argv[2] === "no page" ? Promise.reject(new Error("no page")) : setImmediate(globalThis.onLoad ?? app.quit));
  this.webContents = { ipc, on: nothing, setWindowOpenHandler: nothing, loadFile };
}`;

/** Runs the guide's main process, and then `script` as the code of its pages. */
const withPages = (script) => `import assert from "node:assert/strict";
import { app, windows } from "./electron.mjs";
import { until } from "${new URL("../testing/ports.mjs", import.meta.url)}";
const hears = (room, text) => until(async () => (await room.history()).messages.some(({ data }) => data === text));
await new Promise((resolve) => ((globalThis.onLoad = resolve), import("./main.mjs")));
const first = await windows[0].page();
${script}
app.quit();`;

async function makeApp(t, options) {
  const root = await mkdtemp(join(tmpdir(), "electron-"));
  t.after(() => rm(root, { recursive: true }));
  const own = JSON.stringify({ config: initialize.config, command, ...options });
  const code = main
    .replace('"electron"', '"./electron.mjs"')
    .replace('"kukuri-sidecar"', `"${new URL("../client.mjs", import.meta.url)}"`)
    .replace('"kukuri-sidecar/bridge"', `"${new URL("../bridge.mjs", import.meta.url)}"`)
    .replace("await Kukuri.open({", () => `globalThis.node = await Kukuri.open({ ...${own},`);
  await write(root, { "main.mjs": code, "electron.mjs": ELECTRON });
  return { cwd: root, env: { ...env, HOME: root, XDG_DATA_HOME: root }, encoding: "utf8", timeout: 60_000 };
}

async function run(t, options, ...args) {
  return spawnSync(process.execPath, ["main.mjs", ...args], await makeApp(t, { ephemeral: true, ...options })).stdout;
}

test("app.quit() closes the node first", async (t) => {
  assert.equal(await run(t, {}), "exit, sidecar ended\n");
});

test("a failed start is shown, and ends the app", async (t) => {
  assert.match(await run(t, { command: ["./missing"] }), /^shown: .*cannot start .*\nexit/s);
  assert.equal(await run(t, {}, "no page"), "shown: no page\nexit, sidecar ended\n");
});

test("a second start opens another window of the same person, and --person is somebody else", async (t) => {
  const app = await makeApp(t, { config: { ...initialize.config, relay: { mode: "disabled" } } });
  await write(app.cwd, {
    "ada.mjs": withPages(`const club = await first.create("Club");
      app.emit("second-instance");
      const second = await windows[1].page();
      const [same] = await second.remembered();
      const heard = same.messages({ past: true });
      await club.send("from the first window");
      const { data, own } = (await heard.next()).value;
      assert.deepEqual([second.id, data, own], [first.id, "from the first window", true]);

      windows[0].close();
      console.log(await same.invite());
      const { value } = await heard.next();
      assert.deepEqual([value.data, value.own], ["from Ben", false]);
      await same.send("welcome");

      for (let open = 1; open <= 15; open++) {
        app.emit("second-instance");
        const page = windows.at(-1).page();
        await (open < 15 ? page : assert.rejects(page, { kind: "limit_reached" }));
      }
      await process.stdin.toArray();`),
    "ben.mjs": withPages(`const club = await first.join(process.argv[3]);
      await hears(club, "from the first window");
      await club.send("from Ben");
      await hears(club, "welcome");`),
  });
  const ada = spawn(process.execPath, ["ada.mjs"], { ...app, stdio: ["pipe", "pipe", "inherit"] });
  t.after(() => ada.kill());
  const ended = once(ada, "exit");
  const [invitation] = await Promise.race([once(ada.stdout, "data"), ended.then(() => assert.fail("no invitation"))]);
  const start = (...args) => spawnSync(process.execPath, args, app);

  const again = start("main.mjs");
  assert.deepEqual([again.stdout, again.status], ["exit, sidecar ended\n", 0]);
  const ben = start("ben.mjs", "--person=Ben/べん", `${invitation}`.trim());
  ada.stdin.end();
  assert.deepEqual([ben.stderr, ben.stdout, await ended], ["", "exit, sidecar ended\n", [0, null]]);
});

test("the window has the permissions of the template's page", async () => {
  const granted = (code) => /permissions = \[(.*?)\]/s.exec(code)[1].match(/"[^"]+"/g);
  const needed = granted(await readFile(join(REPOSITORY, "templates/react/vite.config.ts"), "utf8"));
  assert.deepEqual(granted(main), needed);
});
