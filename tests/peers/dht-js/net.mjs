// Nodes of npm bittorrent-dht on loopback, controlled by JSON lines.   node net.mjs COUNT PREFIX [BOOTSTRAP]
//
// Node i listens on PREFIX.i.1 (say 127.40.i.1), any port; BOOTSTRAP is the host:port of another network.
// Prints {ready: [host:port, ...]}, then answers each line with one line, until stdin closes:
//   {"op": "put", "node": 0, "seed": hex, "v": hex, "seq": 1, "salt"?: hex, "cas"?: 1} -> {stored} or {error}
//   {"op": "get", "node": 0, "target": hex, "salt"?: hex}                            -> {v, seq} or {v: null}
//   {"op": "announce", "node": 0, "info_hash": hex, "port": 1}                       -> {}
//   {"op": "peers", "node": 0, "info_hash": hex}                                     -> {peers: [host:port, ...]}
//   {"op": "silence", "nodes": [0, 1]}                                               -> {}
//   {"op": "pkarr_read", "key": hex, "payload": hex}                     -> {seq, answers} or {error}
//   {"op": "pkarr_write", "seed": hex, "texts": [...], "timestamp_us": 1} -> {key, payload}
import crypto from 'node:crypto'
import readline from 'node:readline'
import DHT from 'bittorrent-dht'
import { SignedPacket, generateKeyPair } from 'pkarr'

const [count, prefix, bootstrap] = [Number(process.argv[2]), process.argv[3], process.argv[4]]
const hex = text => Buffer.from(text, 'hex')
const toHex = bytes => Buffer.from(bytes).toString('hex')
const PKCS8 = hex('302e020100300506032b657004220420') // DER prefix of an Ed25519 seed
const SPKI = hex('302a300506032b6570032100') // and of a public key

function verify (signature, message, publicKey) {
  try {
    const der = Buffer.concat([SPKI, Buffer.from(publicKey)])
    return crypto.verify(null, message, crypto.createPublicKey({ key: der, format: 'der', type: 'spki' }), signature)
  } catch { return false }
}

function keyPair (seed) {
  const secret = crypto.createPrivateKey({ key: Buffer.concat([PKCS8, hex(seed)]), format: 'der', type: 'pkcs8' })
  return { secret, key: crypto.createPublicKey(secret).export({ format: 'der', type: 'spki' }).subarray(-32) }
}

const nodes = []
for (let i = 0; i < count; i++) {
  const host = `${prefix}.${i}.1`
  // Without `bootstrap` the public routers would be contacted; without `verify` signed items are refused.
  const first = nodes[0] && `${nodes[0].host}:${nodes[0].address().port}`
  const known = [first, bootstrap].filter(Boolean)
  const dht = new DHT({ bootstrap: known.length ? known : false, verify, host })
  dht.host = host
  dht.on('error', error => { console.error(error) })
  await new Promise(resolve => dht.listen(0, host, resolve))
  if (known.length) await new Promise(resolve => dht.on('ready', resolve))
  nodes.push(dht)
}

const ops = {
  put (dht, { seed, v, seq, salt, cas }, done) {
    const { secret, key } = keyPair(seed)
    const opts = { k: key, seq, v: hex(v), sign: message => crypto.sign(null, message, secret) }
    if (salt) opts.salt = hex(salt)
    if (cas !== undefined) opts.cas = cas
    dht.put(opts, (error, _, stored) => done({ error: error?.message, stored }))
  },
  get (dht, { target, salt }, done) {
    // With the cache a node may return an item from its own store.
    dht.get(hex(target), { cache: false, ...(salt && { salt: hex(salt) }) }, (error, found) =>
      done({ error: error?.message, v: found ? toHex(found.v) : null, seq: found?.seq }))
  },
  announce (dht, { info_hash: infoHash, port }, done) {
    dht.announce(hex(infoHash), port, error => done({ error: error?.message }))
  },
  peers (dht, { info_hash: infoHash }, done) {
    const peers = new Set()
    const onPeer = peer => peers.add(`${peer.host}:${peer.port}`)
    dht.on('peer', onPeer)
    dht.lookup(hex(infoHash), () => { dht.off('peer', onPeer); done({ peers: [...peers] }) })
  },
  silence (_, { nodes: which }, done) {
    for (const i of which) nodes[i]._rpc.socket.socket.removeAllListeners('message')
    done({})
  },
  pkarr_read (_, { key, payload }, done) {
    const packet = SignedPacket.fromBytes(hex(key), hex(payload))
    const answers = packet.packet().answers.map(({ name, type, ttl, data }) =>
      ({ name, type, ttl, text: data.map(part => Buffer.from(part).toString()).join('') }))
    done({ seq: packet.timestamp(), answers })
  },
  pkarr_write (_, { seed, texts, timestamp_us: timestamp }, done) {
    const pair = generateKeyPair(hex(seed))
    const answers = texts.map(data => ({ name: '_iroh', type: 'TXT', ttl: 30, class: 'IN', data }))
    const packet = SignedPacket.fromPacket(pair, { id: 0, type: 'response', flags: 0, answers }, { timestamp })
    done({ key: toHex(pair.publicKey), payload: toHex(packet.bytes()) })
  }
}

const say = answer => console.log(JSON.stringify(answer))
say({ ready: nodes.map(dht => `${dht.host}:${dht.address().port}`) })
const lines = readline.createInterface({ input: process.stdin })
lines.on('line', line => {
  const command = JSON.parse(line)
  try {
    ops[command.op](nodes[command.node ?? 0], command, say)
  } catch (error) { say({ error: error.message }) }
})
lines.on('close', () => process.exit(0))
