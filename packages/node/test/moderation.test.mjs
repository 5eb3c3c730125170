/** Approval, rulings and hiding through rooms, stores and pages, with real sidecars. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { after, test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import { CALLS } from "../inspector/calls.mjs";
import { connect, userMessage } from "../page.mjs";
import { countStore, entryStore, joinRequestsStore, messagesStore, nameStore, roomStore, unreadStore } from "../stores.mjs";
import { config, eventually, groupOf, startNodes } from "../testing/nodes.mjs";
import { until } from "../testing/ports.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 180_000 };
const REFUSED = { kind: "not_allowed", message: /"groups"/ };
const MARKUP = '<img src="x" onerror="alert(1)">';
const { nodes, folder, close } = await startNodes(2);
const [host, guest] = nodes;
const fleeting = await Kukuri.open({ app: "test", ephemeral: true, config, command, env });
after(() => Promise.all([close(), fleeting.close()]));

const codesOf = ({ notes }) => notes.map(({ code }) => code);
const failureOf = (call) => call.then(() => assert.fail("it was not refused"), (error) => error);
const roomOf = async (node, { id }) => (await node.remembered()).find((one) => one.id === id);

/** Returns a function that gives the store's present snapshot. */
function follow(t, store) {
  t.after(store.subscribe(() => {}));
  return store.getSnapshot;
}

/** Returns a list that grows with the loop. */
function collect(t, loop, pick = ({ data }) => data) {
  const all = [];
  t.after(() => loop.return());
  void (async () => {
    for await (const one of loop) all.push(pick(one));
  })();
  return all;
}

function page(t, node, ...permissions) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(node, port1, { permissions: ["default", ...permissions] });
  t.after(() => served.close().then(() => port1.close()));
  return connect(port2);
}

test("one applicant is approved and one declined, and both can tell", LIMIT, async (t) => {
  const ada = await host.create("Town");
  const { invitation, id: invitationId, ...told } = await ada.invite({ approval: true, withNotes: true });
  assert.ok(codesOf(told).includes("joining_can_be_disturbed"));
  const warned = once(process, "warning");
  assert.equal(typeof (await ada.invite({ approval: true })), "string");
  const [{ name, message, notes }] = await warned;
  assert.deepEqual([name, { note: message, notes }], ["KukuriWarning", told]);
  assert.deepEqual((await ada.invitations()).map(({ id, approval }) => [id, approval]), [[invitationId, true]]);

  const [requests, heard] = [follow(t, joinRequestsStore(ada)), []];
  ada.on("joinRequest", ({ greeting }) => heard.push(greeting));
  assert.equal(userMessage(await failureOf(guest.join(invitation, { greeting: "é".repeat(129) }))), "This greeting is too long.");
  const ben = await guest.join(invitation, { greeting: "hello" });
  const his = follow(t, roomStore(ben));
  await eventually(() => [his().data.awaitsApproval, his().data.requestState, heard], [true, "held", ["hello"]]);
  await assert.rejects(ben.admitted({ timeoutMs: 0 }), { kind: "not_admitted", message: /no admin has approved/ });
  await guest.join(invitation, { greeting: MARKUP });
  const dated = () => requests().data.map(({ claimedAtMs, ...rest }) => ({ ...rest, isRecent: Math.abs(Date.now() - claimedAtMs) < 600_000 }));
  await eventually(() => [dated(), requests().isFull], [[{ id: guest.id, greeting: MARKUP, invitationId, isRecent: true }], false]);

  const rejoined = new Promise((resolve) => ben.on("rejoin", resolve));
  killSidecar(guest.sidecar.pid);
  await rejoined;
  const cem = await fleeting.join(invitation);
  await eventually(() => [heard, ben.requestState], [["hello", MARKUP, ""], "held"]);
  const inspect = (node) => CALLS.people({ node, query: { room: ada.id }, call: node.call, inRoom: (method, params) => node.call(method, { topic_id: ada.id, ...params }) });
  assert.deepEqual([(await inspect(host)).join_requests.length, (await inspect(guest)).request], [2, "held"]);

  await ada.approve(guest.id);
  await ada.decline([]);
  assert.deepEqual(ada.joinRequests.map(({ id }) => id), [fleeting.id]);
  await ada.decline([fleeting.id]);
  await ben.admitted();
  const declined = await failureOf(cem.admitted());
  assert.deepEqual([declined.kind, cem.standing], ["join_declined", "declined"]);
  assert.match(userMessage(declined), /declined/);
  await eventually(() => [requests().data, his().status, his().data.awaitsApproval, ben.joinRequests], [[], "ready", false, []]);
  assert.ok(codesOf(await ada.previewLeave()).includes("approval_stays_open"));
  const left = await ada.leave({ discard: true });
  assert.deepEqual([left.note, ada.notes], [left.notes.map((one) => one.message).join("; "), left.notes]);
  await Promise.all([ben.leave({ discard: true }), cem.leave({ discard: true })]);
});

test("a member can tell why they cannot write, and a refused write is taken back", LIMIT, async (t) => {
  const [ada, ben] = await groupOf(nodes);
  await ada.state.set("title", "Rules");
  const [his, title] = [follow(t, roomStore(ben)), follow(t, entryStore(ben, "title"))];
  await eventually(() => title().data?.value, "Rules");
  const rulings = [["admins_only", (isOn) => ada.setAdminsOnly(isOn), /Only admins/], ["read_only", (isOn) => ada.setReadOnly(ben.person, isOn), /turned off writing/]];
  for (const [ruling, set, words] of rulings) {
    assert.deepEqual(codesOf(await set()), ["not_enforced"]);
    await eventually(() => his().data.ruling, ruling);
    const writing = failureOf(ben.state.set("title", "Mine"));
    assert.equal(title().data.value, "Mine");
    for (const error of [await writing, await failureOf(ben.send("hi"))]) {
      assert.equal(error.details.ruling, ruling);
      assert.match(userMessage(error), words);
    }
    await eventually(() => title().data.value, "Rules");
  }
  assert.deepEqual([ada.adminsOnly, ada.ruling, ada.people.filter(({ readOnly }) => readOnly).map(({ person }) => person)], [true, null, [ben.person]]);
  for (const [, set] of rulings) await set(false);
  await eventually(() => [his().data.ruling, his().data.adminsOnly], [null, false]);
  await ben.send("hi");
  await Promise.all([ada.leave({ discard: true }), ben.leave({ discard: true })]);
});

test("lists, counts, names and loops follow hiding, unhiding and hiding again", LIMIT, async (t) => {
  const [ada, ben, cem] = await groupOf([...nodes, fleeting]);
  const { person } = ben;
  const { id: rules } = await ada.send("rules");
  await guest.remembered({ names: true });
  await ben.setName("Spammer");
  await until(async () => (await ben.count()) === 1);
  const notified = collect(t, host.notifications(), ({ message }) => message.data);
  await ada.count(); // It waits for the cursors of the notifications.
  const { id } = await ben.send("spam");
  await ben.react(rules, "👎");
  await eventually(() => notified, ["spam"]);

  const retracted = [];
  ada.on("retracted", (one) => retracted.push(one.id));
  const views = [ada, cem].map((room) => {
    const stores = [messagesStore(room, { folded: true }), countStore(room, { folded: true }), nameStore(room, person)];
    const [rows, count, name] = stores.map((store) => follow(t, store));
    return () => [rows().data.map(({ data, reactions }) => [data, reactions.length]), count().data, name().data];
  });
  const [plain, badge] = [follow(t, messagesStore(cem)), follow(t, unreadStore(ada))];
  const seen = () => [...views.map((view) => view()), plain().data.length, badge().data, retracted.filter((one) => one === id).length];
  const [shown, hidden] = [[[["rules", 1], ["spam", 0]], 2, "Spammer"], [[["rules", 0]], 1, null]];
  await eventually(seen, [shown, shown, 3, 1, 0]);

  assert.ok(!codesOf(await ada.previewRemove(person, { hideMessages: true })).includes("not_hidden"));
  await assert.rejects(ada.remove(person, { hide: true }), TypeError);
  assert.deepEqual([ada.people.length, ada.hidden], [3, []]);
  await ada.remove(person, { hideMessages: true });
  assert.deepEqual([ada.hidden, await ada.nameOf(person.toUpperCase())], [[person], null]);
  const reviewed = follow(t, nameStore(ada, person, { withHidden: true }));
  await eventually(() => reviewed().data, "Spammer");
  await eventually(seen, [hidden, hidden, 1, 0, 1]);
  assert.deepEqual((await ada.history({ withHidden: true })).messages.map((one) => one.hidden), [true, true, false]);

  await ada.unhide(person);
  await eventually(seen, [shown, shown, 3, 1, 1]);
  assert.equal(await ada.nameOf(`"${person.toUpperCase()}" `), "Spammer");
  await eventually(() => notified, ["spam", "spam"]);
  const first = collect(t, ada.messages(), ({ data }) => data.kind ?? data);
  await ada.send("end");
  await eventually(() => first.toSorted(), ["end", "reaction", "rules", "spam"]);

  await ada.remove(person, { hideMessages: true });
  hidden[0].push(["end", 0]);
  hidden[1]++;
  await eventually(seen, [hidden, hidden, 2, 0, 2]);
  await Promise.all([ada.leave({ discard: true }), ben.leave({ discard: true }), cem.leave({ discard: true })]);
});

test("a slow loop gets an unhidden message once, and a conversation that was closed meanwhile hears the next hiding", LIMIT, async (t) => {
  const [ada, ben] = await groupOf(nodes);
  const [{ person }, slow] = [ben, ada.messages()];
  const letters = messagesStore(ada, { withPerson: person });
  const count = () => letters.getSnapshot().data.length;
  const stop = letters.subscribe(() => {});
  await ben.send("spam");
  await ben.sendPrivate(ada.person, "letter");
  await eventually(async () => [await ada.count(), count()], [1, 1]);
  await ada.remove(person, { hideMessages: true });
  await eventually(count, 0);
  stop();
  await ada.count();
  await ada.unhide(person);
  await ada.send("end");
  await until(async () => (await ada.count()) === 2);
  follow(t, letters);
  await eventually(count, 1);
  const taken = collect(t, slow);
  await eventually(() => taken, ["spam", "end"]);
  await ada.remove(person, { hideMessages: true });
  await eventually(count, 0);
  await Promise.all([ada.leave({ discard: true }), ben.leave({ discard: true })]);
});

test("badges of private messages follow the hiding of somebody who wrote nothing else", LIMIT, async (t) => {
  const [ada, ben, cem] = await groupOf([...nodes, fleeting]);
  const { person } = ben;
  for (const room of [ada, cem]) await ben.sendPrivate(room.person, "letter");
  await eventually(() => Promise.all([ada, cem].map((room) => room.count({ withPerson: true }))), [1, 1]);
  const stores = [unreadStore(ada, "", { withPerson: person }), unreadStore(cem, "", { withPerson: person }), countStore(cem, { withPerson: true, folded: true })];
  const badges = stores.map((store) => follow(t, store));
  const seen = () => badges.map((badge) => badge().data);
  await eventually(seen, [1, 1, 1]);
  for (let round = 0; round < 2; round++) {
    await ada.remove(person, { hideMessages: true });
    await eventually(seen, [0, 0, 0]);
    await ada.unhide(person);
    await eventually(seen, [1, 1, 1]);
  }
  await Promise.all([ada.leave({ discard: true }), ben.leave({ discard: true }), cem.leave({ discard: true })]);
});

test("a page asks to join with `talk`, sees requests with `default`, and decides only with `groups`", LIMIT, async (t) => {
  const ada = await host.create("Paged");
  const [reader, admin] = [await roomOf(await page(t, host, "talk", "invite"), ada), await roomOf(await page(t, host, "talk", "groups"), ada)];
  await assert.rejects(reader.invite({ approval: true }), REFUSED);
  assert.deepEqual(await ada.invitations(), []);
  const { invitation } = await admin.invite({ approval: true, withNotes: true });

  const events = await (await page(t, host)).subscribe({ types: ["group.join_request"] });
  await assert.rejects((await page(t, guest)).join(invitation, { greeting: "hello" }), { kind: "not_allowed", message: /"talk"/ });
  await assert.rejects(async () => {
    const { port1, port2 } = new MessageChannel();
    const served = serve(host, port1, { permissions: ["talk", "groups"] });
    t.after(() => served.close().then(() => port1.close()));
    await (await connect(port2)).subscribe({ types: ["group.join_request"] });
  }, { kind: "not_allowed", message: /"default"/ });
  const ben = await (await page(t, guest, "talk")).join(invitation, { greeting: "hello" });
  assert.equal((await events.next()).value.join_requests[0].greeting, "hello");
  await eventually(() => reader.joinRequests.map(({ greeting }) => greeting), ["hello"]);

  const acts = [["approve", guest.id], ["setReadOnly", guest.id], ["setAdminsOnly"], ["remove", guest.id, { hideMessages: true }], ["unhide", guest.id]];
  for (const [name, ...args] of [...acts, ["decline", guest.id]]) await assert.rejects(reader[name](...args), REFUSED);
  await assert.rejects(admin.decline(fleeting.id), { kind: "unknown_member" });
  for (const [name, ...args] of acts) await admin[name](...args);
  await ada.send("rules");
  assert.equal((await reader.history({ withHidden: true })).messages[0].hidden, false);
  await Promise.all([ada.leave({ discard: true }), ben.leave({ discard: true })]);
});

test("a join, an account and a backup have notes", LIMIT, async () => {
  assert.deepEqual(codesOf(await host.join("ab".repeat(32))), ["name_like_id"]);
  const made = await fleeting.account.create({ withNotes: true });
  assert.deepEqual([typeof made.recovery, codesOf(made)], ["string", ["account_not_remembered"]]);
  const info = await fleeting.account.get();
  assert.equal(info.note, info.notes[0]?.message ?? null);
  assert.ok(codesOf(await host.backup(join(folder, "backup"), { unencrypted: true })).includes("backup_unencrypted"));
});
