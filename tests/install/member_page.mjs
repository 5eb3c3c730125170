/** Runs in a project of the React template: Ben asks to join Ada's group, is restricted, and is removed. She also has a second group. */
import assert from "node:assert/strict";

import { getsFocus, NARROW, WIDE, withApp } from "./template_kit.mjs";

function hasWholeWords({ firstChild: text }) {
  return [...text.data.matchAll(/\S+/g)].every(({ 0: word, index }) => {
    const range = new Range();
    range.setStart(text, index);
    range.setEnd(text, index + word.length);
    return range.getClientRects().length === 1;
  });
}

await withApp({ name: "member" }, async ({ open, nodeOf }) => {
  const [ada, ben, adaNode, cemNode] = await Promise.all([open("ada"), open("ben"), nodeOf("ada"), nodeOf("cem")]);
  await ada.type("Name of a new group", "Allotment society");
  await ada.type("Your name", "Ada");
  await getsFocus(ada.field("Message")); // It appears once the name is saved, and would take the focus from a tab.
  for (const text of ["No messages yet", "Nobody else is online"]) await ada.sees(text);
  const [room] = await adaNode.remembered();

  // The tabs are one stop. The arrow keys go round them, and Enter opens one.
  await ada.tab("Messages").focus();
  for (const [key, name] of [["ArrowRight", "People"], ["End", "Admin"], ["ArrowRight", "Messages"], ["ArrowLeft", "Admin"]]) {
    await ada.page.keyboard.press(key);
    await getsFocus(ada.tab(name));
  }
  await ada.page.keyboard.press("Enter");
  await ada.page.getByRole("tabpanel", { name: "Admin" }).waitFor();

  // What is said about one group does not show above another.
  const notice = ada.page.getByText("Now only admins can post.");
  await ada.press(ada.page.getByRole("switch"));
  await ada.sees("a modified app can still write");
  await ada.press("+ Create or join");
  await ada.type("Name of a new group", "Choir");
  await ada.field("Your name").waitFor();
  assert.equal(await notice.count(), 0);
  await ada.press("Allotment society");

  // Ben pastes the link and presses Enter. He can still add a greeting, also after a reload.
  const link = await room.invite({ approval: true });
  await ben.type("Paste an invitation", link);
  await ada.open(/^Admin/);
  await ada.row("No greeting").waitFor();
  await ben.page.reload();
  await ben.type("Tell the admins who you are", "Ben, from plot 7");
  await ben.sees("Your greeting is now");
  await ben.check("greeting");
  await ada.press("Approve", ada.row("Ben, from plot 7"));

  // He is asked for his name, although only admins post.
  await ben.sees("Only admins can post in this group.");
  await ben.field("Your name").waitFor();
  await ben.check("name");
  await ben.type("Your name", "Ben");
  await ada.sees("Ben is online");
  await room.setAdminsOnly(false);

  // A request and an unread message leave the group's name whole, and show in a narrow window too.
  await ada.press("Choir");
  await cemNode.join(link);
  for (const text of ["Hello", "Is the gate open?"]) await ben.type("Message", text);
  const entry = ada.button(/^Allotment society\s*1 asking to join\s*2$/);
  assert.ok(await entry.getByText("Allotment society").evaluate(hasWholeWords));
  await ada.check("badges");
  await ada.page.setViewportSize(NARROW);
  await ada.button("Menu with news").waitFor();
  await ada.check("narrow-news");
  await ada.page.setViewportSize(WIDE);
  await ada.press(entry);

  // A run of messages has one heading.
  await ada.message("gate").waitFor();
  assert.equal(await ada.page.locator(".author").count(), 1);
  assert.equal(await ada.message("Hello").locator(".avatar").getAttribute("data-initials"), "B");
  await ada.press("👍", ada.message("Hello"));
  await ben.button("👍 1").waitFor();

  // Only http and https addresses can be clicked, and everything else stays text.
  const ADDRESSES = {
    "javascript:alert(1) data:text/html,x file:///notes.txt xhttp://example.org https://": [],
    '<img src=x onerror=alert(1)> <a href="javascript:alert(1)">here</a> <b>bold</b>': [],
    "See https://example.org/a?b=1&c=2#d, or (http://example.org/Pea_(plant)).": ["https://example.org/a?b=1&c=2#d", "http://example.org/Pea_(plant)"],
    'HTTPS://example.org/"onclick="alert(1) https://example.org/\u202egnp.exe': ['HTTPS://example.org/"onclick="alert(1)', "https://example.org/"],
  };
  for (const [text, addresses] of Object.entries(ADDRESSES)) {
    await room.send({ text });
    const bubble = ben.message(text).locator(".bubble");
    assert.equal(await bubble.textContent(), text);
    assert.deepEqual(await bubble.locator("*").evaluateAll((all) => all.map((one) => one.getAttribute("href"))), addresses);
  }

  // An address opens in another window, which cannot reach the app's.
  const [app, elsewhere] = [ben.page.url(), new URL("/src/icon.svg", ben.page.url()).href];
  await room.send({ text: elsewhere });
  const [opened] = await Promise.all([ben.page.context().waitForEvent("page"), ben.page.getByRole("link", { name: elsewhere }).click()]);
  await opened.waitForURL(elsewhere);
  assert.deepEqual([await opened.evaluate(() => window.opener), ben.page.url()], [null, app]);
  await opened.close();
  await ben.check("addresses");

  // Read-only, he gets neither reaction buttons nor a form for his name.
  const { person } = room.people.find(({ role }) => role === "member");
  await room.setReadOnly(person, true);
  await ben.sees("An admin has made you read-only.");
  assert.equal(await ben.button(/👍/).count(), 0);
  await ben.open("People");
  await ben.row("Ben (you)").waitFor();
  assert.equal(await ben.field("Your new name").count(), 0);
  await room.setReadOnly(person, false);
  await ben.field("Your new name").waitFor();
  await ben.open("Messages");

  // Removed, he still has his messages on his side, and no buttons.
  await room.remove(person);
  await ben.sees("You are not in this group. You were removed");
  await ben.page.locator(".message.mine", { hasText: /^You.*Hello.*👍 1/ }).waitFor();
  assert.equal(await ben.page.locator(".message.mine").count(), 2);
  assert.equal(await ben.page.getByRole("log").getByRole("button").count(), 0);
  await ben.check("removed");
});
