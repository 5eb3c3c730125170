import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as prng from "lib0/prng";
import * as Y from "yjs";

import { Kukuri } from "../../../packages/node/client.mjs";
import { command, env, initialize } from "../../../packages/node/testing/real_sidecar.mjs";
import { RoomProvider } from "../provider.mjs";

const LIMIT = { timeout: 180_000 };
const DEADLINE_MS = 60_000;
const DELETED_KEY_BYTES = 300;
const PAGES = Array.from("abcdefgh", (letter) => letter.repeat(26_000)); // together more than one write takes
const FILLER = "x".repeat(34_000);
const key = randomBytes(32).toString("hex");
const folder = await mkdtemp(join(tmpdir(), "yjs-"));
after(() => rm(folder, { recursive: true }));

/** Without a DHT, so members meet only where a test names `peers`. */
async function start(t, profile, { which = "notes", peers = [], ...options } = {}) {
  const where = profile ? { dataDir: join(folder, profile) } : { ephemeral: true };
  const config = { ...initialize.config, relay: { mode: "disabled" } };
  const node = await Kukuri.open({ app: "yjs-test", config, command, env, firstPauseMs: 10, ...where });
  t.after(() => node.close());
  const tickets = await Promise.all(peers.map(async (peer) => (await peer.node.call("node.ticket")).ticket));
  const room = await node.join(which, { ...(which === "notes" && { key, state: true }), ...options, peers: tickets });
  return { node, room };
}

async function edit(t, room, { doc = new Y.Doc() } = {}) {
  const errors = [];
  const provider = new RoomProvider(room, doc, { onError: (error) => errors.push(error) });
  t.after(() => {
    doc.destroy();
    void provider.destroy();
  });
  await provider.loaded;
  return { doc, text: doc.getText(), provider, errors };
}

const changed = (target, changes) => new Proxy(target, { get: (_, name) => changes[name] ?? target[name]?.bind?.(target) ?? target[name] });

/** The room without its messages, so that only the state can bring an edit. */
const silent = (room) => changed(room, { send: async () => {}, messages: async function* () {} });

/** Runs a provider from its start to its end, and returns the text. */
async function visit(t, room, change = () => {}) {
  const { text, provider, errors } = await edit(t, silent(room));
  await change(text, provider);
  await provider.destroy();
  assert.deepEqual(errors, []);
  return text.toString();
}

async function until(isTrue) {
  for (const begin = performance.now(); !(await isTrue()); await sleep(20)) {
    assert.ok(performance.now() - begin < DEADLINE_MS, `never: ${isTrue}`);
  }
}

const words = (text) => text.toString().split(" ").filter(Boolean).sort().join(" ");
const deleteFillers = (text) => text.applyDelta(PAGES.flatMap((page) => [{ retain: page.length }, { delete: FILLER.length }]));
const keysOf = async (room) => (await room.state.list()).map((entry) => entry.key);
const sizeOf = async (room) => (await room.state.list()).reduce((sum, { value }) => sum + value.length, 0);

/** Returns a change for `visit` that makes the provider compact, because it deletes most of what is saved. */
async function compacting(t, room, word) {
  await visit(t, room, (text) => text.insert(0, "x".repeat(20_000)));
  return (text) => text.applyDelta([{ delete: 20_000 }, { insert: word }]);
}

/** The room as a provider sees it whose program is killed after so many writes. */
function killedAfter(room, writes) {
  let kill;
  const killed = new Promise((resolve) => (kill = resolve));
  const write = (name) => (...args) => (writes-- > 0 ? room.state[name](...args) : new Promise(() => kill()));
  return { killed, room: changed(room, { state: changed(room.state, { set: write("set"), setMany: write("setMany") }) }) };
}

test("everybody quits and comes back", LIMIT, async (t) => {
  const ada = await start(t, "quit-ada");
  const ben = await start(t, "quit-ben", { peers: [ada] });
  const both = [await edit(t, ada.room), await edit(t, ben.room)];
  both[0].text.insert(0, "tea ");
  both[1].text.insert(0, "rice ");
  await until(() => both.every(({ text }) => words(text) === "rice tea"));
  for (const { provider } of both) await provider.destroy();
  await Promise.all([ada.node.close(), ben.node.close()]);
  for (const profile of ["quit-ada", "quit-ben"]) {
    const { node, room } = await start(t, profile);
    assert.equal(await visit(t, room), both[0].text.toString());
    await node.close();
  }
  assert.deepEqual(both.flatMap(({ errors }) => errors), []);
});

test("a latecomer gets a large document from a keeper alone", LIMIT, async (t) => {
  const ada = await start(t);
  const picture = new Uint8Array(randomBytes(450_000));
  const written = await visit(t, ada.room, (text) => {
    text.insert(0, `.${"😀".repeat(100_000)}`);
    text.doc.getMap("map").set("picture", picture);
  });
  const last = await edit(t, ada.room);
  last.text.insert(0, "tea ");
  await last.provider.flush();
  const keeper = await start(t, "late-keeper", { which: await ada.room.invite("keeper"), peers: [ada] });
  await until(async () => (await keeper.room.synced({ timeoutMs: 1000 })).complete);
  await ada.node.close();

  const ben = await start(t, null, { peers: [keeper] });
  const { text, provider, errors } = await edit(t, ben.room);
  await until(() => text.toString() === `tea ${written}`);
  assert.ok(Buffer.from(picture).equals(text.doc.getMap("map").get("picture")));
  await provider.destroy();
  assert.deepEqual((await ben.room.state.list()).filter(({ own }) => own), []);
  assert.deepEqual(errors, []);
});

test("two members edit and compact apart, one of them from a backup", LIMIT, async (t) => {
  let ada = await start(t, "apart-ada");
  await visit(t, ada.room, (text) => text.insert(0, "tea "));
  const running = await edit(t, ada.room);
  running.text.insert(0, "rice ");
  await running.provider.flush();
  process.kill(ada.node.sidecar.pid, "SIGSTOP");
  await cp(join(folder, "apart-ada"), join(folder, "apart-backup"), { recursive: true });
  process.kill(ada.node.sidecar.pid, "SIGCONT");
  running.text.insert(0, "miso ");
  await running.provider.flush();

  // Ben has no provider yet, so "miso" is only in a later value of a key that the backup knows.
  let ben = await start(t, "apart-ben", { peers: [ada] });
  const shared = await ada.room.state.list();
  await until(async () => (await sizeOf(ben.room)) === (await sizeOf(ada.room)));
  await ada.node.close();
  const segment = shared.find((entry) => entry.key.endsWith("/0/1")).key;
  await visit(t, ben.room, await compacting(t, ben.room, "nori "));
  assert.ok(!(await keysOf(ben.room)).includes(segment));
  await ben.node.close();

  ada = await start(t, "apart-backup");
  assert.equal(words(await visit(t, ada.room, await compacting(t, ada.room, "yuzu "))), "rice tea yuzu");
  assert.ok(!(await keysOf(ada.room)).includes(segment));

  ben = await start(t, "apart-ben", { peers: [ada] });
  for (const { room } of [ada, ben]) await until(async () => words(await visit(t, room)) === "miso nori rice tea yuzu");
});

test("one member alone", LIMIT, async (t) => {
  const { node } = await start(t, "alone");
  const roomFor = (t, state = true) => node.join(t.name, { key: randomBytes(32).toString("hex"), state });

  await t.test("a kill between any two writes loses nothing that was saved", async (t) => {
    const room = await roomFor(t);
    await visit(t, room, (text) => text.insert(0, PAGES.map((page) => page + FILLER).join("")));

    /** Kills a run after 0, 1, … writes, each on the state as it is now; returns the document after each. */
    async function outcomes(change) {
      const [held, docs] = [await room.state.list(), []];
      for (let writes = 0, isDone = false; !isDone; writes++) {
        const copy = await roomFor(t);
        for (const entry of held) await copy.state.set(entry.key, entry.value);
        const dying = killedAfter(copy, writes);
        const { text, provider } = await edit(t, silent(dying.room));
        change(text);
        isDone = await Promise.race([provider.destroy().then(() => true), dying.killed]);
        await visit(t, copy, ({ doc }) => docs.push(doc));
        await copy.leave({ discard: true });
      }
      assert.ok(docs.length > 2 && docs.every((doc) => doc.getText().toString().replaceAll("x", "") === PAGES.join("")));
      return docs;
    }

    const pasted = await outcomes(({ doc }) => doc.getMap("map").set("picture", new Uint8Array(250_000)));
    assert.deepEqual(pasted.map((doc) => doc.getMap("map").get("picture")?.length), [undefined, undefined, 250_000]);
    assert.equal((await outcomes(deleteFillers)).at(-1).getText().length, PAGES.join("").length);
  });

  await t.test("a member that gets only some writes of a compaction keeps the document", async (t) => {
    const room = await roomFor(t);
    await visit(t, room, (text) => text.insert(0, PAGES.map((page) => page + FILLER).join("")));
    const held = (await room.state.list()).map((entry) => [entry.key, entry.value]);
    const writes = [];
    const setMany = (write) => (writes.push(Object.entries(write)), room.state.setMany(write));
    await visit(t, changed(room, { state: changed(room.state, { setMany }) }), deleteFillers);
    assert.ok(writes.length >= 2 && (await sizeOf(room)) <= 2 * PAGES.join("").length);
    for (const write of writes) {
      const other = await roomFor(t);
      for (const [name, value] of new Map([...held, ...write])) if (value) await other.state.set(name, value);
      assert.ok((await visit(t, other)).replaceAll("x", "") === PAGES.join(""));
      await other.leave({ discard: true });
    }
  });

  await t.test("random edits of all types by providers that overlap come back equal", async (t) => {
    const room = await roomFor(t);
    const random = prng.create(Number(process.env.SEED ?? 1));
    const below = (count) => prng.uint32(random, 0, count - 1);
    const view = (doc) => ({ text: doc.getText().toString(), map: doc.getMap("map").toJSON(), list: doc.getArray("list").toJSON() });
    const steps = [
      ({ text }) => text.insert(2 * below(text.length / 2 + 1), prng.oneOf(random, ["😀", "あb"]).repeat(1 + below(below(10) ? 1500 : 30_000))),
      ({ text }) => ((at) => text.delete(at, Math.min(2 * below(4000), text.length - at)))(2 * below(text.length / 2 + 1)),
      ({ doc }) => doc.getMap("map").set(`key ${below(3)}`, new Y.Text(prng.word(random).repeat(below(500)))),
      ({ doc }) => doc.getMap("map").get(`key ${below(3)}`)?.insert(0, prng.word(random)),
      ({ doc }) => doc.getArray("list").push([below(9), new Uint8Array(below(2000))]),
      ({ doc }) => doc.getArray("list").delete(0, below(doc.getArray("list").length + 1)),
      ({ provider }) => provider.flush(),
      ({ doc, provider }) => Y.applyUpdate(doc, Y.encodeStateAsUpdate(prng.oneOf(random, runs).doc), provider),
    ];
    const runs = [];
    for (let round = 0; round < 5; round++) {
      const three = await Promise.all([0, 1, 2].map(() => edit(t, silent(room))));
      runs.push(...three);
      for (let step = 0; step < 150; step++) await prng.oneOf(random, steps)(prng.oneOf(random, three));
      await Promise.all(three.map(({ provider }) => provider.destroy()));
    }
    const model = new Y.Doc();
    for (const { doc } of runs) Y.applyUpdate(model, Y.encodeStateAsUpdate(doc));
    assert.deepEqual(view((await edit(t, silent(room))).doc), view(model));
    assert.deepEqual(runs.flatMap(({ errors }) => errors), []);
  });

  await t.test("the state stays in proportion to the document over 20,000 edits", async (t) => {
    const room = await roomFor(t);
    const used = new Set();
    room.on("state", ({ entries }) => entries.forEach((entry) => used.add(entry.key)));
    const { doc, text, provider, errors } = await edit(t, silent(room));
    let sent = 0;
    doc.on("update", (update) => (sent += update.length));
    for (let count = 1; count <= 20_000; count++) {
      if (count % 1000 === 0) text.delete(text.length - 400, 400);
      else if (count % 4 === 0) doc.getMap("map").set("picture", String(count).repeat(40));
      else text.insert(text.length, "abcあ"[count % 4]);
      if (count % 50 === 0) await provider.flush();
    }
    await provider.destroy();
    assert.equal(await visit(t, room), text.toString());
    const [whole, held] = [Y.encodeStateAsUpdate(doc).length, await sizeOf(room)];
    t.diagnostic(`updates ${sent} B, document ${whole} B, values ${held} B, keys ever used ${used.size}`);
    assert.ok(held <= 2 * whole);
    assert.ok(used.size * DELETED_KEY_BYTES <= 2 * whole);
    assert.deepEqual(errors, []);
  });

  await t.test("copies of a large document that were saved apart are compacted", async (t) => {
    const [room, doc] = [await roomFor(t), new Y.Doc()];
    doc.getText().insert(0, PAGES.join("").repeat(2));
    for (let copy = 0; copy < 8; copy++) {
      const apart = await roomFor(t);
      doc.getText().insert(doc.getText().length, "y".repeat(7000));
      await (await edit(t, silent(apart), { doc })).provider.destroy();
      for (const entry of await apart.state.list()) await room.state.set(entry.key, entry.value);
      await apart.leave({ discard: true });
      await visit(t, room, (text) => text.insert(0, "."));
    }
    assert.ok((await visit(t, room)) === ".".repeat(8) + doc.getText());
    t.diagnostic(`${((await sizeOf(room)) / doc.getText().length).toFixed(1)} copies`);
    assert.ok((await sizeOf(room)) <= 4 * doc.getText().length);
  });

  await t.test("what the document held before is saved once, and a visit without edits writes nothing", async (t) => {
    const room = await roomFor(t);
    const doc = new Y.Doc();
    doc.getText().insert(0, "tea and rice");
    doc.getText().delete(3, 4);
    await (await edit(t, room, { doc })).provider.destroy();
    const keys = await keysOf(room);
    await (await edit(t, room, { doc })).provider.destroy();
    assert.equal(await visit(t, room), "tea rice");
    assert.deepEqual(await keysOf(room), keys);
  });

  await t.test("a full state is told, and saving goes on when there is room", async (t) => {
    const room = await roomFor(t, { maxBytes: 1 << 20 });
    const { text, provider, errors } = await edit(t, silent(room));
    text.insert(0, "x".repeat(1_200_000));
    await assert.rejects(provider.flush(), { kind: "limit_reached" });
    assert.equal(provider.isKept, false);
    assert.ok(errors.some(({ kind }) => kind === "limit_reached"));
    text.delete(3, text.length - 3);
    await provider.flush();
    assert.equal(provider.isKept, true);
    assert.equal(await visit(t, room), "xxx");
  });

  await t.test("a value that is not Yjs is told once and left alone", async (t) => {
    const room = await roomFor(t);
    const strange = { "yjs/ab/0/1": new Uint8Array([9, 9, 9]), "yjs/ac/1/2": new Uint8Array(1), "yjs/ad": "text", title: "tea" };
    const change = await compacting(t, room, "tea");
    await room.state.setMany(strange);
    const { text, provider, errors } = await edit(t, room);
    change(text);
    await provider.destroy();
    assert.match(errors.join("\n"), /^Error: \w+ has saved something that is not Yjs$/);
    const keys = await keysOf(room);
    assert.deepEqual([keys.length, Object.keys(strange).filter((one) => !keys.includes(one))], [5, []]);
  });
});

test("a sidecar without a profile gets the document again after a restart", LIMIT, async (t) => {
  const { node, room } = await start(t);
  const { text, provider, errors } = await edit(t, room);
  text.insert(0, "tea ");
  await provider.flush();
  const back = new Promise((resolve) => room.on("rejoin", resolve));
  process.kill(node.sidecar.pid, "SIGKILL");
  text.insert(0, "rice ");
  await back;
  await provider.destroy();
  assert.equal(await visit(t, room), "rice tea ");
  assert.deepEqual(errors, []);
});

test("a member without the state takes part, and the others keep its edits", LIMIT, async (t) => {
  const ada = await start(t, null, { which: "mixed", key, state: true });
  const old = await start(t, null, { which: "mixed", key, peers: [ada] });
  const [ours, theirs] = [await edit(t, ada.room), await edit(t, old.room)];
  ours.text.insert(0, "tea ");
  theirs.text.insert(0, "rice ");
  await until(() => words(ours.text) === "rice tea" && words(theirs.text) === "rice tea");

  // as from a keeper, with no message
  const absent = new Y.Doc();
  absent.getText().insert(0, "miso ");
  await ada.room.state.set("yjs/ab", Y.encodeStateAsUpdate(absent));
  await until(() => words(theirs.text) === "miso rice tea");

  theirs.text.insert(0, "nori ");
  await until(async () => {
    const saved = new Y.Doc();
    for (const { value } of await ada.room.state.list()) Y.applyUpdate(saved, value);
    return words(saved.getText()) === "miso nori rice tea";
  });

  const { provider, errors } = await edit(t, old.room);
  assert.deepEqual([ours.provider.isKept, provider.isKept], [true, false]);
  await assert.rejects(provider.flush(), /not kept: join the room with `state: true`/);
  assert.deepEqual([...ours.errors, ...theirs.errors, ...errors], []);
});

test("text that follows a word of a removed member, which the remover never got, stays", LIMIT, async (t) => {
  const first = await start(t, "remover");
  const group = await first.node.create("book");
  const which = await group.invite({ uses: 2 });
  const [ben, cy] = await Promise.all(["removed", "bystander"].map((name) => start(t, name, { which })));
  await until(() => [group, ben.room, cy.room].every(({ people }) => people.length === 3));
  const topic = { topic_id: group.id };
  const peers = [(await cy.node.call("node.ticket")).ticket];
  await first.node.call("topic.leave", { ...topic, forget: false });
  await visit(t, ben.room, (text) => text.insert(0, "word"));
  await visit(t, cy.room, async (text) => {
    await until(() => text.toString() === "word");
    text.insert(4, " chapter");
  });
  await first.node.call("group.remove", { ...topic, endpoint_id: ben.node.id });
  await first.node.call("topic.join", { ...topic, access: "private", bootstrap: peers });
  await until(() => cy.room.people.length === 2);
  for (const room of [group, cy.room]) await until(async () => (await visit(t, room)) === "word chapter");
});

test("a value that is saved in parts has each ticket in one piece", LIMIT, async (t) => {
  const { room } = await start(t, null);
  const { ticket } = await room.add(new Uint8Array(1));
  const { doc, provider } = await edit(t, silent(room));
  doc.getMap("photos").set("album", Array(2500).fill(ticket).join(" "));
  await provider.destroy();
  const values = (await room.state.list()).map(({ value }) => Buffer.from(value).toString("latin1"));
  assert.ok(values.length > 1);
  assert.equal(values.reduce((count, value) => count + value.split(ticket).length - 1, 0), 2500);
});

test("closing the node saves the last edits, even those from before the state was read", LIMIT, async (t) => {
  for (const isLoaded of [true, false]) {
    const { node, room } = await start(t, "closing");
    const doc = new Y.Doc();
    const editing = edit(t, room, { doc });
    if (isLoaded) await editing;
    doc.getMap("map").set(`${isLoaded}`, 1);
    await node.close();
    assert.deepEqual((await editing).errors, []);
  }
  const { doc } = await edit(t, (await start(t, "closing")).room);
  assert.deepEqual(doc.getMap("map").toJSON(), { true: 1, false: 1 });
});
