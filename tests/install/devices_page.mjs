/** Runs in a project of the React template: a third tab becomes Ada's laptop, and is removed again. Pictures go into the project. */
import assert from "node:assert/strict";

import { createServer } from "vite";

const { startBrowser } = await import(process.argv[2]);
const browser = await startBrowser();
const server = await createServer({ mode: "test", logLevel: "warn", server: { host: "127.0.0.1", port: 0 } });
const errors = [];
const field = (page, label) => page.getByLabel(label, { exact: true });
const type = (page, label, text) => field(page, label).fill(text).then(() => field(page, label).press("Enter"));
const click = (page, name) => page.getByRole("button", { name }).first().click();
const sees = (page, text) => page.getByText(text).first().waitFor();

async function open(profile) {
  const page = await browser.newPage();
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => errors.push(error));
  await page.goto(`${server.resolvedUrls.local[0]}?profile=${profile}`);
  return page;
}

try {
  await server.listen();
  const [ada, ben, laptop] = await Promise.all(["ada", "ben", "laptop"].map(open));
  await type(ada, "Name of a new group", "Garden");
  await type(ada, "Your name", "Ada");
  await click(ada, "Invite");
  await type(ben, "Paste an invitation", await field(ada, "Invitation").inputValue());
  await type(ben, "Your name", "Ben");

  await click(ada, "Devices");
  await click(ada, "Create an account");
  const secret = await field(ada, "Your recovery secret").textContent();
  await click(ada, "Garden");
  await click(ada, "Devices");
  await type(ada, "Type the secret back", secret.slice(0, -1));
  await ada.getByRole("alert").waitFor();
  await ada.screenshot({ path: "secret.png" });
  await type(ada, "Type the secret back", secret);
  await type(ada, "Name of the new device", "Laptop");

  const link = await field(ada, "Link").inputValue();
  await click(laptop, "Devices");
  for (const answer of ["Cancel", "Yes"]) {
    await type(laptop, "Paste a link or your secret", link);
    await click(laptop, answer);
  }
  await click(laptop, "Garden");
  await type(laptop, "Message", "From the train");
  await ben.locator("article", { hasText: /^Ada.*From the train/ }).waitFor();
  await ada.screenshot({ path: "devices.png" });

  // A new group follows the other way, and nobody is asked for the name again.
  await click(laptop, "Create or join");
  await type(laptop, "Name of a new group", "Choir");
  await click(ada, "Choir");
  await ada.getByRole("heading", { name: "Choir Ada" }).waitFor();

  await click(ada, "Devices");
  await click(ada, "Remove");
  await click(ada, "Yes");
  await sees(ada, "It has your key of Choir,");
  await click(laptop, "Garden");
  await sees(laptop, "You are not in this group (removed)");
  assert.deepEqual(errors, []);
} finally {
  await Promise.all([browser.close(), server.close()]);
}
