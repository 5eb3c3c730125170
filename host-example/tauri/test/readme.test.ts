import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

const FOLDER = "node_modules/.cache/readme"; // below the packages that it imports
const OPTIONS = "--noEmit --strict --target es2023 --module esnext --moduleResolution bundler --skipLibCheck".split(" ");

/** What the compiler says of a page's code. */
function check(code: string): string {
  mkdirSync(FOLDER, { recursive: true });
  writeFileSync(`${FOLDER}/page.ts`, code);
  try {
    execFileSync("node_modules/.bin/tsc", ["--ignoreConfig", ...OPTIONS, `${FOLDER}/page.ts`], { encoding: "utf8" });
    return "";
  } catch (error) {
    return (error as { stdout: string }).stdout;
  }
}

test("the plugin's ten-minute page is right in its types, and a slip is found", () => {
  const page = readFileSync("../tauri-plugin-kukuri/README.md", "utf8");
  const code = /```js\n(.*?)```/s.exec(page)?.[1] ?? "";
  assert.equal(check(code), "");
  assert.match(check(code.replace("history: true", "histroy: true")), /histroy/);
});

test("pages cannot grant credit, which is the plugin's job", () => {
  const code = `import { call } from "tauri-plugin-kukuri-api"; await call("events.grant", { subscription: 1, credit: 1 });`;
  assert.match(check(code), /events\.grant/);
  assert.doesNotMatch(readFileSync("../tauri-plugin-kukuri/permissions/default.toml", "utf8"), /"events\./);
});
