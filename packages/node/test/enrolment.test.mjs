/** The template's Vite plugin with `keepers`, and a real `serve keeper --enrol`. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { promisify } from "node:util";

import { serve } from "../bridge.mjs";
import { connect } from "../page.mjs";
import { until } from "../testing/ports.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";
import { kukuri } from "../vite.mjs";

const [program, ...words] = command;
const run = async (...args) => (await promisify(execFile)(program, [...words, ...args], { env })).stdout;

test("one line gives groups and the account a keeper", { timeout: 180_000 }, async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "enrolment-"));
  const at = (name) => join(folder, name);
  const running = new Set();
  const stopping = (stop) => (running.add(stop), () => (running.delete(stop), stop()));
  t.after(() => Promise.all([...running].map((stop) => stop())).then(() => rm(folder, { recursive: true })));
  await writeFile(at("config.json"), JSON.stringify({ ...initialize.config, relay: { mode: "disabled" } }));

  async function startKeeper(name, ...options) {
    const child = spawn(program, [...words, "serve", "keeper", "--data-dir", at(name), "--config", at("config.json"), ...options], { env, stdio: ["pipe", "pipe", "ignore"] });
    const ended = once(child, "exit");
    const stop = stopping(() => (child.stdin.end(), ended));
    return { stop, ...JSON.parse((await once(createInterface(child.stdout), "line"))[0]) };
  }
  const keeper = await startKeeper("keeper", "--enrol", "--quota", "1M");

  async function as(profile, work) {
    const plugin = kukuri({ app: "garden", network: "test", config: { keepers: [keeper.ticket] }, dataDir: at("people"), inspector: false, command, env });
    process.env.KUKURI_DEV_KEY = "key-of-the-tests";
    await plugin.configureServer({ config: { root: at("site"), logger: { info() {} }, server: { fs: { allow: [] }, ws: false } }, middlewares: { use() {} } });
    const stop = stopping(() => plugin.buildEnd());
    const node = await plugin.api.node(profile);
    const result = await work(node, (await node.remembered()).find((one) => one.name === "family"));
    await stop();
    return result;
  }
  const read = async (room) => (await room.history()).messages.map((one) => one.data);
  const picture = randomBytes(200_000);

  const { secret, id } = await as("ada", async (ada) => {
    const { port1, port2 } = new MessageChannel();
    t.after(() => port2.close());
    void serve(ada, port1, { permissions: ["default", "manage"] });
    const page = await connect(port2);
    for (const [field, given] of Object.entries({ keepers: [], former_keepers: [], keeper_copies: 2 })) {
      for (const value of [given, null]) await assert.rejects(page.call("config.set", { patch: { [field]: value } }), { kind: "not_allowed" });
    }

    const secret = await ada.account.create();
    const diary = await ada.create("diary", { keeper: false });
    const room = await ada.create("family");
    await until(() => room.keepers.length === 1);
    assert.deepEqual(diary.keepers, []);
    assert.deepEqual((await diary.diagnose({ timeoutMs: 0 })).notes.map((one) => one.code), ["no_keeper"]);
    await diary.enrol();
    await until(() => diary.keepers.length === 1);
    await as("ben", async (ben) => (await ben.join(await room.invite())).admitted());
    const file = await room.add(picture, { name: "rose.jpg" });
    await room.send({ text: "look", file });
    assert.equal(await room.kept(file), "kept");
    return { secret, id: room.id };
  });
  await as("ben", async (_, room) => {
    await until(async () => (await read(room)).length === 1);
    assert.deepEqual(Buffer.from((await room.fetch((await read(room))[0].file)).bytes), picture);
    await room.send("lovely");
  });
  await as("ada", (_, room) => until(async () => (await read(room)).includes("lovely")));

  await run("backup", "--unencrypted", "--data-dir", at("keeper"), at("keeper.backup"));
  assert.deepEqual(await keeper.stop(), [0, null]);
  await run("restore", at("keeper.backup"), "--data-dir", at("restored"));
  await startKeeper("restored", "--quota", "1T", "--bind", keeper.addresses[0]);
  await as("ada-anew", async (ada) => {
    await ada.account.join(secret);
    await until(async () => (await ada.account.get()).rooms.length === 2);
    assert.deepEqual((await ada.account.get()).rooms.map((one) => one.name).sort(), ["diary", "family"]);
  });

  const rooms = async () => JSON.parse(await run("rooms", "--data-dir", at("restored"), "--json")).rooms;
  assert.deepEqual((await rooms()).map((one) => one.used_ms > 0), [true, true, true]);
  assert.match(await run("rooms", "--data-dir", at("restored"), "--delete", id), /last used[^]*\d{4}-\d\d-\d\d/);
  await until(async () => (await rooms()).length === 2);
});
