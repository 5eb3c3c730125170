// One side of a Hypercore replication over TCP; it prints lines of JSON and ends with its stdin.
//
//   node peer.mjs fill FOLDER COUNT BYTES
//   node peer.mjs put FOLDER COUNT BYTES     fills a Hyperbee, one key at a time
//   node peer.mjs import FOLDER COUNT BYTES  fills it in batches of 256 keys
//   node peer.mjs provide FOLDER HOST
//   node peer.mjs fetch FOLDER KEY PORT HOST   begins when a line arrives on stdin
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import Hypercore from "hypercore";

const BATCH = 1000;
const [role, folder, ...rest] = process.argv.slice(2);
const say = (value) => console.log(JSON.stringify(value));
const core = new Hypercore(folder, role === "fetch" ? Buffer.from(rest[0], "hex") : undefined);
await core.ready();

function replicate(socket, isInitiator) {
  const stream = core.replicate(isInitiator);
  for (const one of [socket, stream]) one.on("error", () => {}); // The other side exits without a goodbye.
  socket.setNoDelay(true).pipe(stream).pipe(socket);
}

if (role === "fill") {
  const [count, bytes] = rest.map(Number);
  while (core.length < count) {
    await core.append(Array.from({ length: Math.min(BATCH, count - core.length) }, () => randomBytes(bytes)));
  }
} else if (role === "put" || role === "import") {
  const [count, bytes] = rest.map(Number);
  const bee = new (await import("hyperbee")).default(core, { keyEncoding: "utf-8" });
  // The first entry of its log is a header.
  while (core.length <= count) {
    const batch = bee.batch();
    const keys = Math.min(role === "put" ? 1 : 256, count + 1 - Math.max(1, core.length));
    for (let at = 0; at < keys; at++) await batch.put(`item/${randomBytes(8).toString("hex")}`, randomBytes(bytes));
    await batch.flush();
  }
} else {
  const ended = once(process.stdin, "end");
  if (role === "provide") {
    const server = createServer((socket) => replicate(socket, false)).listen(0, rest[0]);
    await once(server, "listening");
    say({ key: core.key.toString("hex"), port: server.address().port });
  } else {
    say({});
    await once(process.stdin, "data");
    replicate(connect(Number(rest[1]), rest[2]), true);
    await once(core, "append");
    await core.download({ start: 0, end: core.length }).done();
    say({ length: core.length, complete: await core.has(0, core.length) });
  }
  process.stdin.resume();
  await ended;
}
await core.close();
process.exit(0);
