/** Runs in a project of the React template: Ada brings a keyboard, a double click and a small window, and Ben's program sends odd things. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { getsFocus, isFocused, NARROW, withApp } from "./template_kit.mjs";

const PDF = "%PDF-1.4 the rules";

await withApp({ name: "using" }, async ({ open, nodeOf }) => {
  const [ada, adaNode, benNode] = await Promise.all([open("ada"), nodeOf("ada"), nodeOf("ben")]);
  const { page } = ada;
  const { keyboard } = page;
  const [log, composer] = [page.getByRole("log"), ada.field("Message")];

  // The focus goes where one types, also after a click on a form's button.
  for (const [label, text, button] of [["Name of a new group", "Allotment gardeners", "Create"], ["Your name", "Ada", "Save"], ["Message", "Hello", "Send"]]) {
    await getsFocus(ada.field(label));
    await keyboard.insertText(text);
    await ada.press(button);
  }
  await ada.message("Hello").waitFor();
  assert.ok(await isFocused(composer));

  // A double click makes one invitation, whether or not the first click's work has ended.
  const [room] = await adaNode.remembered();
  await ada.button("Invite").dblclick();
  const invitation = await ada.field("Invitation").inputValue();
  await page.locator("[aria-disabled]").waitFor({ state: "detached" });
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
  assert.ok(await isFocused(ada.button("Invite")));
  await ada.check("invitation");
  assert.equal((await room.invitations()).length, 1);

  // A used invitation says who has joined.
  const ben = await benNode.join(invitation, { names: true });
  await ben.setName("Ben");
  await ada.sees("Ben has joined with this invitation.");
  assert.equal((await ada.field("Invitation").count()) + (await ada.button("Copy").count()), 0);

  // The list is one stop, and its buttons can be reached.
  for (let n = 1; n < 20; n++) await ben.send({ text: `Seed ${n}` });
  await ada.message("Seed 19").waitFor();
  await log.focus();
  assert.equal(await ada.reach(composer), 2); // The other stop is Picture.
  await ada.reach(log, "Shift+Tab");
  await ada.check("log");
  await ada.reach(ada.message("Hello"), "ArrowUp");
  await ada.reach(ada.button("Edit"));
  await keyboard.press("Enter");
  await getsFocus(ada.field("New text"));
  await keyboard.type(", Ben");
  await ada.check("edit");
  await keyboard.press("Enter");
  await getsFocus(ada.message(/Hello, Ben.*edited/));

  // A file that is no picture, messages of unknown shapes, and a fourth emoji.
  await ben.share(new File([PDF], "rules.pdf", { type: "application/pdf" }));
  await ben.share(new File(["no picture"], "broken.png", { type: "image/png" }));
  for (const data of [{ poll: ["Friday", "Sunday"] }, "bare text"]) await ben.send(data);
  const { id } = await ben.send({ text: "The melons are ripe" });
  await ben.react(id, "🍉");
  await page.getByText("This app cannot show this message.").nth(1).waitFor();
  await page.getByRole("link", { name: "Download broken.png" }).waitFor();
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download rules.pdf" }).click()]);
  assert.deepEqual([download.suggestedFilename(), readFileSync(await download.path(), "utf8")], ["rules.pdf", PDF]);
  assert.equal(await page.locator("img").count(), 0);
  await ada.press("🍉 1");
  await ada.button("🍉 2").waitFor();
  await ada.check("odd-messages");

  // The owner's Leave gives a short list in the app's words.
  await ada.press("Invite");
  await ada.field("Invitation").waitFor();
  await room.synced({ sent: true });
  await ada.press("Leave");
  await page.getByRole("dialog").waitFor();
  const points = await page.getByRole("dialog").getByRole("listitem").allTextContents();
  assert.deepEqual(points.toSorted(), ["Nobody can appoint or remove an admin again.", "Nobody can invite or remove people afterwards.", "Only this device has a group's rights or key. To keep them, first add another device.", "Open invitations stop working (uses left: 1)."]);
  await ada.check("leave");
  await ada.press("Cancel");

  // A narrow window shows one pane, beginning with the open chat.
  await page.setViewportSize(NARROW);
  await ada.check("narrow-invitation");
  await page.reload();
  await ada.message("melons").waitFor();
  assert.equal(await ada.button("Devices").isVisible(), false);
  assert.ok((await composer.boundingBox()).width > 150);
  assert.ok((await page.getByRole("heading", { level: 2 }).boundingBox()).height < 60);
  await ada.check("narrow-chat");
  await ada.open("People");
  const { y, width, height } = await ada.row("Ben member").boundingBox();
  assert.ok(width > 300 && y + height < NARROW.height);
  await ada.check("narrow-people");
  await ada.press(/^Menu/);
  await ada.button("Devices").waitFor();
  assert.equal(await page.getByRole("main").count(), 0);
  await ada.check("narrow-menu");
  await ada.press(/^Allotment gardeners/);
  await ada.row("Ben member").waitFor();
});
