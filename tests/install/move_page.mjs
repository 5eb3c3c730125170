/** Ada moves to a laptop while Ben goes on writing, deals with groups that the laptop has left, and then acts as the owner there. */
import assert from "node:assert/strict";

import { NARROW, withApp } from "./template_kit.mjs";

async function until(check) {
  for (const end = Date.now() + 60_000; !(await check()); await new Promise((resolve) => setTimeout(resolve, 100))) assert.ok(Date.now() < end, String(check));
}
const names = async (node) => (await node.account.get()).rooms.flatMap(({ name, status }) => (status === "in" ? name : [])).sort();
const groupOf = async (node, name) => (await node.remembered()).find((room) => room.name === name);

await withApp({ name: "move", viewport: NARROW }, async ({ open, nodeOf }) => {
  const profiles = ["desktop", "laptop", "ben"];
  const [desktop, laptop, bensTab] = await Promise.all(profiles.map(open));
  for (const tab of [desktop, laptop, bensTab]) await tab.field("Name of a new group").waitFor();
  for (const tab of [desktop, laptop]) await tab.page.emulateMedia({ colorScheme: "dark" });
  const [old, fresh, ben] = await Promise.all(profiles.map(nodeOf));
  await bensTab.page.close();
  const garden = await old.create("Garden");
  for (const name of ["Choir", "Shed"]) await (await old.create(name)).send({ text: `In the ${name}` });
  const bens = await ben.join(await garden.invite());
  const secret = await old.account.create({ name: "Desktop" });
  await fresh.account.join(await old.account.link({ name: "Laptop" }));
  await fresh.account.fetch(old.id);
  for (const name of ["Choir", "Shed"]) {
    await laptop.go(new RegExp(name));
    await laptop.press("Leave");
    await until(async () => !(await names(fresh)).includes(name));
  }

  // A group that the laptop has left is named in the user's words, and can be entered again or forgotten.
  await laptop.go("Devices");
  await laptop.type("Account secret", secret);
  await laptop.press("Move from it");
  await laptop.answer("Fetch everything");
  await laptop.sees(/(Choir, Shed|Shed, Choir): This device has left the group/);
  assert.doesNotMatch(await laptop.page.locator("#root").innerText(), /account\.[a-z]/);
  await laptop.check("left-notice");
  await laptop.press("Dismiss");
  await laptop.row("Shed").scrollIntoViewIfNeeded();
  await laptop.check("left");
  await laptop.press("Enter again", laptop.row("Choir"));
  await laptop.press("Forget", laptop.row("Shed"));
  await laptop.answer("Forget");
  await laptop.page.getByText("Other groups").waitFor({ state: "detached" });
  assert.deepEqual(await names(fresh), ["Choir", "Garden"]);
  await laptop.press("Move from it");
  await laptop.answer("Fetch everything");
  await laptop.sees("Shed: This device has left the group");
  await laptop.button("Enter again", laptop.row("Shed")).waitFor();
  await laptop.press("Dismiss");

  // The question names the group that has not moved.
  await desktop.go("Devices");
  await desktop.press("Finish the move to Laptop");
  await desktop.sees("Shed: The new device may lack");
  await desktop.check("incomplete");

  // While it is open, Ben writes something that only the desktop gets. That arrives before it is erased.
  await fresh.setOffline(true);
  await bens.send({ text: "Sow the beans" });
  await until(async () => (await garden.count()) === 1);
  await ben.setOffline(true);
  await desktop.answer("Finish the move");
  await desktop.sees("The new device does not answer");
  assert.deepEqual(await names(old), ["Choir", "Garden", "Shed"]);
  await desktop.check("unreached");
  await fresh.setOffline(false);
  await desktop.press("Finish the move to Laptop");
  await desktop.answer("Finish the move");
  await desktop.sees("The groups that are still listed here have not moved");
  assert.deepEqual(await desktop.page.getByText("will need your secret").allInnerTexts(), ["On the new device, changing roles or adding devices will need your secret."]);
  await desktop.check("finished");
  await desktop.press(/^Menu/);
  assert.deepEqual(await desktop.page.locator(".menu-link .grow").allInnerTexts(), ["Shed"]);
  assert.equal((await old.account.get()).standing, null);
  await old.setOffline(true);
  await laptop.go(/Garden/);
  await laptop.message("Sow the beans").waitFor();

  // An act that needs the owner's key asks for the secret, and then goes on.
  await fresh.account.lock();
  await laptop.open("Admin");
  await laptop.press("Make admin");
  await laptop.field("Your secret").waitFor();
  await laptop.page.keyboard.press("Escape");
  await laptop.page.getByRole("alert").getByText("This needs the secret of your account.").waitFor();
  await laptop.press("Make admin");
  await laptop.type("Your secret", "mistyped");
  await laptop.sees("This is not your secret");
  await laptop.field("Your secret").clear();
  await laptop.type("Your secret", secret.slice(0, -1) + (secret.endsWith("2") ? "3" : "2"));
  await laptop.sees("check block 14 of the 14");
  await laptop.check("unlock");
  await laptop.field("Your secret").clear();
  await laptop.type("Your secret", secret);
  await laptop.answer("Make admin");
  await laptop.button("Make member").waitFor();

  // The ten minutes can also end while a question is open.
  await laptop.press("Remove");
  await laptop.page.getByRole("dialog").waitFor();
  await fresh.account.lock();
  await laptop.answer("Remove");
  await laptop.type("Your secret", secret);
  await until(async () => (await groupOf(fresh, "Garden")).people.length === 1);
});
