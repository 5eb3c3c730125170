from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.node.discovery.freshness import MAX_AHEAD_US, MAX_LAG_US, MAX_REMEMBERED, Freshness
from kukuri_sidecar.wire.ids import EndpointId

NOW_MS = 1_763_790_000_000
NOW_US = NOW_MS * 1000
A, B = EndpointId(b"a" * 32), EndpointId(b"b" * 32)


def freshness() -> Freshness:
    return Freshness(lambda: NOW_MS)


@given(st.lists(st.integers(0, NOW_US + MAX_AHEAD_US), max_size=30))
def test_no_record_that_is_older_than_one_before_counts(timestamps: list[int]) -> None:
    memory = freshness()
    newest = -1
    for timestamp in timestamps:
        assert memory.admit(A, timestamp, "dht") is (timestamp >= newest)
        newest = max(newest, timestamp)


def test_records_from_the_future_are_used_but_not_remembered() -> None:
    """A record of the year 3000 would make every later record look old."""
    memory = freshness()
    assert memory.admit(A, NOW_US + MAX_AHEAD_US + 1, "dht")
    assert memory.newest() == {}
    assert memory.admit(A, NOW_US, "dht")
    assert memory.admit(A, NOW_US + MAX_AHEAD_US, "dht")


@pytest.mark.parametrize("count", [MAX_REMEMBERED - 1, MAX_REMEMBERED, MAX_REMEMBERED + 1])
def test_so_many_are_remembered(count: int) -> None:
    memory = freshness()
    for number in range(count):
        memory.admit(EndpointId(number.to_bytes(32, "big")), 1, "dht")
    assert len(memory.newest()) == min(count, MAX_REMEMBERED)


def test_endpoints_do_not_disturb_each_other_and_the_oldest_is_forgotten() -> None:
    memory = freshness()
    memory.admit(A, 5, "dht")
    memory.admit(B, 5, "dht")
    for number in range(MAX_REMEMBERED - 2):
        memory.admit(EndpointId(number.to_bytes(32, "big")), 1, "dht")
    assert not memory.admit(A, 4, "dht")
    memory.admit(EndpointId(b"\xff" * 32), 1, "dht")
    assert len(memory.newest()) == MAX_REMEMBERED
    assert memory.admit(B, 4, "dht"), "B was the least recently seen"
    assert not memory.admit(A, 4, "dht")


def test_places_that_are_written_at_other_times_are_no_replays() -> None:
    """iroh publishes to relays every 5 minutes but to the DHT every hour, and may publish more data there."""
    memory = freshness()
    memory.admit(A, NOW_US, "pkarr")
    assert memory.admit(A, NOW_US - MAX_LAG_US, "dht")
    assert not memory.admit(A, NOW_US - 1, "pkarr")
    assert not memory.admit(A, NOW_US - MAX_LAG_US - 1, "dht")
    assert memory.newest() == {A: NOW_US}


def test_the_memory_survives_a_restart() -> None:
    memory, after = freshness(), freshness()
    memory.admit(A, NOW_US, "dht")
    after.restore(memory.newest().items())
    assert not after.admit(A, NOW_US - MAX_LAG_US - 1, "dht")
    assert after.admit(A, NOW_US - MAX_LAG_US, "dht")


def test_what_was_remembered_under_a_fast_clock_does_not_hide_the_records_after_its_correction() -> None:
    now_ms = NOW_MS + 3 * 86_400_000
    memory = Freshness(lambda: now_ms)
    assert memory.admit(A, now_ms * 1000, "dht")
    now_ms = NOW_MS
    assert memory.admit(A, NOW_US, "dht")
    assert memory.newest() == {A: NOW_US}
