/** Two people use the page in a browser, with real sidecars that stay on this computer. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { test } from "node:test";

import { chromium } from "playwright-core";
import { createServer } from "vite";

const PICTURE = Buffer.from("R0lGODlhAQABAIAAAP8AAAAAACwAAAAAAQABAAACAkQBADs=", "base64");

/** Starts the browser that CHROMIUM names, or else the installed Chromium or Chrome. */
function startBrowser() {
  const names = process.env.CHROMIUM ? [process.env.CHROMIUM] : ["chromium", "chromium-browser"];
  const folders = process.env.PATH.split(delimiter);
  const paths = names.flatMap((name) => folders.map((folder) => resolve(folder, name)));
  const executablePath = paths.find(existsSync);
  const args = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  return chromium.launch(executablePath ? { executablePath, args } : { channel: "chrome", args });
}

async function type(page, label, text) {
  await page.getByLabel(label, { exact: true }).fill(text);
  await page.getByLabel(label, { exact: true }).press("Enter");
}

const click = (page, name) => page.getByRole("button", { name }).first().click();
const sees = (page, text) => page.getByText(text).first().waitFor();

test("Ada invites Ben, and they talk", { timeout: 300_000 }, async (t) => {
  const browser = await startBrowser();
  t.after(() => browser.close());
  const key = randomUUID();
  process.env.KUKURI_DEV_KEY = key; // Only a page with this key gets a sidecar.
  const server = await createServer({
    mode: "test",
    logLevel: "warn",
    server: { host: "127.0.0.1", port: 0 },
  });
  t.after(() => server.close());
  await server.listen();
  const errors = [];
  const [ada, ben] = await Promise.all(
    ["ada", "ben"].map(async (profile) => {
      const page = await browser.newPage();
      page.setDefaultTimeout(60_000);
      page.on("pageerror", (error) => errors.push(error));
      await page.goto(`${server.resolvedUrls.local[0]}?key=${key}&profile=${profile}`);
      return page;
    }),
  );

  // An invitation lets Ben in, and other text does not.
  await type(ada, "Name of a new group", "Garden");
  await type(ada, "Your name", "Ada");
  await click(ada, "Invite");
  await type(ben, "Paste an invitation", "Garden");
  await ben.getByRole("alert").waitFor();
  const invitation = await ada.getByLabel("Invitation", { exact: true }).inputValue();
  await type(ben, "Paste an invitation", invitation);
  await type(ben, "Your name", "Ben");
  await sees(ada, /Ada, Ben|Ben, Ada/);

  // Ben sees that Ada is typing, until she pauses.
  await ada.getByLabel("Message", { exact: true }).fill("Back");
  await sees(ben, "Ada is typing…");
  await sees(ben, "Ada is online");

  // A message, an edit and a reaction.
  await type(ada, "Message", "Back at <b>six</b>");
  await sees(ben, "Back at <b>six</b>");
  await click(ada, "Edit");
  await type(ada, "New text", "Back at seven");
  await sees(ben, "Back at seven");
  await click(ben, "👍");
  await sees(ada, "👍 1");

  // A picture comes while Ben looks elsewhere. Its badge goes when he returns.
  await click(ben, "Create or join");
  const rose = { name: "rose.gif", mimeType: "image/gif", buffer: PICTURE };
  await ada.getByLabel("Picture").setInputFiles(rose);
  await ben.locator(".badge", { hasText: /^1$/ }).waitFor();
  await click(ben, "Garden");
  await ben.getByAltText("rose.gif").evaluate((image) => image.decode());
  await ben.locator(".badge").waitFor({ state: "detached" });

  await ben.reload();
  await sees(ben, "Back at seven");
  assert.deepEqual(errors, []);
});
