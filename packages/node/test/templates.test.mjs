/** The packed packages and the guides' files with the tools of the usual templates. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cp, mkdtemp, readFile, realpath, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { build, createServer } from "vite";

import { KEY, startBrowser } from "../testing/chromium.mjs";
import { guideFiles, makeProject, REPOSITORY, SIDECAR_SCRIPT, TOOLS, write } from "../testing/project.mjs";
import { command, env, initialize, loopbackEnv } from "../testing/real_sidecar.mjs";
import { kukuri } from "../vite.mjs";

const LIMIT = { timeout: 240_000 };
const folder = await realpath(await mkdtemp(join(tmpdir(), "templates-")));
after(() => rm(folder, { recursive: true }));

const load = async (...path) => (await import(pathToFileURL(join(...path)))).default;
const run = (args, options) => spawnSync(process.execPath, args, { encoding: "utf8", ...LIMIT, ...options });

test("SvelteKit renders the guide's page, which then connects", LIMIT, async (t) => {
  const files = { ...(await guideFiles("pages")), "src/app.html": "<head>%sveltekit.head%</head><body><div>%sveltekit.body%</div></body>" };
  process.chdir(await makeProject(join(folder, "kit"), files, ["@sveltejs", "svelte", "vite"])); // SvelteKit reads it when it is imported.
  t.after(() => process.chdir(REPOSITORY));
  const { sveltekit } = await import("@sveltejs/kit/vite");
  const plugin = kukuri({ app: "garden", ephemeral: true, config: initialize.config, command, env });
  const server = { host: "127.0.0.1", port: 0, watch: null, fs: { allow: [TOOLS] } };
  const [vite, browser] = await Promise.all([createServer({ configFile: false, logLevel: "error", plugins: [sveltekit(), plugin], server }), startBrowser()]);
  t.after(() => Promise.all([browser.close(), vite.close()]));
  const tab = await browser.newPage();
  await tab.goto(`${(await vite.listen()).resolvedUrls.local[0]}?key=${KEY}&profile=ben`);
  assert.equal(await tab.locator("p").textContent(), (await plugin.api.node("ben")).id);
});

/** Electron's program is not on npm. This prints the window's preload script, and closes the window once it loads. */
const ELECTRON = `Object.assign(process, { type: "browser", resourcesPath: process.cwd() });
const nothing = () => {};
const app = Object.assign(new (require("events"))(), { whenReady: async () => {}, requestSingleInstanceLock: () => true, exit: nothing });
app.commandLine = { getSwitchValue: () => "" };
app.getPath = () => process.env.HOME;
app.quit = () => app.emit("will-quit", { preventDefault: nothing });
function BrowserWindow({ webPreferences }) {
  process.stdout.write(webPreferences.preload);
  this.webContents = { ipc: { on: nothing }, on: nothing, setWindowOpenHandler: nothing, loadFile: () => app.emit("window-all-closed") };
}
module.exports = { app, BrowserWindow };`;

test("built by Forge, the guide's main process finds its preload script and the sidecar", LIMIT, async (t) => {
  const files = { ...(await guideFiles("electron")), "package.json": '{"main": ".vite/build/main.cjs"}', "empty.mjs": "export default {};" };
  const root = await makeProject(join(folder, "forge"), files);
  await write(root, { [`node_modules/kukuri-sidecar-${process.platform}-${process.arch}/program/kukuri-sidecar`]: SIDECAR_SCRIPT }, { mode: 0o755 });
  process.chdir(root);
  t.after(() => process.chdir(REPOSITORY));
  const Forge = await load(TOOLS, "@electron-forge/plugin-vite/dist/ViteConfig.js");
  const entries = Object.entries({ main: "main.mjs", preload: "preload.cjs" }).map(([target, entry]) => ({ target, entry, config: "empty.mjs" }));
  for (const config of await new Forge({ build: entries, renderer: [] }, root, true).getBuildConfigs()) await build({ ...config, configFile: false, logLevel: "error" });

  // Forge packs these, and no node_modules.
  const resources = join(folder, "resources");
  for (const name of [".vite", "package.json"]) await cp(name, join(resources, "app", name), { recursive: true });
  for (const path of (await load(root, "forge.config.mjs")).packagerConfig.extraResource) await cp(path, join(resources, basename(path)), { recursive: true });
  await write(resources, { "node_modules/electron/index.js": ELECTRON });
  const own = { KUKURI_SIDECAR_BIN: undefined, KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES: "[]", HOME: folder, XDG_DATA_HOME: folder };
  const { status, stdout, stderr } = run(["app"], { cwd: resources, env: { ...loopbackEnv, ...own } });
  assert.equal(status, 0, stderr);
  assert.equal(stdout, join(resources, "app/.vite/build/preload.cjs"));
  assert.match(await readFile(stdout, "utf8"), /postMessage\(.kukuri/);
});

test('every subpath has types under moduleResolution "node10"', LIMIT, async () => {
  const root = await makeProject(join(folder, "node10"), {}, ["@types"]);
  const modules = join(root, "node_modules");
  await cp(join(modules, "kukuri-sidecar"), join(modules, "from-git/dist/npm"), { recursive: true });
  await cp(join(REPOSITORY, "package.json"), join(modules, "from-git/package.json"));
  const paths = [];
  for (const name of ["kukuri-sidecar", "tauri-plugin-kukuri-api", "from-git"]) {
    const { exports } = JSON.parse(await readFile(join(modules, name, "package.json"), "utf8"));
    paths.push(...Object.keys(exports).map((path) => name + path.slice(1)));
  }
  await write(root, { "all.ts": paths.map((path, index) => `export * as m${index} from "${path}";\n`).join("") });
  // TypeScript 7 has dropped this resolution.
  const flags = "--noEmit --strict --skipDefaultLibCheck --module commonjs --moduleResolution node10 --target esnext --types node".split(" ");
  const { stdout, status } = run([join(TOOLS, "typescript5/bin/tsc"), ...flags, "all.ts"], { cwd: root });
  assert.deepEqual([stdout, status], ["", 0]);
});
