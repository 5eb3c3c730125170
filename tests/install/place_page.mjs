/** Runs in a project of the React template, in a narrow and dark window: Ada reads, clicks twice and presses Escape, and Ben is a program. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { getsFocus, NARROW, withApp } from "./template_kit.mjs";

const LIST_TAB = /Create `src\/list\/ListTab.tsx`:\s*```tsx\n(.*?)```/s.exec(readFileSync(join(process.env.REPOSITORY, "docs/tutorial.md"), "utf8"))[1];
const tutorial = {
  name: "the tutorial's tab",
  enforce: "pre",
  transform: (code, id) => (id.endsWith("chat/Chat.tsx") ? LIST_TAB.replace(/^import type.*/m, "") + code.replace('{ name: "People"', '{ name: "List", Panel: ListTab }, $&') : null),
};
const HEADING_PX = 40; // A message loses its heading when an older one of the same author comes above it.

await withApp({ name: "place", viewport: NARROW, plugins: [tutorial] }, async ({ open, nodeOf }) => {
  const [ada, adaNode, benNode] = await Promise.all([open("ada"), nodeOf("ada"), nodeOf("ben")]);
  const { page } = ada;
  const [log, line, notices] = [page.getByRole("log"), page.getByText("New messages"), page.locator(".notice")];
  const isGone = (locator) => locator.waitFor({ state: "detached" });
  const escape = () => page.keyboard.press("Escape");
  const painted = () => page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  const says = (text) => page.locator(".bubble").getByText(text, { exact: true });
  async function secondClick(locator) {
    await locator.hover();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
  }

  await page.emulateMedia({ colorScheme: "dark" });
  await ada.type("Name of a new group", "Garden");
  await ada.type("Your name", "Ada");
  await ada.type("Message", "Hello");
  await says("Hello").waitFor();
  const [garden] = await adaNode.remembered();
  const ben = await benNode.join(await garden.invite(), { names: true });
  await ben.setName("Ben");

  /** Each part begins in a freshly loaded chat. */
  const part = (name, story) =>
    test(name, async () => {
      await page.reload();
      await ada.go(/^Garden/);
      await ada.field("Message").waitFor();
      await story();
    });

  await part("a double click ticks and unticks, but deletes one item", async () => {
    await garden.state.setMany({ "list/a": { text: "Milk", done: false }, "list/b": { text: "Rice", done: false } });
    await ada.open("List");
    const milk = page.getByRole("checkbox", { name: "Milk" });
    await milk.dblclick({ delay: 50 });
    await ada.type("New item", "Tea"); // Writes are stored in order.
    while ((await garden.state.list({ prefix: "list/" })).length < 3) await garden.synced();
    assert.deepEqual([await milk.isChecked(), (await garden.state.get("list/a")).done], [false, false]);

    await ada.press("Delete Milk");
    await isGone(milk);
    await secondClick(ada.button("Delete Rice"));
    await painted();
    assert.equal(await page.getByRole("checkbox").count(), 2);

    await ada.press("Leave");
    await secondClick(ada.button("Leave", page.getByRole("dialog")));
    await ada.answer("Cancel");
  });

  await part("Escape closes what was opened last", async () => {
    const [edit, invitation, dialog] = [ada.field("New text"), ada.field("Invitation"), page.getByRole("dialog")];
    await ada.press("Invite");
    await invitation.waitFor();
    await ada.choose("Hello");
    await ada.press("Edit");
    await edit.dispatchEvent("keydown", { key: "Escape", isComposing: true });
    await ada.press("Leave");
    await dialog.waitFor();
    await escape();
    await isGone(dialog);
    await getsFocus(ada.button("Leave"));
    await ada.press(/^Menu/);
    await escape();
    await edit.waitFor();
    await getsFocus(ada.button(/^Menu/));
    await escape();
    await isGone(edit);
    await getsFocus(ada.message("Hello"));
    assert.equal(await invitation.count(), 1);
    await escape();
    await isGone(invitation);
  });

  await part("an edit offers only Save and Cancel", async () => {
    await ada.choose("Hello");
    await ada.press("Edit");
    await getsFocus(ada.field("New text"));
    assert.deepEqual(await log.getByRole("button").allTextContents(), ["Save", "Cancel"]);
    await ada.check("edit");
    await ada.press("Cancel");
    await says("Hello").waitFor();
    await getsFocus(ada.message("Hello"));
  });

  await part("a link ends where its address does", async () => {
    const address = "https://example.org/a";
    const around = ["See _.", "_: yes", "_:", "(_)", "{_}", "[_],[b]", "«_»", "_…", "見て_。次", "（_）", "「_」です"];
    const whole = ["https://example.org/?a[]", "https://example.org:8080/wiki/Help:Links", "https://example.org/web/https://example.com/"];
    await ben.send({ text: [...around.map((one) => one.replace("_", address)), ...whole].join("\n") });
    await ada.sees("見て");
    const found = await log.getByRole("link").evaluateAll((all) => all.map((one) => one.getAttribute("href")));
    assert.deepEqual(found, [...around.map(() => address), ...whole]);
    await ada.check("links");
  });

  await part("a group opens at its first unread message, beyond the newest page", async () => {
    await ada.go("Devices");
    await garden.markRead();
    for (let n = 1; n <= 120; n++) await ben.send({ text: `Seed ${n}` });
    await page.locator(".badge", { hasText: "120" }).waitFor({ state: "attached" });
    await ada.go(/^Garden/);
    await line.waitFor();
    await page.waitForFunction(() => /^\(11\d\)/.test(document.title)); // Only what is on the screen is read.
    const [view, { y }, first] = [await log.boundingBox(), await line.boundingBox(), await says("Seed 1").boundingBox()];
    assert.ok(view.y <= y && y < first.y && first.y < y + 100 && y < view.y + view.height / 2, JSON.stringify({ view, y, first }));
    await ada.check("unread");

    await says("Seed 120").scrollIntoViewIfNeeded();
    await page.waitForFunction(() => document.title === "Garden");
    assert.equal(await line.count(), 1);
    await page.reload();
    await says("Seed 120").waitFor();
    assert.deepEqual([await line.count(), await page.locator(".message").count()], [0, 50]);
  });

  await part("older messages leave the reader at the one that was on top", async () => {
    for (const [top, next, isByKey] of [["Seed 71", "Seed 21", true], ["Seed 21", "Hello", false]]) {
      await says(top).waitFor();
      await log.evaluate((element) => element.scrollTo(0, -element.scrollHeight));
      await painted();
      const before = await says(top).boundingBox();
      await (isByKey ? ada.button("Older messages").press("Enter") : ada.press("Older messages"));
      await says(next).waitFor();
      await painted();
      const moved = (await says(top).boundingBox()).y - before.y;
      assert.ok(Math.abs(moved) <= HEADING_PX, `${top} has moved by ${moved} px`);
      if (isByKey) await getsFocus(ada.message(top));
    }
    await ada.check("older");
  });

  await part("a notice goes with a change of place", async () => {
    await ada.open("Admin");
    await garden.setAdminsOnly(false);
    await ada.press(page.getByRole("switch", { checked: false }));
    await notices.waitFor();
    await ada.go("Devices");
    await ada.go(/^Garden/);
    await ada.field("Message").waitFor();
    assert.equal(await notices.count(), 0);

    await ada.go("+ Create or join");
    await ada.type("Name of a new group", "Choir");
    await ada.type("Your name", "Ada");
    await ada.type("Message", "Tenors?");
    await says("Tenors?").waitFor();
    await ada.press("Leave");
    await ada.answer("Leave");
    await notices.getByText("Leaving Choir:").waitFor();
    await ada.go("Devices");
    await isGone(notices);
  });

  await part("a notice goes with its cause", async () => {
    await ada.fill(ada.field("Message"), "x".repeat(300_000));
    await page.keyboard.press("Enter");
    await ada.sees("This message is too long.");
    await ada.field("Message").clear();
    await isGone(page.getByRole("alert"));

    await garden.setAdminsOnly(false);
    await ada.open("Admin");
    await ada.press(page.getByRole("switch", { checked: false }));
    await ada.press("Make read-only");
    await notices.nth(1).waitFor();
    await garden.setAdminsOnly(false);
    await isGone(notices.getByText("Now only admins can post."));
    await ada.press("Allow writing");
    await isGone(notices);

    const cem = await (await nodeOf("cem")).join(await garden.invite(), { names: true });
    await cem.setName("Cem");
    await ada.row("Cem member").waitFor();
    await adaNode.setOffline(true);
    await ada.press("Remove", ada.row("Cem member"));
    await ada.answer("Remove");
    const unheard = notices.getByText("no other member has heard");
    await unheard.waitFor();
    await ada.check("unheard");
    assert.equal(await unheard.count(), 1);
    await adaNode.setOffline(false);
    await isGone(unheard);
    assert.equal((await benNode.call("group.members", { topic_id: ben.id })).people.length, 2);
  });

  await part("the labels under Devices fit their fields", async () => {
    function isCutOff(input) {
      input.value = input.placeholder; // A placeholder does not count as overflow.
      const isWider = input.scrollWidth > input.clientWidth;
      input.value = "";
      return isWider;
    }
    async function checkLabels(button) {
      await ada.button(button).waitFor();
      for (const field of await page.getByRole("textbox").all()) assert.ok(!(await field.evaluate(isCutOff)), await field.getAttribute("placeholder"));
      await ada.check(`devices-${button}`);
    }
    await ada.go("Devices");
    await checkLabels("Join");
    await adaNode.account.create();
    await checkLabels("Add a device");
    await adaNode.account.lock();
    await checkLabels("Unlock");
  });
});
