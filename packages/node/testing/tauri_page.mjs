/** Loads the Tauri guest as a page. Only the plugin's commands are stood in for: they pass calls on to a real sidecar. */
import { cp, mkdir, mkdtemp, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

const GUEST = new URL("../../../host-example/tauri-plugin-kukuri/guest-js", import.meta.url);

/** `label` is the window's. `called` collects the methods that the page has called. */
export async function loadPage(folder, sidecar, label, called = new Set()) {
  const root = await mkdtemp(join(folder, "page-"));
  const [page, api] = [join(root, "page"), join(root, "node_modules/@tauri-apps/api")];
  await cp(GUEST, page, { recursive: true, dereference: true });
  for (const name of (await readdir(page, { recursive: true })).filter((one) => one.endsWith(".mjs"))) {
    // Without `core.symlinks`, git writes a link as a file that holds its path.
    const text = await readFile(join(page, name), "utf8");
    if (text.startsWith("../")) await cp(new URL(text, `${GUEST}/${name}`), join(page, name));
  }
  await mkdir(api, { recursive: true });
  await writeFile(join(api, "package.json"), '{"exports": {"./core": "./core.mjs"}}');
  const core = 'export const commands = {}; export const invoke = async (name, args) => commands[name.split("|")[1]](args);';
  await writeFile(join(api, "core.mjs"), core);
  let events;
  Object.assign((await import(pathToFileURL(join(api, "core.mjs")))).commands, {
    call: ({ method, params }) =>
      sidecar.call(method, params).then(
        (result) => (called.add(method), result),
        (error) => {
          // The plugin passes on the sidecar's error for a request above the frame limit, which the page has to explain.
          throw JSON.stringify(params).length > 1 << 20 ? { kind: "parse_error", details: { offset: 1 << 20 } } : error;
        },
      ),
    state: ({ known }) => (known ? new Promise(() => {}) : { phase: "running", run: 1 }),
    subscribe: ({ filter, withWarnings }) => ((events = sidecar.subscribe(filter)), withWarnings ? { feed: 1, warnings: [] } : 1),
    next: () => events.next().then(({ value, done }) => (done ? [] : [{ run: 1, event: value }])),
    unsubscribe: () => events.return(),
  });
  globalThis.__TAURI_INTERNALS__ = { metadata: { currentWebview: { label } } };
  return await import(pathToFileURL(join(page, "index.mjs")));
}
