/** How late the post after a burst shows in Chromium, with and without reactions and reply counts. `make bench-burst` runs it. */
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { listen } from "../../packages/node/bridge.mjs";
import { Kukuri } from "../../packages/node/client.mjs";
import { startBrowser } from "../../packages/node/testing/chromium.mjs";
import { until } from "../../packages/node/testing/ports.mjs";
import { TOOLS } from "../../packages/node/testing/project.mjs";
import { command, env, initialize } from "../../packages/node/testing/real_sidecar.mjs";

const [COUNT = 2000, TURNS = 5] = process.argv.slice(2).map(Number);
const AT_ONCE = 50;
const GOAL = 2;
// No release has such a list, so a missed goal fails when it is a quarter worse than in docs/performance.md.
const MOST = { sinceBurst: GOAL, sincePost: 3.7 * 1.25 };
const KINDS = { plain: "plain list", rich: "reactions and one count with by", counting: "reactions and a count in each row" };
const range = (length) => Array.from({ length }, (_, at) => at);
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

const { build } = await import(join(TOOLS, "vite/dist/node/index.js"));
const { output } = await build({
  configFile: false,
  logLevel: "error",
  resolve: { alias: Object.fromEntries(["react", "react-dom"].map((name) => [name, join(TOOLS, name)])) },
  build: { write: false, minify: false, rollupOptions: { input: fileURLToPath(new URL("burst_page.mjs", import.meta.url)) } },
});

const folder = await mkdtemp(join(tmpdir(), "burst-"));
const config = { ...initialize.config, relay: { mode: "disabled" }, limits: { publish_per_s: 10_000 } };
const [reader, writer] = await Promise.all(["reader", "writer"].map((name) => Kukuri.open({ app: "bench", dataDir: join(folder, name), config, command, env })));
const server = createServer(({ url }, response) => {
  if (url === "/page.js") response.setHeader("content-type", "text/javascript").end(output[0].code);
  else response.setHeader("content-type", "text/html").end(`<meta charset="utf-8"><meta name="kukuri-bridge" content="${bridge.url}"><main></main><script type="module" src="/page.js"></script>`);
});
await once(server.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${server.address().port}`;
const bridge = await listen(reader, { origins: [origin], permissions: ["default", "talk"] });
const browser = await startBrowser();

/** Each run has a new room, in which every post of the first page has a reaction and a reply. */
async function measure(kind, name) {
  const topic = { topic: name, mode: "signed", max_message_bytes: 256 << 10, history: { forever: true } };
  const { topic_id } = await reader.call("topic.join", { ...topic, ...(kind !== "plain" && { index: ["replyTo"] }) });
  await writer.call("topic.join", { ...topic, bootstrap: [(await reader.call("node.ticket")).ticket] });
  const post = async (data) => (await writer.call("topic.publish", { topic_id, payload_b64: btoa(JSON.stringify(data)), if_isolated: "queue", if_busy: "wait" })).message_id;
  const answer = (id) => Promise.all([post({ kind: "reaction", target: id, emoji: "+" }), post({ replyTo: id, text: "a reply" })]);
  await Promise.all(range(50).map((n) => post({ text: `old post ${n}` }).then(answer)));
  await until(async () => (await reader.call("topic.count", { topic_id })).count === 150);
  const page = await browser.newPage();
  const shownAt = (...args) => page.evaluate((given) => globalThis.shownAt(...given), args);
  await page.goto(origin);
  await page.evaluate((given) => globalThis.show(...given), [kind, name]);
  await post({ name: "first", text: "before the burst" });
  await shownAt("first", "before");

  const [shown, began] = [shownAt("last", "after"), Date.now()];
  for (let n = 0; n < COUNT; n += AT_ONCE) await Promise.all(range(Math.min(AT_ONCE, COUNT - n)).map((at) => post({ text: `post ${n + at} ${"x".repeat(100)}` })));
  const [sent, id] = [Date.now(), await post({ name: "last", text: "after the burst" })];
  const times = { sinceBurst: (await shown) - began, sincePost: (await shown) - sent };
  if (kind !== "plain") await answer(id).then(() => shownAt("last", "+1 replies:1")); // The rows are still live.
  await page.close();
  for (const node of [writer, reader]) await node.call("topic.leave", { topic_id, forget: false });
  return times;
}

try {
  const runs = { plain: [], rich: [], counting: [] };
  for (const turn of range(TURNS)) for (const kind of Object.keys(KINDS)) runs[kind].push(await measure(kind, `${kind} ${turn}`));
  const ms = (kind, what) => median(runs[kind].map((run) => run[what]));
  const ratio = (kind, what) => ms(kind, what) / ms("plain", what);
  for (const [kind, title] of Object.entries(KINDS)) {
    const figure = (what) => `${ms(kind, what)} ms (${ratio(kind, what).toFixed(2)} times; runs: ${runs[kind].map((run) => run[what]).join(", ")})`;
    console.log(`${title}: ${figure("sinceBurst")} after the burst began, ${figure("sincePost")} after the post was sent`);
  }
  const isReached = Object.keys(MOST).every((what) => ratio("rich", what) <= GOAL);
  console.log(`Goal for the second list: at most ${GOAL} times the first, by both measures: ${isReached ? "ok" : "missed"}`);
  if (browser.errors.length > 0) throw browser.errors[0];
  process.exitCode = Object.entries(MOST).every(([what, most]) => ratio("rich", what) <= most) ? 0 : 1;
} finally {
  await Promise.all([browser.close(), bridge.close()]);
  server.close();
  await Promise.all([reader.close(), writer.close()]);
  await rm(folder, { recursive: true });
}
