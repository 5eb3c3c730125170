/** A host without our client: the npm package vscode-jsonrpc, unmodified, with its own framing. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";

import { CancellationTokenSource, createMessageConnection, StreamMessageReader, StreamMessageWriter } from "vscode-jsonrpc/node";

import { command, env, initialize } from "../testing/real_sidecar.mjs";

async function start(t) {
  const child = spawn(command[0], command.slice(1), { env, stdio: ["pipe", "pipe", "ignore"] });
  const connection = createMessageConnection(new StreamMessageReader(child.stdout), new StreamMessageWriter(child.stdin));
  const exit = once(child, "exit");
  t.after(() => (child.stdin.end(), exit));
  const heard = new Promise((resolve) => connection.onNotification("event", resolve));
  connection.listen();
  await connection.sendRequest("events.subscribe", { types: ["topic.message"] });
  const { endpoint_id: id } = await connection.sendRequest("initialize", { ...initialize, config: { ...initialize.config, relay: { mode: "disabled" } } });
  return { connection, id, heard, exit };
}

test("two hosts on vscode-jsonrpc join, publish and read events", { timeout: 60_000 }, async (t) => {
  const [ada, ben] = await Promise.all([start(t), start(t)]);
  const { ticket } = await ada.connection.sendRequest("node.ticket", undefined); // It sends `params: [null]`.
  const { topic_id } = await ada.connection.sendRequest("topic.join", { topic: "demo", mode: "signed" });
  await ben.connection.sendRequest("topic.join", { topic: "demo", mode: "signed", bootstrap: [ticket] });
  for (const [from, to] of [[ada, ben], [ben, ada]]) {
    const payload_b64 = Buffer.from(`こんにちは from ${from.id}`).toString("base64");
    await from.connection.sendRequest("topic.publish", { topic_id, payload_b64, if_isolated: "queue" });
    const event = await to.heard;
    assert.deepEqual([event.type, event.author, event.payload_b64], ["topic.message", from.id, payload_b64]);
  }

  const alone = await ada.connection.sendRequest("topic.join", { topic: "alone", mode: "signed", history: {} });
  const cancel = new CancellationTokenSource();
  const waiting = ada.connection.sendRequest("topic.sync", { topic_id: alone.topic_id, timeout_ms: 50_000 }, cancel.token);
  await ada.connection.sendRequest("ping");
  cancel.cancel();
  await assert.rejects(waiting, (error) => error.data.kind === "cancelled");

  await ada.connection.sendRequest("shutdown", null);
  assert.deepEqual(await ada.exit, [0, null]);
});
