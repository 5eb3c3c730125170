"""Waits until a neighbour holds what this device has written, as leaving erases our copy."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

import anyio

from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS, patience_s, poll_pause_s

if TYPE_CHECKING:
    from kukuri_sidecar.proto.history.exchange import HistoryExchange, Spared

PREVIEW_S = 2.0  # Ours: a user waits for the dialog that shows the note.
STALLED_S = 5.0  # The wait ends if no neighbour takes anything for this long.
CONNECT_S = 5.0  # A topic may take this long after a join to get its first neighbour.
POLL_S, STALLED_POLL_S = 0.005, 0.05
UNCONFIRMED = Note(
    "writes_unconfirmed",
    "no member has confirmed receiving everything that this device wrote, or has from devices that have "
    "left, so some may be lost",
)


async def hand_over(
    topic: Topic, exchange: HistoryExchange, wake: Callable[[], None], spared: Spared
) -> bool:
    """Return whether a neighbour has shown all our entries of one store. ``wake`` has ``exchange`` polled.

    The entries of authors who have left count as ours. Those that are ``spared`` need not be shown.
    """
    began_at = anyio.current_time()
    if not exchange.begin_handover(spared):
        return True
    try:
        while not exchange.is_handed_over:
            now = anyio.current_time()
            is_connecting = (
                not exchange.partners and bool(topic.join.candidates) and now < topic.joined_at + CONNECT_S
            )
            rtt_s = max(map(exchange.lines.rtt_s, exchange.partners), default=0.0)
            stalled_s = patience_s(STALLED_S, rtt_s, EXCHANGE_ROUND_TRIPS)
            moved_at = exchange.handover_moved_at(began_at, now)
            is_moving = now < moved_at + stalled_s
            is_in = topic.is_open and topic.access.is_admitted
            if not (is_in and (is_connecting or is_moving)):
                return False
            wake()
            await anyio.sleep(poll_pause_s(now - max(moved_at, began_at), POLL_S, STALLED_POLL_S))
        return True
    finally:
        exchange.end_handover()
