"""The lab's routers close a hole that nobody has answered."""

from random import Random

import pytest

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
