/** The guides to pages and Electron, in an empty project with the packed package, real Vite and Chromium. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { build, createServer, preview } from "vite";
import WebSocket from "ws";

import { listen, serve } from "../bridge.mjs";
import { connect } from "../page.mjs";
import { MAX_MESSAGE_BYTES } from "../page/socket_port.mjs";
import { KEY, startBrowser } from "../testing/chromium.mjs";
import { holds, portMain, until } from "../testing/ports.mjs";
import { guideFiles, makeProject, SIDECAR_SCRIPT, TOOLS } from "../testing/project.mjs";
import { env, initialize } from "../testing/real_sidecar.mjs";
import { kukuri, MAX_PROFILES } from "../vite.mjs";

const LIMIT = { timeout: 240_000 };
const folder = await realpath(await mkdtemp(join(tmpdir(), "pages-")));
const root = join(folder, "garden");
const shown = Object.entries({ ...(await guideFiles("pages")), ...(await guideFiles("electron")) });
const files = Object.fromEntries(shown.filter(([name]) => name.endsWith("js")));
files["typed.js"] = 'import { defineConfig } from "vite"; import config from "./vite.config.js"; defineConfig(config);';
await makeProject(root, { ...files, "index.html": '<!doctype html><head></head><script type="module" src="page.js"></script>' }, ["electron", "vite", "@types"]);
await writeFile(join(folder, "sidecar"), SIDECAR_SCRIPT, { mode: 0o755 });

const browser = await startBrowser();
Object.assign(process.env, env, { KUKURI_SIDECAR_BIN: join(folder, "sidecar"), HOME: folder, XDG_DATA_HOME: folder });
const settings = { root, logLevel: "silent", server: { host: "127.0.0.1", port: 20_000 + (process.pid % 10_000) } };
const vite = await (await createServer(settings)).listen();
after(() => Promise.all([browser.close(), vite.close()]).then(() => rm(folder, { recursive: true })));

const { origin } = new URL(vite.resolvedUrls.local[0]);
const nodeOf = (profile) => vite.config.plugins.find(({ name }) => name === "kukuri").api.node(profile);
const bridge = await listen(nodeOf, { origins: [origin], permissions: ["default", "talk"] });
after(() => bridge.close());
const shows = (tab, count) => tab.waitForFunction((count) => document.querySelectorAll("p").length === count, count);

test("the guides' code fits the types of Electron, Vite and the package", LIMIT, () => {
  const flags = "--noEmit --strict --allowJs --checkJs --skipLibCheck --module nodenext --target es2023 --types node".split(" ");
  const tsc = spawnSync(process.execPath, [join(TOOLS, "typescript/bin/tsc"), ...flags, ...Object.keys(files)], { cwd: root, encoding: "utf8" });
  assert.deepEqual([tsc.stdout, tsc.status, Object.keys(files).length], ["", 0, 6]);
});

test("two tabs are two people, through a reload, a hot update and a restart of Vite", LIMIT, async () => {
  const [ada, ben] = [await browser.newPage(), await browser.newPage()];
  const edit = (version) => writeFile(join(root, "hot.js"), `import { connect } from "kukuri-sidecar/page";
    import.meta.hot.accept();
    const room = await (await connect()).join("roses");
    document.title = "${version} " + (room === window.room);
    window.room = room;`);
  await edit("first");
  await Promise.all([ada.goto(`${origin}/?key=${KEY}`), ben.goto(`${origin}/?key=${KEY}&profile=Ben`)]);
  for (const tab of [ada, ben]) await shows(tab, 2);
  const { id } = await nodeOf("ben");
  assert.notEqual((await nodeOf()).id, id);

  await ben.goto(origin);
  for (const tab of [ada, ben]) await shows(tab, 3);
  await ben.addScriptTag({ type: "module", url: "/hot.js" });
  await until(async () => (await ben.title()) === "first false");
  await edit("second");
  await until(async () => (await ben.title()) === "second true");
  await Promise.all([ada.close(), ben.goto("about:blank")]);
  for (const profile of ["default", "ben"]) await holds(await nodeOf(profile), 0, 1);
  assert.deepEqual(browser.errors, []);

  await ben.goto(`${origin}/?profile=ben`);
  await shows(ben, 4);
  await vite.restart();
  await shows(ben, 5);
  assert.equal((await nodeOf("ben")).id, id);
  await ben.close();
});

test("the built page reaches a host through the guide's preload script", LIMIT, async (t) => {
  const { output } = await build(settings);
  assert.doesNotMatch(output[0].code, /kukuri:link|kukuri-dev-key|vite:ws|Vite has ended/);
  assert.doesNotMatch(await readFile(join(root, "dist/index.html"), "utf8"), /kukuri/);
  const site = await preview({ ...settings, preview: { host: "127.0.0.1", port: 0 } });
  const tab = await browser.newPage();
  const { port1, port2 } = new MessageChannel();
  const served = serve(await nodeOf("ben"), portMain(port1), { permissions: ["default", "talk"] });
  t.after(() => Promise.all([served.close(), tab.close(), site.close()]));
  // Only Electron can move a port between processes, so the test relays its messages.
  await tab.exposeFunction("toHost", (text) => port2.postMessage(text));
  port2.on("message", (text) => tab.evaluate((text) => window.port.postMessage(text), text).catch(() => {}));
  const relay = "(_, __, [port]) => ((window.port = port).onmessage = ({ data }) => toHost(data))";
  await tab.addInitScript(`const require = () => ({ ipcRenderer: { postMessage: ${relay} } });\n${files["preload.cjs"]}`);
  await tab.goto(site.resolvedUrls.local[0]);
  assert.equal(await tab.locator("p").first().textContent(), "hello");
});

test("the bridge refuses other origins, and callers without its token", LIMIT, async () => {
  const { url } = bridge;
  assert.equal(new URL(url).hostname, "127.0.0.1");
  const refuses = (address, options) => assert.rejects(once(new WebSocket(address, options), "open"), /403/);
  for (const other of [undefined, "null", "http://localhost", `${origin}0`, "http://other.invalid"]) await refuses(url, { origin: other });
  for (const address of [url.split("?")[0], url.slice(0, -1), `${url.slice(0, -1)}x`, `${url}0`]) await refuses(address, { origin });
  assert.equal((await fetch(url.replace("ws", "http"))).status, 403);
  await assert.rejects(connect(new WebSocket(url)), { kind: "closed" });
  for (const name of ["../ben", "b".repeat(25)]) await assert.rejects(connect(new WebSocket(`${url}&profile=${name}`, { origin })), /profile's name/);
});

test("the socket carries every size up to its limit", LIMIT, async () => {
  const socket = new WebSocket(`${bridge.url}&profile=ben`, { origin });
  const node = await connect(socket);
  const { state } = await node.join("sizes", { state: true });
  for (const size of [1, 1000, 60_000]) {
    await state.set("鍵", "あ".repeat(size));
    assert.equal(await state.get("鍵"), "あ".repeat(size));
  }
  await assert.rejects(node.call("blob.add", { data_b64: "A".repeat(MAX_MESSAGE_BYTES) }), { kind: "blob_too_large" });
  for (const size of [MAX_MESSAGE_BYTES - 1, MAX_MESSAGE_BYTES, MAX_MESSAGE_BYTES + 1]) {
    socket.send("x", { fin: false });
    socket.ping();
    socket.send("x".repeat(size - 1));
    await (size > MAX_MESSAGE_BYTES ? assert.rejects(node.call("ping"), { kind: "closed" }) : node.call("ping"));
  }
});

test("profiles are limited, and never lie where Vite serves files", LIMIT, async (t) => {
  const start = (plugin) => createServer({ ...settings, configFile: false, plugins: [plugin], server: { watch: null, ws: false } });
  await assert.rejects(start(kukuri({ app: "garden", dataDir: join(root, "..profiles") })), /private keys/);
  await assert.rejects(createServer({ ...settings, configFile: false, plugins: [kukuri({ app: "garden", permissions: ["tlak"] })], server: { watch: null } }), /no permission/);
  const plugin = kukuri({ app: "garden", config: initialize.config, command: [join(folder, "missing")] });
  const server = await start(plugin);
  t.after(() => server.close());
  const errors = await Promise.all(Array.from({ length: MAX_PROFILES + 1 }, (_, index) => plugin.api.node(`p${index}`).catch((error) => error)));
  assert.equal(errors.pop().kind, "limit_reached");
  for (const { message } of errors) assert.match(message, /cannot start/);
});
