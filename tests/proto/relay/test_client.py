from __future__ import annotations

from random import Random

import pytest

from kukuri_sidecar.proto.relay.client import (
    HANDSHAKE_S,
    MAX_RESTART_S,
    PING_S,
    PONG_S,
    RETRY_MAX_S,
    RETRY_MIN_S,
    RETURN_SPREAD_S,
    Answered,
    DatagramsReceived,
    RelayClient,
    RelayEnded,
    Served,
    Troubled,
    retry_pause_s,
)
from kukuri_sidecar.wire import relay_frames as wire
from kukuri_sidecar.wire.keys import SecretKey

SECRET = SecretKey(b"\x01" * 32)
PEER = SecretKey(b"\x02" * 32).endpoint_id
RESTARTING = bytes([wire.FrameType.RESTARTING])


@pytest.fixture
def served(rng: Random) -> RelayClient:
    """Return a client that the relay has accepted at time 1."""
    client = RelayClient(SECRET, rng, 0.0)
    assert client.receive(wire.encode_challenge(b"c" * 16), 0.5) == [wire.answer(b"c" * 16, SECRET)]
    effects = client.receive(wire.CONFIRMED_FRAME, 1.0)
    assert effects[0] == Served()
    client.receive(wire.encode_pong(effects[1][1:]), 1.0)
    return client


def test_a_denial_ends_it_and_says_why(rng: Random) -> None:
    with pytest.raises(RelayEnded, match="not on the list"):
        RelayClient(SECRET, rng, 0.0).receive(wire.encode_denied("not on the list"), 0.1)


def test_a_relay_without_a_handshake_is_given_up(rng: Random) -> None:
    client = RelayClient(SECRET, rng, 7.0)
    assert client.deadline() == 7.0 + HANDSHAKE_S
    with pytest.raises(RelayEnded):
        client.on_deadline(client.deadline())


def test_datagrams_come_with_their_sender(served: RelayClient) -> None:
    frame = wire.forwarded(wire.encode_datagram(SECRET.endpoint_id, b"hello"), PEER)
    assert served.receive(frame, 2.0) == [DatagramsReceived(PEER, (b"hello",))]


def test_pings_measure_and_their_absence_ends_it(served: RelayClient) -> None:
    assert served.deadline() == 1.0 + PING_S
    [ping] = served.on_deadline(served.deadline())
    now = 1.0 + PING_S + 0.25
    assert served.receive(wire.encode_pong(b"whatever"), now) == []
    assert served.receive(wire.encode_pong(ping[1:]), now) == [Answered(0.25)]
    served.on_deadline(served.deadline())
    assert served.deadline() == 1.0 + 2 * PING_S + PONG_S
    with pytest.raises(RelayEnded, match="silent"):
        served.on_deadline(served.deadline())


def test_their_ping_is_answered(served: RelayClient) -> None:
    assert served.receive(wire.encode_ping(b"12345678"), 2.0) == [wire.encode_pong(b"12345678")]


def test_trouble_is_told_and_its_end(served: RelayClient) -> None:
    limited, healthy = (
        wire.encode_status(status) for status in (wire.Status.RATE_LIMITED, wire.Status.HEALTHY)
    )
    assert served.receive(limited, 2.0) == [Troubled("rate_limited")]
    assert served.receive(healthy, 3.0) == [Troubled(None)]


def test_what_nobody_can_read_is_counted(served: RelayClient) -> None:
    assert served.receive(b"\x63unknown", 2.0) == []
    assert served.receive(b"", 2.0) == []
    assert served.undecodable == 2


@pytest.mark.parametrize(
    ("asked_ms", "least_s"), [(100, 0.1), (59_999, 59.999), (60_000, 60), (60_001, 60), (2**32 - 1, 60)]
)
def test_a_restarting_relay_says_when_to_come_back(
    served: RelayClient, asked_ms: int, least_s: float
) -> None:
    served.receive(RESTARTING + asked_ms.to_bytes(4, "big") + bytes(4), 2.0)
    assert least_s <= served.pause_s(1) <= min(least_s, MAX_RESTART_S) + RETURN_SPREAD_S


def test_pauses_grow_to_their_bound(rng: Random) -> None:
    pauses = [retry_pause_s(failures, rng) for failures in range(1, 40)]
    assert pauses[0] <= 2 * RETRY_MIN_S
    assert all(RETRY_MAX_S / 2 <= pause <= RETRY_MAX_S for pause in pauses[12:])


def test_any_frame_shows_that_a_busy_relay_lives(served: RelayClient) -> None:
    (ping,) = served.on_deadline(served.deadline())
    served.receive(wire.encode_ping(bytes(8)), served.deadline() - 1)
    assert served.on_deadline(served.deadline()) == [ping]
    with pytest.raises(RelayEnded, match="silent"):
        served.on_deadline(served.deadline())
