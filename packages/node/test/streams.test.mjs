/** `expose` and `forward`, with real sidecars. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { connect as dial, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { connect } from "../page.mjs";
import { SETS } from "../page/permission_sets.mjs";
import { until } from "../testing/ports.mjs";
import { command, env, initialize, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const DISPOSE = Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose");
const folder = await mkdtemp(join(tmpdir(), "streams-"));
const config = { ...initialize.config, relay: { mode: "disabled" } };
let onDown;
const open = (name) => Kukuri.open({ app: "streams-test", dataDir: join(folder, name), config, command, env, firstPauseMs: 10, onDown: () => onDown?.() });
const [one, two] = await Promise.all([open("ada"), open("ben")]);
after(() => Promise.all([one.close(), two.close()]).then(() => rm(folder, { recursive: true })));

const when = (room, name, wanted = () => true) => new Promise((resolve) => room.on(name, (value) => wanted(value) && resolve(value)));
const listed = async (node) => (await node.call("stream.list")).streams;

async function group(name) {
  const ada = await one.create(name);
  const ben = await two.join(await ada.invite());
  await ben.admitted();
  return [ada, ben];
}

async function service(t, answer, place = { port: 0, host: "127.0.0.1" }) {
  const server = createServer(async (socket) => socket.on("error", () => {}).end(await answer(socket)));
  t.after(() => server.close());
  await once(server.listen(place), "listening");
  return server.address().port;
}

/** Returns what the service says, or the code of the error. */
const read = ({ port, path }) => dial(path ? { path } : { port, host: "127.0.0.1" }).toArray().then((pieces) => pieces.join(""), ({ code }) => code);

test("paths work, failures reach their own room, and mistakes are named", { ...LIMIT, skip: process.platform === "win32" }, async (t) => {
  const [ada, ben] = await group("paths");
  await service(t, () => "hello", { path: join(folder, "web") });
  await ada.expose("web", join(folder, "web"));
  const door = await ben.forward(one.id, "web", { path: join(folder, "door") });
  assert.deepEqual([await read(door), door.port], ["hello", null]);
  const [wrong, failed] = [await ben.forward(one.id, "wbe"), when(ben, "streamFailed")];
  await read(wrong);
  const { stream, member, reason } = await failed;
  assert.deepEqual([stream === wrong, member, reason, wrong.closed], [true, one.id, "not_listening", false]);
  await door[DISPOSE]();
  assert.equal(await read(door), "ENOENT");
  for (const place of [undefined, NaN, "", "localhost:3000", "http://localhost/"]) await assert.rejects(ada.expose("x", place), TypeError);
  for (const args of [[undefined, "web"], [one.id], [one.id, "web", 8080], [ben.person, "web"]]) await assert.rejects(ben.forward(...args), TypeError);
  await assert.rejects((await one.join("public")).expose("web", 1), { kind: "mode_mismatch" });
  for (const room of [ben, ada]) await room.leave({ discard: true });
});

test("a page gets no streams under any permission", LIMIT, async (t) => {
  const { port1, port2 } = new MessageChannel();
  t.after(() => port2.close());
  serve(one, port1, { permissions: Object.keys(SETS), allowPath: () => true });
  const page = await connect(port2);
  const room = await page.create("page");
  for (const call of [room.expose("web", 1), room.forward(two.id, "web")]) await assert.rejects(call, { kind: "not_allowed", message: /no page may .* host/ });
  for (const method of ["stream.listen", "stream.forward", "stream.list", "stream.close"]) {
    await assert.rejects(page.call(method), { kind: "not_allowed" });
    assert.throws(() => serve(one, port1, { permissions: ["default", method] }), /no permission/);
  }
});

test("two rooms expose one name, come back after restarts or report their port, and end with the room", LIMIT, async (t) => {
  const [[ada, ben], [adaToo, benToo]] = [await group("first"), await group("second")];
  const web = await ada.expose("薔薇", String(await service(t, async ({ remotePort }) => JSON.stringify(await web.whose(remotePort)))));
  const other = await adaToo.expose("薔薇", await service(t, () => "second"));
  await assert.rejects(ada.expose("薔薇", 1), { kind: "address_in_use" });
  const [door, lost] = [await ben.forward(ada.person, "薔薇"), await benToo.forward({ id: one.id }, "薔薇")];
  const { port } = door;
  const bens = JSON.stringify({ id: two.id, person: ben.person });
  assert.deepEqual([await read(door), await read(lost), await read(web), door.member, door.path], [bens, "second", "null", one.id, null]);

  const [back, taken] = [when(ben, "rejoin"), when(benToo, "streamFailed")];
  onDown = () => void service(t, () => "another program", { port: lost.port, host: "127.0.0.1" });
  killSidecar(two.sidecar.pid);
  const failure = await taken;
  assert.deepEqual([failure.stream === lost, failure.reason, lost.closed], [true, "address_in_use", true]);
  await back;
  await until(async () => (await read({ port })) === bens);

  // In the next process, the second listener has the number that the first one had.
  const isDown = new Promise((resolve) => (onDown = resolve));
  const again = when(adaToo, "rejoin");
  killSidecar(one.sidecar.pid);
  await isDown;
  await Promise.all([web.close(), again]);
  await web.close();
  assert.deepEqual((await listed(one)).map((end) => [end.topic_id, end.port]), [[adaToo.id, other.port]]);

  await adaToo[DISPOSE](); // The sidecar stays in a group.
  await ben.leave({ discard: true });
  assert.deepEqual([await listed(one), await listed(two), other.closed, door.closed, await read(door)], [[], [], true, true, "ECONNREFUSED"]);
  await assert.rejects(ben.forward(one.id, "web"), /was left/);
});

test("a host is kept, and an ended connection is not taken for a local one", LIMIT, async (t) => {
  const [ada, ben] = await group("ended");
  const port = await service(t, ({ remotePort }) => String(remotePort));
  const web = await ada.expose("web", `127.0.0.1:${port}`);
  await ada.expose("six", `[::1]:${port}`);
  assert.equal(await read(await ben.forward(one.id, "six")), "ECONNRESET");
  const source = Number(await read(await ben.forward(one.id, "web")));
  await until(async () => (await web.whose(source))?.id !== two.id);
  assert.deepEqual(await web.whose(source), { id: "", ended: true });
});
