import assert from "node:assert/strict";
import { test } from "node:test";

import { warningOf } from "../src/warning.ts";
import { en } from "../src/words/en.ts";

const address = { code: "address_stays_visible", message: "set `relay.mode`", values: {} };
const unheard = { code: "removal_unheard", message: "no member is online", values: {} };

test("a removal's note about addresses is in the user's words, and never reads as an unheard change", () => {
  for (const isAlone of [false, true]) assert.equal(warningOf([address], en.group, isAlone), en.group.findsAddress);
  assert.equal(warningOf([unheard, address], en.group, true), `${en.group.unheard} — ${en.group.findsAddress}`);
  assert.equal(warningOf([unheard], en.group, false), unheard.message);
  assert.equal(warningOf([], en.group, true), "");
});
