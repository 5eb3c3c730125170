import assert from "node:assert/strict";
import { test } from "node:test";

import { rulingOf } from "../src/ruling.ts";
import { en } from "../src/words/en.ts";
import { ja } from "../src/words/ja.ts";

/** Every text, functions called with numbers and names that fit them. */
function texts(words: unknown, path = ""): [path: string, text: string][] {
  if (typeof words === "string") return [[path, words]];
  if (typeof words === "function") return [[path, String(words(path.endsWith("picture") ? ["Aoi"] : 2, 1))]];
  return Object.entries(words as object).flatMap(([name, inner]) => texts(inner, path ? `${path}.${name}` : name));
}

test("Japanese says everything that English says, in Japanese", () => {
  const [english, japanese] = [texts(en), texts(ja)];
  assert.deepEqual(japanese.map(([path]) => path), english.map(([path]) => path));
  const same = japanese.filter(([, text], index) => text !== "" && text === english[index]?.[1]).map(([path]) => path);
  // Versions are the same everywhere, and texts of the sidecar itself come as they are.
  assert.deepEqual(same, ["network.advice", "settings.about"]);
});

test("a ruling's refusal is worded in the user's language, and other errors are left alone", () => {
  const refusal = (ruling: string | null) => ({ kind: "not_permitted", details: { needs: "admin", ruling } });
  assert.match(rulingOf(en, refusal("read_only")) ?? "", /read-only/);
  assert.equal(rulingOf(ja, refusal("admins_only")), ja.group.ruling.admins_only);
  assert.equal(rulingOf(ja, { kind: "not_permitted", details: { needs: "person_key" } }), ja.group.needsKey);
  for (const other of [refusal(null), refusal("a_later_one"), new Error("No."), null]) assert.equal(rulingOf(en, other), undefined);
});
