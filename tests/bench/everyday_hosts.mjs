/** The Node host of everyday_calls.py, or a page in Chromium with its host. everyday_hosts.py has the same cases. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";

const [kind, json] = process.argv.slice(2);
const { folder, config, command, friend, packages } = JSON.parse(json);
const load = (/** @type {string} */ name) => import(pathToFileURL(join(packages, "node", name)).href);

/** Runs in the host or in the page. @param {any} node @param {any} friend */
async function enter(node, friend) {
  const TEXT = "The roses by our old gate need more water";
  const range = (/** @type {number} */ length) => Array.from({ length }, (_, at) => at);
  const records = (/** @type {number} */ size) => range(size).map((id) => ({ id, title: "Água for the roses", done: false, tags: ["a", "b"] }));
  const hex = () => Array.from(crypto.getRandomValues(new Uint8Array(32)), (byte) => byte.toString(16).padStart(2, "0")).join("");
  const group = await node.join(friend.invitation);
  await group.admitted();
  /** @type {any[]} */
  const [rooms, loops] = [[], []];

  function randomBytes(/** @type {number} */ size) {
    const bytes = new Uint8Array(size);
    for (let at = 0; at < size; at += 65_536) crypto.getRandomValues(bytes.subarray(at, at + 65_536));
    return bytes;
  }

  async function newRoom() {
    rooms.push(await node.join(hex().slice(0, 8), { key: hex(), history: "forever", state: true }));
    return rooms.at(-1);
  }

  async function stored(/** @type {number} */ size) {
    const room = await newRoom();
    await Promise.all(range(size).map((n) => room.send({ text: TEXT, n })));
    return room;
  }

  async function unsent(/** @type {number} */ size) {
    const room = await newRoom();
    for (let at = 0; at < size; at++) await room.share(randomBytes(100));
    return room;
  }

  async function besideRooms(/** @type {number} */ size) {
    for (let at = 0; at < size; at++) void (await newRoom()).messages().next();
  }

  /** Each case prepares its size, and returns what is timed. @type {Record<string, (size: number) => Promise<() => unknown>>} */
  const cases = {
    ping: (size) => besideRooms(size).then(() => () => node.call("ping")),
    send: async (size) => group.send.bind(group, records(size)),
    send_beside: (size) => besideRooms(size).then(() => () => group.send(TEXT)),
    sends: async (size) => () => Promise.all(range(size).map(() => group.send(TEXT))),
    sends_alone: (size) => newRoom().then((room) => () => Promise.all(range(size).map(() => room.send(TEXT)))),
    send_private: async (size) => group.sendPrivate.bind(group, friend.person, records(size)),
    async edit(size) {
      const room = await stored(size);
      const { id } = await room.send({ text: TEXT });
      return () => room.edit(id, { text: String(performance.now()) });
    },
    async hear(size) {
      const loop = group.messages();
      loops.push(loop);
      return async () => {
        const last = hex();
        await group.request(friend.id, "talk", [size, last]);
        while ((await loop.next()).value.data !== last);
      };
    },
    async past(size) {
      const room = await stored(size);
      return async () => {
        const loop = room.messages({ past: true });
        for (let at = 0; at < size; at++) await loop.next();
        await loop.return();
      };
    },
    history: (limit) => stored(limit).then((room) => () => room.history({ limit })),
    unread: (size) => stored(size).then((room) => () => room.unread()),
    request: async (size) => group.request.bind(group, friend.id, "echo", records(size)),
    put: (size) => newRoom().then(({ state }) => state.set.bind(state, "key", records(size))),
    async set_beside(size) {
      const { state } = await newRoom();
      for (const at of range(size)) {
        const watch = state.watch({ prefix: `${at}/` });
        await watch.next();
        void watch.next();
      }
      return () => state.set("key", TEXT);
    },
    sets: (size) => newRoom().then((room) => () => Promise.all(range(size).map((at) => room.state.set(String(at), TEXT)))),
    async get(size) {
      await (await cases.put(size))();
      return () => rooms[0].state.get("key");
    },
    async keys(size) {
      await (await cases.sets(size))();
      return () => rooms[0].state.list();
    },
    add: (size) => newRoom().then((room) => () => room.add(randomBytes(1000 * size))),
    async fetch(size) {
      const room = await newRoom();
      return room.fetch.bind(room, await room.add(randomBytes(1000 * size)));
    },
    receipts: (size) => unsent(size).then((room) => () => room.synced({ timeoutMs: 0 })),
    preview: (size) => unsent(size).then((room) => () => room.previewLeave()),
    leave: (size) => besideRooms(size).then(() => () => newRoom().then(() => rooms.pop().leave({ discard: true }))),
    refuse: (size) => besideRooms(size).then(() => () => node.refuse(friend.stranger).then(() => node.unrefuse(friend.stranger))),
  };

  /** @type {() => unknown} */
  let operation;
  return async (/** @type {[string, number]} */ [name, number]) => {
    if (name === "run") {
      for (let at = 0; at < number; at++) await operation();
      return;
    }
    while (loops.length > 0) await loops.pop().return();
    while (rooms.length > 0) await rooms.pop().leave({ discard: true });
    operation = await cases[name](number);
  };
}

/** Runs in the page. @param {string} url @param {typeof enter} begin @param {unknown} ids */
async function obeyInPage(url, begin, ids) {
  const obey = await begin(await (await import(url)).connect(), ids);
  for (;;) await obey(await (await fetch("/next", { method: "POST" })).json());
}

const orders = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

/** Reports that the last order is done, and waits for another. */
async function nextOrder() {
  console.log();
  return (await orders.next()).value;
}

/** Playwright is not used, as it has every frame of a WebSocket reported, which costs more than the frame. @param {unknown} node */
async function servePage(node) {
  const script = `(${obeyInPage.toString()})("/page.mjs", ${enter.toString()}, ${JSON.stringify(friend)}).catch((error) => fetch("/failed?" + error))`;
  const server = createServer(async ({ url = "" }, response) => {
    const order = url === "/next" && (await nextOrder());
    if (url.startsWith("/failed")) console.error(decodeURIComponent(url));
    if (order) response.end(order);
    else if (url === "/next" || url.startsWith("/failed")) browser.kill();
    else if (url.endsWith(".mjs")) response.setHeader("content-type", "text/javascript").end(await readFile(join(packages, "node", new URL(url, origin).pathname)));
    else response.setHeader("content-type", "text/html").end(`<meta charset="utf-8"><meta name="kukuri-bridge" content="${bridge.url}"><script>${script}</script>`);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const origin = `http://127.0.0.1:${Object(server.address()).port}`;
  const bridge = await (await load("bridge.mjs")).listen(node, { origins: [origin], permissions: ["default", "talk", "groups", "files", "manage"] });
  const quiet = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--disable-background-networking", "--disable-component-update", "--disable-extensions"];
  const args = ["--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", `--user-data-dir=${folder}-browser`, ...quiet, origin];
  const browser = spawn(process.env.CHROMIUM ?? "chromium", args, { stdio: "ignore" });
  await once(browser, "exit");
  await bridge.close();
  server.close().closeAllConnections();
}

/** @param {unknown} node */
async function serveHost(node) {
  const obey = await enter(node, friend);
  for (let order; (order = await nextOrder()); ) await obey(JSON.parse(order));
}

const node = await (await load("client.mjs")).Kukuri.open({ app: "bench", dataDir: folder, config, command });
try {
  await (kind === "page" ? servePage(node) : serveHost(node));
} finally {
  await node.close();
  process.stdin.destroy();
}
