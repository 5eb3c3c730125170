/** Node and pages refuse a forgotten password and an unsafe secret, and offer the ways round that. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";

import { Kukuri } from "../client.mjs";
import { userMessage } from "../page/user_message.mjs";
import { config, startNodes } from "../testing/nodes.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";
import { newKey, PASSWORD } from "../testing/room_secrets.mjs";
import { loadPage } from "../testing/tauri_page.mjs";

const LIMIT = { timeout: 120_000 };
const MISMATCH = { kind: "access_mismatch" };
const isRefused = (path) => (error) => error.kind === "invalid_params" && error.details.path === path;

for (const place of ["Node", "a page"]) {
  test(`a join and a backup are checked, in ${place}`, LIMIT, async (t) => {
    const { nodes, folder, close } = await startNodes(1);
    t.after(close);
    const node = place === "Node" ? nodes[0] : await (await loadPage(folder, nodes[0].sidecar, "main")).Kukuri.open();
    const group = await node.create("lobby");
    await assert.rejects(node.join("lobby"), MISMATCH);
    assert.match(await node.join("lobby").catch(userMessage), /needs its password/);
    assert.equal((await node.join("lobby", { invitationOnly: false })).access, "public");
    assert.equal(await node.join(await group.invite(), { invitationOnly: false }), group);
    for (const lock of [{ password: PASSWORD }, { key: newKey() }]) {
      assert.equal((await node.join("staff", { ...lock, invitationOnly: false })).access, "private");
    }
    await assert.rejects(node.join("staff"), MISMATCH);
    await assert.rejects(node.join("guests", { access: "private", invitationOnly: false }), MISMATCH);
    assert.equal((await node.join("staff", { access: "public" })).access, "public");

    await assert.rejects(node.join("weak", { key: "0".repeat(64) }), isRefused("key_hex"));
    assert.match(await node.join("weak", { password: "1234" }).catch(userMessage), /password cannot be used/);
    assert.equal((await node.join("weak", { password: "1234", checkSecret: false })).access, "private");

    const diary = await node.join("diary", { password: PASSWORD, history: true });
    await diary.send("kept");
    const mistyped = await node.join("diary", { password: `${PASSWORD}s` }).catch((error) => error);
    assert.deepEqual([mistyped.kind, mistyped.details?.topic_id], ["invalid_params", diary.id]);
    assert.match(userMessage(mistyped), /typing mistake/);
    assert.notEqual((await node.join("diary", { password: `${PASSWORD}s`, checkSecret: false })).id, diary.id);

    const [path, password] = [join(folder, "backup"), "a\u00a0b"];
    await assert.rejects(node.backup(path, { password }), isRefused("password"));
    assert.ok((await node.backup(path, { password, checkSecret: false })).size > 0);
  });
}

test("rooms that needed an option come back after a crash without a profile", LIMIT, async (t) => {
  const node = await Kukuri.open({ app: "test", ephemeral: true, config, command, env, firstPauseMs: 10 });
  t.after(() => node.close());
  const rooms = [await node.join("staff", { password: "1234", checkSecret: false }), await node.join("staff", { access: "public" })];
  await node.join("staff", { password: "1234", checkSecret: true });
  await node.join("staff");
  const back = rooms.map((room) => new Promise((resolve, reject) => [room.on("rejoin", resolve), room.on("end", reject)]));
  killSidecar(node.sidecar.pid);
  await Promise.all(back);
  const { topics } = await node.call("topic.list");
  assert.deepEqual(rooms.map(({ id }) => topics.find(({ topic_id }) => topic_id === id).access), ["private", "public"]);
});
