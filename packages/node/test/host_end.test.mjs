/** The sidecar outlives a change of the host's folder, and saves when the host ends without closing it. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { Kukuri, Sidecar } from "../client.mjs";
import { config } from "../testing/nodes.mjs";
import { until } from "../testing/ports.mjs";
import { command, env } from "../testing/real_sidecar.mjs";

const TESTING = fileURLToPath(new URL("../testing", import.meta.url));

function runs(pid) {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

for (const end of ["exits", "is killed"]) {
  test(`the last words of a host that ${end} are saved, and no process stays`, async (t) => {
    const dataDir = mkdtempSync(join(tmpdir(), "kukuri-end-"));
    const host = spawn(process.execPath, [join(TESTING, "host_that_ends.mjs"), dataDir, end], { stdio: ["ignore", "pipe", "inherit"] });
    const pid = Number(await once(host.stdout, "data"));
    if (end === "is killed") host.kill("SIGKILL");
    await until(() => !runs(pid));
    assert.equal(readFileSync(join(dataDir, "lock"), "utf8"), "", "a killed sidecar leaves its pid, and may have saved by luck");

    const node = await Kukuri.open({ app: "test", dataDir, config, command, env });
    t.after(() => node.close().then(() => rmSync(dataDir, { recursive: true })));
    const [room] = await node.remembered();
    assert.deepEqual((await room.history()).messages.map(({ data }) => data), ["last words"]);
  });
}

test("relative paths mean the same at a restart after a change of folder", async (t) => {
  const [before, elsewhere] = [process.cwd(), mkdtempSync(join(tmpdir(), "kukuri-elsewhere-"))];
  process.chdir(TESTING);
  const kept = Sidecar.keep(() => {}, { command: [relative(".", process.execPath), "fake_sidecar.mjs"], firstPauseMs: 1 });
  t.after(async () => {
    await kept.close();
    process.chdir(before);
    rmSync(elsewhere, { recursive: true });
  });
  await kept.start();
  mkdirSync(join(elsewhere, "a/b/c"), { recursive: true });
  process.chdir(join(elsewhere, "a/b/c"));
  process.kill(kept.pid, "SIGKILL");
  await new Promise((resolve) => kept.onState.add(resolve));
  assert.deepEqual(await kept.call("echo", { n: 1 }), { n: 1 });
});
