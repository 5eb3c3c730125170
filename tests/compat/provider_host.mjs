/** Kills the sidecar of the command line under a provider. Prints the warnings, and what the provider finds afterwards. */
import { Kukuri } from "../../packages/node/client.mjs";

const endpoint_id = "ab".repeat(32);
const config = { enable_dht: false, enable_dns: false, enable_local: false, enable_pkarr: false, relay: { mode: /** @type {const} */ ("disabled") }, net: { bind_v4: "127.0.0.1:0", bind_v6: null } };
const [program, ...args] = process.argv.slice(2);
/** @type {string[]} */
const warnings = [];
process.on("warning", ({ message }) => warnings.push(message));

const node = await Kukuri.open({ app: "test", ephemeral: true, config, command: [program, ...args], firstPauseMs: 1 });
await node.provide("directory", { resolve: () => [`${endpoint_id}@127.0.0.1:7`], admission: () => false });
const events = await node.subscribe({ types: ["blob.progress"] });
process.kill(Number(node.sidecar.pid), "SIGKILL");
await events.next();
const { addresses } = await node.call("discovery.resolve", { endpoint_id });
await node.close();
console.log(JSON.stringify({ warnings, found: addresses.map(({ address }) => address) }));
