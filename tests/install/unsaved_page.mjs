/** Runs in a project of the React template: the page warns for as long as the disk refuses writes. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";

import { withApp } from "./template_kit.mjs";

// In the mode `test`, nodes have no profile.
await withApp({ name: "unsaved", mode: "development" }, async ({ open, nodeOf }) => {
  const ada = await open("ada");
  await ada.type("Name of a new group", "Garden");
  await ada.type("Your name", "Ada");
  const node = await nodeOf("ada");
  const [room] = await node.remembered();
  const limitFiles = (size) => execFileSync("prlimit", [`--pid=${node.sidecar.pid}`, `--fsize=${size}:`]);
  const warning = ada.page.getByRole("alert").getByText("are not being saved");

  limitFiles(0);
  await assert.rejects(room.send({ text: "Is this saved?" }), { kind: "storage_error" });
  await warning.waitFor();
  await ada.check("warning");
  limitFiles("unlimited");
  await warning.waitFor({ state: "detached" });
});
