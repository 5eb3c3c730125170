/** "All sent" waits until somebody else has heard of an owner's decision. */
import assert from "node:assert/strict";

import { withApp } from "./template_kit.mjs";

await withApp({ name: "decisions" }, async ({ open, nodeOf }) => {
  const ada = await open("ada");
  const [adaNode, benNode, eveNode, guestNode] = await Promise.all(["ada", "ben", "eve", "guest"].map(nodeOf));
  await ada.type("Name of a new group", "Garden");
  await ada.type("Your name", "Ada");
  const [garden] = await adaNode.remembered();
  for (const [node, name] of [[benNode, "Ben"], [eveNode, "Eve"]]) {
    const room = await node.join(await garden.invite(), { names: true });
    await room.admitted();
    await room.setName(name);
    await room.synced({ sent: true });
  }
  await guestNode.join(await garden.invite({ approval: true }));
  await ada.open(/^Admin\s*1$/);
  for (const node of [eveNode, guestNode]) await node.setOffline(true);

  async function waitsForBen(decide) {
    await ada.sees("✓ All sent");
    await benNode.setOffline(true);
    await decide();
    await ada.sees("Not all sent yet");
    await ada.page.reload();
    await ada.sees("Not all sent yet");
    assert.equal(await ada.page.getByText("✓ All sent").count(), 0);
    await benNode.setOffline(false);
    await ada.sees("✓ All sent");
    await ada.open(/^Admin/);
  }

  await waitsForBen(async () => {
    await ada.press("Remove", ada.row("Eve member"));
    await ada.answer("Remove");
  });
  await waitsForBen(async () => {
    await ada.press("Make admin", ada.row("Ben member"));
    await ada.answer("Make admin");
  });
  await waitsForBen(() => ada.press("Approve", ada.row("No greeting")));
});
