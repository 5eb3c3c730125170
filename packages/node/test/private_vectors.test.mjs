// A second decoder, written from docs/wire/private.md alone: it shows that the page is enough to open the vectors.
// The password is left out because Node 20 has no Argon2.
import assert from "node:assert/strict";
import crypto from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const vectors = JSON.parse(readFileSync(new URL("../../../tests/vectors/private.json", import.meta.url), "utf8"));
const hex = (text) => Buffer.from(text, "hex");
const join = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));
const hash = (name, ...parts) => crypto.createHash(name).update(join(...parts)).digest();
const [key, sender, receiver] = [vectors.key, vectors.sender, vectors.receiver].map(hex);

const CONTEXT = "kukuri-sidecar/private/1/";
const derive = (secret, ...label) => crypto.createHmac("sha256", secret).update(join(CONTEXT, ...label)).digest();

function keys(key) {
  const pkcs8 = join(hex("302e020100300506032b657004220420"), derive(key, "write"));
  const write = crypto.createPrivateKey({ key: pkcs8, format: "der", type: "pkcs8" });
  const topic = crypto.createPublicKey(write).export({ format: "der", type: "spki" }).subarray(-32);
  const access = derive(key, "access");
  return { topic, access, read: derive(key, "read"), rendezvous: derive(access, "rendezvous") };
}

function signed(id, signature, ...parts) {
  const spki = join(hex("302a300506032b6570032100"), id);
  return crypto.verify(null, join(...parts), { key: spki, format: "der", type: "spki" }, signature);
}

// A ChaCha20 block is the rounds plus the input, so HChaCha20 is its first and last row minus the input.
function hchacha20(key, nonce) {
  const block = crypto.createCipheriv("chacha20", key, nonce).update(Buffer.alloc(64));
  const [rows, input] = [join(block.subarray(0, 16), block.subarray(48)), join("expand 32-byte k", nonce)];
  for (let i = 0; i < 32; i += 4) rows.writeUInt32LE((rows.readUInt32LE(i) - input.readUInt32LE(i)) >>> 0, i);
  return rows;
}

function verify(topic, envelope) {
  assert.deepEqual(envelope.subarray(0, 4), hex("f5534731"));
  const [author, certificate] = [envelope.subarray(5, 37), envelope.subarray(51, 115)];
  const [body, signature] = [envelope.subarray(0, -64), envelope.subarray(-64)];
  if (!(envelope[4] & 0x01)) throw new Error("not sealed");
  if (!signed(topic, certificate, CONTEXT, "author", author)) throw new Error("bad certificate");
  if (!signed(author, signature, "iroh-sidecar/gossip-envelope/1", [0], topic, body)) throw new Error("bad signature");
  return { author, nonce: body.subarray(115, 139), sealed: body.subarray(139) };
}

function open({ topic, read }, envelope) {
  const { author, nonce, sealed } = verify(topic, envelope);
  const [subkey, iv] = [hchacha20(read, nonce.subarray(0, 16)), join(Buffer.alloc(4), nonce.subarray(16))];
  const cipher = crypto.createDecipheriv("chacha20-poly1305", subkey, iv, { authTagLength: 16 });
  cipher.setAAD(join(topic, author)).setAuthTag(sealed.subarray(-16));
  return join(cipher.update(sealed.subarray(0, -16)), cipher.final()).toString();
}

function base32(prefix, text) {
  assert.match(text, new RegExp(`^${prefix}[a-z2-7]+$`));
  const digits = [...text.slice(prefix.length)].map((char) => "abcdefghijklmnopqrstuvwxyz234567".indexOf(char));
  const bits = digits.map((digit) => digit.toString(2).padStart(5, "0")).join("");
  return Buffer.from(bits.match(/.{8}/g).map((byte) => parseInt(byte, 2)));
}

// Reads only the MessagePack types that the vectors use.
function unpack(bytes) {
  let at = 0;
  const take = (size) => bytes.subarray(at, (at += size));
  const uint = (size) => take(size).readUIntBE(0, size);
  const next = () => {
    const type = uint(1);
    if (type < 0x80) return type;
    if (type >> 4 === 0x9) return Array.from({ length: type & 15 }, next);
    if (type >> 5 === 0x5) return take(type & 31).toString();
    if (type === 0xc0) return null;
    if (type === 0xc2 || type === 0xc3) return type === 0xc3;
    if (type === 0xc4) return take(uint(1));
    if (type >= 0xcc && type <= 0xce) return uint(1 << (type - 0xcc));
    throw new Error(`MessagePack type 0x${type.toString(16)}`);
  };
  const value = next();
  assert.equal(at, bytes.length);
  return value;
}

function invitation(text) {
  const bytes = base32("kukuritopic", text);
  const body = bytes.subarray(0, -4);
  if (!hash("sha256", body).subarray(0, 4).equals(bytes.subarray(-4))) throw new Error("bad checksum");
  const [version, access, topic, name, ...rest] = unpack(body);
  assert.equal(version, 1);
  return { access, topic, name, members: rest[7] };
}

test("the key gives the topic id, the access key and the rendezvous secret", () => {
  const { topic, access, rendezvous } = keys(key);
  assert.deepEqual(topic, hex(vectors.topic_id));
  assert.deepEqual(access, hex(vectors.access_key));
  assert.deepEqual(rendezvous, hex(vectors.rendezvous_secret));
});

test("messages verify and decrypt", () => {
  for (const { envelope, text } of vectors.messages) {
    assert.deepEqual(verify(keys(key).topic, hex(envelope)).author, sender);
    assert.equal(open(keys(key), hex(envelope)), text);
  }
});

test("each invalid message fails for its own reason", () => {
  const reasons = {
    "without the flag": "not sealed",
    "certificate of another key": "bad certificate",
    "signed for another topic": "bad signature",
  };
  assert.deepEqual(Object.keys(vectors.invalid_messages), Object.keys(reasons));
  for (const [name, envelope] of Object.entries(vectors.invalid_messages)) {
    assert.throws(() => verify(keys(key).topic, hex(envelope)), { message: reasons[name] }, name);
  }
});

test("both proofs are recomputed", () => {
  const { topic, access } = keys(key);
  const proof = (kind) =>
    join(hex("010300e15350"), [kind], derive(access, "proof", [kind], topic, sender, hex(vectors.binding)));
  assert.deepEqual([proof(0), proof(1)], vectors.proofs.map(hex));
});

test("the list has the topic's tag, and none for another secret", () => {
  const { topic, rendezvous } = keys(key);
  const frame = hex(vectors.tags);
  assert.deepEqual(frame.subarray(0, 6), hex("010300e15354"));
  const [salt, list] = [frame.subarray(6, 22), frame.subarray(22)];
  assert.equal(list.length % (32 * 8), 0);
  const tags = list.toString("hex").match(/.{16}/g);
  assert.deepEqual(tags, tags.toSorted());
  const listed = (hidden) => {
    const tag = hash("sha256", "kukuri-sidecar/topic-tag/1\0", salt, sender, receiver, topic, hidden, Buffer.alloc(8));
    return tags.includes(tag.toString("hex", 0, 8));
  };
  assert.ok(listed(hash("sha512", rendezvous).subarray(0, 32)));
  assert.ok(!listed(hash("sha512", "another secret").subarray(0, 32)));
  assert.ok(!listed(Buffer.alloc(32)));
});

test("invitations decode, and a changed character fails the checksum", () => {
  assert.deepEqual(vectors.invitations.map(({ access }) => access), ["public", "private", "keeper"]);
  for (const { text, access, topic, name, members } of vectors.invitations) {
    const found = invitation(text);
    assert.deepEqual(found, { access, topic: hex(topic), name, members: members.map((m) => base32("endpoint", m)) });
    const changed = text.slice(0, 40) + (text[40] === "a" ? "b" : "a") + text.slice(41);
    assert.throws(() => invitation(changed), { message: "bad checksum" });
  }
});

test("a private invitation opens a message, and a keeper's only verifies it", () => {
  const [, member, keeper] = vectors.invitations.map(({ text }) => invitation(text).topic);
  const [envelope, text] = [hex(vectors.messages[1].envelope), vectors.messages[1].text];
  assert.equal(open(keys(member), envelope), text);
  const [topic, access] = [keeper.subarray(0, 32), keeper.subarray(32)];
  assert.deepEqual(verify(topic, envelope).author, sender);
  assert.deepEqual(access, keys(member).access);
  for (const read of [access, derive(access, "read")]) {
    assert.throws(() => open({ topic, read }, envelope), /unable to authenticate/);
  }
});
