// Hyperswarm's side of `make bench-live`. It speaks lines of JSON, and ends with its stdin.
//
//   node peer.mjs dht                      a DHT on loopback; prints its port
//   node peer.mjs member PORT TOPIC WAY    WAY is "stream" or "datagrams"; prints a line once it has joined
//
// A member sends the `payload_b64` of each request to all others, and prints what it receives.
import { createInterface } from "node:readline";
import DHT from "hyperdht";
import createTestnet from "hyperdht/testnet.js";
import Hyperswarm from "hyperswarm";

const HOST = "127.0.0.1";
const [role, port, topic, way] = process.argv.slice(2);
const say = (value) => process.stdout.write(`${JSON.stringify(value)}\n`);
const input = createInterface({ input: process.stdin }).on("close", () => process.exit());

if (role === "dht") {
  say({ port: (await createTestnet(3, { host: HOST })).bootstrap[0].port });
} else {
  const swarm = new Hyperswarm({ dht: new DHT({ bootstrap: [{ host: HOST, port: Number(port) }], host: HOST }) });
  swarm.on("connection", (connection) => {
    connection.on("error", () => {}); // The other side exits without a goodbye.
    connection.on(way === "stream" ? "data" : "message", (data) => {
      say({ method: "event", params: { payload_b64: data.toString("base64") } });
    });
  });
  input.on("line", (line) => {
    const { id, method, params } = JSON.parse(line);
    if (method === "count") return say({ id, result: swarm.connections.size });
    const payload = Buffer.from(params.payload_b64, "base64");
    for (const connection of swarm.connections) {
      if (way === "stream") connection.write(payload);
      else connection.trySend(payload);
    }
    return say({ id, result: {} });
  });
  await swarm.join(Buffer.from(topic, "hex")).flushed();
  await swarm.flush();
  say({ joined: true });
}
