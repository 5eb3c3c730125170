/** docs/guides/tables.md in a project with the packed package, and typing in Chromium while the sidecar's events are late. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { join } from "node:path";
import { after, test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";

import { build } from "vite";

import { listen } from "../bridge.mjs";
import { startBrowser } from "../testing/chromium.mjs";
import { until } from "../testing/ports.mjs";
import { guideFiles, makeProject, REPOSITORY, TOOLS, write } from "../testing/project.mjs";
import { command, env, python } from "../testing/real_sidecar.mjs";
import { bind, config, eventually, groupOf, startNodes } from "../testing/tables.mjs";

const MAIN = `
import { connect } from "kukuri-sidecar/page";
import { useEntries, useEntry } from "kukuri-sidecar/react";
import { StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import { Book } from "./Book.jsx";

const [room] = await (await connect()).remembered();
function Closable() {
  const [isOpen, setOpen] = useState(true);
  return <><button onClick={() => setOpen(!isOpen)}>Switch</button><Book room={isOpen ? room : null} /></>;
}
const field = (id, entry) => entry && <input id={id} value={entry.value} onChange={({ target }) => room.state.set(id, target.value)} />;
const Hooks = () => <>{field("one", useEntry(room, "one").data)}{field("many", useEntries(room, "many").data[0])}</>;
createRoot(document.querySelector("main")).render(<StrictMode><Hooks /><Closable /></StrictMode>);`;
const TYPED = `
import type { Room } from "kukuri-sidecar";
import { useBinding } from "kukuri-sidecar/react";
import { bindStore, type Binding } from "kukuri-sidecar/tinybase";
import { useBinding as useInTauri } from "tauri-plugin-kukuri-api/react";
import { bindStore as inTauri } from "tauri-plugin-kukuri-api/tinybase";
import { createStore } from "tinybase";
import { createStore as createTyped } from "tinybase/with-schemas";
declare const room: Room<string, number>;
const binding: Binding = await bindStore(createStore(), room, { onError: ({ kind }) => kind?.length });
await bindStore(createTyped().setTablesSchema({ t: { x: { type: "number" } } }), room);
useBinding(room, async () => ({ store: createStore(), binding, more: 1 })).data?.more.toFixed();
useInTauri(null, async () => ({ store: createStore(), binding })).canUndo satisfies boolean;
// @ts-expect-error
await inTauri({}, null!);
// @ts-expect-error
binding.undo().length;`;

const run = (...args) => promisify(execFile)(...args).catch((error) => assert.fail(error.message + error.stdout));
const bundle = async (root, file) => (await build({ root, configFile: false, logLevel: "error", build: { write: false, minify: false, rollupOptions: { input: join(root, file) } } })).output[0].code;
const checkTypes = (cwd, file, ...more) => run(process.execPath, [join(TOOLS, "typescript/bin/tsc"), "--strict", "--noEmit", "--module", "nodenext", "--types", "node", ...more, file], { cwd });

const { nodes, folder, close } = await startNodes(2);
const [room, benRoom] = await groupOf(nodes);
const files = await guideFiles("tables");
const root = await makeProject(join(folder, "app"), { ...files, "main.jsx": MAIN }, ["tinybase", "react", "react-dom", "@types"]);
const load = (file) => import(pathToFileURL(join(root, file)));
const code = await bundle(root, "main.jsx");
const server = createServer(({ url }, response) => {
  if (url === "/page.js") response.setHeader("content-type", "text/javascript").end(code);
  else response.setHeader("content-type", "text/html").end(`<meta charset="utf-8"><meta name="kukuri-bridge" content="${bridge.url}"><main></main><script type="module" src="/page.js"></script>`);
});
await once(server.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${server.address().port}`;
const bridge = await listen(nodes[0], { origins: [origin], permissions: ["default", "talk"] });
const browser = await startBrowser();
after(async () => {
  await browser.close();
  await Promise.all([bridge.close(), server.close()]);
  await close();
  assert.deepEqual(browser.errors, []);
});
const page = await browser.newPage();
let lateEvents = 0;
await page.routeWebSocket(/./, (socket) =>
  socket.connectToServer().onMessage((message) => {
    if (message.includes("state.changed")) lateEvents++;
    setTimeout(() => socket.send(message), 30);
  }),
);
await page.goto(origin);
const ben = await (await load("book.js")).openBook(benRoom, assert.ifError);
const click = (name) => page.getByRole("button", { name }).click();

test("the guide's app adds, sums, deletes and undoes, under StrictMode and in under 70 lines", async () => {
  assert.ok((files["book.js"] + files["Book.jsx"]).split("\n").length < 70);
  const enabled = () => Promise.all(["Undo", "Redo"].map((name) => page.getByRole("button", { name }).isEnabled()));
  assert.deepEqual(await enabled(), [false, false]);
  await click("Add");
  await page.locator("[type=number]").fill("250");
  for (const [button, total] of [["Delete", "0.00"], ["Undo", "2.50"], ["Redo", "0.00"]]) {
    await click(button);
    await page.getByText(`Total: ${total}`).waitFor();
    await eventually(() => Object.values(ben.store.getTable("expenses")).map(({ cents }) => cents), button === "Undo" ? [250] : []);
    assert.deepEqual(await enabled(), [true, button === "Undo"]);
  }
  await click("Switch");
  await page.getByText("Total").waitFor({ state: "detached" });
  await click("Switch");
  assert.deepEqual(await enabled(), [false, false]);
});

for (const [name, selector, key] of [["useEntry", "#one", "one"], ["useEntries", "#many", "many"], ["the binding", "p > input:first-child", "app/expenses/a/title"]]) {
  test(`typing in the middle and composed input work with ${name}`, async () => {
    await room.state.setMany({ "app/expenses/a": true, [key]: "milk" });
    const input = page.locator(selector);
    await eventually(() => input.inputValue(), "milk");
    const before = lateEvents;
    await input.press("Home");
    await page.keyboard.type("oat ", { delay: 10 });
    const session = await page.context().newCDPSession(page);
    for (const text of ["g", "ぎ", "ぎゅ", "ぎゅう", "ぎゅうn", "ぎゅうにゅう"]) {
      await session.send("Input.imeSetComposition", { text, selectionStart: text.length, selectionEnd: text.length });
      assert.equal(await input.inputValue(), `oat ${text}milk`);
      await eventually(() => room.state.get(key), `oat ${text}milk`); // The echo then arrives during the composition.
    }
    await session.send("Input.insertText", { text: "牛乳" });
    await page.keyboard.type(" ");
    await eventually(() => benRoom.state.get(key), "oat 牛乳 milk");
    assert.equal(await input.inputValue(), "oat 牛乳 milk");
    assert.ok(lateEvents > before);
  });
}

test("the guide's second version seeds, attaches and exports", async () => {
  const [{ schema, seed }, { attach }, { toJson }] = await Promise.all(["version2.js", "attach.js", "export.js"].map(load));
  const { store } = await bind(room, "app/");
  seed(store.setTablesSchema(schema));
  ben.store.setRow("expenses", "b", { title: "Rice" });
  await until(() => store.getCell("expenses", "b", "category") === "other");
  await attach(room, store, "b", join(root, "export.js"));
  ben.store.setTablesSchema(schema);
  await eventually(ben.store.getTables, store.getTables());
  const { path } = await benRoom.fetch(ben.store.getCell("expenses", "b", "receipt"), { wait: true });
  assert.equal(await readFile(path, "utf8"), files["export.js"]);
  const copy = await bind(room, "copy/");
  copy.store.setTables(JSON.parse(toJson(store)));
  await copy.saved();
  assert.deepEqual((await bind(room, "copy/")).store.getTables(), store.getTables());
});

test("the reference's Python reads and writes the format", async () => {
  const [, recipe] = /```python\n(.*?)```/s.exec(await readFile(join(REPOSITORY, "docs/reference/tables.md"), "utf8"));
  const script = `${recipe}
import json, sys, time
from kukuri_client import Kukuri
invitation, options = json.loads(sys.argv[1])
with Kukuri.open(**options) as node:
    room = node.join(invitation)
    while room.standing != "active" or not read_table(room, "t"):
        time.sleep(0.05)
    for row, cells in read_table(room, "t").items():
        create_row(room, "u", row, cells)
    while read_table(room, "t"):
        time.sleep(0.05)`;
  const { store } = await bind(room, "app/");
  const table = store.setRow("t", "a/%\n\u0085 é", { "x/y": [1], z: null }).getTable("t");
  store.addTableListener("u", () => queueMicrotask(() => store.delTable("t")));
  const given = JSON.stringify([await room.invite(), { app: "test", data_dir: join(folder, "python"), config, command }]);
  await run(python, ["-c", script, given], { timeout: 120_000, env: { ...env, PYTHONPATH: `${env.PYTHONPATH}:${join(REPOSITORY, "packages/python")}` } });
  assert.deepEqual(store.getTable("u"), table);
});

test("the packed binding has types, and an app without TinyBase builds", async () => {
  await write(root, { "typed.ts": TYPED });
  await checkTypes(root, "typed.ts");
  const main = ["page", "react", "stores"].map((name) => `import * as ${name} from "kukuri-sidecar/${name}"; console.log(${name});`).join("\n");
  const plain = await makeProject(join(folder, "plain"), { "main.ts": main }, ["react", "@types"]);
  assert.match(await bundle(plain, "main.ts"), /useEntries/);
  await checkTypes(plain, "main.ts");
});
