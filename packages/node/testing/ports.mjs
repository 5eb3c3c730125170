/** What the tests of pages share. */
import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

/** Gives a port the shape of Electron's MessagePortMain: no addEventListener, silent until `start`, and only ports are transferred. */
export function portMain(port) {
  const main = new EventEmitter();
  return Object.assign(main, {
    start: () => void port.on("message", (data) => main.emit("message", { data, ports: [] })).on("close", () => main.emit("close")),
    close: () => port.close(),
    postMessage(message, transfer = []) {
      assert.deepEqual(transfer, []);
      port.postMessage(message);
    },
  });
}

/** Asks less often in a long wait, as most questions are calls. */
export async function until(isTrue) {
  for (let begin = performance.now(), turn = 0; !(await isTrue()); await sleep(Math.min(20 + 5 * turn++, 100))) {
    assert.ok(performance.now() - begin < 60_000, `never: ${isTrue}`);
  }
}

/** Waits until the sidecar has so many cursors and subscriptions. */
export async function holds(node, cursors, subscriptions) {
  let limits;
  await until(async () => {
    ({ limits } = await node.call("metrics.get"));
    return limits.cursors.used === cursors && limits.subscriptions.used === subscriptions;
  }).catch((cause) => {
    throw new Error(`${limits?.cursors.used} cursors and ${limits?.subscriptions.used} subscriptions, not ${cursors} and ${subscriptions}`, { cause });
  });
}
