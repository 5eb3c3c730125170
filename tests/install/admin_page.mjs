/** Runs in a project of the React template: Ada runs a group that Cem and Dan ask to join, with only the `keyboard` or in a `narrow` window. */
import assert from "node:assert/strict";

import { getsFocus, NARROW, WIDE, withApp } from "./template_kit.mjs";

const name = process.argv[2];
const onlyKeys = name === "keyboard";
const GREETING = "I am <b>Cem</b>, from the choir";

await withApp({ name, onlyKeys, viewport: onlyKeys ? WIDE : NARROW }, async ({ open }) => {
  const [ada, cem, dan] = await Promise.all(["ada", "cem", "dan"].map(open));
  await cem.page.emulateMedia({ colorScheme: "dark" });
  await ada.type("Name of a new group", "Allotment gardeners");
  await ada.type("Your name", "Ada");
  await ada.type("Message", "Who waters the tomatoes?");

  // The link comes with its warnings.
  await ada.open("Admin");
  await ada.press("Get a public link");
  await ada.sees("can disturb others who join");
  const link = await ada.field("Public link").inputValue();
  await ada.check("link");
  await ada.open("Messages");

  // Two people ask. Ada declines one and approves the other.
  await cem.fill(cem.page.getByPlaceholder("Greeting"), GREETING);
  await cem.check("welcome");
  for (const one of [cem, dan]) await one.type("Paste an invitation", link);
  await cem.sees("An admin has to approve you. Your request has arrived.");
  await cem.check("waiting");
  await ada.open(/^Admin\s*2$/);
  await ada.row(GREETING).waitFor();
  await ada.check("requests");
  await ada.press("Decline", ada.row("No greeting"));
  await dan.sees("An admin has declined your request.");
  await dan.check("declined");
  await dan.page.close();
  await ada.press("Approve", ada.row(GREETING));
  await getsFocus(ada.field("Requests to join"));
  await cem.type("Your name", "Cem");
  await cem.type("Message", "I will, at seven");
  await cem.message("I will, at seven").waitFor();

  // A member has no tools of an admin.
  assert.equal(await cem.button("Invite").or(cem.tab(/^Admin/)).count(), 0);
  assert.equal(await cem.button("Delete", cem.message("tomatoes")).count(), 0);
  await cem.open("People");
  await cem.row("Ada owner").waitFor();
  assert.equal(await cem.page.getByRole("region", { name: "People" }).getByRole("button").count(), 0);
  await cem.check("people");
  await cem.open("Messages");

  // Each ruling replaces Cem's field with its reason, until it is lifted.
  const announcements = ada.page.getByRole("switch", { name: "Only admins can post" });
  await ada.press("Make read-only", ada.row("Cem member"));
  await cem.sees("An admin has made you read-only.");
  assert.equal(await cem.field("Message").count(), 0);
  await cem.check("read-only");
  await ada.press(announcements);
  await ada.sees("Now only admins can post.");
  await ada.check("rulings");
  await ada.press("Allow writing", ada.row("Cem member, read-only"));
  await cem.sees("Only admins can post in this group.");
  await ada.press(announcements);
  await ada.page.getByRole("switch", { checked: false }).waitFor();

  // He spams. Ada deletes one message, and then removes him and hides the rest.
  for (const n of [1, 2, 3]) await cem.type("Message", `Cheap watches ${n}`);
  await ada.open("Messages");
  await ada.message("Cheap watches 3").waitFor();
  await ada.choose("Cheap watches 2");
  await ada.check("spam");
  await ada.press("Delete", ada.message("Cheap watches 2"));
  await ada.answer("Delete");
  for (const one of [ada, cem]) await one.message("Cheap watches 2").waitFor({ state: "detached" });
  await getsFocus(ada.page.getByRole("log"));
  await ada.open("Admin");
  await ada.press("Remove and hide", ada.row("Cem member"));
  await ada.sees("Remove Cem, and hide all their messages?");
  await ada.check("remove");
  await ada.answer("Remove and hide");
  await cem.sees("You are not in this group. You were removed");
  await cem.check("removed");
  await ada.button("Unhide").waitFor();
  await ada.press("Withdraw", ada.row("Public link"));
  await ada.answer("Withdraw");
  await ada.field("Open invitations").getByText("There are none.").waitFor();
  await ada.check("hidden");
  await ada.open("Messages");
  await ada.message("tomatoes").waitFor();
  assert.equal(await ada.page.locator(".message").count(), 1);

  // Hiding can be undone, and done again from a message of somebody who has gone.
  await ada.open("Admin");
  await ada.press("Unhide");
  await ada.sees("Nobody's messages are hidden.");
  await ada.open("Messages");
  await ada.choose("Cheap watches 3");
  assert.equal(await ada.page.locator(".message").count(), 4);
  await ada.press("Remove and hide", ada.message("Cheap watches 3"));
  await ada.answer("Remove and hide");
  await ada.message("I will, at seven").waitFor({ state: "detached" });

  // The screens of an account.
  await ada.press("Dismiss");
  await ada.go("Devices");
  await ada.field("Name of this device").waitFor();
  await ada.check("no-account");
  await ada.type("Name of this device", "Desktop");
  const secret = await ada.field("Your recovery secret").textContent();
  await ada.check("secret");
  await ada.type("Type the secret back", secret);
  await ada.type("Name of the new device", "Laptop");
  await ada.field("Text for the new device").waitFor();
  await ada.check("devices");
});
