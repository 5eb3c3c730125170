/** Runs in a project of the React template: stages a small conversation, and saves the manual's pictures of it in the folder given. */
import { join } from "node:path";

import { NARROW, withApp } from "./template_kit.mjs";

await withApp({ name: "pictures", viewport: { width: 960, height: 600 } }, async ({ open, nodeOf }) => {
  const [ada, ...nodes] = await Promise.all([open("ada"), ...["ada", "ben", "cem"].map(nodeOf)]);
  const { page } = ada;
  // In this time zone it is ten in the morning, whenever the test runs.
  const hoursAhead = ((new Date().getUTCHours() + 26) % 24) - 12;
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Emulation.setTimezoneOverride", { timezoneId: `Etc/GMT${hoursAhead < 0 ? "" : "+"}${hoursAhead}` });
  await page.reload();
  await ada.type("Name of a new group", "Allotment society");
  await ada.type("Your name", "Ada");
  await ada.sees("No messages yet");
  await ada.check("empty");
  const [room] = await nodes[0].remembered();

  async function enter(node, name, group) {
    const joined = await node.join(await group.invite(), { names: true });
    await joined.setName(name);
    return joined;
  }
  async function say(author, text) {
    const { id } = await author.send({ text });
    await ada.message(text).waitFor();
    return id;
  }

  const [ben, cem] = [await enter(nodes[1], "Ben", room), await enter(nodes[2], "Cem", room)];
  const choir = await nodes[2].create("Tuesday choir", { names: true });
  await ada.press("+ Create or join");
  await ada.type("Paste an invitation", await choir.invite());
  await ada.type("Your name", "Ada");
  await ada.press(/^Allotment society/);
  for (const text of ["We start at seven.", "Bring a pencil."]) await choir.send({ text });
  await ada.button(/^Tuesday choir\s*2$/).waitFor();

  await say(ben, "The first tomatoes are ripe! 🍅");
  await say(ben, "Who can water them this weekend?");
  const offer = await say(room, "I can do Saturday morning.");
  await say(cem, "Sunday is mine. The rota is at https://example.org/rota");
  await say(room, "Thanks! The key is in the shed.");
  for (const one of [ben, cem]) await one.react(offer, "👍");
  await ada.button("👍 2").waitFor();
  await ada.sees(/(Ben and Cem|Cem and Ben) are online/);
  await page.waitForFunction(() => document.title === "Allotment society");
  await room.markRead();
  await room.synced({ sent: true });
  await page.mouse.move(0, 0);
  await ada.field("Message").blur();

  async function save(name) {
    await ada.check(name);
    await ada.sees("✓ All sent");
    await page.screenshot({ path: join(process.argv[2], `${name}.png`) });
  }
  await save("template");
  await page.emulateMedia({ colorScheme: "dark" });
  await save("template-dark");
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ ...NARROW, height: 680 });
  await save("template-narrow");
});
