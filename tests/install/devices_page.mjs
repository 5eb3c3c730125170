/** Runs in a project of the React template: a third tab becomes Ada's laptop, and is removed again. Then she moves to a fourth, and partly to a fifth. Pictures go into the project. */
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";

import { createServer } from "vite";

const { KEY, startBrowser } = await import(process.argv[2]);
const browser = await startBrowser();
const server = await createServer({ mode: "test", logLevel: "warn", server: { host: "127.0.0.1", port: 0 } });
const PICTURE = Buffer.from("R0lGODlhAQABAIAAAP8AAAAAACwAAAAAAQABAAACAkQBADs=", "base64");
const errors = [];
const field = (page, label) => page.getByLabel(label, { exact: true });
const type = (page, label, text) => field(page, label).fill(text).then(() => field(page, label).press("Enter"));
const click = (page, name) => page.getByRole("button", { name }).first().click();
const answer = (page, name) => click(page.getByRole("dialog"), name);
const confirm = (page, name, yes) => click(page, name).then(() => answer(page, yes));
const sees = (page, text) => page.getByText(text).first().waitFor();
const asks = (page, text) => page.getByRole("dialog").getByText(text).first().waitFor();

async function open(profile) {
  const page = await browser.newPage();
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => errors.push(error));
  await page.goto(`${server.resolvedUrls.local[0]}?key=${KEY}&profile=${profile}`);
  return page;
}

const nodeOf = (profile) => server.config.plugins.find(({ name }) => name === "kukuri").api.node(profile);

async function link(old, oldName, profile, name, secret) {
  const page = await open(profile);
  await type(old, "Name of the new device", name);
  await type(page, "Paste an invitation", await field(old, "Text for the new device").inputValue());
  await confirm(page, /^Join$/, "Add this device");
  await page.locator("li", { hasText: new RegExp(`^${oldName} active`) }).waitFor();
  await page.locator("li", { hasText: /^This device active/ }).waitFor();
  await type(page, "Account secret", secret);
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
  await type(ada, "Name of this device", "Desktop");
  const secret = await field(ada, "Your recovery secret").textContent();
  await ada.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await click(ada, "Copy");
  await sees(ada, "Copied");
  assert.equal(await ada.evaluate(() => navigator.clipboard.readText()), secret);

  // A reload asks first, on any page, until the secret is confirmed.
  await click(ada, "Garden");
  const asked = ada.waitForEvent("dialog").then((dialog) => dialog.dismiss().then(() => dialog.type()));
  await ada.evaluate(() => void setTimeout(() => location.reload()));
  assert.equal(await asked, "beforeunload");
  await click(ada, "Devices");
  await type(ada, "Type the secret back", secret.slice(0, -1));
  await ada.getByRole("alert").waitFor();
  await ada.screenshot({ path: "secret.png" });
  await type(ada, "Type the secret back", secret);
  await type(ada, "Name of the new device", "Laptop");

  const first = await field(ada, "Text for the new device").inputValue();
  ada.on("dialog", (dialog) => errors.push(dialog.type()) && dialog.accept());
  await ada.reload();

  // A link that is pasted as an invitation leads to the page for devices, which still asks.
  await type(laptop, "Paste an invitation", first);
  for (const name of ["Cancel", "Add this device"]) await confirm(laptop, /^Join$/, name);
  await click(laptop, "Garden");
  await type(laptop, "Message", "From the train");
  await ben.locator("article", { hasText: /^Ada.*From the train/ }).waitFor();
  await ada.screenshot({ path: "devices.png" });

  // A new group follows the other way, and nobody is asked for the name again.
  await click(laptop, "Create or join");
  await type(laptop, "Paste an invitation", secret);
  await sees(laptop, "but this device has one");
  await type(laptop, "Name of a new group", "Choir");
  await click(ada, "Choir");
  await ada.getByRole("heading", { name: "Choir Ada" }).waitFor();

  await click(ada, "Devices");
  await click(ada, "Remove");
  for (const point of ["It has your key of Choir,", /^In /]) await asks(ada, point);
  await ada.screenshot({ path: "remove-device.png" });
  await answer(ada, "Remove");
  await ada.getByRole("alert").getByText("It has your key of Choir,").waitFor();
  await click(laptop, "Garden");
  await sees(laptop, "You are not in this group. You were removed");
  await Promise.all([laptop.close(), ben.close()]);

  // A picture that is posted after the fetch comes along too.
  const fresh = await link(ada, "Desktop", "fresh", "New one", secret);
  await confirm(fresh, "Move from it", "Fetch everything");
  await sees(fresh, "Finish the move under Devices");
  await fresh.screenshot({ path: "move.png" });
  await click(ada, "Choir");
  await field(ada, "Picture").setInputFiles({ name: "rose.gif", mimeType: "image/gif", buffer: PICTURE });
  await ada.getByAltText("rose.gif").waitFor();
  const [adaNode, freshNode] = await Promise.all(["ada", "fresh"].map(nodeOf));
  await click(ada, "Garden");
  await click(ada, "Invite");
  await field(ada, "Invitation").waitFor();
  await click(ada, "Devices");
  await click(ada, "Finish the move to New one");
  await asks(ada, "Garden: Open invitations stop working");
  await ada.screenshot({ path: "move-note.png" });
  await answer(ada, "Finish the move");
  await field(ada, "Name of this device").waitFor();
  await sees(ada, "You have moved");
  assert.deepEqual(await adaNode.remembered(), []);
  await adaNode.setOffline(true);
  await click(fresh, "Choir");
  await fresh.getByAltText("rose.gif").evaluate((image) => image.decode());

  // A group with a file that can no longer be read stays on the old device, after a question that names it.
  const shed = await freshNode.create("Shed");
  writeFileSync("rake.txt", "behind the door");
  await shed.share("rake.txt", { copy: false });
  rmSync("rake.txt");
  await click(fresh, "Devices");
  const last = await link(fresh, "New one", "last", "Last one", secret);
  await last.locator("li", { hasText: /^New one active/ }).getByRole("button", { name: "Move from it" }).click();
  await answer(last, "Fetch everything");
  for (const text of ["Something is missing", "Unreadable there: rake.txt"]) await sees(last, text);
  await click(fresh, "Finish the move to Last one");
  await asks(fresh, "Shed: The new device may lack");
  await fresh.screenshot({ path: "partly.png" });
  await answer(fresh, "Finish the move");
  await sees(fresh, "still listed here have not moved");
  assert.deepEqual([(await freshNode.remembered()).map(({ name }) => name), (await freshNode.account.get()).standing], [["Shed"], null]);
  await freshNode.setOffline(true);
  await click(last, "Choir");
  await last.getByAltText("rose.gif").evaluate((image) => image.decode());
  assert.deepEqual(errors, []);
} finally {
  await Promise.all([browser.close(), server.close()]);
}
