"""Fuzz target for the heads and resets of a room's streams. The QUIC below them has targets of its own."""

from __future__ import annotations

from collections import defaultdict
from types import SimpleNamespace
from typing import Any

from fuzz.script import Script, written
from fuzz.servers import LOOP
from kukuri_sidecar.net.quic import LossKind
from kukuri_sidecar.rooms.streams.ends import Forward, Listener
from kukuri_sidecar.rooms.streams.exchange import Exchange
from kukuri_sidecar.wire import streams as wire
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.private_topic import TopicKeys

KEYS, ROOM = TopicKeys(bytes(32)), TopicId(bytes(32))
OWN, PEER = EndpointId(b"o" * 32), EndpointId(b"p" * 32)
PREAMBLES = {"plain": b"", "greeted": b"hello"}
HEADS = tuple(wire.head(KEYS, PEER, OWN, name) + preamble for name, preamble in PREAMBLES.items())
PROOF = wire.proof(KEYS, PEER, OWN)
DATA, END, RESET, STOP = (number << 3 for number in range(4))


class _Silent(SimpleNamespace):
    """Has the given attributes, and ignores all other calls."""

    def __getattr__(self, _: str) -> Any:
        return lambda *_, **__: None


class _Connection(_Silent):
    def __init__(self) -> None:
        super().__init__(peer=PEER, alpn=wire.ROOM_ALPN, is_iroh=False, rtt_s=None, credit=defaultdict(int))

    def open_bi(self, **_: object) -> int:
        return 0

    def consume(self, stream_id: int, size: int) -> None:
        self.credit[stream_id] += size


async def _converse(script: Script) -> None:
    """The first byte says who has called. Each command has a stream in three bits, and an event in two."""
    access = SimpleNamespace(name="private", lets_in=lambda *_, **__: True)
    topic = SimpleNamespace(is_open=True, keys=KEYS, access=access)
    exchange = Exchange(
        _Silent(timer_queue=_Silent()),
        _Silent(
            own_id=OWN,
            leases=_Silent(),
            exposure=_Silent(),
            links=_Silent(bandwidth=_Silent(up_bytes_per_s=0, down_bytes_per_s=0)),
        ),
        SimpleNamespace(find=lambda _: topic, require=lambda _: topic),
        _Silent(),
    )
    connection, is_listener, got = _Connection(), script.byte() & 1, defaultdict[int, bytes](bytes)
    hub, over = exchange._hub(connection, exchange._judge if is_listener else None), set[int]()
    if is_listener:
        for name, preamble in PREAMBLES.items():
            exchange.open(
                Listener(alpn=name, place=1, topic_id=ROOM, preamble=preamble, peers=None, names_peer=False)
            )
    else:
        forward = Forward(
            alpn="plain", place=1, topic_id=ROOM, preamble=b"", peer=PEER, dials_each_time=False
        )
        exchange._open_stream(hub, exchange._new_pipe(forward, PEER), forward)
    while script:
        command, piece = script.byte(), script.piece()
        stream_id, event = (0, 4, 8, 12, 40, 1, 2, 3)[command & 7], command & 0x18
        if event == STOP:
            hub.stream_stopped(connection, stream_id, int.from_bytes(piece[:7]))
        elif stream_id not in over:  # QUIC passes nothing on after an end or a reset.
            over |= set() if event == DATA else {stream_id}
            if event == RESET:
                hub.stream_reset(connection, stream_id, int.from_bytes(piece[:7]))
            else:
                got[stream_id] += piece
                hub.stream_data(connection, stream_id, piece, event == END)
        for pipe in exchange.pipes:
            if is_listener:
                assert got[pipe.stream_id].startswith(HEADS)
            elif pipe.bytes_in or hub.proven:
                assert got[pipe.stream_id].startswith(PROOF)
        assert all(size <= len(got[one]) for one, size in connection.credit.items())
    hub.closed(connection, SimpleNamespace(kind=LossKind.CLOSED, by_peer=False))
    assert (exchange.pipes, exchange.budget.streams, exchange.budget.aside_bytes) == ({}, 0, 0)


def stream_head(data: bytes) -> None:
    """One connection, on which only a stream with a member's head may get a pipe."""
    LOOP.run(_converse(Script(data)))


STREAM_SEEDS = [
    *(written(1, DATA | 1, head[:20], DATA | 1, head[20:] + b"GET", END | 1, b" /") for head in HEADS),
    written(1, DATA | 4, HEADS[0], RESET | 4, b"\x05", DATA, HEADS[1][:-1], STOP, b"\x01", END, b"!"),
    written(1, END, wire.head(KEYS, PEER, OWN, "unknown"), DATA | 5, HEADS[0]),
    written(0, DATA, PROOF[:5], END, PROOF[5:] + b"200 OK"),
    written(0, DATA, PROOF, STOP, b"", RESET, b"\x03"),
]
