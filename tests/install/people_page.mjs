/** Runs in a project of the React template: Ada manages her group in the page, and the two others are programs. Pictures go into the project. */
import assert from "node:assert/strict";

import { createServer } from "vite";

const { KEY, startBrowser } = await import(process.argv[2]);
const browser = await startBrowser();
const server = await createServer({ mode: "test", logLevel: "warn", server: { host: "127.0.0.1", port: 0 } });
const page = await browser.newPage();
const field = (label) => page.getByLabel(label, { exact: true });
const type = (label, text) => field(label).fill(text).then(() => field(label).press("Enter"));
const click = (name, within = page) => within.getByRole("button", { name, exact: true }).click();
const answer = (name) => click(name, page.getByRole("dialog"));
const open = (name) => page.getByRole("tab", { name }).click();
const row = (text) => page.locator(".row", { hasText: text });
const asks = (text) => page.getByRole("dialog").getByText(text).waitFor();
const shoot = (name) => page.screenshot({ path: `${name}.png` });
const stayOnline = page.getByRole("status").getByText("Stay online");
const until = (room, isSo) => new Promise((resolve) => room.on("people", () => isSo() && resolve()));
const tagOf = (room) => `Ben #${room.person.slice(0, 8)}`;

async function enter(node, invitation, options) {
  const room = await node.join(invitation, { names: true, ...options });
  await room.setName("Ben");
  return room;
}

try {
  page.setDefaultTimeout(60_000);
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.goto(`${(await server.listen()).resolvedUrls.local[0]}?key=${KEY}&profile=ada`);
  const [adaNode, benNode, cemNode] = await Promise.all(["ada", "ben", "cem"].map(server.config.plugins.find(({ name }) => name === "kukuri").api.node));
  await type("Name of a new group", "Garden");
  await type("Your name", "Ada");

  // The inviter is told to stay, also after a reload, until the invitation is used.
  await click("Invite");
  await stayOnline.waitFor();
  await shoot("stay-online");
  const invitation = await field("Invitation").inputValue();
  await page.reload();
  await stayOnline.waitFor();
  const ben = await enter(benNode, invitation);
  await stayOnline.waitFor({ state: "detached" });
  const [ada] = await adaNode.remembered();

  // Pasted lines stay lines, in a draft, a message and an edit.
  await page.evaluate(() => navigator.clipboard.writeText("Beans\nPeas"));
  await field("Message").press("ControlOrMeta+v");
  await field("Message").press("Shift+Enter");
  await field("Message").pressSequentially("Kale");
  await click("+ Create or join");
  await type("Name of a new group", "Choir");
  await type("Your name", "Ada");
  assert.equal(await field("Message").inputValue(), "");
  await field("Message").fill("Only for the choir");
  await click("Leave");
  await answer("Leave");
  await page.waitForFunction(() => !Object.values(localStorage).includes("Only for the choir"));
  await page.reload();
  assert.equal(await field("Message").inputValue(), "Beans\nPeas\nKale");
  await shoot("draft");
  await field("Message").press("Enter");
  assert.equal((await ben.messages().next()).value.data.text, "Beans\nPeas\nKale");
  await click("Edit");
  assert.equal(await field("New text").inputValue(), "Beans\nPeas\nKale");
  await page.reload();
  assert.equal(await field("Message").inputValue(), "");

  // Another member who has heard of an invitation lets Ada go.
  await adaNode.setOffline(true);
  await click("Invite");
  await stayOnline.waitFor();
  const second = await field("Invitation").inputValue();
  await click("Close");
  await adaNode.setOffline(false);
  await stayOnline.waitFor({ state: "detached" });

  // Cem, who calls himself Ben too, uses it while she withdraws it.
  await adaNode.setOffline(true);
  await ada.withdraw((await ada.invitations()).find(({ state }) => state === "open").id);
  const cem = await enter(cemNode, second, { peers: [(await benNode.call("node.ticket")).ticket] });
  await cem.send({ text: "Hello from the other Ben" });
  await ben.send({ text: "Hello from the first Ben" });
  await cem.synced({ sent: true });
  const [benTag, cemTag] = [ben, cem].map(tagOf);
  await open("People");
  await row(/member, offline/).waitFor();
  await adaNode.setOffline(false);
  await row(/member, online/).waitFor();
  await row("in doubt").waitFor();
  await shoot("in-doubt");
  await click("Confirm", row("in doubt"));
  await answer("Confirm");
  await row(`${cemTag} member`).waitFor();
  await open("Messages");
  for (const [tag, text] of [[benTag, "first"], [cemTag, "other"]]) await page.locator("article", { hasText: new RegExp(`^${tag}.*${text} Ben`) }).waitFor();
  await shoot("namesakes");

  // She changes her name, and appoints Ben. Demoting him would end his invitation.
  await open("People");
  await type("Your new name", "Ada L.");
  await until(ben, () => ben.people.some(({ name }) => name === "Ada L."));
  assert.equal(await row("Ada L. (you)").getByRole("button").count(), 0);
  await click("Make admin", row(benTag));
  await answer("Make admin");
  await until(ben, () => ben.role === "admin");
  await ben.invite({ uses: 50 });
  while (!(await ada.invitations()).some(({ uses }) => uses === 50)) await ada.synced(); // No event tells her of it.
  await click("Make member", row(benTag));
  await asks("Open invitations stop working (uses left: 50).");
  await shoot("demote");
  await click("Cancel");
  assert.equal(ada.people.find(({ person }) => person === ben.person).role, "admin");

  // So would any removal. Cem goes away with his key saved, and is listed until she removes him.
  await cem.exportKey({ forget: true });
  await cem.leave({ discard: true });
  await row(`${cemTag} member, away`).waitFor();
  await shoot("people");
  await click("Make admin", row(cemTag));
  await answer("Make admin");
  await row(`${cemTag} admin, away`).waitFor();
  await click("Remove", row(cemTag));
  await asks("Open invitations stop working (uses left: 50).");
  await answer("Remove");
  await row(cemTag).waitFor({ state: "detached" });
  await page.getByRole("alert").getByText(`Removing ${cemTag}:`).waitFor();

  // The owner learns what her leaving would do while she can still stay.
  await click("Leave");
  await asks("Nobody can appoint or remove an admin again.");
  await shoot("leave");
  await click("Cancel");
  await click("Remove", row("admin"));
  await answer("Remove");
  await until(ben, () => ben.standing === "removed");

  // She can also leave a group that has removed her, and one that has not let her in yet.
  const shed = await cemNode.create("Shed");
  const invitations = [await shed.invite(), await (await cemNode.create("Pond")).invite()];
  await click("+ Create or join");
  await type("Paste an invitation", invitations[0]);
  await field("Your name").waitFor();
  await shed.remove(adaNode.id);
  await page.getByText("You are not in this group").waitFor();
  await click("Leave");
  await page.getByRole("heading", { name: "Garden", level: 2 }).waitFor();
  await cemNode.setOffline(true);
  await click("+ Create or join");
  await type("Paste an invitation", invitations[1]);
  await page.getByText("Waiting for a member").waitFor();
  await click("Leave");
  await page.getByRole("heading", { name: "Garden", level: 2 }).waitFor();
  assert.deepEqual(browser.errors, []);
} finally {
  await Promise.all([browser.close(), server.close()]);
}
