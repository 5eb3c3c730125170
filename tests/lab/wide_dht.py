"""A stand-in for the public DHT: thousands of hosts on one socket, some of them dead.

    python -m lab.wide_dht

It runs on the host of ``Lab.world``, prints its bootstrap addresses and ends with stdin. The nodes answer as
if their routing tables were full. They send no queries, and check no tokens or signatures.
"""

import copy
import json
import select
import socket
import sys
import time
from bisect import bisect_left
from collections.abc import Callable
from hashlib import sha1
from random import Random
from typing import Any

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.dht.secure_id import make_node_id
from kukuri_sidecar.wire import bencode
from lab.wire import WORLD

PORT = 6881
NODES, DEAD = 10_000, 0.3
BOOTSTRAP_NODES = 4
PEER_S, ITEM_S = 1_800.0, 7_200.0  # how long a node keeps an announce and an item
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
        self._dead = dict(list(ids.items())[: round(nodes * dead)])
        self._clock: Callable[[], float] = time.monotonic
        # By node and target; each entry has the time at which it expires.
        self._items: dict[bytes, dict[bytes, tuple[Fields, float]]] = {}
        self._peers: dict[bytes, dict[bytes, dict[bytes, float]]] = {}

    def copy(self, clock: Callable[[], float]) -> "WideDht":
        """Return the same nodes, empty and on another clock. That is quicker than making their ids again."""
        other = copy.copy(self)
        other.live, other._dead, other._clock = dict(self.live), dict(self._dead), clock
        other._items, other._peers = {}, {}
        return other

    def bootstrap(self) -> list[str]:
        return [f"{socket.inet_ntoa(ip)}:{PORT}" for ip in list(self.live)[:BOOTSTRAP_NODES]]

    def churn(self, rng: Random, share: float) -> None:
        """Let a share of the live nodes leave with all that they store, and as many dead ones return."""
        leaving = rng.sample(list(self.live)[BOOTSTRAP_NODES:], round(share * len(self.live)))
        for gone, back in zip(leaving, rng.sample(list(self._dead), len(leaving)), strict=True):
            self.live[back], self._dead[gone] = self._dead.pop(back), self.live.pop(gone)
            self._items.pop(self._dead[gone], None)
            self._peers.pop(self._dead[gone], None)

    def answer(self, node: bytes, method: bytes, asked: Fields, sender: bytes) -> Fields:
        """Return a response or an error, without its transaction id."""
        result: Fields = {b"id": node}
        now = self._clock()
        target = asked.get(b"target") or asked.get(b"info_hash", b"")
        if method == b"put":
            name = asked[b"k"] + asked.get(b"salt", b"") if b"k" in asked else bencode.encode(asked[b"v"])
            target = sha1(name, usedforsecurity=False).digest()
            if b"seq" in (old := self._item(node, target, now)):
                if asked.get(b"cas", old[b"seq"]) != old[b"seq"]:
                    return {b"y": b"e", b"e": [301, b"cas differs"]}
                if asked[b"seq"] < old[b"seq"] + (asked[b"v"] != old[b"v"]):
                    return {b"y": b"e", b"e": [302, b"seq is too low"]}
            item = {key: asked[key] for key in (b"k", b"seq", b"sig", b"v") if key in asked}
            self._items.setdefault(node, {})[target] = item, now + ITEM_S
        elif method == b"announce_peer":
            peer = sender if asked.get(b"implied_port") else sender[:4] + asked[b"port"].to_bytes(2)
            self._peers.setdefault(node, {}).setdefault(target, {})[peer] = now + PEER_S
        elif target:
            result[b"nodes"] = self._known(int.from_bytes(node), int.from_bytes(target))
            if method != b"find_node":
                result[b"token"] = node[:4]
            announced = self._peers.get(node, {}).get(target, {}) if method == b"get_peers" else {}
            if peers := [peer for peer, until in announced.items() if now < until]:
                result[b"values"] = peers
            if method == b"get" and (item := self._item(node, target, now)):
                result |= item if item.get(b"seq", 0) > asked.get(b"seq", -1) else {b"seq": item[b"seq"]}
        return {b"y": b"r", b"r": result, b"ip": sender}

    def _item(self, node: bytes, target: bytes, now: float) -> Fields:
        item, until = self._items.get(node, {}).get(target, ({}, now))
        return item if now < until else {}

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
        print(json.dumps(dht.bootstrap()), flush=True)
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
    serve(WideDht(NODES, DEAD))
