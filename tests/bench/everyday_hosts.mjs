/** The Node host of everyday_calls.py, or a page in Chromium with its host. It answers as everyday_hosts.py does. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";

import { enter } from "./everyday_cases.mjs";

const [kind, json] = process.argv.slice(2);
const { folder, config, command, friend, packages } = JSON.parse(json);
const { resolve } = createRequire(join(packages, "node/"));
const fileOf = (/** @type {string} */ name) => resolve(name.endsWith(".mjs") ? `./${name}` : name);
const load = (/** @type {string} */ name) => import(pathToFileURL(fileOf(name)).href);
const IMPORTS = JSON.stringify({ imports: { tinybase: "/tinybase", "tinybase/": "/tinybase/" } });

/** Runs in the page. @param {typeof enter} begin @param {unknown} given */
async function obeyInPage(begin, given) {
  const fromHost = (/** @type {string} */ name) => import(`/${name}`);
  const obey = await begin(await (await fromHost("page.mjs")).connect(), given, fromHost);
  for (let isOffered = true; ; ) isOffered = await obey(await (await fetch(`/next?${isOffered}`, { method: "POST" })).json());
}

const orders = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

/** Reports that the last order is done, and waits for another. @param {unknown} isOffered */
async function nextOrder(isOffered) {
  console.log(String(isOffered));
  return (await orders.next()).value;
}

/** Playwright is not used, as it has every frame of a WebSocket reported, which costs more than the frame. @param {unknown} node */
async function servePage(node) {
  const script = `(${obeyInPage.toString()})(${enter.toString()}, ${JSON.stringify({ friend, folder })}).catch((error) => fetch("/failed?" + error))`;
  const server = createServer(async ({ url = "" }, response) => {
    const order = url.startsWith("/next") && (await nextOrder(url.split("?")[1]));
    if (url.startsWith("/failed")) console.error(decodeURIComponent(url));
    if (order) response.end(order);
    else if (url.startsWith("/next") || url.startsWith("/failed")) browser.kill();
    else if (url.endsWith(".mjs") || url.startsWith("/tinybase")) response.setHeader("content-type", "text/javascript").end(await readFile(fileOf(new URL(url, origin).pathname.slice(1))));
    else response.setHeader("content-type", "text/html").end(`<meta charset="utf-8"><meta name="kukuri-bridge" content="${bridge.url}"><script type="importmap">${IMPORTS}</script><script>${script}</script>`);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const origin = `http://127.0.0.1:${Object(server.address()).port}`;
  const permissions = ["default", "talk", "groups", "files", "manage", "account", "backup", "provide", "owners", "expiry"];
  const bridge = await (await load("bridge.mjs")).listen(node, { origins: [origin], permissions, allowPath: (/** @type {string} */ path) => path.endsWith(".backup") });
  const quiet = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--disable-background-networking", "--disable-component-update", "--disable-extensions"];
  const args = ["--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", `--user-data-dir=${folder}-browser`, ...quiet, origin];
  const browser = spawn(process.env.CHROMIUM ?? "chromium", args, { stdio: "ignore" });
  await once(browser, "exit");
  await bridge.close();
  server.close().closeAllConnections();
}

/** @param {unknown} node */
async function serveHost(node) {
  const obey = await enter(node, { friend, folder, command }, load);
  for (let order, isOffered = true; (order = await nextOrder(isOffered)); ) isOffered = await obey(JSON.parse(order));
}

const node = await (await load("client.mjs")).Kukuri.open({ app: "bench", dataDir: folder, config, command });
try {
  await (kind === "page" ? servePage(node) : serveHost(node));
} finally {
  await node.close();
  process.stdin.destroy();
}
