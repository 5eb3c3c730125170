"""When an endpoint that sends to many peers batches its transmissions."""

from __future__ import annotations

import pytest

from kukuri_sidecar.proto.quic.send_batcher import BATCH_INTERVAL_S, MIN_BATCHED_CONNECTIONS, SendBatcher


@pytest.mark.parametrize(
    ("flights", "pause_s", "begins"),
    [
        (MIN_BATCHED_CONNECTIONS, BATCH_INTERVAL_S / 2, True),
        (MIN_BATCHED_CONNECTIONS - 1, BATCH_INTERVAL_S / 2, False),
        (MIN_BATCHED_CONNECTIONS, BATCH_INTERVAL_S, False),
        (MIN_BATCHED_CONNECTIONS, 1.0, False),
    ],
)
def test_beats_begin_when_many_are_served_again_and_soon(flights: int, pause_s: float, begins: bool) -> None:
    beat = SendBatcher()
    assert not beat.sent(flights, 0.0), "what is alone never waits"
    assert beat.sent(flights, pause_s) is begins
    assert beat.is_on is begins
    assert not begins or beat.at == pause_s + BATCH_INTERVAL_S


def test_beats_go_on_while_many_are_served() -> None:
    beat = SendBatcher()
    beat.sent(MIN_BATCHED_CONNECTIONS, 0.0)
    beat.sent(MIN_BATCHED_CONNECTIONS, 0.001)
    assert not beat.sent(MIN_BATCHED_CONNECTIONS, 0.002), "they have begun"
    now = beat.at
    beat.sent(MIN_BATCHED_CONNECTIONS, now)
    assert beat.go_on(now)
    assert beat.at == now + BATCH_INTERVAL_S
    beat.sent(MIN_BATCHED_CONNECTIONS - 1, now + BATCH_INTERVAL_S)
    assert not beat.go_on(now + BATCH_INTERVAL_S)
    assert not beat.is_on
