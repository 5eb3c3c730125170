/** The declarations of pages have the exports and the options that their modules really have. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import ts from "typescript5";

import { serve } from "../bridge.mjs";
import { Kukuri } from "../client.mjs";
import * as page from "../page.mjs";
import { config } from "../testing/nodes.mjs";
import { REPOSITORY } from "../testing/project.mjs";
import { command, env } from "../testing/real_sidecar.mjs";
import { loadPage } from "../testing/tauri_page.mjs";

const PAGE = join(REPOSITORY, "packages/node/page.d.mts");
const GUEST = join(REPOSITORY, "host-example/tauri-plugin-kukuri/guest-js/index.d.mts");
/** Rooms have these for their platform only. */
const INTERNAL = ["constructor", "restarted", "stopped"];
const program = ts.createProgram([PAGE, GUEST], { strict: true, module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ESNext, types: [] });
const checker = program.getTypeChecker();

const folder = await mkdtemp(join(tmpdir(), "page-types-"));
const host = await Kukuri.open({ app: "page-types-test", ephemeral: true, config, command, env });
const { port1, port2 } = new MessageChannel();
const served = serve(host, port1);
const guest = await loadPage(folder, host.sidecar, "main");
const nodes = { [PAGE]: await page.connect(port2), [GUEST]: await guest.Kukuri.open() };
after(() => served.close().then(() => Promise.all([host.close(), rm(folder, { recursive: true })])));

const exportsOf = (file) => checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)));
const exported = (file, name) => exportsOf(file).find((symbol) => symbol.name === name);
const fields = (type) => type.getNonNullableType().getProperties().map(({ name }) => name).filter((name) => !name.startsWith("__@")).toSorted();
const parameter = (symbol, index) => checker.getTypeOfSymbol(checker.getTypeOfSymbol(symbol).getCallSignatures()[0].parameters[index]);

/** The options that a function lists when it refuses an unknown one. */
async function taken(call) {
  const { message } = await (async () => call({ unknown: true }))().then(assert.fail, (error) => error);
  return message.split(": use ")[1].split(", ").toSorted();
}

for (const [name, file, module] of [["the page", PAGE, page], ["Tauri's guest", GUEST, guest]]) {
  test(`${name} declares what it exports`, () => {
    assert.deepEqual(program.getSemanticDiagnostics(program.getSourceFile(file)).map(({ messageText }) => messageText), []);
    const values = exportsOf(file).filter((symbol) => symbol.flags & ts.SymbolFlags.Value && symbol.declarations[0].getSourceFile() === program.getSourceFile(file));
    assert.deepEqual(values.map((symbol) => symbol.name).toSorted(), Object.keys(module));
  });

  test(`${name} declares what its node has`, () => {
    const members = [...Object.keys(nodes[file]), ...Object.getOwnPropertyNames(Object.getPrototypeOf(nodes[file]))];
    assert.deepEqual(fields(checker.getDeclaredTypeOfSymbol(exported(file, "Kukuri"))), members.filter((one) => !INTERNAL.includes(one)).toSorted());
  });

  test(`${name} declares the options of call`, async () => {
    const declared = fields(checker.getDeclaredTypeOfSymbol(exported(file, "CallOptions")));
    assert.deepEqual(declared, await taken((options) => nodes[file].call("ping", {}, options)));
  });
}

test("Tauri's guest declares its other options", async () => {
  const opener = checker.getTypeOfSymbol(exported(GUEST, "Kukuri"));
  assert.deepEqual(fields(opener), Object.keys(guest.Kukuri).toSorted());
  // The stand-in for the plugin cannot restore, and the refusal comes before that.
  const restore = (options) => guest.Kukuri.restore("backup", options);
  assert.deepEqual(fields(parameter(opener.getProperty("restore"), 1)), await taken(restore));
  assert.deepEqual(fields(parameter(exported(GUEST, "subscribe"), 1)), await taken((options) => guest.subscribe({}, options)));
});

test("Tauri's guest declares every field of a filter that the plugin does not set itself", () => {
  const all = fields(checker.getDeclaredTypeOfSymbol(exported(GUEST, "EventsSubscribeParams")));
  const own = all.filter((name) => !["after_seq", "credit", "subscription", "warnings"].includes(name));
  assert.deepEqual(fields(parameter(exported(GUEST, "subscribe"), 0)), own);
});
