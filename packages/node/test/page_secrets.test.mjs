/** A page cannot read the secrets of the configuration. tests/node/config/test_masks.py has the table of the rule. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import { serve } from "../bridge.mjs";
import { Kukuri, TestNetwork } from "../client.mjs";
import { connect } from "../page.mjs";
import { SETS } from "../page/permission_sets.mjs";
import { until } from "../testing/ports.mjs";
import { command, env, killSidecar } from "../testing/real_sidecar.mjs";

const LIMIT = { timeout: 120_000 };

/** Opens a host whose proxy refuses its login, so that errors and findings speak of the proxy and the relays. */
async function open(t, permissions) {
  const logins = [];
  const proxy = createServer((_, response) => response.writeHead(407).end());
  proxy.on("connect", ({ headers }, socket) => {
    logins.push(atob(headers["proxy-authorization"].split(" ")[1]));
    socket.on("error", () => {}).end("HTTP/1.1 407 Login\r\ncontent-length: 0\r\n\r\n");
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const at = `127.0.0.1:${proxy.address().port}`;
  const network = await TestNetwork.start({ command, env });
  const host = await Kukuri.open({ app: "page-secrets-test", network, command, env });
  const { port1, port2 } = new MessageChannel();
  const served = serve(host, port1, { permissions });
  t.after(async () => {
    await served.close();
    port1.close();
    await Promise.all([host.close(), network.close()]);
    proxy.close().closeAllConnections();
  });
  const patch = {
    enable_pkarr: true,
    log: { level: "debug" },
    net: { proxy_url: `http://ada:hush-proxy@${at}` },
    relay: { mode: "prefer", urls: [`http://ada:hush-relay@${at}/`], token: "hush-token" },
    pkarr: { relays: [`http://ada:hush-pkarr@${at}/pkarr`] },
  };
  return { host, page: await connect(port2), at, logins, configure: () => host.call("config.set", { patch }) };
}

test("nothing that a page reads with the default permission has a secret", LIMIT, async (t) => {
  const { host, page, at, logins, configure } = await open(t, ["default"]);
  const feed = await page.subscribe({});
  const seen = {};
  const heard = (async () => {
    for await (const event of feed) (seen[`the event ${event.type}`] ??= []).push(event);
  })();
  await configure();
  const { topic_id } = await host.call("group.create", { name: "family" });
  await until(() => logins.includes("ada:hush-proxy"));
  const params = {
    "config.get": { masked: false },
    "diagnostics.run": { timeout_ms: 1000, report: true },
    "discovery.resolve": { endpoint_id: host.id, timeout_ms: 1000 },
    "topic.sync": { topic_id, timeout_ms: 100 },
  };
  const ask = (method, given) => page.call(method, given).catch((error) => ({ ...error, message: error.message }));
  for (const method of [...SETS.default.methods, "log.get"]) {
    seen[method] = [await ask(method, params[method] ?? {}), await ask(method, params[method] ? {} : { topic_id })];
  }
  await feed.return();
  await heard;
  assert.deepEqual(Object.keys(seen).filter((name) => JSON.stringify(seen[name]).includes("hush")), []);
  assert.ok(seen["diagnostics.run"][0].results.length > 0 && seen["the event diagnostics.result"]);
  for (const { config } of seen["config.get"]) assert.deepEqual([config.net.proxy_url, config.relay.token], [`http://***@${at}`, "***"]);
  assert.equal((await host.call("config.get")).config.relay.token, "hush-token");
});

test("a mask that a page writes back keeps its secret, also after a crash, and leads it nowhere else", LIMIT, async (t) => {
  const { host, page, at, configure } = await open(t, ["default", "manage"]);
  await configure();
  const before = (await host.call("config.get")).config;
  const { net, relay } = (await page.call("config.get")).config;
  const set = (patch) => page.call("config.set", { patch, masked: false });
  assert.deepEqual((await set({ net: { proxy_url: net.proxy_url }, relay, max_peers: 9 })).changed, ["max_peers"]);
  for (const [field, patch] of [
    ["net.proxy_url", { net: { proxy_url: `socks5://***@${at}` } }],
    ["relay.token", { relay: { ...relay, urls: [`https://${at}/`] } }],
    ["relay.token", { relay: { urls: [`https://${at}/`] } }],
  ]) {
    await assert.rejects(set(patch), { kind: "invalid_config", details: { field, index: null } });
  }
  killSidecar(host.sidecar.pid);
  await new Promise((resolve) => host.sidecar.onState.add(resolve));
  assert.deepEqual((await host.call("config.get")).config, { ...before, max_peers: 9 });
});
