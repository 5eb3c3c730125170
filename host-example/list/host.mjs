/**
 * A family's shopping list in a browser window, on a room's shared state.
 *
 *     node host.mjs FOLDER PASSWORD [-- PROGRAM ARGS...]
 *
 * FOLDER is this device's profile. Devices with the same password share the list.
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";

import { listen } from "../../packages/node/bridge.mjs";
import { Kukuri } from "../../packages/node/client.mjs";

const FILES = { "": ["index.html", "text/html"], "page.js": ["page.js", "text/javascript"], "style.css": ["style.css", "text/css"] };
const CLIENT = /^kukuri\/((?:page\/)?\w+\.mjs)$/; // the modules of kukuri-sidecar/page, as no bundler is at work here

const end = process.argv.indexOf("--");
const [dataDir, password] = process.argv.slice(2, end > 0 ? end : undefined);
if (!password) {
  console.error("usage: node host.mjs FOLDER PASSWORD");
  process.exit(2);
}
const node = await Kukuri.open({ app: "shopping", dataDir, command: end > 0 ? process.argv.slice(end + 1) : undefined });
const room = await node.join("shopping", { password, state: true, freeFiles: true, remember: true });

async function answer({ url, headers }, response) {
  // The page holds the bridge's token. Every user of this computer can reach the port, but none of them knows the secret.
  if (headers.host !== page.host || !url.startsWith(page.pathname)) return response.writeHead(403).end();
  const path = url.slice(page.pathname.length);
  const [name, type] = CLIENT.test(path) ? [path.replace(CLIENT, "../../packages/node/$1"), "text/javascript"] : FILES[path];
  const content = await readFile(new URL(name, import.meta.url), "utf8");
  const policy = `default-src 'self'; connect-src ${new URL(bridge.url).origin}; frame-ancestors 'none'`;
  response.writeHead(200, { "content-type": `${type}; charset=utf-8`, "content-security-policy": policy });
  response.end(path ? content : content.replace("{bridge}", bridge.url).replace("{room}", room.id));
}

const server = createServer((request, response) => answer(request, response).catch(() => response.writeHead(404).end()));
await once(server.listen(0, "127.0.0.1"), "listening");
const page = new URL(`http://127.0.0.1:${server.address().port}/${randomBytes(16).toString("hex")}/`);
const bridge = await listen(node, { origins: [page.origin], permissions: ["default", "talk"] });
console.log(`open ${page}`);
