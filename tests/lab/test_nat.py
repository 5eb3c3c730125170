"""The lab's routers close a hole that nobody has answered."""

from random import Random

import pytest

from lab.metered import STREAM_AFTER_S, STREAM_S, MeteredNat
from lab.nat import UDP, UNANSWERED_S, Nat

INNER, OUTER, PEER = bytes([192, 168, 1, 2]), bytes([11, 0, 1, 1]), bytes([11, 0, 2, 1])


def datagram(source: bytes, target: bytes) -> bytes:
    return b"\x45" + bytes(8) + bytes([UDP, 0, 0]) + source + target + bytes.fromhex("1000 1000 0008 0000")


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_only_a_timely_answer_keeps_the_hole_open(over: int) -> None:
    now = 0.0
    nat = Nat("home", INNER, OUTER, Random(1), lambda: now)
    nat.out(datagram(INNER, PEER))
    for _ in range(2):
        now += UNANSWERED_S + over
        assert (nat.into(datagram(PEER, OUTER)) is not None) is (over < 0)


@pytest.mark.parametrize("over", [-1, 0, 1])
@pytest.mark.parametrize(("answer_s", "kept_s"), [(0, UNANSWERED_S), (STREAM_AFTER_S + 1, STREAM_S)])
def test_a_metered_router_forgets_an_answered_flow_too(answer_s: float, kept_s: float, over: int) -> None:
    now = 0.0
    nat = MeteredNat(INNER, OUTER, lambda: now)
    nat.out(datagram(INNER, PEER))
    now += answer_s
    assert nat.into(datagram(PEER, OUTER))
    now += kept_s + over
    assert (nat.into(datagram(PEER, OUTER)) is not None) is (over < 0)
    nat.out(datagram(INNER, PEER))
    assert nat.read() == {
        "bytes_by_host": {"11.0.2.1": 4 * 28},
        "peak_flows": 1,
        "all_flows": 1 + (over >= 0),
    }
