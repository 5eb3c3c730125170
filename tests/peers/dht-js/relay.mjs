// npm pkarr as a client of a relay: node relay.mjs URL HEX-KEY
// Puts a new packet, gets it back, gets the packet of HEX-KEY; prints {"put": status, "key": hex, "texts": [[..], [..]]}.
import { Pkarr, SignedPacket, generateKeyPair } from "pkarr";

const [url, key] = process.argv.slice(2);
const pair = generateKeyPair();
const answers = [{ name: "_iroh", type: "TXT", ttl: 30, data: "addr=1.2.3.4:7" }];
const { status } = await Pkarr.relayPut(url, SignedPacket.fromPacket(pair, { answers }));
const texts = [];
for (const publicKey of [pair.publicKey, Buffer.from(key, "hex")]) {
  const packet = (await Pkarr.relayGet(url, publicKey)).packet();
  texts.push(packet.answers.map((answer) => answer.data.toString()));
}
console.log(JSON.stringify({ put: status, key: Buffer.from(pair.publicKey).toString("hex"), texts }));
