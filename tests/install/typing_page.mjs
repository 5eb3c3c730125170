/** The header says who is typing, until they send, pause or go. */
import assert from "node:assert/strict";

import { NARROW, withApp } from "./template_kit.mjs";

await withApp({ name: "typing" }, async ({ open, nodeOf }) => {
  const [ada, ben] = [await open("ada"), await open("ben")];
  await ada.type("Name of a new group", "Garden");
  await ada.type("Your name", "Ada");
  const [garden] = await (await nodeOf("ada")).remembered();
  await ben.type("Paste an invitation", await garden.invite());
  await ben.type("Your name", "Ben");
  await ben.sees("Ada is online");
  const status = ({ page }) => page.locator(".chat-status .presence").innerText();

  await ada.fill(ada.field("Message"), "The beans are up");
  await ben.sees("Ada is typing…");
  assert.equal(await status(ada), "Ben is online");
  await ben.check("wide");

  // Sending ends it at once, long before a pause would.
  await ada.type("Message", "!");
  await ben.message("The beans are up!").waitFor();
  await ben.page.getByText("Ada is online").waitFor({ timeout: 2500 });

  await ada.page.setViewportSize(NARROW);
  await ben.fill(ben.field("Message"), "Already");
  await ada.sees("Ben is typing…");
  await ada.check("narrow");
  await ada.sees("Ben is online");

  // A page that comes later gets Ben's last signal, which is too old to show.
  await ada.page.reload();
  await ada.sees("Ben is online");
  await ada.page.waitForTimeout(500);
  assert.equal(await status(ada), "Ben is online");

  await ben.fill(ben.field("Message"), "?");
  await ada.sees("Ben is typing…");
  await (await nodeOf("ben")).setOffline(true);
  await ada.sees("Nobody else is online");
});
