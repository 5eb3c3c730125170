/** The tutorial's trial of its keeper, with the sidecars that the project's vite.config.ts starts. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { createServer } from "vite";

const TEA = { text: "Tea", done: false };
const deadline = Date.now() + 240_000;

async function until(what, isTrue) {
  while (!(await isTrue())) {
    assert.ok(Date.now() < deadline, `it never happened that ${what}`);
    await sleep(100);
  }
}

/** One run of the development server. Its sidecars end with it. */
async function withServer(work) {
  const server = await createServer({ logLevel: "warn", server: { host: "127.0.0.1", port: 0 } });
  try {
    await server.listen();
    await work(server.config.plugins.find(({ name }) => name === "kukuri").api);
  } finally {
    await server.close();
  }
}

// Two servers share no test network, so they meet as two computers do.
await withServer((first) =>
  withServer(async (second) => {
    const ada = await (await first.node("ada")).create("Home");
    const ben = await (await second.node("ben")).join(await ada.invite());
    await until("both have the keeper", () => ada.keepers.length === 1 && ben.keepers.length === 1);
  }),
);

await withServer(async (api) => {
  const [room] = await (await api.node("ada")).remembered();
  await room.state.set("list/tea", TEA);
  assert.equal((await room.synced({ sent: true, timeoutMs: 120_000 })).unsent, false);
});

await withServer(async (api) => {
  const [room] = await (await api.node("ben")).remembered();
  await until("Ben has the tea", () => room.state.get("list/tea"));
  assert.deepEqual(await room.state.get("list/tea"), TEA);
});
