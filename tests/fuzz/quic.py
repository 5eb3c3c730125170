"""Fuzz targets for the QUIC endpoint: datagrams, Initials, authenticated peers, and hostile servers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from fuzz.script import Script
from kits.quic_net import Host, QuicNet, buffered
from kits.quic_packets import cids, client_initial, initial, sealed
from kits.quic_twin import connected, state, twin
from kukuri_sidecar.proto.quic.bounded import BoundedConnection
from kukuri_sidecar.proto.quic.fast_receive import LONE_PACKETS
from kukuri_sidecar.wire.addr import SocketAddr

STRANGER = SocketAddr("203.0.113.5", 5)
PIECES = 8  # further pieces are ignored, so that the cost stays proportional to the input's length


def well(host: Host) -> None:
    """Check the invariants that hold after any input."""
    assert host.core.counters.library_errors == 0
    for connection in host.core.connections:
        assert buffered(connection) <= host.limits.connection_window_bytes


class Strangers:
    """Raw datagrams for a server with one connection, and Initials whose frames are the input."""

    def __init__(self) -> None:
        self.net = QuicNet()
        self.client, self.server = self.net.pair()
        self.net.connect(self.client, self.server)
        self.net.is_recording = False
        self.serial = 0

    def __call__(self, data: bytes) -> None:
        script = Script(data)
        batch = []
        for _ in range(PIECES):
            if not script:
                break
            kind, piece = script.byte(), script.piece()
            self.serial += 1
            cid = self.serial.to_bytes(8, "big") if kind & 1 else bytes(8)
            if kind < 0x80:
                batch.append((piece.ljust(1_200 if kind & 2 else 0, b"\0"), STRANGER))
            elif piece:
                batch.append((client_initial(piece[:1_000], cid=cid, number=kind >> 2 & 3), STRANGER))
        self.server.core.receive(batch, self.net.now)
        self.server.pump()
        self.net.run(0.2)
        assert len(self.server.live) == 1
        well(self.server)


class Peers:
    """Any frames from an authenticated peer, to either side."""

    def __init__(self) -> None:
        self.net = QuicNet()
        client, server = self.net.pair()
        self.net.is_recording = False
        dialled, inbound = self.net.connect(client, server)
        up = dialled.open_uni()
        dialled.send(up, b"before", is_end=False)
        self.net.run(0.1)
        self.ways = ((client, server, dialled), (server, client, inbound))

    def __call__(self, data: bytes) -> None:
        script = Script(data)
        for _ in range(PIECES):
            if not script:
                break
            sender, receiver, side = self.ways[script.byte() & 1]
            if side.is_closed or not receiver.live:
                self.__init__()  # type: ignore[misc]
                sender, receiver, side = self.ways[0]
            receiver.core.receive([(sealed(side, script.piece()), sender.address)], self.net.now)
            receiver.pump()
            self.net.run(0.02)
            well(receiver)
            receiver.received.clear()
            receiver.events.clear()


class ShortWays:
    """The same packets through the fast path and through aioquic: the states must be equal."""

    def __init__(self) -> None:
        self.dialled, inbound, self.now = connected()
        self.fast, self.stock = inbound._quic, twin(inbound._quic)

    def __call__(self, data: bytes) -> None:
        script = Script(data)
        address = self.fast.get_peer_address()
        last = b""
        for _ in range(PIECES):
            if not script:
                break
            kind = script.byte()
            last = last if kind & 1 and last else sealed(self.dialled, script.piece())
            self.now += 0.001 * (kind >> 4)
            for quic in (self.fast, self.stock):
                quic.receive_datagram(last, address, self.now)
            # With so many packets waiting, the fast path may acknowledge at once or earlier than aioquic.
            ours, theirs = self.fast._space, self.stock._space
            if self.fast._unanswered > LONE_PACKETS and ours.ack_at and theirs.ack_at:
                assert ours.ack_at <= max(theirs.ack_at, self.now)
                theirs.ack_at = ours.ack_at
            assert state(self.fast) == state(self.stock)
        if self.fast.close_event is not None:
            self.__init__()  # type: ignore[misc]


class Servers:
    """Responses of a dialled address: Initials with any frames, and any bytes."""

    def __init__(self) -> None:
        self.net = QuicNet()
        self.client = self.net.host(1)
        self.sent: list[bytes] = []
        self.net.passes = lambda data, _source, _target: bool(self.sent.append(data))

    def __call__(self, data: bytes) -> None:
        script = Script(data)
        del self.sent[:]
        where = SocketAddr("198.51.100.1", 7002)
        dialled = self.client.core.dial(self.client.id, "/test/1", [where], self.net.now, self.net.now + 1.0)
        self.client.pump()
        target, source = cids(self.sent[0])
        for number in range(PIECES):
            if not script:
                break
            kind, piece = script.byte(), script.piece()
            if kind < 0x40 or not piece:
                answer = bytes([0x80 | kind]) + b"\0\0\0\1" + bytes([len(source)]) + source + piece
            else:
                answer = initial(
                    piece[:1_000],
                    key_cid=target,
                    target_cid=source,
                    source_cid=b"server01",
                    is_client=False,
                    number=number,
                )
            self.client.core.receive([(answer, where)], self.net.now)
            self.client.pump()
        self.net.run(2.0)
        assert dialled not in self.client.core.connections
        assert not self.client.live
        well(self.client)
        self.client.events.clear()


class Parameters:
    """Transport parameters of an authenticated peer; quinn had two crashes here."""

    def __call__(self, data: bytes) -> None:
        flags, parameters = (data[0] if data else 0), data[1:400]
        net = QuicNet()
        client, server = net.pair()
        original = BoundedConnection._serialize_transport_parameters

        def spoilt(quic: Any) -> bytes:
            own: bytes = original(quic)
            return (
                (parameters if flags & 2 else parameters + own) if quic._is_client is bool(flags & 1) else own
            )

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(BoundedConnection, "_serialize_transport_parameters", spoilt)
            client.dial(server, timeout_s=3)
            net.run(4)
        well(client)
        well(server)
        assert server.core.half_open == 0


QUIC: dict[str, Callable[[], Callable[[bytes], None]]] = {
    "quic_strangers": Strangers,
    "quic_peers": Peers,
    "quic_short_ways": ShortWays,
    "quic_servers": Servers,
    "quic_parameters": Parameters,
}
