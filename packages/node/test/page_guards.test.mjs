/** What protects a page and its host. It needs neither Vite nor a browser, so that `make test` runs it. */
import assert from "node:assert/strict";
import { resolveObjectURL } from "node:buffer";
import { get } from "node:http";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";

import { listen, serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { command, env } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };
const network = await TestNetwork.start({ command, env });
const host = await Kukuri.open({ app: "guards-test", network, command, env });
after(() => Promise.all([host.close(), network.close()]));

async function page(t, permissions) {
  const { port1, port2 } = new MessageChannel();
  const served = serve(host, port1, { permissions });
  t.after(() => served.close().then(() => port1.close()));
  return await connect(port2);
}

test("a page gets only the methods and paths that its host grants", LIMIT, async (t) => {
  const node = await page(t, ["default", "files"]);
  await node.call("blob.add", { data_b64: "aGk=" });
  await assert.rejects(node.call("topic.join", { topic: "roses" }), { kind: "not_allowed" });
  await assert.rejects(node.call("blob.add", { path: fileURLToPath(import.meta.url) }), { kind: "not_allowed" });
});

test("no permission lets a page open a stream", LIMIT, async (t) => {
  for (const method of ["stream.listen", "stream.forward"]) {
    await assert.rejects((await page(t, ["default"])).call(method, {}), /no page may call this/);
  }
});

test("a URL never has a type that can hold a script", LIMIT, async (t) => {
  const room = await (await page(t, ["default", "talk", "files"])).join("types");
  const file = await room.add(new Blob(["<script>alert(1)</script>"]));
  const typeOf = async (claims) => resolveObjectURL(await room.url({ ...file, ...claims })).type;
  for (const type of ["text/html", "image/svg+xml", "application/pdf", "video/x+xml", "image/png,text/html", "", 5]) {
    for (const name of ["a.png.html", "a.svg", "a.constructor", null]) assert.equal(await typeOf({ type, name }), "application/octet-stream");
  }
  assert.equal(await typeOf({ type: "image/png;,text/html" }), "image/png");
  assert.equal(await typeOf({ type: "audio/webm;codecs=opus" }), "audio/webm");
  assert.equal(await typeOf({ type: "text/html", name: "A.JPG" }), "image/jpeg");
});

test("the bridge needs both the page's origin and its token", LIMIT, async (t) => {
  const ours = "http://localhost:5173";
  const bridge = await listen(host, { origins: [ours] });
  t.after(() => bridge.close());
  const status = (url, origin) =>
    new Promise((resolve, reject) => {
      const headers = { origin, connection: "upgrade", upgrade: "websocket", "sec-websocket-key": "a" };
      const answered = ({ statusCode, socket }) => {
        socket.destroy();
        resolve(statusCode);
      };
      get(url.replace("ws", "http"), { headers }, answered).on("upgrade", answered).on("error", reject);
    });
  assert.equal(await status(bridge.url, ours), 101);
  assert.equal(await status(bridge.url, `${ours}0`), 403);
  assert.equal(await status(`${bridge.url.slice(0, -1)}x`, ours), 403);
});
