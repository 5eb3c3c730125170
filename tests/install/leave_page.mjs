/** Leaving asks only if something would be lost, and loses only what the question has named. */
import assert from "node:assert/strict";

import { withApp } from "./template_kit.mjs";

const [UNSENT, LAST_READER, LAST_ADMIN] = [/have reached nobody/, /No other device can read/, /a group's rights or key/];

await withApp({ name: "leave" }, async ({ open, nodeOf }) => {
  const [ada, ben] = [await open("ada"), await open("ben")];
  const [adaNode, benNode] = [await nodeOf("ada"), await nodeOf("ben")];
  const asks = (tab, loss) => tab.page.getByRole("dialog").getByText(loss).waitFor();
  const hasLeft = async (tab, node) => {
    await tab.field("Name of a new group").waitFor();
    assert.deepEqual(await node.remembered(), []);
  };
  async function benJoins() {
    await ben.type("Paste an invitation", await garden.invite());
    await ben.message("Beans").waitFor();
    await ben.field("Your name").or(ben.field("Message")).waitFor();
  }

  // The only device is asked, and stays in a group that still works.
  await ada.type("Name of a new group", "Garden");
  await ada.type("Your name", "Ada");
  await ada.type("Message", "Beans");
  await ada.message("Beans").waitFor();
  const [garden] = await adaNode.remembered();
  await ada.press("Leave");
  await asks(ada, LAST_READER);
  await ada.check("last-reader");
  await ada.answer("Cancel");
  await ada.type("Message", "Peas");
  await benJoins();
  await ben.message("Peas").waitFor();

  // Ben's message is with Ada, so one click is enough.
  await ben.type("Your name", "Ben");
  await ben.type("Message", "Kale");
  await ada.message("Kale").waitFor();
  await ben.press("Leave");
  await hasLeft(ben, benNode);

  // He declines to lose a message, which then arrives.
  await benJoins();
  if (await ben.field("Your name").isVisible()) await ben.type("Your name", "Ben");
  await benNode.setOffline(true);
  await ben.type("Message", "Leeks");
  await ben.message("Leeks").waitFor();
  await ben.press("Leave");
  await asks(ben, UNSENT);
  await ben.check("unsent");
  await ben.answer("Cancel");
  await benNode.setOffline(false);
  await ada.message("Leeks").waitFor();

  // Ada's yes does not cover a message that she writes in another window while the question is open.
  await garden.synced({ sent: true });
  await ada.press("Leave");
  await asks(ada, LAST_ADMIN);
  assert.equal(await ada.page.getByRole("dialog").getByText(UNSENT).count(), 0);
  await adaNode.setOffline(true);
  await garden.send({ text: "Onions" });
  await ada.answer("Leave");
  await ada.page.locator(".chat-header").getByRole("alert").waitFor();
  await ada.check("refused");
  await ada.type("Message", "Garlic");
  await ada.message("Garlic").waitFor();
  await ada.press("Leave");
  for (const loss of [LAST_ADMIN, UNSENT]) await asks(ada, loss);
  await ada.check("two-losses");
  await ada.answer("Leave");
  await hasLeft(ada, adaNode);

  // An account that holds no group is left without a question.
  const cem = await open("cem");
  const cemNode = await nodeOf("cem");
  await cemNode.account.create();
  await cem.press("Devices");
  await cem.press("Leave the account");
  await cem.field("Name of this device").waitFor();
  assert.equal((await cemNode.account.get()).standing, null);

  // One that holds the only key of a group asks.
  const shed = await cemNode.create("Shed");
  await cemNode.account.create();
  await cemNode.account.addRoom(shed.id);
  await shed.leave({ discard: true });
  await cem.press("Leave the account");
  await asks(cem, LAST_ADMIN);
  await cem.check("account");
  await cem.answer("Cancel");
  assert.equal((await cemNode.account.get()).standing, "active");
  await cem.press("Leave the account");
  await cem.answer("Leave the account");
  await cem.field("Name of this device").waitFor();
});
