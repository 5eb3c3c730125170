"""Past events are returned unchanged, byte for byte, and use little memory."""

from __future__ import annotations

from collections import deque

from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.rpc.event_history import PIECE_BYTES, EventHistory, PastEvent

NUMBERS = st.integers(0, 2**64 - 1)
TAILS = st.binary(max_size=40) | st.sampled_from([bytes(PIECE_BYTES // 2), bytes(2 * PIECE_BYTES)])
TOLD = st.builds(PastEvent, NUMBERS, NUMBERS, TAILS, st.integers(0, 1_000))


@given(st.lists(st.none() | TOLD))
def test_it_is_a_queue(steps: list[PastEvent | None]) -> None:
    """None removes the oldest event."""
    told, expected = EventHistory(), deque[PastEvent]()
    for step in steps:
        if step is not None:
            told.append(step)
            expected.append(step)
        elif expected:
            assert told.forget() == expected.popleft().bytes
        assert list(told) == list(expected)
        assert (len(told), told.bytes) == (len(expected), sum(one.bytes for one in expected))


def test_a_long_stream_takes_less_room_than_what_is_kept(rng) -> None:
    told, ids = EventHistory(), rng.randbytes(200).hex().encode()
    for seq in range(20_000):
        told.append(PastEvent(seq, 1, ids + rng.randbytes(200), 640))
        if len(told) > 1_000:
            told.forget()
    assert sum(len(piece.packed) for piece in told._pieces) < len(told) * 640 / 2
