/** Runs in a project of the React template, with profiles on the disk: Ada and Ben share a browser, whose windows and server come and go. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { NARROW, withApp } from "./template_kit.mjs";

await withApp({ name: "drafts", viewport: NARROW, mode: "development" }, async ({ open, nodeOf, withoutServer }) => {
  let [ada, ben] = await Promise.all([open("ada"), open("ben")]);
  const draftOf = (tab) => tab.field("Message").inputValue();
  const isStored = (tab, text) => tab.page.evaluate((text) => JSON.stringify([localStorage, sessionStorage]).includes(text), text);
  const isErased = (tab, text) => tab.page.waitForFunction((text) => !JSON.stringify([localStorage, sessionStorage]).includes(text), text);
  const reopen = (tab, profile) => tab.page.close().then(() => open(profile));
  async function create(name, draft) {
    await ada.go("+ Create or join");
    await ada.type("Name of a new group", name);
    await ada.type("Your name", "Ada");
    assert.equal(await draftOf(ada), "");
    await ada.fill(ada.field("Message"), draft);
    return (await (await nodeOf("ada")).remembered()).find((room) => room.name === name);
  }

  const garden = await create("Garden", "Ada's beans");
  await ben.type("Paste an invitation", await garden.invite());
  await ben.type("Your name", "Ben");

  await test("a draft outlasts its window, and only its profile sees it", async () => {
    assert.equal(await draftOf(ben), "");
    await ben.fill(ben.field("Message"), "Ben's peas");
    [ada, ben] = await Promise.all([reopen(ada, "ada"), reopen(ben, "ben")]);
    assert.deepEqual([await draftOf(ada), await draftOf(ben)], ["Ada's beans", "Ben's peas"]);
    await ada.field("Message").press("Enter");
    await ben.message("Ada's beans").waitFor();
    await isErased(ada, "Ada's beans");
  });

  await test("a draft goes with its group, whoever leaves it", async () => {
    await create("Choir", "Only for the choir");
    await ada.press("Leave");
    await ada.answer("Leave");
    await isErased(ada, "Only for the choir");

    const shed = await create("Shed", "Only for the shed");
    await shed.leave({ discard: true });
    await isErased(ben, "Only for the shed");

    ada = await reopen(ada, "ada");
    const pond = await create("Pond", "Only for the pond");
    await ada.page.close();
    await pond.leave({ discard: true });
    ada = await open("ada");
    await ada.field("Message").waitFor();
    await isErased(ada, "Only for the pond");
    assert.ok(await isStored(ben, "Ben's peas"));
  });

  await test("a lost connection is shown until it is back", async () => {
    const [warning, status] = [ben.page.getByRole("alert"), ben.page.locator(".chat-status")];
    await ben.page.emulateMedia({ colorScheme: "dark" });
    await status.getByText("Ada is online").waitFor();
    await withoutServer(async () => {
      await warning.getByText("The connection is lost").waitFor();
      assert.deepEqual([await status.textContent(), await warning.count()], ["Not connected", 1]);
      await ben.check("lost");
      await ben.field("Message").fill("Ben's kale");
      await ben.field("Message").press("Enter");
      assert.equal(await warning.nth(1).textContent(), "The app is not connected. Try again once it is.");
      await ben.open("People");
      assert.match(await ben.row("Ada").textContent(), /owner, status unknown/);
      await ben.open("Messages");
      await ben.page.getByRole("log").getByText("once the connection is back").waitFor();
      await ben.check("lost-messages");
    });
    await status.getByText("Ada is online").waitFor();
    assert.deepEqual([await warning.count(), await draftOf(ben)], [0, "Ben's kale"]);
    await ben.field("Message").press("Enter");
    await ada.message("Ben's kale").waitFor();
  });

  await test("a draft does not return with a group that was left and joined again", async () => {
    await ben.field("Message").fill("Ben's leeks");
    await ben.page.close();
    const [[adas], benNode] = [await (await nodeOf("ada")).remembered(), await nodeOf("ben")];
    await (await benNode.remembered())[0].leave({ discard: true });
    await (await benNode.join(await adas.invite(), { names: true, remember: true })).setName("Ben");
    ben = await open("ben");
    assert.equal(await draftOf(ben), "");
    await isErased(ben, "Ben's leeks");
  });
});
