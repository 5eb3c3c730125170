/** Kanoko's page in Chromium, with real sidecars: it keeps drafts and the reader's place, and tells of a lost connection. Screenshots go to SCREENSHOTS. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { createServer } from "vite";

import { KEY, startBrowser } from "../../../packages/node/testing/chromium.mjs";
import { kukuri } from "../../../packages/node/vite.mjs";
import capability from "../src-tauri/capabilities/default.json" with { type: "json" };

const dataDir = await mkdtemp(join(tmpdir(), "kanoko-"));
const sidecars = kukuri({ app: "kanoko", permissions: capability.permissions, network: "test", dataDir });
const resolve = { dedupe: ["@tauri-apps/api"] };
const serve = (port) => createServer({ configFile: false, plugins: [sidecars], resolve, logLevel: "warn", server: { host: "127.0.0.1", port } }).then((one) => one.listen());
let server = await serve(0);
const browser = await startBrowser();
const page = await browser.newPage();
const [composer, line] = [page.locator(".composer textarea"), page.locator(".first-unread")];
const says = (text) => page.locator(".message").getByText(text, { exact: true });
const isGone = (locator) => locator.waitFor({ state: "detached" });
const shoot = (name) => page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`) });
const hasDraft = (text) => page.waitForFunction((text) => document.querySelector(".composer textarea")?.value === text, text);
const isStored = (text) => page.evaluate((text) => JSON.stringify(localStorage).includes(text), text);
const go = (hash) => page.locator(`.side a[href="#${hash}"]`).first().click();

try {
  page.setDefaultTimeout(60_000);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.goto(`${server.resolvedUrls.local[0]}?key=${KEY}&profile=ada`);
  const garden = await (await sidecars.api.node("ben")).create("Garden");
  const topic = `topic/${garden.id}`;
  await garden.send({ name: "Ben", text: "Beans" });
  await page.locator("#join").fill(await garden.invite());
  await page.locator("#join").press("Enter");
  await says("Beans").waitFor();
  await composer.fill("Peas");
  await composer.press("Enter");
  const press = async (text, name) => {
    const message = page.locator(".message", { hasText: text });
    await message.hover();
    await message.getByRole("button", { name }).click();
  };

  await test("Escape closes what was opened last, wherever the focus is", async () => {
    await press("Peas", "Edit");
    await press("Beans", "React");
    await page.locator(".picker").waitFor();
    await page.locator(".editor textarea").focus();
    await page.keyboard.press("Escape");
    await isGone(page.locator(".picker"));
    assert.equal(await page.locator(".editor").count(), 1);
    await page.keyboard.press("Escape");
    await isGone(page.locator(".editor"));
  });

  await test("a notice goes with a change of page", async () => {
    await press("Beans", "Mute");
    await page.locator(".notice[data-shown]").waitFor();
    await go("settings");
    await page.locator("main.settings").waitFor();
    assert.equal(await page.locator(".notice").textContent(), "");
  });

  await page.addInitScript(() => localStorage.removeItem("world")); // This forgets who is muted.
  await page.reload();

  await test("a conversation opens at its first unread message", async () => {
    for (let n = 1; n <= 120; n++) await garden.send({ name: "Ben", text: `Seed ${n}` });
    await page.locator(".unread", { hasText: "120" }).waitFor();
    await go(topic);
    await line.waitFor();
    await isGone(page.locator(".unread"));
    const [view, { y }, first] = [await page.getByRole("log").boundingBox(), await line.boundingBox(), await says("Seed 1").boundingBox()];
    assert.ok(view.y <= y && y < first.y && first.y < Math.min(y + 120, view.y + view.height), JSON.stringify({ view, y, first }));
    await shoot("unread");
    await page.locator(".newest").click();
    await says("Seed 120").waitFor();
  });

  await test("older messages leave the reader's place", async () => {
    await go(topic);
    await page.reload();
    await says("Seed 120").waitFor();
    assert.equal(await line.count(), 0);
    const before = await says("Seed 72").evaluate((one) => (one.closest(".messages").scrollTo(0, 0), one.getBoundingClientRect().y));
    await says("Seed 21").waitFor();
    assert.ok(Math.abs((await says("Seed 72").boundingBox()).y - before) < 60);
  });

  await test("a lost connection is shown until it is back, and the draft stays", async () => {
    await composer.fill("Only for the garden");
    await page.getByText("1 person here").waitFor();
    const { port } = server.httpServer.address();
    await server.close();
    try {
      await page.getByRole("alert").getByText("The connection is lost").waitFor();
      assert.equal(await page.getByText("1 person").count(), 0);
      await shoot("lost");
    } finally {
      server = await serve(port);
    }
    await isGone(page.locator(".trouble"));
    await hasDraft("Only for the garden");
  });

  await test("a draft goes when it is sent, and with its group", async () => {
    await composer.press("Enter");
    await says("Only for the garden").waitFor();
    await page.waitForFunction(() => !JSON.stringify(localStorage).includes("Only for the garden"));
    await composer.fill("Never sent");
    assert.ok(await isStored("Never sent"));
    await page.locator("header.topic > button").click();
    await page.locator("#leave .discard").click();
    await page.waitForFunction(() => !JSON.stringify(localStorage).includes("Never sent"));
  });
  assert.deepEqual(browser.errors, []);
} finally {
  await Promise.all([browser.close(), server.close()]);
  await rm(dataDir, { recursive: true });
}
