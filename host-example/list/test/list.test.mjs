/** Two hosts of the list with real sidecars, operated as their pages do it. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { isDeepStrictEqual } from "node:util";

import { TestNetwork } from "../../../packages/node/client.mjs";
import { command, loopbackEnv } from "../../../packages/node/testing/real_sidecar.mjs";

const HOST = fileURLToPath(new URL("../host.mjs", import.meta.url));
const MARKUP = '<img src=x onerror="alert(1)">牛乳';

async function ask(url, options = {}, body) {
  return (await once(request(url, { agent: false, ...options }).end(body), "response"))[0];
}

async function device(hosts, folder, network) {
  const env = { ...loopbackEnv, KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES: network.config.dht.bootstrap_nodes[0] };
  const host = spawn(process.execPath, [HOST, folder, "five words of our own", "--", ...command], { env, stdio: ["ignore", "pipe", "inherit"] });
  hosts.push(host);
  const page = (await once(createInterface(host.stdout), "line"))[0].replace("open ", "");
  const stream = await ask(`${page}events`);
  const lines = createInterface(stream).on("error", () => {})[Symbol.asyncIterator](); // The stream breaks with its host.
  const shown = {};
  return {
    page,
    post: async (body, headers) => (await ask(`${page}item`, { method: "POST", headers }, JSON.stringify(body))).statusCode,
    async shows(name, wanted) {
      while (!isDeepStrictEqual(shown[name], wanted)) {
        const [event, data] = [await lines.next(), await lines.next(), await lines.next()].map(({ value }) => value);
        shown[event.replace("event: ", "")] = JSON.parse(data.replace("data: ", ""));
      }
    },
  };
}

test("two windows share a list, and nobody else gets at it", { timeout: 120_000 }, async (t) => {
  const [folder, hosts] = [await mkdtemp(join(tmpdir(), "list-")), []];
  const network = await TestNetwork.start({ command, env: loopbackEnv });
  t.after(async () => {
    await Promise.all([network.close(), ...hosts.map((host) => host.kill() && once(host, "exit"))]);
    await rm(folder, { recursive: true, maxRetries: 10 }); // The sidecars end a moment after their hosts.
  });
  const ada = await device(hosts, join(folder, "ada"), network);
  await ada.shows("items", []);
  for (const text of ["milk", MARKUP]) assert.equal(await ada.post({ text, done: false }), 204);
  const ben = await device(hosts, join(folder, "ben"), network);
  await ben.shows("items", [MARKUP, "milk"].map((text) => ({ text, done: false })));
  await ada.shows("others", 1);

  const intruder = { text: "intruder", done: false };
  for (const headers of [{ origin: "http://localhost" }, { origin: "null" }, { host: "localhost" }]) {
    assert.equal(await ada.post(intruder, headers), 403);
  }
  for (const path of ["/", "/events", `/${"0".repeat(32)}/events`]) assert.equal((await ask(new URL(path, ada.page))).statusCode, 403);
  for (const path of ["host.mjs", "constructor", "item"]) assert.equal((await ask(ada.page + path)).statusCode, 404);
  for (const body of [null, { text: 1, done: true }, { text: "tea" }, { text: "two\nlines", done: true }]) assert.equal(await ada.post(body), 400);
  const ofBytes = (size) => ({ text: "milk", done: false, pad: "x".repeat(size - '{"text":"milk","done":false,"pad":""}'.length) });
  for (const [size, status] of [[2047, 204], [2048, 204], [2049, 413]]) assert.equal(await ada.post(ofBytes(size)), status);

  assert.equal(await ada.post({ text: "milk", done: true }, { origin: new URL(ada.page).origin }), 204);
  await ben.post({ text: MARKUP, done: null });
  for (const one of [ada, ben]) await one.shows("items", [{ text: "milk", done: true }]);

  const page = await ask(ada.page);
  assert.match(page.headers["content-security-policy"], /default-src 'self'/);
  for (const [, name] of (await text(page)).matchAll(/(?:href|src)="(.+?)"/g)) assert.equal((await ask(ada.page + name)).statusCode, 200);
});
