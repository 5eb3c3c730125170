"""Hostile DHT nodes around a key: they return only each other and an old record of the key.

python -m adversary.liars SEED_HEX NODE...: the seed of the record's key, and the nodes to bootstrap from.
Prints `ready` once some honest nodes return them, and after the end of stdin how many queries for the key
they answered.
"""

from __future__ import annotations

import json
import select
import socket
import sys
import time
from random import SystemRandom

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.endpoint_info import EndpointData, sign_endpoint_data
from kukuri_sidecar.wire.ids import DhtNodeId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.krpc_decode import decode
from kukuri_sidecar.wire.krpc_encode import encode

RNG = SystemRandom()
# A record is stored on 20 nodes, so some honest ones get it. On loopback a lookup cannot notice that the
# hostile nodes are in few networks, which would make it store the record on more nodes.
COUNT = 12
SHARED_BYTES = 2  # common prefix of each id with the key: no honest node is this near
OLD_US = 3_600_000_000
INTRODUCED_EVERY_S = 0.25
KNOWN_BY = 3  # nodes that must return us; only nodes near the key have room for so many there
NOWHERE = SocketAddr("127.9.9.9", 9)


class Liars:
    """One socket per hostile node, each in its own /24."""

    def __init__(self, secret: SecretKey, nodes: list[SocketAddr]) -> None:
        now_us = time.time_ns() // 1_000
        self.old = sign_endpoint_data(secret, EndpointData(addresses=(NOWHERE,)), now_us - OLD_US).to_item()
        self.nodes = nodes
        self.asked = 0
        self.known_by: set[SocketAddr] = set()
        self.sockets: dict[int, tuple[socket.socket, NodeInfo]] = {}
        for number in range(COUNT):
            one = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            one.bind((f"127.3.{number}.1", 0))
            node_id = DhtNodeId(self.old.target[:SHARED_BYTES] + RNG.randbytes(20 - SHARED_BYTES))
            self.sockets[one.fileno()] = (one, NodeInfo(node_id, SocketAddr(*one.getsockname())))

    def introduce(self) -> None:
        """Query honest nodes, so that they add us to their routing tables."""
        for one, info in self.sockets.values():
            question = krpc.Query(RNG.randbytes(4), info.node_id, krpc.FindNodeQuery(self.old.target))
            one.sendto(encode(question), RNG.choice(self.nodes))

    def answer(self, fd: int) -> None:
        """Answer the query that one of our sockets received."""
        one, info = self.sockets[fd]
        data, address = one.recvfrom(2_048)
        try:
            query = decode(data)
        except DecodeError:
            return
        if isinstance(query, krpc.Response):
            ours = {other.addr for _, other in self.sockets.values()}
            if any(named.addr in ours for named in query.nodes or ()):
                self.known_by.add(SocketAddr(*address))
        if not isinstance(query, krpc.Query):
            return
        friends = tuple(other for _, other in RNG.sample(list(self.sockets.values()), 8))
        answer = krpc.Response(query.tid, info.node_id, nodes=friends, token=b"okay")
        if isinstance(query.args, krpc.Get) and query.args.target == self.old.target:
            self.asked += 1
            old = self.old
            answer = answer._replace(
                value=old.value, public_key=old.public_key, seq=old.seq, signature=old.signature
            )
        one.sendto(encode(answer), address)

    def run(self) -> None:
        """Answer queries until stdin ends."""
        poll = select.epoll()
        for fd in (*self.sockets, sys.stdin.fileno()):
            poll.register(fd, select.EPOLLIN)
        due, is_ready = 0.0, False
        while True:
            if not is_ready and len(self.known_by) >= KNOWN_BY:
                is_ready = True
                sys.stdout.write("ready\n")  # one write: `print` may write the newline separately
                sys.stdout.flush()
            if time.monotonic() >= due:
                due = time.monotonic() + INTRODUCED_EVERY_S
                self.introduce()
            for fd, _ in poll.poll(INTRODUCED_EVERY_S / 4):
                if fd not in self.sockets:
                    return
                self.answer(fd)


def main() -> None:
    """Run the hostile nodes."""
    seed, *nodes = sys.argv[1:]
    liars = Liars(SecretKey(bytes.fromhex(seed)), [SocketAddr.parse(node) for node in nodes])
    liars.run()
    print(json.dumps(liars.asked))


if __name__ == "__main__":
    main()
