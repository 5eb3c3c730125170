import assert from "node:assert/strict";
import { test } from "node:test";

import { leaveIfAgreed, lossOf } from "../src/losses.ts";
import { ja } from "../src/words/ja.ts";

test("a yes to one loss does not cover another that has come since", async () => {
  const calls: boolean[] = [];
  const reasons = ["unsent", "last_admin"];
  const leave = async (discard: boolean) => {
    calls.push(discard);
    if (!discard) throw Object.assign(new Error("Refused."), { kind: "last_copy", details: { reasons } });
  };
  assert.deepEqual(await leaveIfAgreed(leave, ["last_admin"]), reasons);
  assert.deepEqual(calls, [false]);
  assert.deepEqual(await leaveIfAgreed(leave, reasons), []);
  assert.deepEqual(calls, [false, false, true]);
});

test("a loss that a later sidecar names still gets a sentence", () => {
  assert.equal(lossOf(ja, "a_later_one"), ja.leave.otherLoss);
});
