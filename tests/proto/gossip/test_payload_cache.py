"""The cache of payloads for Graft requests: its content and its memory use."""

from __future__ import annotations

import gc
import os
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.proto.gossip.payload_cache import ENTRY_BYTES, PayloadCache, TopicPayloads
from kukuri_sidecar.wire.gossip_messages import Gossip
from kukuri_sidecar.wire.ids import MessageId

KEEP_S = 30.0
FLOOD = 20_000
CONTENT_BYTES = 100


def payload(number: int, content: bytes = b"x", hops: int = 0) -> Gossip:
    return Gossip(MessageId(number.to_bytes(32, "big")), content, hops)


@given(
    st.lists(
        st.one_of(
            st.tuples(st.integers(0, 1), st.integers(0, 1 << 14), st.integers(0, 9)),
            st.floats(0, KEEP_S),  # time passes
            st.integers(0, 1),  # a topic is left
        )
    )
)
def test_it_keeps_what_a_dict_would(steps: list[tuple[int, int, int] | float | int]) -> None:
    cache, shelves, now = (
        PayloadCache(keep_s=KEEP_S, max_bytes=1 << 20),
        (TopicPayloads(), TopicPayloads()),
        0.0,
    )
    model: list[tuple[int, float, Gossip]] = []  # shelf, expiry time, message
    for number, step in enumerate(steps):
        if isinstance(step, tuple):
            where, size, hops = step
            message = payload(number, b"%d" % number * size, hops)
            model.append((where, now + KEEP_S, message))
            cache.put(shelves[where], message, now)
            while sum(ENTRY_BYTES + len(kept.content) for _, _, kept in model) > 1 << 20:
                del model[0]
        elif isinstance(step, float):
            now += step
            cache.expire(now)
            model = [entry for entry in model if now < entry[1]]
        else:
            cache.empty(shelves[step])
            model = [entry for entry in model if entry[0] != step]
        assert cache.used_bytes == sum(ENTRY_BYTES + len(kept.content) for _, _, kept in model)
        assert cache.due() == (model[0][1] if model else None)
        for where, shelf in enumerate(shelves):
            here = [kept for there, _, kept in model if there == where]
            assert shelf.newest(len(steps)) == [(kept.id, kept.round) for kept in here]
            assert shelf.newest(2) == [(kept.id, kept.round) for kept in here[-2:]]
            assert [shelf.get(kept.id) for kept in here] == [(kept.content, kept.round) for kept in here]
            assert len(shelf) == len(here)
    assert all(shelf.get(bytes(31) + b"\xff") is None for shelf in shelves)


@pytest.mark.parametrize("size", [999, 1_000, 1_001])
def test_it_is_bounded_in_bytes_and_drops_the_oldest(size: int) -> None:
    cache, one, other = (
        PayloadCache(keep_s=KEEP_S, max_bytes=1_000 + 2 * ENTRY_BYTES),
        TopicPayloads(),
        TopicPayloads(),
    )
    first, last = payload(1, bytes(500)), payload(2, bytes(size - 500))
    cache.put(one, first, 0.0)
    cache.put(other, last, 1.0)
    assert cache.used_bytes <= 1_000 + 2 * ENTRY_BYTES
    assert (first.id in one) is (size <= 1_000)
    assert last.id in other


def test_a_flood_takes_what_is_counted_and_leaves_nothing() -> None:
    """The cache uses few long-lived objects, so that memory can be returned to the system."""
    cache, shelf = PayloadCache(keep_s=KEEP_S, max_bytes=64 << 20), TopicPayloads()
    tracemalloc.start()
    for _ in range(FLOOD):
        cache.put(shelf, Gossip(MessageId(os.urandom(32)), os.urandom(CONTENT_BYTES), 0), now=0.0)
    full, _ = tracemalloc.get_traced_memory()
    cache.expire(KEEP_S)
    left, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert 0.7 * cache_bytes(FLOOD) < full < 1.1 * cache_bytes(FLOOD)
    assert left < full / 100


def cache_bytes(count: int) -> int:
    return count * (ENTRY_BYTES + CONTENT_BYTES)


def test_a_search_for_garbage_does_not_look_at_payloads() -> None:
    """The garbage collector pauses the process: 3 ms instead of 24 ms with thousands of payloads."""
    cache, shelf = PayloadCache(keep_s=KEEP_S, max_bytes=1 << 20), TopicPayloads()
    cache.put(shelf, payload(1), now=0.0)
    gc.collect()
    # Since Python 3.14 the dict itself is always tracked.
    assert not any(map(gc.is_tracked, [*shelf._by_id, *shelf._by_id.values()]))


def test_content_that_others_hold_takes_no_memory_again() -> None:
    cache, shelf = PayloadCache(keep_s=KEEP_S, max_bytes=64 << 20), TopicPayloads()
    logged = [payload(number, os.urandom(4_000)) for number in range(1_000)]
    tracemalloc.start()
    for message in logged:
        cache.put(shelf, message, now=0.0)
    added, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert added < 1.1 * len(logged) * ENTRY_BYTES
    assert shelf.get(logged[0].id) == (logged[0].content, 0)
