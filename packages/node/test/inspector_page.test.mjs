/** The inspector of the packed plugin, under Vite and in Chromium. INSPECTOR_PICTURES names a folder for pictures of it. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, realpath, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { build, createLogger, createServer } from "vite";

import { KEY, startBrowser } from "../testing/chromium.mjs";
import { OPTIONS, startPlugin, subscriptions } from "../testing/inspected.mjs";
import { until } from "../testing/ports.mjs";
import { makeProject } from "../testing/project.mjs";

const LIMIT = { timeout: 480_000 };
const HOSTILE = '<script>window.hacked = 1</script><img src="x" onerror="window.hacked = 1">';
const folder = await realpath(await mkdtemp(join(tmpdir(), "inspector-")));
const options = { ...OPTIONS, ephemeral: false, dataDir: join(folder, "data"), env: { PYTHONPATH: OPTIONS.env.PYTHONPATH } };
const root = await makeProject(join(folder, "garden"), {
  "index.html": '<head></head><script type="module" src="/page.js"></script>',
  "page.js": 'import { connect } from "kukuri-sidecar/page"; window.connect = connect;',
  "vite.config.js": `import { kukuri } from "kukuri-sidecar/vite"; const options = ${JSON.stringify(options)};
    export default { plugins: [kukuri({ ...options, env: { ...process.env, ...options.env } })] };`,
});
const printed = [];
const customLogger = { ...createLogger("silent"), info: (line) => printed.push(line) };
const vite = await (await createServer({ root, customLogger, server: { host: "127.0.0.1", port: 0, watch: null } })).listen();
const browser = await startBrowser();
after(() => Promise.all([browser.close(), vite.close()]).then(() => rm(folder, { recursive: true })));

vite.printUrls();
const [url] = /http\S+/.exec(printed.find((line) => line.includes("Inspector")));
const api = () => vite.config.plugins.find(({ name }) => name === "kukuri").api;
const tab = await browser.newPage();
const shows = (selector, hasText) => tab.locator(selector, { hasText }).first().waitFor();
const click = (name) => tab.getByRole("button", { name, exact: true }).click();
await tab.setViewportSize({ width: 1280, height: 940 });
await tab.goto(url);

async function takePictures(name, schemes = ["light"]) {
  for (const colorScheme of process.env.INSPECTOR_PICTURES ? schemes : []) {
    await tab.emulateMedia({ colorScheme });
    await tab.screenshot({ path: join(process.env.INSPECTOR_PICTURES, `${name}-${colorScheme}.png`), fullPage: true });
  }
}

test("a peer comes and goes, and a room shows its people, messages, state, files and findings as text", LIMIT, async () => {
  await shows("#notice", "No profile is running");
  const ada = await api().node("ada");
  const room = await ada.create("Roses", { state: true, me: { name: "Ada" } });
  await shows("#picture", "No peer is connected");
  const ben = await api().node("ben");
  const theirs = await ben.join(await room.invite(), { me: { name: "Ben" } });
  await shows("#picture", /direct · \d+ ms/);
  await shows("#peers tr", /Ben.*connected.*it called us/);
  await shows("#ways tr", /DNS.*disabled/);
  await ada.join("Seed swap", { history: true });
  await room.state.set("watering", { day: "Friday" });
  await room.share(Buffer.alloc(40_000), { name: "plan.png" });
  await until(() => theirs.people.length === 2);
  await theirs.send({ text: "The first buds are open" });
  await room.send({ text: "I will bring the camera" });
  await theirs.send(HOSTILE);
  await shows("#room tr", `Ben${HOSTILE}`);
  await shows("#events tr", HOSTILE);
  await takePictures("inspector", ["dark", "light"]);
  for (const [view, text] of Object.entries({ People: /Ben.*member.*online/, State: /watering.*Friday/, Files: /40 kB.*complete/, Diagnose: /No findings/ })) {
    await click(view);
    await shows("#room .scroll", text);
    await takePictures(view);
  }

  await tab.getByLabel("Filter events").fill("peer.state disconnected");
  await shows("#events", "No event matches");
  await click("Pause");
  await ben.setOffline(true);
  await shows("#picture", "No peer is connected");
  await shows("#peers tr", /Ben.*(disconnected|connecting)/);
  await shows("#events", "No event matches");
  await click("Resume");
  await tab.getByLabel("Filter events").fill("neighbor_down -health");
  await shows("#events tr", /topic.neighbor_down.*Ben/);
  await tab.getByLabel("Filter events").fill("");
  await tab.getByRole("switch").check();
  await until(() => ada.offline);
  assert.equal(await tab.evaluate(() => window.hacked ?? document.querySelectorAll("body script, img").length), 0);
});

test("a group shows its requests, with greetings as text, and its rulings", LIMIT, async () => {
  const [ada, cem] = [await api().node("ada"), await api().node("cem")];
  await ada.setOffline(false);
  const room = await ada.create("Open door");
  const theirs = await cem.join((await room.invite({ approval: true, withNotes: true })).invitation, { greeting: HOSTILE });
  await click("Open door");
  await click("People");
  await shows("#room tr", `${cem.id.slice(0, 8)}${HOSTILE}`);
  await shows("#events tr", /group.join_request.*<script>/);
  assert.equal(await tab.evaluate(() => window.hacked ?? document.querySelectorAll("body script, img").length), 0);

  await room.approve(cem.id);
  await theirs.admitted();
  const { person } = theirs;
  await room.setReadOnly(person);
  await room.setAdminsOnly();
  await shows("#room .scroll", /member, read-only.*Only admins can post/);
  await room.remove(person, { hideMessages: true });
  await shows("#room .scroll", `hidden${person.slice(0, 8)}`);
  await ada.setOffline(true);
});

test("an open room shows what is written and retracted while alone", LIMIT, async () => {
  const room = await (await api().node("ada")).create("Notes");
  await click("Notes");
  await shows("#count", /^0 stored/);
  const sent = [];
  for (const text of ["sow", "water", "weed"]) {
    sent.push(await room.send(text));
    await shows("#room tbody tr:first-child", text);
    await shows("#count", `${sent.length} stored`);
  }
  await tab.getByLabel("Search messages").fill("water");
  await shows("#count", /^1 found/);
  await room.send("water again");
  await shows("#count", /^2 found/);
  await room.retract(sent[1].id);
  await shows("#count", /^1 found/);
});

test("a room of 20,000 messages is counted, paged and searched", LIMIT, async () => {
  const room = await (await api().node("ada")).join("Diary", { history: "forever" });
  const write = (n) => room.send(`entry ${n}${n === 7 ? " about tulips" : ""}`);
  for (let at = 0; at < 20_000; at += 500) await Promise.all(Array.from({ length: 500 }, (_, n) => write(at + n)));
  await click("Diary");
  await shows("#count", "20,000 stored");
  await shows("#room tbody tr:first-child", "entry 19999");
  await click("Older");
  await shows("#room tbody tr:first-child", "entry 19949");
  await tab.getByLabel("Search messages").fill("tulips");
  await shows("#count", /^1 found/);
  await shows("#room tbody tr:first-child", "entry 7 about tulips");
  await takePictures("large");
  assert.ok((await tab.locator("tr").count()) < 300);
});

test("the page goes on after a restart of the sidecar, and of Vite", LIMIT, async () => {
  const ada = await api().node("ada");
  process.kill(ada.sidecar.pid, "SIGKILL");
  await until(() => ada.sidecar.run() === 1);
  await (await ada.join("after the crash", { state: true })).state.set("still here", true);
  await shows("#events tr", "still here");
  assert.deepEqual(await subscriptions(ada), [1, 1]);

  await vite.restart();
  assert.equal(api().inspector(), url);
  await shows("#notice", "No profile is running");
  const cleo = await api().node("cleo");
  await (await cleo.join("after the restart", { state: true })).state.set("and again", true);
  await shows("#events tr", "and again");
  assert.deepEqual(browser.errors, []);
});

test("neither the app's page nor its build learns of the inspector", LIMIT, async (t) => {
  const { port, hash, origin } = new URL(url);
  const [app, heard] = [await browser.newPage(), []];
  t.after(() => app.close());
  app.on("response", (response) => heard.push(response.text().catch(() => "")));
  app.on("websocket", (socket) => socket.on("framereceived", ({ payload }) => heard.push(payload)));
  await app.goto(`${vite.resolvedUrls.local[0]}?key=${KEY}&profile=cleo`);
  await app.evaluate(async () => (await window.connect()).id);
  assert.doesNotMatch((await Promise.all(heard)).join(), new RegExp(`${hash.slice(1)}|127.0.0.1:${port}`));
  const withToken = ([to, token]) => fetch(to, { method: "POST", headers: { authorization: `Bearer ${token}` } }).then(() => "answered", () => "refused");
  assert.equal(await app.evaluate(withToken, [`${origin}/overview?profile=cleo`, hash.slice(1)]), "refused");
  const { output } = await build({ root, logLevel: "silent", build: { write: false } });
  for (const { code, source } of output) assert.doesNotMatch(code ?? source, /inspector/i);
});

test("a peer behind a relay is drawn as relayed", LIMIT, async (t) => {
  const relay = spawn(OPTIONS.command[0], [...OPTIONS.command.slice(1), "serve", "relay"], { env: OPTIONS.env, stdio: ["pipe", "pipe", "ignore"] });
  t.after(() => relay.stdin.end());
  const [line] = await once(createInterface({ input: relay.stdout }), "line");
  const [address] = /127\.0\.0\.1:\d+/.exec(line);
  const far = await startPlugin({ config: { ...OPTIONS.config, relay: { mode: "only", urls: [`http://${address}/`] } } });
  const page = await browser.newPage();
  t.after(() => page.close().then(far.close));
  const [ada, ben] = [await far.nodeOf("ada"), await far.nodeOf("ben")];
  for (const one of [ada, ben]) await until(async () => (await one.call("health.get")).components.relay.state === "ok");
  await ben.call("peer.connect", { peer: (await ada.call("node.ticket")).ticket });
  await page.goto(far.url);
  await page.locator("#picture .relay", { hasText: /relayed · \d+ ms/ }).waitFor();
  await page.locator("#peers tr", { hasText: /connected.*relayed/ }).waitFor();
});

test("the inspector does not keep a process alive", LIMIT, () => {
  const code = `import { inspect } from "${new URL("../inspector/server.mjs", import.meta.url)}"; await inspect("garden", new Map());`;
  execFileSync(process.execPath, ["--input-type=module", "-e", code], { timeout: 60_000 });
});
