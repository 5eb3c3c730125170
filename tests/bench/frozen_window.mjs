/** Stored messages into a Node host, and into a page in Chromium beside a frozen window. `make bench-windows` runs it. */
import { once } from "node:events";
import { cp, mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { startBrowser } from "../../packages/node/testing/chromium.mjs";
import { command, env, initialize } from "../../packages/node/testing/real_sidecar.mjs";

const [oldRoot, oldProgram, given = 20_000] = process.argv.slice(2);
const COUNT = Number(given);
const AT_ONCE = 50;
const GOAL = 2;
const NOW = { name: "now", root: fileURLToPath(new URL("../..", import.meta.url)), command, turns: 3, limitMs: 30_000 };
const OLD = { name: "0.3.0", root: oldRoot, command: [oldProgram], turns: 1, limitMs: 10_000 };
const folder = await mkdtemp(join(tmpdir(), "windows-"));
const config = { ...initialize.config, relay: { mode: "disabled" }, limits: { publish_per_s: 10_000 } };

async function open(version) {
  const { Kukuri } = await import(join(version.root, "packages/node/client.mjs"));
  const node = await Kukuri.open({ app: "bench", dataDir: join(folder, version.name), config, command: version.command, env });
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

function report(version, who, runs) {
  const { seconds } = runs.sort((a, b) => a.seconds - b.seconds)[runs.length >> 1];
  const [got, gaps] = [Math.min(...runs.map((run) => run.got)), Math.max(...runs.map((run) => run.gaps))];
  console.log(`${version.name}, ${who}: ${got} of ${COUNT} after ${seconds.toFixed(2)} s, ${gaps} gaps`);
  return got === COUNT && gaps === 0 ? seconds : NaN;
}

async function measure(version) {
  const clients = join(version.root, "packages/node");
  const { node, room } = await open(version);
  const server = createServer(async ({ url }, response) => {
    if (url.endsWith(".mjs")) response.setHeader("content-type", "text/javascript").end(await readFile(join(clients, new URL(url, origin).pathname)));
    else response.setHeader("content-type", "text/html").end(`<meta name="kukuri-bridge" content="${bridge.url}">`);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const origin = `http://127.0.0.1:${server.address().port}`;
  const bridge = await (await import(join(clients, "bridge.mjs"))).listen(node, { origins: [origin], permissions: ["default", "talk"] });
  const browser = await startBrowser();
  const load = async () => {
    const page = await browser.newPage();
    await page.goto(origin);
    await page.evaluate('import("/page.mjs").then(async ({ connect }) => void (window.room = await (await connect()).join("garden")))');
    return page;
  };
  try {
    const [job, inHost, inPage] = [{ count: COUNT, limitMs: version.limitMs }, [], []];
    for (let turn = 0; turn < version.turns; turn++) inHost.push(await read({ ...job, room }));
    const [page, frozen] = [await load(), await load()];
    const shown = frozen.waitForEvent("dialog");
    const thawed = frozen.evaluate(read, { ...job, limitMs: 4 * job.limitMs, freezes: true });
    thawed.catch(() => {}); // That of 0.3.0 is closed while it is frozen.
    const dialog = await shown;
    for (let turn = 0; turn < version.turns; turn++) inPage.push(await page.evaluate(read, job));
    const ratio = report(version, "page", inPage) / report(version, "Node host", inHost);
    if (version === OLD) return ratio;
    await dialog.dismiss();
    return report(version, "thawed window", [await thawed]) && ratio;
  } finally {
    await Promise.all([browser.close(), bridge.close()]);
    server.close();
    await node.close();
  }
}

try {
  const { node, room } = await open(OLD); // Both versions can read its profile.
  const publish = (n) => node.call("topic.publish", { topic_id: room.id, payload_b64: btoa(JSON.stringify({ n, text: "x".repeat(100) })), if_isolated: "queue", if_busy: "wait" });
  for (let n = 0; n < COUNT; n += AT_ONCE) await Promise.all(Array.from({ length: Math.min(AT_ONCE, COUNT - n) }, (_, at) => publish(n + at)));
  await node.close();
  await cp(join(folder, OLD.name), join(folder, NOW.name), { recursive: true });
  const ratio = await measure(NOW);
  await measure(OLD);
  console.log(`The page takes ${ratio.toFixed(2)} times the host's time. Goal: at most ${GOAL}, and no gap.`);
  process.exitCode = ratio <= GOAL ? 0 : 1;
} finally {
  await rm(folder, { recursive: true });
}
