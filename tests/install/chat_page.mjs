/** Runs in a project of the React template: Ada uses the page and edits its code, and Ben is a program. Its picture goes into the project. */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { createServer } from "vite";

const { KEY, startBrowser } = await import(process.argv[2]);
const browser = await startBrowser();
const PROBE = "(globalThis.rendered ??= []).push(message); globalThis.room = room;";
function transform(code, id) {
  if (id.endsWith("Message.tsx")) return code.replace("const author =", `${PROBE} $&`);
  // Without its fallback the schema leaves messages out, as most apps' schemas do.
  return id.endsWith("src/model.ts") ? code.replace(".catch({})", "") : null;
}
const probe = { name: "probe", enforce: "pre", transform };
const server = await createServer({ mode: "test", logLevel: "warn", plugins: [probe], server: { host: "127.0.0.1", port: 0, forwardConsole: false } });
const page = await browser.newPage();
const field = (label) => page.getByLabel(label, { exact: true });
const type = (label, text) => field(label).fill(text).then(() => field(label).press("Enter"));
const click = (name) => page.getByRole("button", { name }).last().click();
const answer = (name) => page.getByRole("dialog").getByRole("button", { name }).click();
const row = (text) => page.locator("article").filter({ has: page.getByText(text, { exact: true }) });
const says = (text) => page.getByRole("alert").getByText(text).waitFor();
const hasTitle = (title) => page.waitForFunction((wanted) => document.title === wanted, title);
const isPainted = (text) => row(text).evaluate((element) => new Promise((resolve) => new IntersectionObserver(() => resolve()).observe(element)));
const takeRendered = () => page.evaluate(() => globalThis.rendered.splice(0).map(({ id }) => id));
const setHidden = (value) => page.evaluate((value) => Object.defineProperty(document, "hidden", { value, configurable: true }).dispatchEvent(new Event("visibilitychange")), value);
const setFocus = (has) => page.evaluate((has) => Object.assign(document, { hasFocus: () => has }).defaultView.dispatchEvent(new Event(has ? "focus" : "blur")), has);
const originals = new Map();

/** It blocks, so that Vite, which runs in this process, cannot serve half a file. */
function edit(file, from, to) {
  const code = readFileSync(file, "utf8");
  if (!originals.has(file)) originals.set(file, code);
  writeFileSync(file, code.replace(from, to));
}

/** The title lags, so by itself it may still be that of before the last message. */
async function isAllRead() {
  await page.evaluate(async () => {
    for (let tries = 0; await globalThis.room.unread(); tries++) {
      if (tries === 1200) throw new Error("messages stay unread");
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  });
  await hasTitle("Garden");
}

/** Delays the page's calls of a room's method, except those that mark a row. Returns a function that lets them finish. */
async function delay(method) {
  await page.evaluate((method) => {
    const { room } = globalThis;
    const { promise, resolve } = Promise.withResolvers();
    const [real, calls] = [room[method].bind(room), []];
    globalThis.delayed = { calls, resolve };
    room[method] = (...args) => {
      if (document.querySelector(`[data-message-id="${args[1]?.upTo}"]`)) return real(...args);
      calls.push(promise.then(() => real(...args)));
      return calls.at(-1);
    };
  }, method);
  return () => page.evaluate(async (method) => {
    delete globalThis.room[method];
    globalThis.delayed.resolve();
    await Promise.allSettled(globalThis.delayed.calls);
  }, method);
}

async function staysUnread(count) {
  await hasTitle(`(${count}) Garden`);
  await sleep(500); // A wrong mark needs time to show.
  assert.equal(await page.title(), `(${count}) Garden`);
}

try {
  page.setDefaultTimeout(60_000);
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.goto(`${(await server.listen()).resolvedUrls.local[0]}?key=${KEY}&profile=ada`);
  const [adaNode, benNode] = await Promise.all(["ada", "ben"].map(server.config.plugins.find(({ name }) => name === "kukuri").api.node));

  // Mistakes are explained in plain words, and the invitation can be copied.
  await type("Paste an invitation", "Garden");
  await says(/^This is not an invitation/);
  for (const [label, name] of [["Name of a new group", "Garden"], ["Your name", "Ada"]]) {
    await type(label, "x".repeat(257));
    await says(/^This name cannot be used/);
    await type(label, name);
  }
  await type("Message", "x".repeat(300_000));
  await says("This message is too long.");
  await field("Message").clear();
  await click("Invite");
  await click("Copy");
  await page.getByText("Copied").waitFor();
  const ben = await benNode.join(await page.evaluate(() => navigator.clipboard.readText()), { names: true });
  await ben.setName("Ben");
  const post = (text) => ben.send({ text, mood: "glad" }).then(() => row(text).waitFor());

  // A message renders only its own row, twice in StrictMode.
  await post("Seed 0"); // The others then come live, and in order.
  for (let n = 1; n < 53; n++) await ben.send({ text: `Seed ${n}` });
  await post("All sown");
  await page.locator("article b", { hasText: "Ben" }).first().waitFor();
  await isAllRead();
  await takeRendered();
  await post("One more");
  await isAllRead();
  const renders = (await takeRendered()).length;
  console.log(`Renders of rows for one message: ${renders}`);
  assert.equal(renders, 2);
  assert.match(await page.locator("time").first().textContent(), /day, .* \d{4}/);
  assert.ok((await page.locator("time").count()) <= 2); // Midnight may pass.

  // Exactly what is seen is read, even before it is counted. An own message comes into view.
  const finishCounts = await delay("count");
  await post("A glimpse");
  await isPainted("A glimpse");
  await row("Seed 10").scrollIntoViewIfNeeded();
  for (const text of ["Rain?", "Sun?"]) await post(text);
  await finishCounts();
  await staysUnread(2);
  await row("Rain?").evaluate((element) => element.scrollIntoView(false));
  await staysUnread(1);
  await row("Seed 10").scrollIntoViewIfNeeded();
  await type("Message", "Snow");
  await hasTitle("Garden");
  const [own, view] = [await row("Snow").boundingBox(), await page.getByRole("log").boundingBox()];
  assert.ok(own.y > view.y && own.y + own.height <= view.y + view.height + 1);
  await setHidden(true);
  await post("Still there?");
  await ben.send({ text: 7 }); // It has no row, and must not stay unread.
  await staysUnread(2);
  await setFocus(false);
  await setHidden(false);
  await staysUnread(2);

  // The mark for that message does not cover one that comes meanwhile.
  const finishMarks = await delay("markRead");
  await setFocus(true);
  await page.waitForFunction(() => globalThis.delayed.calls.length > 0);
  await setFocus(false);
  await post("Gone again?");
  await finishMarks();
  assert.equal(await page.evaluate(() => globalThis.room.unread()), 1);
  await setFocus(true);
  await isAllRead();

  await row("Snow").getByRole("button", { name: "Delete" }).click();
  await page.screenshot({ path: "chat.png" });
  await answer("Delete");
  await row("Snow").waitFor({ state: "detached" });

  // A reload stays in the older group. Leaving it as its only reader needs a yes.
  await click("Create or join");
  await type("Name of a new group", "Choir");
  await hasTitle("Choir");
  await type("Your name", "Ada");
  await field("Message").waitFor();
  await click("Leave");
  await click("Cancel");
  await click("Garden");
  await row("Sun?").waitFor();
  await page.reload();
  await hasTitle("Garden");
  for (const name of ["Choir", "Leave"]) await click(name);
  await answer("Leave");
  await page.getByRole("button", { name: "Choir" }).waitFor({ state: "detached" });

  // A message is marked until another device has it, also after a reload.
  const unsent = [row("On the train").getByText("not sent yet"), page.getByText("Not all sent yet")];
  await adaNode.setOffline(true);
  await type("Message", "On the train");
  await unsent[0].waitFor();
  await page.reload();
  for (const mark of unsent) await mark.waitFor();
  await page.screenshot({ path: "unsent.png" });
  await adaNode.setOffline(false);
  for (const mark of unsent) await mark.waitFor({ state: "detached" });

  // A hot update keeps the draft, unless it changes an option or a schema.
  await field("Message").fill("A draft");
  edit("src/App.tsx", "const [chosen", "globalThis.node = node; $&");
  edit("src/Menu.tsx", "+ Create or join", "+ New");
  await page.getByText("+ New").waitFor();
  await page.waitForFunction(() => globalThis.node);
  await post("Hot");
  assert.equal(await field("Message").inputValue(), "A draft");
  const joinWithSchema = () => page.evaluate(() => void globalThis.node.then((node) => node.remembered({ schema: { state: { "~standard": { validate: (value) => ({ value }) } } } })));
  await Promise.all([page.waitForEvent("load"), joinWithSchema()]);
  await row("Hot").waitFor();
  edit("src/model.ts", "z.object({", "$& mood: z.string().optional(),");
  await page.waitForFunction(() => globalThis.rendered?.some(({ data }) => data.mood === "glad"));
  edit("src/App.tsx", "node, OPTIONS", "node, { ...OPTIONS, me: { away: true } }");
  await page.waitForFunction(() => globalThis.room?.me.away);

  // Catching up shows few of the posts that pass by.
  await adaNode.setOffline(true);
  while ((await benNode.call("topic.list", { topic_ids: [ben.id] })).topics[0].state === "joined") await sleep(50);
  for (let n = 1; n <= 2000; n++) await ben.send({ text: `Post ${n}` });
  await sleep(1000); // Younger messages count as live.
  await takeRendered();
  const began = Date.now();
  await adaNode.setOffline(false);
  await row("Post 2000").waitFor();
  const rows = new Set(await takeRendered()).size;
  console.log(`Rows while catching up on 2,000 posts: ${rows}, in ${Date.now() - began} ms`);
  assert.ok(rows < 500);

  // Leaving warns of unsent changes before, and shows its note afterwards.
  await adaNode.setOffline(true);
  await type("Message", "Goodbye");
  await row("Goodbye").waitFor();
  await click("Leave");
  await page.getByRole("dialog").getByText("have reached nobody").waitFor();
  await answer("Leave");
  await says("some may be lost");
  await page.screenshot({ path: "left.png" });
  await click("Dismiss");
  await page.getByRole("alert").waitFor({ state: "detached" });
  assert.deepEqual(browser.errors, []);
} finally {
  await Promise.all([browser.close(), server.close()]);
  for (const [file, code] of originals) writeFileSync(file, code);
}
