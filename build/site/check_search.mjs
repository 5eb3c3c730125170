/** Asks the built site's own search what readers ask, and fails if the right guide is not among the first results. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { runInThisContext } from "node:vm";

const FIRST = 3;
const GUIDES = {
  invite: "invite",
  offline: "offline",
  React: "react",
  backup: "backup",
  "delete message": "messages",
  troubleshooting: "troubleshooting",
  unread: "unread",
  permissions: "permissions",
  channels: "channels",
  search: "search",
  "private messages": "private-messages",
};
// What the theme's search dialog sends to its worker.
const [SETUP, QUERY] = [0, 2];
const filter = {
  input: { type: "operator", data: { operator: "and", operands: [] } },
  aggregation: { input: [{ type: "term", data: { field: "tags" } }] },
};

const site = process.argv[2];
const workers = join(site, "assets/javascripts/workers");
const script = readdirSync(workers).find((name) => /^search.*\.js$/.test(name));
if (!script) throw new Error(`no search worker in ${workers}`);
/** @type {any} */
const worker = {};
globalThis.self = worker;
runInThisContext(readFileSync(join(workers, script), "utf8"));

/** @param {number} type @param {unknown} data @returns {Promise<{ items: { id: number }[] }>} */
function ask(type, data) {
  return new Promise((resolve) => {
    worker.postMessage = (/** @type {MessageEvent} */ answer) => resolve(answer.data);
    worker.onmessage({ data: { type, data: structuredClone(data) } });
  });
}

const index = JSON.parse(readFileSync(join(site, "search.json"), "utf8"));
await ask(SETUP, index);
for (const [input, guide] of Object.entries(GUIDES)) {
  const found = (await ask(QUERY, { input, filter })).items.map(({ id }) => index.items[id].location);
  const rank = found.slice(0, FIRST).findIndex((location) => location.startsWith(`docs/guides/${guide}/`)) + 1;
  console.log(`search "${input}": ${rank ? `its guide is result ${rank}` : `finds ${found.join(", ")}`}`);
  if (!rank) process.exitCode = 1;
}
