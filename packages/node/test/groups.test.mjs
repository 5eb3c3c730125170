/** Groups, with real sidecars. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { Kukuri, TestNetwork } from "../client.mjs";
import { invitationsStore } from "../stores.mjs";
import { eventually } from "../testing/nodes.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const folder = await mkdtemp(join(tmpdir(), "groups-"));
after(() => Promise.all([network.close(), rm(folder, { recursive: true })]));

async function open(t, profile) {
  const node = await Kukuri.open({ app: "groups-test", network, dataDir: profile && join(folder, profile), command, env, firstPauseMs: 10 });
  t.after(() => node.close());
  return node;
}

const when = (room, name, wanted = () => true) => new Promise((resolve) => room.on(name, (value) => wanted(value) && resolve(value)));

async function enter(node, invitation) {
  const room = await node.join(invitation);
  await room.admitted();
  return room;
}

async function kill(node, room) {
  const back = when(room, "rejoin");
  killSidecar(node.sidecar.pid);
  await back;
}

test("the inviter learns that a member has heard of an invitation, and a store follows the list", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const ada = await one.create("club");
  const store = invitationsStore(await enter(two, await ada.invite()));
  t.after(store.subscribe(() => {}));
  const states = () => store.getSnapshot().data.map(({ state }) => state).sort();
  await eventually(states, ["used"]);
  const [id] = await Promise.all([when(ada, "heard"), ada.invite()]);
  assert.equal((await ada.invitations()).find((listed) => listed.id === id).heard, true);
  await eventually(states, ["open", "used"]);
  await ada.withdraw(id);
  await eventually(states, ["used", "withdrawn"]);
  await ada.invite({ expires: 500 });
  await eventually(states, ["expired", "used", "withdrawn"]);
});

test("a newcomer is let in, everything names its person, and an admin removes it", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t, "ada"), open(t, "ben")]);
  const ada = await one.create("family", { me: { name: "Ada" } });
  assert.deepEqual(ada.people, [{ person: ada.person, role: "owner", devices: [one.id], excess: false, readOnly: false }]);
  assert.deepEqual([ada.name, ada.standing, ada.role, ada.hasPersonKey, ada.keepers], ["family", "active", "owner", true, []]);
  await ada.send("before");
  const ben = await enter(two, await ada.invite());
  assert.deepEqual([ben.standing, ben.role, ben.people.length, ben.state.mine], ["active", "member", 2, `~${ben.person}/`]);
  const { value: first } = await ben.messages({ past: true }).next();
  assert.deepEqual([first.data, first.person], ["before", ada.person]);
  const members = await when(ben, "members", ({ length }) => length === 2);
  assert.deepEqual(members[1], { id: one.id, state: { name: "Ada" }, own: false, connected: true, path: "direct", person: ada.person });
  assert.equal(members[0].person, ben.person);

  const written = when(ada, "state");
  await ben.state.set(`${ben.state.mine}name`, "Ben");
  assert.equal((await written).entries[0].person, ben.person);
  await ada.handle("who", (_data, _from, _signal, person) => person);
  assert.equal(await ben.request(one.id, "who"), ben.person);
  const [{ id }, told] = [await ben.send("rude"), [ada, ben].map((room) => when(room, "retracted"))];
  for await (const message of ada.messages({ past: true })) if (message.id === id) break;
  await ada.retract(id);
  for (const one of told) assert.deepEqual(await one, { id, author: two.id, person: ben.person });

  await assert.rejects(ben.invite(), { kind: "not_permitted" });
  await ada.setRole(ben.person, "admin");
  await when(ben, "people", () => ben.role === "admin");
  await assert.rejects(ada.remove(two.id, { device_only: true }), TypeError);
  const { person } = ben;
  await ada.remove(two.id, { deviceOnly: true });
  assert.deepEqual(ada.away, [{ person, role: "admin" }]);
  await ada.remove(person);
  assert.deepEqual(ada.away, []);
  assert.equal(ada.people.length, 1);
  await when(ben, "standing", (standing) => standing === "removed");
  await assert.rejects(ben.send("still here?"), { kind: "removed" });
  await assert.rejects(ben.admitted(), { kind: "removed" });
});

test("a newcomer waits through a restart, and learns what is wrong with its invitation", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t, "host"), open(t, "guest")]);
  const ada = await one.create("club");
  const withdrawn = await ada.invite({ uses: 3, expires: 60_000 });
  const [{ id, expiresAt, madeAt, seenAt, ...listed }] = await ada.invitations();
  assert.deepEqual(listed, { role: "member", person: ada.person, uses: 3, usedBy: [], state: "open", heard: false, approval: false, withdrawalUnheard: false, usedLateBy: [] });
  assert.ok(madeAt === seenAt && Math.abs(madeAt - Date.now()) < 30_000);
  assert.ok(Math.abs(expiresAt - Date.now() - 60_000) < 30_000);
  await ada.withdraw(id);
  await assert.rejects(ada.invite({ expires: Infinity }), TypeError);
  await assert.rejects(two.join(await ada.invite({ expires: 1 })), { kind: "invitation_expired" });
  const invitation = await ada.invite();
  await one.call("topic.leave", { topic_id: ada.id, forget: false });

  const ben = await two.join(withdrawn);
  assert.deepEqual([ben.standing, ben.person, ben.people], ["waiting", null, []]);
  await assert.rejects(ben.admitted({ timeoutMs: 50 }), { kind: "not_admitted", retryable: true });
  const refused = assert.rejects(ben.admitted({ timeoutMs: Infinity }), { kind: "invitation_withdrawn" });
  await kill(two, ben);
  await ada.setMe({});
  await refused;
  assert.equal(ben.standing, "withdrawn");
  assert.equal(await enter(two, invitation), ben);
});

test("a restart does not use an exported key again", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t, "phone"), open(t, "laptop")]);
  const phone = await one.create("notes");
  const laptop = await enter(two, await phone.link());
  assert.deepEqual([laptop.person, laptop.hasPersonKey], [phone.person, false]);
  const key = await phone.exportKey();
  assert.equal((await enter(two, key)).hasPersonKey, true);
  assert.equal(typeof (await laptop.exportKey({ forget: true })), "string");
  assert.equal(laptop.hasPersonKey, false);
  await kill(two, laptop);
  assert.deepEqual([laptop.standing, laptop.hasPersonKey], ["active", false]);
  await phone.remove(two.id, { deviceOnly: true });
  await when(laptop, "standing", (standing) => standing === "removed");
  await kill(two, laptop);
  assert.deepEqual([laptop.standing, phone.people[0].devices], ["removed", [one.id]]);
});

test("only leave ends a group", LIMIT, async (t) => {
  const before = await open(t, "alone");
  await assert.rejects(before.create("diary", { password: "secret" }), TypeError);
  await assert.rejects(before.create("diary", { me: { name: "x".repeat(300) } }), { kind: "invalid_params" });
  const made = await before.create("diary");
  await made.send("kept");
  await made[Symbol.asyncDispose ?? Symbol.for("Symbol.asyncDispose")]();
  await before.close();
  const node = await open(t, "alone");
  const [room, ...others] = await node.remembered();
  assert.deepEqual([room.id, room.person, room.role, others], [made.id, made.person, "owner", []]);
  assert.equal((await room.history()).messages[0].data, "kept");
  await room.leave({ discard: true });
  assert.deepEqual(await node.remembered(), []);

  const plain = await node.join("lobby");
  await assert.rejects(plain.admitted(), { kind: "access_mismatch" });
  assert.deepEqual([plain.standing, plain.people, plain.members], [null, [], [{ id: node.id, state: {}, own: true, connected: false, path: null }]]);
  await assert.rejects(plain.invite({ uses: 2 }), { kind: "mode_mismatch" });
});

test("without a profile, a member returns after a restart", LIMIT, async (t) => {
  const [one, two] = await Promise.all([open(t), open(t)]);
  const ada = await one.create("brief");
  const ben = await enter(two, await ada.invite());
  const { person } = ben;
  await kill(two, ben);
  await ben.admitted();
  assert.equal(ben.person, person);
  const loop = ada.messages();
  await ben.send("back");
  assert.equal((await loop.next()).value.data, "back");
  killSidecar(one.sidecar.pid);
  await assert.rejects(loop.next(), /no longer remembers/);
});

test("a device in doubt is told why, and its loop goes on once it is confirmed", LIMIT, async (t) => {
  const [one, two, three] = await Promise.all(["owner", "inviter", "doubted"].map((name) => open(t, name)));
  const ada = await one.create("club");
  assert.equal(ada.isLastAdmin, true);
  const eve = await enter(two, await ada.invite());
  await ada.setRole(eve.person, "admin");
  await when(eve, "people", () => eve.role === "admin");
  await one.call("topic.leave", { topic_id: ada.id, forget: false });
  const cem = await enter(three, await eve.invite());
  const next = cem.messages().next();
  await one.call("group.remove", { topic_id: ada.id, endpoint_id: two.id });
  await one.call("topic.join", { topic_id: ada.id, access: "private", bootstrap: [(await three.call("node.ticket")).ticket] });
  await when(cem, "standing", (standing) => standing === "in_doubt");
  await when(ada, "people", () => ada.inDoubt.length === 1);
  assert.deepEqual([ada.inDoubt[0].id, ada.inDoubt[0].reason], [three.id, cem.doubt]);
  await ada.confirm(three.id);
  await ada.send("welcome back");
  assert.equal((await next).value.data, "welcome back");
  await ada.leave({ discard: true });
  assert.match(ada.note, /invite/);
});

test("a backup brings a group back", LIMIT, async (t) => {
  const [lost, path] = [await open(t, "lost"), join(folder, "garden.backup")];
  const garden = await lost.create("garden");
  await garden.state.set("rose", "red");
  const file = await garden.share(new Uint8Array(9));
  await assert.rejects(lost.backup(path, { passwort: "thorn" }), TypeError);
  assert.deepEqual((await lost.backup(path, { password: "thorn" })).warnings, []);
  await lost.close();
  await Kukuri.restore(path, { dataDir: join(folder, "found"), password: "thorn", command, env });
  const [room] = await (await open(t, "found")).remembered();
  assert.equal((await room.fetch(file)).bytes.length, 9);
  assert.equal(await room.state.get("rose"), "red");
});

test("a key and a name cost no further read of the group", LIMIT, async (t) => {
  const host = await open(t, "reads");
  const room = await host.create("reads", { names: true });
  const requests = async () => (await host.call("metrics.get")).rpc.requests;
  /** The least of several, as the client's calls after a join may still be running. */
  async function fewestCalls(call) {
    const counts = [];
    for (let number = 0; number < 10; number++) {
      const before = await requests();
      await call(number);
      counts.push((await requests()) - before - 1);
    }
    return Math.min(...counts);
  }
  assert.equal(await fewestCalls(() => room.exportKey()), 1);
  assert.equal(await fewestCalls((number) => room.setName(`Ada ${number}`)), 2);
  assert.equal(room.people[0].name, "Ada 9");
});
