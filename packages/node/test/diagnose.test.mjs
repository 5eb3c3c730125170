import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import { Kukuri, TestNetwork } from "../client.mjs";
import { command, env } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";
import { PASSWORD } from "../testing/room_secrets.mjs";

test("Node and a page of Tauri name a forgotten setting", { timeout: 120_000 }, async (t) => {
  const network = await TestNetwork.start({ command, env });
  const folder = await mkdtemp(join(tmpdir(), "diagnose-"));
  const [one, two] = await Promise.all([1, 2].map(() => Kukuri.open({ app: "diagnose-test", network, command, env })));
  t.after(() => Promise.all([one.close(), two.close(), network.close(), rm(folder, { recursive: true })]));
  const warnings = [];
  process.on("warning", ({ message }) => warnings.push(message));
  const count = (who) => warnings.filter((text) => text.startsWith(`room "list": ${who} has joined without \`state\``)).length;

  const page = await (await loadPage(folder, two.sidecar, "main")).Kukuri.open();
  const ada = await one.join("list", { password: PASSWORD, state: true });
  const ben = await page.join("list", { password: PASSWORD });
  assert.match(ada.fingerprint, /^\d{4}-\d{4}$/);
  assert.equal(ben.fingerprint, ada.fingerprint);
  assert.ok(!inspect(ada).includes(ada.fingerprint));
  while (!count("This device") || !count("Another member")) await sleep(20, null, { signal: t.signal });
  for (const room of [ada, ben]) assert.equal((await room.diagnose({ timeoutMs: 0.5 })).findings[0].code, "state_off");

  await page.join("list", { password: PASSWORD, state: true });
  while ((await ada.diagnose({ timeoutMs: Infinity })).findings.length) await sleep(20, null, { signal: t.signal });
  assert.deepEqual([count("This device"), count("Another member")], [1, 1]);
});
