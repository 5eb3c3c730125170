/** A program as written for the first release: node plain_host.mjs PACKAGES CONFIG COMMAND... */
import { pathToFileURL } from "node:url";

const [packages, config, ...command] = process.argv.slice(2);
const { RpcError, Sidecar } = await import(pathToFileURL(`${packages}/node/client.mjs`));
const [topic_id, peer] = [process.env.TOPIC, process.env.PEER];

const sidecar = Sidecar.spawn({ command });
const events = await sidecar.subscribe({ types: ["topic.*"] });
await sidecar.call("initialize", { api_version: 1, ephemeral: true, config: JSON.parse(config) });
const refusal = await sidecar.call("topic.leave", { topic_id }).catch((error) => error instanceof RpcError && error.kind);
await sidecar.call("topic.join", { topic_id, mode: "signed", bootstrap: [peer] });
await sidecar.call("topic.publish", { topic_id, payload_b64: btoa("ping"), if_isolated: "queue" });
for await (const event of events) {
  if (event.type !== "topic.message") continue;
  console.log(refusal, atob(event.payload_b64));
  break;
}
console.log((await sidecar.close()).code);
