"""A stand-in for the public DHT: thousands of hosts on one socket, some of them dead.

    python -m lab.wide_dht NODES DEAD

It runs on the host of ``Lab.world``, prints its bootstrap addresses and ends with stdin. The nodes answer as
if their routing tables were full. They send no queries, check no tokens or signatures, and forget nothing.
"""

import json
import select
import socket
import sys
from bisect import bisect_left
from hashlib import sha1
from random import Random
from typing import Any

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.dht.secure_id import make_node_id
from kukuri_sidecar.wire import bencode
from lab.wire import WORLD

PORT = 6881
K = 8  # BEP 5
IP_PKTINFO = 8  # Python 3.11 has no name for it
Fields = dict[bytes, Any]


class WideDht:
    def __init__(self, nodes: int, dead: float) -> None:
        rng = Random(1)
        hosts = [WORLD[(n << 8) + 1] for n in rng.sample(range(WORLD.num_addresses >> 8), nodes)]
        ids = {host.packed: bytes(make_node_id(str(host), rng)) for host in hosts}
        self._contacts = {int.from_bytes(one): one + ip + PORT.to_bytes(2) for ip, one in ids.items()}
        self._keys = sorted(self._contacts)
        self.live = dict(list(ids.items())[round(nodes * dead) :])
        self._items: dict[tuple[bytes, bytes], Fields] = {}  # by node and target
        self._peers: dict[tuple[bytes, bytes], dict[bytes, None]] = {}

    def answer(self, node: bytes, method: bytes, asked: Fields, sender: bytes) -> Fields:
        """Return a response or an error, without its transaction id."""
        result: Fields = {b"id": node}
        target = asked.get(b"target") or asked.get(b"info_hash", b"")
        if method == b"put":
            name = asked[b"k"] + asked.get(b"salt", b"") if b"k" in asked else bencode.encode(asked[b"v"])
            place = node, sha1(name, usedforsecurity=False).digest()
            if b"seq" in (old := self._items.get(place, {})):
                if asked.get(b"cas", old[b"seq"]) != old[b"seq"]:
                    return {b"y": b"e", b"e": [301, b"cas differs"]}
                if asked[b"seq"] < old[b"seq"] + (asked[b"v"] != old[b"v"]):
                    return {b"y": b"e", b"e": [302, b"seq is too low"]}
            self._items[place] = {key: asked[key] for key in (b"k", b"seq", b"sig", b"v") if key in asked}
        elif method == b"announce_peer":
            peer = sender if asked.get(b"implied_port") else sender[:4] + asked[b"port"].to_bytes(2)
            self._peers.setdefault((node, target), {})[peer] = None
        elif target:
            result[b"nodes"] = self._known(int.from_bytes(node), int.from_bytes(target))
            if method != b"find_node":
                result[b"token"] = node[:4]
            if method == b"get_peers" and (peers := self._peers.get((node, target))):
                result[b"values"] = list(peers)
            if method == b"get" and (item := self._items.get((node, target))):
                result |= item if item.get(b"seq", 0) > asked.get(b"seq", -1) else {b"seq": item[b"seq"]}
        return {b"y": b"r", b"r": result, b"ip": sender}

    def _known(self, node: int, target: int) -> bytes:
        """Return the node's bucket for the target, filled up with the closest other nodes."""
        bits = max(0, (node ^ target).bit_length() - 1)
        if len(span := self._around(target, bits)) > K:
            keys = [self._keys[index] for index in Random(node).sample(span, K)]
        else:
            while len(span := self._around(target, bits)) <= K:
                bits += 1
            keys = sorted((self._keys[i] for i in span if self._keys[i] != node), key=target.__xor__)[:K]
        return b"".join(self._contacts[key] for key in keys)

    def _around(self, target: int, bits: int) -> range:
        low = target >> bits << bits
        return range(bisect_left(self._keys, low), bisect_left(self._keys, low + (1 << bits)))


def serve(dht: WideDht) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
        udp.bind(("0.0.0.0", PORT))
        print(json.dumps([f"{socket.inet_ntoa(ip)}:{PORT}" for ip in list(dht.live)[:4]]), flush=True)
        while sys.stdin not in select.select([udp, sys.stdin], [], [])[0]:
            data, ((_, _, info),), _, sender = udp.recvmsg(2_048, 64)
            ip = info[8:12]
            try:
                query: Any = bencode.decode(data)
            except DecodeError:
                continue
            if ip in dht.live and b"q" in query:
                packed = socket.inet_aton(sender[0]) + sender[1].to_bytes(2)
                answer = dht.answer(dht.live[ip], query[b"q"], query[b"a"], packed) | {b"t": query[b"t"]}
                source = socket.IPPROTO_IP, IP_PKTINFO, bytes(4) + ip + bytes(4)
                udp.sendmsg([bencode.encode(answer)], [source], 0, sender)


if __name__ == "__main__":
    serve(WideDht(int(sys.argv[1]), float(sys.argv[2])))
