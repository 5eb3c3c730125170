/** A host that sends in a room of the profile in argv[2], prints its sidecar's pid, and then exits or waits to be killed. */
import { Kukuri } from "../client.mjs";
import { config } from "./nodes.mjs";
import { command, env } from "./real_sidecar.mjs";

const [dataDir, end] = process.argv.slice(2);
const node = await Kukuri.open({ app: "test", dataDir, config, command, env });
const room = await node.create("diary");
await room.send("last words");
process.stdout.write(`${node.sidecar.pid}\n`, () => end === "exits" && process.exit());
