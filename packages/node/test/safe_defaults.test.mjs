/** Backups, restored keys and admission providers leak nothing by default, with real sidecars. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Kukuri, Sidecar, TestNetwork } from "../client.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "safe-"));
after(() => Promise.all([network.close(), rm(folder, { recursive: true })]));

async function open(t, profile) {
  const node = await Kukuri.open({ app: "safe-test", network, dataDir: profile && join(folder, profile), command, env });
  t.after(() => node.close());
  return node;
}

test("a backup needs a password, and a removed key joins only with sameDevice", LIMIT, async (t) => {
  const [ada, laptop, path] = [await open(t), await open(t, "old"), join(folder, "backup")];
  const room = await ada.create("allotment");
  const theirs = await laptop.join(await room.invite());
  await theirs.admitted();
  const removed = new Promise((resolve) => theirs.on("standing", (standing) => standing === "removed" && resolve()));
  await room.remove(laptop.id);
  await removed;
  for (const password of [process.env.UNSET, ""]) await assert.rejects(laptop.backup(path, { password }), { kind: "invalid_params", message: /unencrypted/ });
  assert.equal(existsSync(path), false);
  await laptop.backup(path, { unencrypted: true });
  await laptop.close();
  await Kukuri.restore(path, { dataDir: join(folder, "new"), command, env });
  const ben = await open(t, "new");
  await assert.rejects(ben.join(await room.invite()), { kind: "device_key_shared", message: /as a new device/ });
  await (await ben.join(await room.invite(), { sameDevice: true })).admitted();
});

test("a removed key joins an account, and enters a group by it, only with sameDevice", LIMIT, async (t) => {
  const [ada, phone, laptop, path] = [await open(t), await open(t, "phone"), await open(t, "stolen"), join(folder, "second-backup")];
  const room = await ada.create("allotment");
  const theirs = await laptop.join(await room.invite());
  await theirs.admitted();
  const removed = new Promise((resolve) => theirs.on("standing", (standing) => standing === "removed" && resolve()));
  await room.remove(laptop.id);
  await removed;
  await laptop.backup(path, { unencrypted: true });
  await laptop.close();
  await Kukuri.restore(path, { dataDir: join(folder, "restored"), command, env });
  const secret = await phone.account.create();
  await (await phone.join(await room.invite())).admitted();
  const [ben, link] = [await open(t, "restored"), await phone.account.link()];
  await ben.call("topic.leave", { topic_id: room.id, discard: true });
  const shows = async (wanted) => {
    while ((await ben.account.get()).rooms[0]?.status !== wanted) await sleep(100, undefined, { signal: t.signal });
  };
  await assert.rejects(ben.account.join(link), { kind: "device_key_shared" });
  await ben.account.join(link, { sameDevice: true });
  await shows("offered");
  await ben.account.unlock(secret);
  await assert.rejects(ben.account.addRoom(room.id), { kind: "device_key_shared" });
  await ben.account.addRoom(room.id, { sameDevice: true });
  await shows("in");
});

test("a late provider that never answers puts an earlier caller out", LIMIT, async (t) => {
  const bare = Sidecar.spawn({ command, env });
  t.after(() => bare.close());
  await bare.call("initialize", initialize);
  for (const host of [bare, await open(t)]) {
    const [stranger, asked] = [await open(t), []];
    const states = await host.subscribe({ types: ["peer.state"] });
    await stranger.call("peer.connect", { peer: (await host.call("node.ticket")).ticket });
    for await (const { state } of states) {
      if (state === "disconnected") break;
      if (state === "connected") await host.provide("door", { admission: ({ endpoint_id }) => new Promise(() => asked.push(endpoint_id)) }, { onError() {} });
    }
    assert.equal(asked[0], stranger.id);
    await stranger.close();
  }
});
