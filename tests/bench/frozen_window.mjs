/** Stored messages into a Node host, and into a page in Chromium beside a frozen window. `make bench-windows` runs it. */
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { listen } from "../../packages/node/bridge.mjs";
import { Kukuri } from "../../packages/node/client.mjs";
import { startBrowser } from "../../packages/node/testing/chromium.mjs";
import { command, env, initialize } from "../../packages/node/testing/real_sidecar.mjs";

const [given = 20_000] = process.argv.slice(2);
const COUNT = Number(given);
const AT_ONCE = 50;
const GOAL = 2;
const TURNS = 3;
const LIMIT_MS = 30_000;
const clients = fileURLToPath(new URL("../../packages/node", import.meta.url));
const folder = await mkdtemp(join(tmpdir(), "windows-"));
const config = { ...initialize.config, relay: { mode: "disabled" }, limits: { publish_per_s: 10_000 } };

async function open() {
  const node = await Kukuri.open({ app: "bench", dataDir: folder, config, command, env });
  return { node, room: await node.join("garden", { history: "forever" }) };
}

/** Runs in the host and in pages. */
async function read({ count, limitMs, room = globalThis.room, freezes = false }) {
  const [begin, loop] = [performance.now(), room.messages({ past: true })];
  let [got, gaps] = [0, 0];
  const off = room.on("gap", () => gaps++);
  const timer = setTimeout(() => loop.return(), limitMs);
  for await (const { data } of loop) {
    if (freezes && got === 0) globalThis.alert("A dialog stops all scripts of its window.");
    if (data.n !== got) gaps++;
    if (++got === count) break;
  }
  clearTimeout(timer);
  off();
  return { got, gaps, seconds: (performance.now() - begin) / 1000 };
}

function report(who, runs) {
  const { seconds } = runs.sort((a, b) => a.seconds - b.seconds)[runs.length >> 1];
  const [got, gaps] = [Math.min(...runs.map((run) => run.got)), Math.max(...runs.map((run) => run.gaps))];
  console.log(`${who}: ${got} of ${COUNT} after ${seconds.toFixed(2)} s, ${gaps} gaps`);
  return got === COUNT && gaps === 0 ? seconds : NaN;
}

async function measure() {
  const { node, room } = await open();
  const server = createServer(async ({ url }, response) => {
    if (url.endsWith(".mjs")) response.setHeader("content-type", "text/javascript").end(await readFile(join(clients, new URL(url, origin).pathname)));
    else response.setHeader("content-type", "text/html").end(`<meta name="kukuri-bridge" content="${bridge.url}">`);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const origin = `http://127.0.0.1:${server.address().port}`;
  const bridge = await listen(node, { origins: [origin], permissions: ["default", "talk"] });
  const browser = await startBrowser();
  const load = async () => {
    const page = await browser.newPage();
    await page.goto(origin);
    await page.evaluate('import("/page.mjs").then(async ({ connect }) => void (window.room = await (await connect()).join("garden")))');
    return page;
  };
  try {
    const [job, inHost, inPage] = [{ count: COUNT, limitMs: LIMIT_MS }, [], []];
    for (let turn = 0; turn < TURNS; turn++) inHost.push(await read({ ...job, room }));
    const [page, frozen] = [await load(), await load()];
    const shown = frozen.waitForEvent("dialog");
    const thawed = frozen.evaluate(read, { ...job, limitMs: 4 * job.limitMs, freezes: true });
    const dialog = await shown;
    for (let turn = 0; turn < TURNS; turn++) inPage.push(await page.evaluate(read, job));
    const ratio = report("page", inPage) / report("Node host", inHost);
    await dialog.dismiss();
    return report("thawed window", [await thawed]) && ratio;
  } finally {
    await Promise.all([browser.close(), bridge.close()]);
    server.close();
    await node.close();
  }
}

try {
  const { node, room } = await open();
  const publish = (n) => node.call("topic.publish", { topic_id: room.id, payload_b64: btoa(JSON.stringify({ n, text: "x".repeat(100) })), if_isolated: "queue", if_busy: "wait" });
  for (let n = 0; n < COUNT; n += AT_ONCE) await Promise.all(Array.from({ length: Math.min(AT_ONCE, COUNT - n) }, (_, at) => publish(n + at)));
  await node.close();
  const ratio = await measure();
  console.log(`The page takes ${ratio.toFixed(2)} times the host's time. Goal: at most ${GOAL}, and no gap.`);
  process.exitCode = ratio <= GOAL ? 0 : 1;
} finally {
  await rm(folder, { recursive: true });
}
