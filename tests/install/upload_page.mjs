/** A picture says that it is on this device alone, and "All sent" waits for it. */
import assert from "node:assert/strict";

import { withApp } from "./template_kit.mjs";

await withApp({ name: "upload" }, async ({ open, nodeOf }) => {
  const ada = await open("ada");
  const [adaNode, benNode] = [await nodeOf("ada"), await nodeOf("ben")];
  await ada.type("Name of a new group", "Garden");
  await ada.type("Your name", "Ada");
  const [garden] = await adaNode.remembered();
  await benNode.sidecar.call("config.set", { patch: { limits: { spare_bytes: 0 } } });
  const bens = await benNode.join(await garden.invite());
  await bens.admitted();
  await ada.sees("✓ All sent");

  // Ben has the message, but takes no spare copy.
  const picture = { name: "beds.png", mimeType: "image/png", buffer: await ada.page.screenshot() };
  await ada.page.locator("input[type=file]").setInputFiles(picture);
  await ada.sees("Only on this device, as the others have no room for it");
  assert.equal(await ada.page.getByText("✓ All sent").count(), 0);
  await ada.check("stuck");

  await benNode.setOffline(true);
  await ada.sees("Only on this device, until somebody else is online");

  await benNode.sidecar.call("config.set", { patch: { limits: { spare_bytes: 1 << 30 } } });
  await benNode.setOffline(false);
  await ada.sees("✓ All sent");
  assert.equal(await ada.page.locator("[data-upload]").count(), 0);
});
