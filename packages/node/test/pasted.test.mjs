/** Text that a user has pasted in place of an invitation. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

import { Kukuri, TestNetwork } from "../client.mjs";
import { isLikelyMistake, MIN_PIECE_LENGTH } from "../room_options.mjs";
import { roomsStore } from "../stores.mjs";
import { command, env } from "../testing/real_sidecar.mjs";
import { newKey } from "../testing/room_secrets.mjs";

const network = await TestNetwork.start({ command, env });
const dataDir = await mkdtemp(join(tmpdir(), "pasted-"));
const node = await Kukuri.open({ app: "pasted-test", network, dataDir, command, env });
after(async () => {
  await Promise.all([node.close(), network.close()]);
  await rm(dataDir, { recursive: true });
});
const storeWith = (options) => roomsStore(Promise.resolve(node), options).getSnapshot();
const strict = storeWith({ invitationOnly: true });
const group = await strict.create("Chores");
const invitation = await group.invite();

test("invitationOnly refuses a name and any piece, and joins nothing", async () => {
  for (const text of ["Chores", "", invitation.slice(0, 72), invitation.slice(72, 144), invitation.slice(-3)]) {
    await assert.rejects(strict.join(text), { kind: "invalid_params", message: /invitation/ });
    await assert.rejects(node.join(text, { invitationOnly: true }), { kind: "invalid_params" });
  }
  assert.equal((await node.call("topic.list")).topics.length, 1);
  assert.equal(await strict.join(invitation.replace(/.{72}/g, "$&\n")), group);
});

test("without the option, a likely mistake causes one warning for its room", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  const store = storeWith();
  for (const [through, text, options, expected] of [
    [node, "lobby", {}, 0],
    [node, "chores", { invitationOnly: false }, 0],
    [node, "chores", {}, 1],
    [node, "chores", {}, 0],
    [node, invitation.slice(72, 216), {}, 1],
    [store, "Garden", { invitationOnly: false }, 0],
    [store, "Garden", { access: "public" }, 0],
    [store, "Shed", { key: newKey() }, 0],
    [store, await (await node.join("lobby")).invite(), {}, 0],
  ]) {
    mock.resetCalls();
    await through.join(text, options);
    assert.equal(mock.calls.filter((call) => /invitationOnly/.test(call.arguments[0])).length, expected, text);
  }
});

test("only a long word of base32 looks like an invitation", () => {
  const pieces = [-1, 0, 1].map((more) => "2".padEnd(MIN_PIECE_LENGTH + more, "a"));
  assert.deepEqual(pieces.map((one) => isLikelyMistake(`> ${one}`, [])), [false, true, true]);
  for (const name of ["averylongnameofaroomversion2", "0a2b".repeat(8), `app/${pieces[2]}`]) assert.ok(!isLikelyMistake(name, []));
});
