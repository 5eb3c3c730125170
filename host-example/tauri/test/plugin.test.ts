import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const PLUGIN = "../tauri-plugin-kukuri";
const read = (file: string) => readFileSync(file, "utf8");
const below = (folder: string, ending: string) =>
  readdirSync(folder, { recursive: true, encoding: "utf8" }).flatMap((name) => (name.endsWith(ending) ? `${folder}/${name}` : []));
const client = below(`${PLUGIN}/guest-js`, ".mjs").filter((file) => !file.includes("node_modules"));

test("the plugin's package has every module that it imports", () => {
  const names = client.flatMap((file) => (read(file).match(/(?<=(from |import\()")\.\.?\/[^"]+/g) ?? []).map((name) => join(file, "..", name)));
  assert.ok(names.includes(join(PLUGIN, "guest-js/files.mjs")));
  assert.deepEqual(names.filter((name) => !existsSync(name)), []);
});

test("the window may call every method that the page or its rooms name", () => {
  const { permissions } = JSON.parse(read("src-tauri/capabilities/default.json"));
  const granted = read(`${PLUGIN}/permissions/default.toml`)
    .split("[[permission]]")
    .filter((part) => permissions.includes(`kukuri:${/identifier = "(.+)"/.exec(part)?.[1]?.replace("look", "default")}`))
    .join();
  const code = [...client, ...below("src", ".ts")].map(read).join();
  const methods = JSON.parse(read("../../rpc-schema/openrpc.json")).methods.map(({ name }: { name: string }) => `"${name}"`);
  const named: string[] = methods.filter((method: string) => code.includes(method));
  for (const method of ["topic.history", "state.set", "topic.request", "blob.kept"]) assert.ok(named.includes(`"${method}"`));
  // Kanoko has no page for accounts or expiry, so its window must change neither.
  const changes = ["create", "join", "link", "fetch", "remove", "leave"].map((verb) => `"account.${verb}"`);
  assert.deepEqual(named.filter((method) => !granted.includes(method)), ['"group.set_expiry"', ...changes]);
});
