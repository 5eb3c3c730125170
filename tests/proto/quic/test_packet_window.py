"""Our window of received packet numbers behaves like aioquic's."""

from __future__ import annotations

from aioquic.quic.recovery import QuicPacketNumberWindow
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.proto.quic.packet_window import WINDOW, PacketWindow

run = st.tuples(st.integers(0, 4 * WINDOW), st.one_of(st.just(1), st.integers(1, 2 * WINDOW)))


@given(st.lists(run, max_size=12))
def test_it_answers_as_the_original(runs: list[tuple[int, int]]) -> None:
    ours, original = PacketWindow(), QuicPacketNumberWindow()
    for begin, count in runs:
        ours.add_run(begin, begin + count)
        for number in range(begin, begin + count):
            original.add(number)
        around = range(max(0, begin - 2 * WINDOW), begin + count + 2)
        assert [number in ours for number in around] == [number in original for number in around]


def test_who_is_too_old_counts_as_received() -> None:
    window = PacketWindow()
    assert 0 not in window
    window.add(1000)
    assert 1000 - WINDOW in window
    assert 1000 - WINDOW + 1 not in window
    assert 1001 not in window
