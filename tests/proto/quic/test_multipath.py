"""Frames, probes and moves of a client whose server offers what an iroh node does.

The server is ours with other parameters, so that it can send any frame; tests/interop has the real one.
"""

from __future__ import annotations

from unittest.mock import patch

import pytest
from aioquic.buffer import Buffer
from aioquic.buffer import encode_uint_var as varint
from aioquic.quic.connection import QuicConnection
from aioquic.quic.packet import QuicErrorCode
from aioquic.tls import Epoch
from hypothesis import given, settings
from hypothesis import strategies as st

from kits.quic_net import QuicNet
from kits.quic_packets import sealed
from kukuri_sidecar.proto.quic.events import AddressesAnnounced, Closed, Moved
from kukuri_sidecar.proto.quic.migration import AVOID_S, LISTEN_S, MAX_PROBED, MAX_RESPONSES, PROBES_AT_S
from kukuri_sidecar.proto.quic.multipath import MAX_ANNOUNCED
from kukuri_sidecar.wire.addr import SocketAddr

NAT = "c0003d7f91120401"
IROH = f"3e0107 {NAT}0120"
OWN = (SocketAddr("203.0.113.7", 40000), SocketAddr("2001:db8::7", 40000))
DIRECT = SocketAddr("198.51.100.9", 7777)
FRAMES = [
    bytes.fromhex(text)
    for text in (
        *("3e 00 00000000", "3f 00 00000000 000000", "7e79 00 05", "7e78 01 0000 01aa" + "bb" * 16),
        *("7e75 0100", "7e76 0000", "7e77 0001", "7e7a 07", "7e7b 00", "7e7c 0000", "803d7f94 00"),
        *("803d7f90 00 c6336409 1e61", "803d7f91 00 20010db8" + "00" * 12 + "1e61"),
    )
]


class Dialled:
    def __init__(self, offer: str = IROH, **limits: object) -> None:
        self.net = QuicNet()
        self.client, self.server = self.net.pair(**limits)
        original = QuicConnection._serialize_transport_parameters

        def serialize(quic: QuicConnection) -> bytes:
            return original(quic) + (b"" if quic._is_client else bytes.fromhex(offer))

        with patch.object(QuicConnection, "_serialize_transport_parameters", serialize):
            self.ours, self.theirs = self.net.connect(self.client, self.server)
        self.reach_outs: list[str] = []
        for kind in (0x3D7F92, 0x3D7F93):
            self.theirs._quic._QuicConnection__frame_handlers[kind] = (self._reach_out, {Epoch.ONE_RTT})
        self.net.run(1)

    def _reach_out(self, _: object, kind: int, buf: Buffer) -> None:
        self.reach_outs.append(buf.pull_bytes(7 if kind == 0x3D7F92 else 19).hex())

    def hear(self, frames: bytes, source: SocketAddr | None = None) -> None:
        self.client.core.receive([(sealed(self.theirs, frames), source or self.server.address)], self.net.now)
        self.client.pump()

    def probe(self, *addresses: SocketAddr, own: tuple[SocketAddr, ...] = ()) -> None:
        self.ours.probe(addresses, self.net.now, own=own)
        self.client.pump()

    def sent_to(self, address: SocketAddr) -> list[bytes]:
        return [data for _, _, target, data in self.net.sent if target == address]

    def last_frames(self, address: SocketAddr) -> bytes:
        keys = self.theirs._quic._cryptos[Epoch.ONE_RTT]
        return keys.decrypt_packet(self.sent_to(address)[-1], 9, 0)[1].lstrip(b"\0")

    def answer_probe(self, source: SocketAddr = DIRECT) -> None:
        self.probe(DIRECT)
        self.hear(b"\x1b" + self.last_frames(DIRECT)[1:], source)

    @property
    def errors(self) -> list[int]:
        return [event.lost.code for event in self.client.of(Closed)]


def add_address(sequence: int, port: int) -> bytes:
    return varint(0x3D7F90) + varint(sequence) + DIRECT.packed + port.to_bytes(2, "big")


@pytest.mark.parametrize("frame", FRAMES, ids=bytes.hex)
def test_a_frame_is_read_only_when_whole_and_negotiated(frame: bytes) -> None:
    pair, plain = Dialled(), Dialled("")
    pair.hear(frame + add_address(9, DIRECT.port))
    assert pair.ours.announced[-1] == DIRECT
    assert not pair.errors
    pair.hear(frame[:-1].rjust(3, b"\0"))
    plain.hear(frame)
    assert pair.errors == plain.errors == [QuicErrorCode.FRAME_ENCODING_ERROR]


@pytest.mark.parametrize("frame", ["3e 01 00000000", "7e79 01 05", "3e 00 7fff000000"])
def test_paths_and_packets_that_never_were_end_the_connection(frame: str) -> None:
    pair = Dialled()
    pair.hear(bytes.fromhex(frame))
    assert pair.errors == [QuicErrorCode.PROTOCOL_VIOLATION]


@settings(deadline=None)
@given(st.sampled_from([*FRAMES, b"\x7e\x78\0"]), st.integers(1, 6), st.binary(max_size=40))
def test_damaged_frames_never_raise(frame: bytes, kept: int, rest: bytes) -> None:
    pair = Dialled()
    pair.hear(frame[:kept] + rest)
    assert pair.client.core.counters.library_errors == 0


@pytest.mark.parametrize("has_fast_paths", [True, False])
@pytest.mark.parametrize("frame", FRAMES[:2], ids=bytes.hex)
def test_a_path_ack_is_not_acknowledged(frame: bytes, has_fast_paths: bool) -> None:
    pair = Dialled(has_fast_paths=has_fast_paths)
    before = pair.client.bytes_out
    pair.hear(frame)
    pair.net.run(1)
    assert pair.client.bytes_out == before


def test_a_path_ack_takes_the_fast_path_also_with_another_connection_id() -> None:
    pair = Dialled()
    pair.theirs._quic.change_connection_id()
    pair.hear(b"\1")
    pair.net.run(1)
    pair.ours.hasten_ack()
    pair.client.pump()
    assert pair.ours.is_waiting_for_ack
    with patch.object(QuicConnection, "_payload_received") as slow:
        pair.hear(b"\x3e\0" + varint(pair.ours._quic.packets_sent - 1) + bytes(3))
    assert not slow.called
    assert not pair.ours.is_waiting_for_ack


@pytest.mark.parametrize("count", [MAX_ANNOUNCED - 1, MAX_ANNOUNCED, MAX_ANNOUNCED + 1])
def test_announced_addresses_are_bounded_replaced_and_removed(count: int) -> None:
    pair = Dialled()
    for _ in range(2):
        pair.hear(b"".join(add_address(number, number) for number in range(count)))
    assert len(pair.client.of(AddressesAnnounced)) == 1
    pair.hear(add_address(0, 999) + varint(0x3D7F94) + b"\1")
    assert [one.port for one in pair.ours.announced] == [*range(2, min(count, MAX_ANNOUNCED)), 999]


@pytest.mark.parametrize(
    "offer",
    [
        "",
        "3e0107",
        f"{NAT}0120",
        f"3e00 {NAT}0120",
        f"3e0140 {NAT}0120",
        f"3e0107 {NAT}0100",
        f"3e0107 {NAT}022020",
    ],
)
def test_without_both_parameters_no_address_is_sent(offer: str) -> None:
    pair = Dialled(offer)
    pair.probe(DIRECT, own=OWN)
    pair.net.run(1)
    assert (pair.reach_outs, pair.sent_to(DIRECT), pair.errors) == ([], [], [])
    assert not pair.ours.is_iroh
    assert not pair.theirs.is_iroh


@pytest.mark.parametrize("limit", [1, 2, 3])
def test_a_round_has_no_more_addresses_than_the_server_accepts(limit: int) -> None:
    pair = Dialled(f"3e0107 {NAT}01{limit:02x}")
    pair.probe(own=OWN)
    pair.net.run(1)
    assert pair.reach_outs == ["01cb0071079c40", "0120010db80000000000000000000000079c40"][:limit]


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_lost_address_is_sent_again_while_its_round_lasts(is_stopped: bool) -> None:
    pair = Dialled()
    pair.net.loss = 1.0
    pair.probe(own=OWN[:1])
    pair.net.loss = 0.0
    if is_stopped:
        pair.ours.stop_probing()
    pair.net.run(2)
    assert len(pair.reach_outs) == (0 if is_stopped else 2)  # A timeout sends its frames twice.


@pytest.mark.parametrize("count", [MAX_PROBED - 1, MAX_PROBED, MAX_PROBED + 1])
def test_probes_are_few_and_small_and_cost_no_window(count: int) -> None:
    pair, addresses = Dialled(), [SocketAddr(DIRECT.host, port) for port in range(count)]
    pair.probe(*addresses)
    assert not pair.ours.is_waiting_for_ack
    pair.net.run(30)
    sizes = [len(data) for address in addresses for data in pair.sent_to(address)]
    assert sizes == [37] * len(PROBES_AT_S) * min(count, MAX_PROBED)
    assert not pair.errors


@pytest.mark.parametrize(("own", "after_s", "probes"), [(OWN, 1, 1), (OWN, LISTEN_S + 1, 0), ((), 1, 0)])
def test_a_probe_from_elsewhere_is_returned_only_when_invited(
    own: tuple, after_s: float, probes: int
) -> None:
    pair = Dialled()
    pair.probe(SocketAddr(DIRECT.host, 1), own=own)
    pair.net.run(after_s)
    pair.hear(b"\x1a" + bytes(8), DIRECT)
    pair.net.run(10)
    assert len(pair.sent_to(DIRECT)) == probes
    assert not pair.client.of(Moved)


def test_a_response_moves_only_to_the_address_that_got_the_challenge() -> None:
    pair = Dialled()
    pair.answer_probe(SocketAddr(DIRECT.host, 1))
    assert pair.ours.address == pair.server.address
    pair.answer_probe()
    assert pair.ours.address == DIRECT


@pytest.mark.parametrize("count", [MAX_RESPONSES - 1, MAX_RESPONSES, MAX_RESPONSES + 1])
def test_a_move_is_repeated_until_it_is_acknowledged(count: int) -> None:
    pair, challenges = Dialled(), [b"token %2d" % number for number in range(count)]
    pair.answer_probe()
    pair.hear(b"".join(b"\x1a" + one for one in challenges), DIRECT)
    pair.net.run(0.5)
    assert pair.last_frames(DIRECT).rstrip(b"\0").split(b"\x1b") == [b"\1", *challenges[-MAX_RESPONSES:]]
    pair.hear(b"\x3e\0" + varint(pair.ours._quic.packets_sent - 1) + bytes(3), DIRECT)
    pair.net.run(2)
    assert [len(data) for data in pair.sent_to(DIRECT)].count(1_200) == 4
    assert pair.ours.address == DIRECT


def test_a_failed_move_is_undone_and_its_address_avoided_for_a_while() -> None:
    pair = Dialled()
    pair.answer_probe()
    pair.net.run(2)
    assert len(pair.client.of(Moved)) == 2
    pair.answer_probe()
    assert pair.ours.address == pair.server.address
    pair.net.run(AVOID_S)
    pair.answer_probe()
    assert pair.ours.address == DIRECT
