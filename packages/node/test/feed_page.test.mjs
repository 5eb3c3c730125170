/** The code of the guides `discovery` and `feed`, in a page in Chromium. */
import assert from "node:assert/strict";
import { mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createServer } from "vite";

import { KEY, startBrowser } from "../testing/chromium.mjs";
import { until } from "../testing/ports.mjs";
import { guide, makeProject, SIDECAR_SCRIPT } from "../testing/project.mjs";
import { env } from "../testing/real_sidecar.mjs";
import { kukuri } from "../vite.mjs";

const blocks = async (name) => Array.from((await guide(name)).matchAll(/```js\n(.*?)```/gs), ([, code]) => code);

test("a page switches a source, joins, publishes and reads the feed, also after a crash", { timeout: 240_000 }, async (t) => {
  const folder = await realpath(await mkdtemp(join(tmpdir(), "feed-page-")));
  const [discovery, [talk]] = await Promise.all(["discovery", "feed"].map(blocks));
  const [switchOff, fallBack] = discovery.filter((code) => code.includes('"config.set"'));
  const page = `import { connect } from "kukuri-sidecar/page";
    const node = await connect();
    const ticket = await window.bensTicket();
    ${switchOff}${fallBack}${talk}`;
  const root = await makeProject(join(folder, "garden"), { "page.js": page, "index.html": '<!doctype html><head></head><script type="module" src="page.js"></script>' });
  await writeFile(join(folder, "sidecar"), SIDECAR_SCRIPT, { mode: 0o755 });
  const browser = await startBrowser();
  Object.assign(process.env, env, { KUKURI_SIDECAR_BIN: join(folder, "sidecar"), HOME: folder, XDG_DATA_HOME: folder });
  const plugin = kukuri({ app: "garden", permissions: ["default", "talk", "manage"], network: "test", inspector: false });
  const server = { host: "127.0.0.1", port: 20_000 + (process.pid % 10_000) };
  const vite = await (await createServer({ root, logLevel: "silent", plugins: [plugin], server })).listen();
  t.after(() => Promise.all([browser.close(), vite.close()]).then(() => rm(folder, { recursive: true })));

  const [ada, ben] = await Promise.all([plugin.api.node(), plugin.api.node("ben")]);
  const heard = await ben.subscribe({ types: ["topic.message"] });
  const { topic_id } = await ben.call("topic.join", { topic: "garden-app/news", mode: "signed" });
  const tab = await browser.newPage();
  const printed = [];
  tab.on("console", (line) => printed.push(line.text()));
  await tab.exposeFunction("bensTicket", async () => (await ben.call("node.ticket")).ticket);
  await tab.goto(`${vite.resolvedUrls.local[0]}?key=${KEY}`);
  const { value: hello } = await heard.next();
  assert.deepEqual([hello.author, atob(hello.payload_b64)], [ada.id, "hello"]);

  const shows = (text) => until(() => ben.call("topic.publish", { topic_id, payload_b64: btoa(text) }).then(() => printed.includes(`${ben.id} ${text}`), () => false));
  await shows("before");
  const { config } = await ada.call("config.get");
  assert.equal(config.enable_dht, false);
  process.kill(ada.sidecar.pid, "SIGKILL");
  await shows("after");
  assert.deepEqual((await ada.call("config.get")).config, config);
  assert.deepEqual(browser.errors, []);
});
