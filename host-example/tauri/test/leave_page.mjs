/** Kanoko's page in Chromium, with real sidecars: leaving asks only if something would be lost. Screenshots go to SCREENSHOTS. */
import assert from "node:assert/strict";
import { join } from "node:path";

import { createServer } from "vite";

import { KEY, startBrowser } from "../../../packages/node/testing/chromium.mjs";
import { kukuri } from "../../../packages/node/vite.mjs";
import capability from "../src-tauri/capabilities/default.json" with { type: "json" };

const sidecars = kukuri({ app: "kanoko", permissions: capability.permissions, network: "test", ephemeral: true });
const resolve = { dedupe: ["@tauri-apps/api"] };
const server = await createServer({ configFile: false, plugins: [sidecars], resolve, logLevel: "warn", server: { host: "127.0.0.1", port: 0 } });
const browser = await startBrowser();
const page = await browser.newPage();
const question = page.locator("#leave");
const shows = (text) => page.locator(".messages").getByText(text).waitFor();
const asks = (text) => question.getByText(text).waitFor();
const shoot = (name) => page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`) });
const leave = () => page.locator("header.topic > button").click();

async function type(selector, text) {
  await page.locator(selector).fill(text);
  await page.locator(selector).press("Enter");
}

async function say(text) {
  await type(".composer textarea", text);
  await shows(text);
}

try {
  await server.listen();
  await page.goto(`${server.resolvedUrls.local[0]}?key=${KEY}&profile=ada`);
  const [ada, ben] = [await sidecars.api.node("ada"), await sidecars.api.node("ben")];
  const garden = await ben.create("Garden");
  await garden.send({ name: "Ben", text: "Beans" });
  const bensMessages = garden.messages();
  const benHears = async (text) => {
    while ((await bensMessages.next()).value.data.text !== text);
  };
  const enter = async () => {
    await type("#join", await garden.invite());
    await shows("Beans");
  };
  const hasLeft = async () => {
    await page.locator("main.welcome").waitFor();
    assert.deepEqual((await ada.call("topic.list")).topics, []);
  };

  // She declines to lose a message, which then arrives. After that, one click is enough.
  await enter();
  await ada.setOffline(true);
  await say("Leeks");
  await leave();
  await asks("has reached nobody");
  await shoot("unsent");
  await question.getByRole("button", { name: "Stay" }).click();
  await say("Kale");
  await ada.setOffline(false);
  await benHears("Kale");
  await leave();
  await hasLeft();

  // She agrees to lose a group that only she has, in Japanese.
  await page.evaluate(() => localStorage.setItem("choices", JSON.stringify({ language: "ja" })));
  await page.reload();
  await page.locator(".open-private").click();
  await type("#private-name", "庭");
  await say("こんにちは");
  await leave();
  await asks("このグループを読める端末はほかにない");
  await shoot("last-reader-ja");
  await question.getByRole("button", { name: "それでも離れる" }).click();
  await hasLeft();
  assert.deepEqual(browser.errors, []);
} finally {
  await Promise.all([browser.close(), server.close()]);
}
