/** What protects a page and its host. It needs neither Vite nor a browser, so that `make test` runs it. */
import assert from "node:assert/strict";
import { resolveObjectURL } from "node:buffer";
import { EventEmitter } from "node:events";
import { mkdtempSync, realpathSync } from "node:fs";
import { readFile, rm, stat, writeFile } from "node:fs/promises";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";

import { listen, serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { until } from "../testing/ports.mjs";
import { command, env } from "../testing/real_sidecar.mjs";
import { kukuri } from "../vite.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const host = await Kukuri.open({ app: "guards-test", network, command, env });
after(() => Promise.all([host.close(), network.close()]));

async function page(t, permissions) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(host, port1, { permissions });
  t.after(() => served.close().then(() => port1.close()));
  return await connect(port2);
}

test("a page gets only the methods and paths that its host grants", LIMIT, async (t) => {
  const node = await page(t, ["default", "files"]);
  await node.call("blob.add", { data_b64: "aGk=" });
  await assert.rejects(node.call("topic.join", { topic: "roses" }), { kind: "not_allowed" });
  await assert.rejects(node.call("blob.add", { path: fileURLToPath(import.meta.url) }), { kind: "not_allowed" });
});

test("no permission lets a page open a stream", LIMIT, async (t) => {
  for (const method of ["stream.listen", "stream.forward"]) {
    await assert.rejects((await page(t, ["default"])).call(method, {}), /no page may call this/);
  }
});

test("a URL never has a type that can hold a script", LIMIT, async (t) => {
  const room = await (await page(t, ["default", "talk", "files"])).join("types");
  const file = await room.add(new Blob(["<script>alert(1)</script>"]));
  const typeOf = async (claims) => resolveObjectURL(await room.url({ ...file, ...claims })).type;
  for (const type of ["text/html", "image/svg+xml", "application/pdf", "video/x+xml", "image/png,text/html", "", 5]) {
    for (const name of ["a.png.html", "a.svg", "a.constructor", null]) assert.equal(await typeOf({ type, name }), "application/octet-stream");
  }
  assert.equal(await typeOf({ type: "image/png;,text/html" }), "image/png");
  assert.equal(await typeOf({ type: "audio/webm;codecs=opus" }), "audio/webm");
  assert.equal(await typeOf({ type: "text/html", name: "A.JPG" }), "image/jpeg");
});

const OURS = "http://localhost:5173";
const status = (url, origin) =>
  new Promise((resolve, reject) => {
    const headers = { origin, connection: "upgrade", upgrade: "websocket", "sec-websocket-key": "a" };
    const answered = ({ statusCode, socket }) => {
      socket.destroy();
      resolve(statusCode);
    };
    get(url.replace("ws", "http"), { headers }, answered).on("upgrade", answered).on("error", reject);
  });

test("the bridge needs both the page's origin and its token", LIMIT, async (t) => {
  const bridge = await listen(host, { origins: [OURS] });
  t.after(() => bridge.close());
  assert.equal(await status(bridge.url, OURS), 101);
  assert.equal(await status(bridge.url, `${OURS}0`), 403);
  assert.equal(await status(`${bridge.url.slice(0, -1)}x`, OURS), 403);
});

/** What Vite sees of its own page, and equally of a friend's through a tunnel. */
const REQUEST = { socket: { localPort: 5173, remoteAddress: "127.0.0.1" }, headers: { host: "localhost:5173", origin: OURS } };
const home = realpathSync(mkdtempSync(join(tmpdir(), "guards-"))); // During an await, `after` can run before the later tests.
const keyFile = join(home, "kukuri-sidecar-vite", "key");
after(() => rm(home, { recursive: true }));

/** Gives the plugin what it needs of Vite in middleware mode. vite_channel.test.mjs has the real one, and a browser. */
async function startPlugin(t, { variable = "", options, fs, ws, ...others } = {}) {
  Object.assign(process.env, { KUKURI_DEV_KEY: variable, XDG_DATA_HOME: home, LOCALAPPDATA: home });
  const [printed, channel] = [[], new EventEmitter()];
  const logger = { info: (line) => printed.push(line), warn: (line) => printed.push(line) };
  const config = { root: join(home, "site"), base: "/", logger, server: { ws, fs: { allow: [], ...fs } }, ...others };
  const plugin = kukuri({ app: "garden", ephemeral: true, inspector: false, network, command, env, ...options });
  await plugin.configureServer({ config, ws: channel, middlewares: { use: (handle) => handle(REQUEST, null, () => {}) } });
  t.after(() => plugin.buildEnd());
  const { code } = plugin.transform("function createHotContext", "vite/dist/client/client.mjs");
  return { printed, channel, code, key: decodeURIComponent(printed[0].split("?key=")[1]) };
}

test("Vite's socket serves a page only with the key, and the terminal repeats the link once", LIMIT, async (t) => {
  const { channel, key, code, printed } = await startPlugin(t);
  async function ask(given) {
    const heard = [];
    const client = { socket: new EventEmitter(), send: (_, data) => heard.push(data) };
    channel.emit("connection", client.socket, REQUEST);
    channel.emit("kukuri:link", { link: "a", profile: "", key: given }, client);
    channel.emit("kukuri:link", { link: "a", text: JSON.stringify({ kukuri: { id: "1", command: "call", args: { method: "ping" } } }) }, client);
    await until(() => heard.length > 0);
    return heard;
  }
  for (const wrong of [undefined, "", [key], key.slice(1), `${key.slice(1)}x`, `${key}0`]) assert.deepEqual(await ask(wrong), [{ link: "a", isRefused: true }]);
  assert.ok(JSON.parse((await ask(key))[0].text).kukuri.value);
  assert.deepEqual(printed.slice(1), [`kukuri: a page has come without the key. If it is yours, open ${OURS}/?key=${key}`]);
  assert.ok(!code.includes(key));
});

test("without Vite's socket, the plugin's own port needs the key, which no page is given", LIMIT, async (t) => {
  const { code, key } = await startPlugin(t, { ws: false });
  const [address] = /ws:\/\/127[^"]*/.exec(code);
  assert.deepEqual([await status(address, OURS), await status(`${address}/?token=${key}`, OURS), code.includes(key)], [403, 101, false]);
});

test("the key outlasts Vite in a file of the user's own, unless KUKURI_DEV_KEY sets it", LIMIT, async (t) => {
  await rm(keyFile, { force: true });
  const [{ key }, rival] = await Promise.all([startPlugin(t), startPlugin(t)]);
  assert.match(key, /^[0-9a-f]{48}$/);
  assert.deepEqual([rival.key, (await startPlugin(t)).key, (await readFile(keyFile, "utf8")).slice(0, 48)], [key, key, key]);
  if (process.platform !== "win32") assert.equal((await stat(keyFile)).mode & 0o777, 0o600);
  for (const variable of ["a&b", ' "a&b"\r\n']) assert.equal((await startPlugin(t, { variable })).key, "a&b");
  await writeFile(keyFile, "\ufeff\r\n");
  assert.match((await startPlugin(t)).key, new RegExp(`^(?!${key})[0-9a-f]{48}$`));
});

test("the plugin does not start if Vite would serve its key or the profiles", LIMIT, async (t) => {
  for (const settings of [{ root: home }, { publicDir: home }, { fs: { allow: [home] } }, { fs: { strict: false } }]) {
    await assert.rejects(startPlugin(t, settings), /would serve the plugin's key/);
    await assert.rejects(startPlugin(t, { ...settings, variable: "k", options: { ephemeral: false } }), /would serve the private keys/);
    await startPlugin(t, { ...settings, variable: "k" });
  }
  await assert.rejects(startPlugin(t, { variable: "k", env: { KUKURI_DEV_KEY: "k" } }), /envPrefix/);
});
