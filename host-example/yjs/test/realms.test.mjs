import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import * as Y from "yjs";

import { eventually, groupOf, startNodes } from "../../../packages/node/testing/nodes.mjs";
import { RoomProvider } from "../provider.mjs";

test("a room may give its bytes in the arrays of another realm", async (t) => {
  const { nodes, close } = await startNodes(2);
  const Bytes = runInNewContext("Uint8Array");
  const foreign = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value: ArrayBuffer.isView(value) ? Bytes.from(value) : value }) } };
  const [ada, ben] = await groupOf(nodes);
  await nodes[1].join(await ada.invite(), { schema: { messages: foreign, state: foreign } });
  const errors = [];
  const docs = [new Y.Doc(), new Y.Doc()];
  const providers = [ada, ben].map((room, at) => new RoomProvider(room, docs[at], { onError: (error) => errors.push(error) }));
  t.after(async () => {
    for (const one of [...providers, ...docs]) one.destroy();
    await close();
  });
  docs[0].getText().insert(0, "roses");
  await eventually(() => docs[1].getText().toString(), "roses");
  assert.deepEqual(errors, []);
});
