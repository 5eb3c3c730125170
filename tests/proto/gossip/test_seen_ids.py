"""The set of known message ids and its memory use."""

from __future__ import annotations

import tracemalloc
from hashlib import sha256

import pytest

from kukuri_sidecar.proto.gossip.seen_ids import LAG_S, SeenIds

KEEP_S = 90.0
FLOOD = 40_000  # ids that one neighbor can add within eight seconds


def digest(number: int) -> bytes:
    return sha256(b"%d" % number).digest()


def seen(count: int, at: float) -> SeenIds:
    ids = SeenIds(KEEP_S)
    for number in range(count):
        ids.add(digest(number), at)
    return ids


@pytest.mark.parametrize(("after_s", "left"), [(KEEP_S - 0.001, 3), (KEEP_S, 0), (KEEP_S + 0.001, 0)])
def test_an_id_is_forgotten_when_its_time_has_come(after_s: float, left: int) -> None:
    ids = seen(3, at=10.0)
    assert ids.due() == 10.0 + KEEP_S
    ids.expire(10.0 + after_s)
    assert len(ids) == left


@pytest.mark.parametrize("count", [0, 1, 9, 10, 11])
def test_the_oldest_go_first(count: int) -> None:
    ids = seen(10, at=0.0)
    ids.forget_oldest(count)
    assert [digest(number) in ids for number in range(10)] == [number >= count for number in range(10)]
    assert len(ids) == max(0, 10 - count)


def test_ids_that_share_a_shelf_are_told_apart() -> None:
    ids = SeenIds(KEEP_S)
    one, other, third = (bytes(2) + bytes([number]) * 8 + bytes(22) for number in (1, 2, 3))
    ids.add(one, 0.0)
    ids.add(other, 1.0)
    ids.expire(KEEP_S)
    assert [id_ in ids for id_ in (one, other, third)] == [False, True, False]
    assert ids.due() == KEEP_S + 1


def test_a_flood_takes_little_and_leaves_nothing() -> None:
    """The set uses no small long-lived objects, so that memory can be returned to the system."""
    tracemalloc.start()
    ids = seen(FLOOD, at=0.0)
    full, _ = tracemalloc.get_traced_memory()
    ids.expire(KEEP_S)
    assert ids.due() == KEEP_S + LAG_S
    ids.expire(KEEP_S + LAG_S)
    left, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert full < 30 * FLOOD
    assert left < full / 10


def test_an_expired_id_stays_recent_while_others_may_know_it() -> None:
    seen, name = SeenIds(90.0), b"m" * 32
    seen.add(name, 0.0)
    seen.expire(90.0)
    assert name not in seen
    assert [seen.is_recent(name, 90.0 + LAG_S + late) for late in (-1, 0, 1)] == [True, False, False]
