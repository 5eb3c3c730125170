/** Pages over message ports, with real sidecars. */
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, afterEach, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { connect, KukuriError } from "../page.mjs";
import { SETS } from "../page/permission_sets.mjs";
import { holds, portMain, until } from "../testing/ports.mjs";
import { command, env, initialize } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";

const LIMIT = { timeout: 120_000 };
const KEPT = { history: true, state: true };
const TALK = ["default", "talk"];
const REFUSED = { kind: "not_allowed" };
const folder = await realpath(await mkdtemp(join(tmpdir(), "bridge-")));
const config = { ...initialize.config, relay: { mode: "disabled" } };
const open = (name) => Kukuri.open({ app: "bridge-test", dataDir: join(folder, name), config, command, env, firstPauseMs: 10 });
const [host, friend] = await Promise.all([open("host"), open("friend")]);
const ports = [];

afterEach(async () => {
  for (const port of ports.splice(0)) port.close();
  await holds(host, 0, 1);
});
after(() => Promise.all([host.close(), friend.close()]).then(() => rm(folder, { recursive: true })));

async function page({ shape = (port) => port, of = host, ...options } = { permissions: TALK }) {
  const { port1, port2: port } = new MessageChannel();
  ports.push(port);
  const served = serve(of, shape(port1), options);
  return { node: await connect(port), port, served };
}

const next = async (loop) => (await loop.next()).value;
const stateOf = async ({ id }) => (await host.call("topic.list", { topic_ids: [id] })).topics[0].state;

for (const [name, shape] of Object.entries({ MessagePort: undefined, MessagePortMain: portMain })) {
  test(`${name}: a reload, a second window and a restart lose nothing`, LIMIT, async () => {
    const load = () => page({ shape, permissions: TALK });
    const theirs = await friend.join(name, KEPT);
    const options = { ...KEPT, peers: [(await friend.call("node.ticket")).ticket] };
    const first = await load();
    assert.equal(await connect(first.port), first.node);
    const old = await first.node.join(name, options);
    await old.handle("ask", () => new Uint8Array([1, 2]));
    await until(() => theirs.members.length === 2);
    assert.deepEqual([...(await theirs.request(host.id, "ask"))], [1, 2]);
    await theirs.send("one");
    const { position } = await next(old.messages({ past: true }));

    // These calls are on their way when the page goes.
    const last = [
      first.node.call("state.set", { topic_id: old.id, key: "last", value_b64: btoa("1") }),
      first.node.call("topic.follow", { topic_id: old.id }),
    ];
    first.port.close();
    await Promise.allSettled(last);
    await until(async () => (await theirs.state.get("last")) === 1);
    await holds(host, 0, 1);
    await assert.rejects(theirs.request(host.id, "ask"), { kind: "no_handler" });
    await theirs.send("two");

    const rooms = await Promise.all([0, 1].map(async () => (await load()).node.join(name, options)));
    const loops = rooms.map((room) => room.messages({ after: position }));
    const watch = rooms[1].state.watch({ prefix: "new" });
    assert.deepEqual(await next(watch), []);
    for (const loop of loops) assert.equal((await next(loop)).data, "two");
    const back = rooms.map((room) => new Promise((resolve) => room.on("rejoin", resolve)));
    process.kill(host.sidecar.pid, "SIGKILL");
    await theirs.send("three");
    await Promise.all(back);
    for (const loop of loops) assert.equal((await next(loop)).data, "three");
    await rooms[0].send("four");
    for (const loop of loops) assert.equal((await next(loop)).data, "four");
    await rooms[0].state.set("new", true);
    await until(async () => (await next(watch)).length === 1);
  });
}

test("a room is paused only when its last window disposes of it", LIMIT, async () => {
  const tauri = await (await loadPage(folder, host.sidecar, "main")).Kukuri.open();
  const nodes = [host, tauri, (await page()).node, (await page()).node, (await page()).node];
  const rooms = await Promise.all(nodes.map((node) => node.join("shared", KEPT)));
  const loop = rooms.at(-1).messages();
  for (const room of rooms.splice(0, 3)) {
    await room.handle("ask", () => 1);
    await room[Symbol.asyncDispose]();
    assert.notEqual(await stateOf(room), "paused");
    await rooms[0].send("still here");
    assert.equal((await next(loop)).data, "still here");
  }
  await assert.rejects(rooms[0].request(host.id, "ask"), { kind: "no_handler" });
  await Promise.all(rooms.map((room) => room[Symbol.asyncDispose]()));
  assert.equal(await stateOf(rooms[0]), "paused");
  await tauri.close();
});

test("a new load on the same port frees what the last one held, and other messages pass by", LIMIT, async () => {
  const { node, port } = await page();
  await node.join("hot", KEPT);
  for (const other of [null, { id: 1 }, "text", "null", '{"kukuri":5}', '{"kukuri":{"id":"1","command":"call","args":7}}']) port.postMessage(other);
  const again = await (await import("../page.mjs?again")).connect(port);
  await holds(host, 0, 2);
  await again.join("hot", KEPT);
  await again.close();
  await holds(host, 0, 1);
  assert.notEqual(await connect(port), again);
});

test("a page cannot end the host's cursors", LIMIT, async () => {
  const room = await host.join("own", KEPT);
  const { cursor } = await host.call("topic.follow", { topic_id: room.id, name: "mine" });
  const { node } = await page({});
  await node.call("topic.unfollow", { cursor });
  await node.call("topic.follow", { topic_id: room.id, name: "mine" });
  await holds(host, 3, 2);
  await room.leave({ discard: true });
});

test("fifteen windows fit, and the next is told", LIMIT, async () => {
  const pages = await Promise.all(Array.from({ length: 15 }, () => page()));
  await assert.rejects(page(), { kind: "limit_reached", message: /close another window/ });
  await pages[0].served.close();
  await holds(host, 0, 15);
  assert.equal((await page()).node.id, host.id);
});

test("a burst arrives whole, and errors keep their kinds", LIMIT, async () => {
  const { node } = await page();
  const room = await node.join("burst", KEPT);
  for (let count = 0; count < 150; count++) await room.send([count, "x".repeat(10_000)]);
  const loop = room.messages({ past: true });
  for (let count = 0; count < 150; count++) assert.equal((await next(loop)).data[0], count);
  await assert.rejects(room.send(new Uint8Array(1 << 20)), (error) => error instanceof KukuriError && error.is("message_too_large"));
  await assert.rejects(node.call("ping", { big: 1n }), { kind: "invalid_params" });
  for (const timeoutMs of [Infinity, 60_000.5]) await node.call("ping", {}, { timeoutMs });
  const wait = (options) => node.call("topic.sync", { topic_id: room.id, timeout_ms: 60_000 }, options);
  await assert.rejects(wait({ timeoutMs: 1 }), { kind: "timeout" });
  await assert.rejects(wait({ signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
});

test("each permission grants its methods and no others", LIMIT, async () => {
  const { methods } = JSON.parse(await readFile(new URL("../../../rpc-schema/openrpc.json", import.meta.url)));
  for (const [set, granted] of Object.entries(SETS)) {
    const { node, served } = await page({ permissions: ["core:default", "default", `kukuri:${set}`] });
    // These two need a second permission, which other tests check.
    for (const { name } of methods.filter(({ name }) => !["topic.invite", "account.finish_move"].includes(name))) {
      const isGranted = [...SETS.default.methods, ...granted.methods].includes(name);
      await assert.rejects(node.call(name, { no_such_param: 1 }), isGranted ? { kind: "invalid_params" } : REFUSED, `${set}: ${name}`);
    }
    await served.close();
  }
  await assert.rejects((await page({})).node.join("roses"), { message: /^topic.join: .* must grant "talk"$/ });
  await assert.rejects(page({ permissions: [] }), REFUSED);
  for (const options of [{ permissions: ["tlak"] }, { permissions: ["shutdown"] }, { permissions: "talk" }, { permissions: [{}] }, { deny: [] }]) {
    await assert.rejects(page(options), TypeError);
  }
});

test("making an owner needs its own permission besides that for roles", LIMIT, async () => {
  const room = await host.create("owned");
  const { id, person } = room;
  for (const [permissions, isGranted] of [[["groups"], false], [["owners"], false], [["groups", "owners"], true]]) {
    const { node } = await page({ permissions: ["default", ...permissions] });
    const made = node.call("group.set_role", { topic_id: id, endpoint_id: person, role: "owner" });
    await (isGranted ? made : assert.rejects(made, REFUSED));
  }
  await room.leave({ discard: true });
});

test("invitations to groups and the removal of files need their own permissions", LIMIT, async () => {
  const rooms = { invite: await host.join("plain"), groups: await host.create("team") };
  for (const granted of ["invite", "groups", "topic.leave"]) {
    const { node } = await page({ permissions: ["default", granted] });
    for (const [needed, { id }] of Object.entries(rooms)) {
      const invited = node.call("topic.invite", { topic_id: id });
      await (needed === granted ? invited : assert.rejects(invited, REFUSED));
    }
    await assert.rejects(node.call("topic.leave", { topic_id: rooms.invite.id, remove_blobs: true }), REFUSED);
  }
  assert.equal((await rooms.groups.invitations()).length, 1);
  for (const room of Object.values(rooms)) await room[Symbol.asyncDispose]();
});

test("a page uses and sees only the paths that its host accepts", LIMIT, async () => {
  const [granted, secret] = [join(folder, "granted"), join(folder, "secret")];
  await mkdir(granted);
  for (const path of [secret, join(granted, "a")]) await writeFile(path, path);
  await symlink(secret, join(granted, "link"));
  await symlink(join(folder, "new"), join(granted, "dangling"));
  await host.call("blob.add", { path: secret });
  const permissions = ["default", "files", "backup"];
  const { node } = await page({ permissions, allowPath: (path) => dirname(path) === granted });
  for (const path of [secret, `${granted}/../secret`, `${granted}/link`, `${granted}/dangling`, "a", "", 5]) {
    for (const method of ["blob.add", "blob.get", "profile.backup"]) await assert.rejects(node.call(method, { path }), REFUSED);
  }
  await assert.rejects(node.call("blob.add", [secret]), { kind: "invalid_params" });
  const { ticket } = await node.call("blob.add", { path: join(granted, "a") });
  assert.deepEqual(new Set((await node.call("blob.list")).blobs.map(({ path }) => path)), new Set([null, join(granted, "a")]));
  assert.equal((await node.call("blob.get", { ticket, path: join(granted, "b") })).path, join(granted, "b"));
  await assert.rejects((await page({ permissions })).node.call("blob.add", { path: join(granted, "a") }), REFUSED);
});

test("a page is told when its port or its node is closed, or has not opened", LIMIT, async () => {
  await assert.rejects(page({ of: Promise.reject(new Error("no program")) }), /no program/);
  for (const end of [(served) => served.close(), () => friend.close()]) {
    const { node, served } = await page({ of: friend, permissions: TALK });
    const room = await node.join("ending", KEPT);
    await Promise.all([assert.rejects(room.messages().next(), { kind: "closed" }), end(served)]);
    for (const call of [() => node.call("ping"), () => room.send("late")]) await assert.rejects(call, { kind: "closed" });
    await node.close();
  }
});
