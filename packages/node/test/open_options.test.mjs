/** An option that only the client reads is refused if it has the wrong type, before any sidecar starts. */
import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Kukuri, Sidecar, TestNetwork } from "../client.mjs";
import { command, env as sourceEnv } from "../testing/real_sidecar.mjs";
import { kukuri } from "../vite.mjs";

const env = { ...sourceEnv, KUKURI_TEST_GUARD: "1" }; // Without the client's refusal, a sidecar must still not go public.
const starting = TestNetwork.start({ command, env });
const network = await starting;
after(() => network.close());

const open = (options) => Kukuri.open({ app: "options-test", network, command, env, ...options }).then((node) => node.close());

test("a network that is none is refused with its remedy", async () => {
  await assert.rejects(open({ network: starting }), { name: "TypeError", message: /network.*await TestNetwork\.start\(\).*not a promise/ });
  for (const wrong of ["test", "", true, false, {}, network.config, { config: "test" }, TestNetwork]) {
    await assert.rejects(open({ network: wrong }), { name: "TypeError", message: /network.*await TestNetwork\.start\(\)/ });
  }
});

const WRONG = {
  app: [7],
  args: ["--quiet", [7]],
  binary: [["/missing"]],
  command: ["/missing", [], [undefined]],
  config: [Promise.resolve({}), new Map(), "relay.json", []],
  dataDir: [false, Promise.resolve("folder")],
  env: [["A=1"], new Map()],
  ephemeral: ["false", 1],
  firstPauseMs: ["10", NaN, -1],
  onDown: ["restart"],
  onLog: [console],
  onProtocolError: [true],
};

for (const [name, values] of Object.entries(WRONG)) {
  test(`${name} of the wrong type is refused`, async () => {
    const refusal = { name: "TypeError", message: new RegExp(`: ${name} takes `) };
    for (const value of values) {
      await assert.rejects(open({ [name]: value }), refusal);
      await assert.rejects(Kukuri.restore("missing", { app: "options-test", command, env, [name]: value }), refusal);
      assert.throws(() => kukuri({ app: "options-test", [name]: value }), refusal);
    }
  });
}

test("a part of config that JSON would drop is refused", async () => {
  await assert.rejects(open({ config: { relay: Promise.resolve({ mode: "disabled" }) } }), { name: "TypeError", message: /config has at \.relay/ });
});

test("the other ways to start a sidecar check their options too", async () => {
  assert.throws(() => Sidecar.spawn({ command: "/missing" }), /Sidecar\.spawn: command takes/);
  assert.throws(() => Sidecar.keep(async () => {}, { onDown: 1 }), /Sidecar\.keep: onDown takes/);
  await assert.rejects(TestNetwork.start({ command: "/missing" }), /TestNetwork\.start: command takes/);
  for (const wrong of ["Test", starting]) assert.throws(() => kukuri({ app: "options-test", network: wrong }), /network takes "test"/);
  assert.throws(() => kukuri({ app: "options-test", inspector: "false" }), /inspector takes true or false/);
});

test("null leaves an option out, and a network needs only its config", async () => {
  const { app: _, command: __, env: ___, ...others } = WRONG;
  const nulls = Object.fromEntries(Object.keys(others).map((name) => [name, null]));
  const node = await Kukuri.open({ app: "options-test", command, env, ...nulls, network: { config: network.config } });
  const { id } = node;
  await node.close();
  assert.match(id, /^[0-9a-f]{64}$/);
});
