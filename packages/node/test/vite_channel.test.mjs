/** The Vite plugin under the settings that projects have, and whom it refuses. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, readdir, readFile, realpath, rm } from "node:fs/promises";
import http from "node:http";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { stripVTControlCharacters } from "node:util";
import { createLogger, createServer } from "vite";
import WebSocket from "ws";

import { KEY, startBrowser } from "../testing/chromium.mjs";
import { holds, until } from "../testing/ports.mjs";
import { makeProject } from "../testing/project.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";
import { kukuri } from "../vite.mjs";

const LIMIT = { timeout: 240_000 };
const SCRIPT = '<script type="module" src="/page.js"></script>';
const UNCHECKED = { server: { cors: true, allowedHosts: true }, legacy: { skipWebSocketTokenCheck: true } };
const root = await makeProject(await realpath(await mkdtemp(join(tmpdir(), "channel-"))), {
  "index.html": `<head></head>${SCRIPT}`,
  "strict.html": `<head><meta http-equiv="Content-Security-Policy" content="default-src 'self'"></head>${SCRIPT}`,
  "page.js": 'import { connect } from "kukuri-sidecar/page"; import { Kukuri } from "tauri-plugin-kukuri-api"; Object.assign(globalThis, { connect, Kukuri });',
  "node_modules/@tauri-apps/api/core.js": "export const invoke = null;", // A browser never calls it.
});
const browser = await startBrowser();
after(() => browser.close().then(() => rm(root, { recursive: true })));

async function httpServer(t, handler) {
  const server = http.createServer(handler);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const { port } = server.address();
  return { server, port, origin: `http://127.0.0.1:${port}` };
}

async function start(t, { server, ...others } = {}) {
  const plugin = kukuri({ app: "garden", ephemeral: true, config: initialize.config, command, env, permissions: ["default", "talk"] });
  const vite = await createServer({ root, logLevel: "silent", plugins: [plugin], server: { host: "127.0.0.1", port: 0, watch: null, ...server }, ...others });
  t.after(() => vite.close());
  const { origin } = server?.middlewareMode ? await httpServer(t, vite.middlewares) : new URL((await vite.listen()).resolvedUrls.local[0]);
  return { vite, origin, nodeOf: plugin.api.node };
}

async function visit(t, url) {
  const tab = await browser.newPage();
  t.after(() => tab.close());
  await tab.goto(`${url}${url.includes("?") ? "&" : "?"}key=${KEY}`);
  return tab;
}

const idIn = (tab) => tab.evaluate(async () => (await window.connect()).id);

/** A program on Vite's WebSocket. `ask` returns the next thing that the plugin tells it. */
async function caller(origin, options) {
  const socket = new WebSocket(origin.replace("http", "ws"), "vite-hmr", { origin, ...options });
  const heard = [];
  socket.on("message", (text) => JSON.parse(text).event === "kukuri:link" && heard.push(JSON.parse(text).data));
  await once(socket, "open");
  const send = (data) => socket.send(JSON.stringify({ type: "custom", event: "kukuri:link", data }));
  async function ask(id, profile = "") {
    send({ link: "same", key: KEY, profile, text: JSON.stringify({ kukuri: { id, command: "call", args: { method: "ping" } } }) });
    await until(() => heard.length > 0);
    const { text, isRefused } = heard.shift();
    return isRefused ? "refused" : JSON.parse(text).kukuri;
  }
  return { send, ask };
}

for (const [name, path, settings] of [
  ["under default-src 'self'", "/strict.html", {}],
  ["with hmr: false", "/strict.html", { server: { hmr: false } }],
  ["with ws: false", "/", { server: { ws: false } }],
  ["below a base and without pre-bundling", "/app/strict.html", { base: "/app/", optimizeDeps: { exclude: ["kukuri-sidecar", "tauri-plugin-kukuri-api"] } }],
]) {
  test(`both clients connect from one page ${name}`, LIMIT, async (t) => {
    const { origin, nodeOf } = await start(t, settings);
    const tab = await visit(t, `${origin.replace("127.0.0.1", "localhost")}${path}?profile=ben`);
    const ids = [await idIn(tab), await tab.evaluate(async () => (await window.Kukuri.open()).id)];
    const node = await nodeOf("ben");
    assert.deepEqual(ids, [node.id, node.id]);
    await holds(node, 0, 3);
    await tab.reload();
    await holds(node, 0, 1);
  });
}

test("in middleware mode the app's page connects, and another port's page with the same script does not", LIMIT, async (t) => {
  const { server, port } = await httpServer(t);
  const { origin, nodeOf } = await start(t, { server: { middlewareMode: true, hmr: { server, clientPort: port } } });
  assert.equal(await idIn(await visit(t, origin)), (await nodeOf()).id);
  const other = await httpServer(t, (_, response) => response.setHeader("content-type", "text/html").end(SCRIPT.replace("/page", `${origin}/page`)));
  await assert.rejects(idIn(await visit(t, other.origin)), /refused this page: open it/);

  const blocked = await visit(t, `${origin}/strict.html`);
  await blocked.clock.install();
  await blocked.evaluate(() => void (window.failure = window.connect().catch(String)));
  await blocked.clock.runFor(25_000);
  assert.match(await blocked.evaluate(() => window.failure), /Content-Security-Policy/);
});

test("without the plugin a page offers its port to Electron, and a pause does not make it give up", LIMIT, async (t) => {
  const tab = await visit(t, (await start(t, { plugins: [] })).origin);
  await tab.clock.install({ time: 0 });
  await tab.clock.pauseAt(3_600_000);
  const offer = await tab.evaluate(() => {
    window.connect().catch((error) => (window.failure = error.message));
    return new Promise((resolve) => window.addEventListener("message", ({ data }) => resolve(data)));
  });
  assert.equal(offer, "kukuri");
  await tab.clock.fastForward(20_000);
  assert.equal(await tab.evaluate(() => window.failure), undefined);
  await tab.clock.runFor(10_000);
  assert.match(await tab.evaluate(() => window.failure), /no host answers/);
});

test("other origins, addresses and proxies are refused with Vite's own checks off, and nobody hears another's answers", LIMIT, async (t) => {
  const { origin } = await start(t, UNCHECKED);
  const host = `other.invalid:${new URL(origin).port}`;
  const strangers = [
    ...[undefined, "null", "http://localhost", `${origin}0`, origin.replace("http", "https"), `http://${host}`].map((other) => ({ origin: other })),
    { origin: `http://${host}`, headers: { host } },
    { origin: "http://localhost:1", headers: { host: "localhost:1" } },
    ...[{ host }, { "x-forwarded-for": "192.0.2.1" }, { forwarded: "for=192.0.2.1" }].map((headers) => ({ headers })),
    ...(process.platform === "linux" ? [{ localAddress: "127.0.0.2" }] : []),
  ];
  const [ada, ben, ...refused] = await Promise.all([{}, {}, ...strangers].map((options) => caller(origin, options)));
  for (const garbage of [undefined, null, 1, { link: {} }, { link: "a", profile: 1, text: "{}" }, { link: "b", key: KEY, profile: "", text: {} }]) ada.send(garbage);
  assert.ok((await ada.ask("first")).value);
  assert.match((await ben.ask("second", "../ben")).error.message, /profile's name/);
  assert.equal((await ada.ask("third")).id, "third");
  for (const [index, one] of refused.entries()) assert.equal(await one.ask("fourth"), "refused", JSON.stringify(strangers[index]));
});

/** Passes bytes on unchanged, as `room.expose` and `ssh -R` do. At the friend's end it has Vite's port, so that nothing in a request betrays it. */
async function friendsBrowser(t, port) {
  const sockets = [];
  const tunnel = net.createServer((near) => {
    const far = net.connect(port, "127.0.0.1");
    sockets.push(near.on("error", () => {}), far.on("error", () => {}));
    near.pipe(far).pipe(near);
  });
  await once(tunnel.listen(0, "127.0.0.1"), "listening");
  const other = await startBrowser(`MAP localhost:${port} 127.0.0.1:${tunnel.address().port}`);
  t.after(() => other.close().then(() => [tunnel.close(), ...sockets.map((socket) => socket.destroy())]));
  return { other, sockets };
}

for (const ws of [undefined, false]) {
  test(`only the browser that has opened the printed link gets a sidecar, with ws: ${ws}`, LIMIT, async (t) => {
    const printed = [];
    const say = (line) => printed.push(stripVTControlCharacters(line));
    const { vite, origin, nodeOf } = await start(t, { server: { ws }, customLogger: { ...createLogger("silent"), info: say, warn: say } });
    const { port } = new URL(origin);
    vite.printUrls();
    const [link] = /http\S+/.exec(printed.find((line) => line.includes("Local")));
    assert.deepEqual([link, vite.resolvedUrls.local], [`${origin}/?key=${KEY}`, [`${origin}/`]]);

    const ada = await browser.newPage();
    t.after(() => ada.close());
    await ada.goto(`${link}?profile=ada#top`); // as people append it
    const { id } = await nodeOf("ada");
    assert.deepEqual([await idIn(ada), ada.url()], [id, `${origin}/?profile=ada#top`]);
    const { cookies, origins } = await ada.context().storageState();
    assert.deepEqual([cookies, origins.find((one) => one.origin === origin).localStorage], [[], [{ name: "kukuri-dev-key", value: KEY }]]);
    await ada.goto(`${origin}/?key=of-the-app`);
    assert.deepEqual([await idIn(ada), ada.url(), await ada.getByRole("alert").count()], [id, `${origin}/?key=of-the-app`, 0]);

    const { other, sockets } = await friendsBrowser(t, port);
    const [ben, seen] = [await other.newPage(), []];
    ben.on("response", (response) => seen.push(response.text().catch(() => "")));
    ben.on("websocket", (socket) => socket.on("framereceived", ({ payload }) => seen.push(payload)));
    await ben.goto(`http://localhost:${port}/${ws === false ? "" : "strict.html"}?profile=ada`);
    await assert.rejects(idIn(ben), /open the link with \?key= that Vite has printed/);
    await ben.getByRole("alert").getByText("printed in its terminal").waitFor();
    assert.ok(sockets.length > 0);
    assert.doesNotMatch((await Promise.all(seen)).join(), new RegExp(`${KEY}|${id}`));
    if (ws !== false) assert.ok(printed.some((line) => line.endsWith(`If it is yours, open http://localhost:${port}/?key=${KEY}`)));
  });
}

test("calls fail once Vite has ended", LIMIT, async (t) => {
  const { vite, origin } = await start(t);
  const tab = await visit(t, origin);
  const node = await tab.evaluateHandle(() => window.connect());
  await vite.close();
  assert.equal(await node.evaluate((node) => node.call("ping").catch(({ kind }) => kind)), "closed");
  await assert.rejects(idIn(tab), /Vite has ended/);
});

test("code on the server can import the client, and is told when to connect", LIMIT, async (t) => {
  const { vite } = await start(t, { ssr: { noExternal: true } });
  await assert.rejects((await vite.ssrLoadModule("kukuri-sidecar/page")).connect(), /once it is mounted/);
});

test("no module of a page names import.meta, which is a syntax error once it is bundled into a classic script", async () => {
  const folder = join(root, "node_modules/tauri-plugin-kukuri-api");
  const names = (await readdir(folder, { recursive: true })).filter((name) => name.endsWith(".mjs"));
  assert.ok(names.includes(join("page", "port.mjs")));
  for (const name of names) assert.ok(!(await readFile(join(folder, name), "utf8")).includes("import.meta"), name);
});
