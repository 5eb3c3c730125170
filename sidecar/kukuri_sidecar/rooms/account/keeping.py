"""Finds out whether the connected keepers have saved the home's entries, whichever device wrote them."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.proto.history.askers import Asker
from kukuri_sidecar.proto.history.exchange import HistoryMessage
from kukuri_sidecar.proto.history.handover import Handover
from kukuri_sidecar.rooms.account.driver import NodeDriver
from kukuri_sidecar.rooms.replication.unsent import QUIET_S, STEP_S
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.reconcile import Outline

GRACE_S = 5.0  # Ours: a healthy keeper has saved a write long before.
FIRST_PAUSE_S, LAST_PAUSE_S = 1.0, 30.0


class Keeping:
    """Compares after each change. A keeper that leaves while it is behind still counts as behind."""

    def __init__(self, driver: NodeDriver, on_change: Callable[[], None]) -> None:
        self.behind: set[bytes] = set()
        self._home, self._state, self._on_change = driver.home, driver.state, on_change
        self._context = driver.home.topic.context
        self._passes: dict[EndpointId, tuple[Handover, float]] = {}
        self._due: set[EndpointId] = set()
        self._is_booked = False
        driver.state.unsent.watcher = self
        self.look()

    def look(self) -> None:
        """Compare soon, as the store or the neighbours have changed."""
        self._due = set(map(EndpointId, self._home.people.keepers))
        if self._due and not self._is_booked:
            self._book(QUIET_S)

    def take(self, peer: EndpointId, message: HistoryMessage) -> bool:
        """Return whether a frame is the answer to a question of ours."""
        if not (isinstance(message, Outline) and peer in self._passes):
            return False
        if is_ours := self._passes[peer][0].on_outline(message, anyio.current_time()):
            self._book(0.0)
        return is_ours

    def _book(self, wait_s: float) -> None:
        self._is_booked = True
        self._context.timer_queue.set(self, anyio.current_time() + wait_s, self._step)

    def _step(self, now: float) -> None:
        self._is_booked, state, before = False, self._state, set(self.behind)
        if state.is_closed or not state.is_whole:
            return
        partners, keepers = state.exchange.partners, set(map(EndpointId, self._home.people.keepers))
        here = {peer for peer in keepers if peer in partners and partners[peer].has_history}
        self._passes = {peer: one for peer, one in self._passes.items() if peer in here}
        for peer in sorted((self._due & here) - self._passes.keys()):
            number = Asker.KEEPING.first_number(self._context.rng)
            handover = Handover(state.exchange.store, tuple(state.exchange.KINDS), lambda _: True, number)
            self._passes[peer] = handover, now
            self._due.discard(peer)
        waits = [self._compare(peer, now) for peer in list(self._passes)]
        if self._passes or self._due & here:
            self._book(min(waits))
        if self.behind != before:
            self._on_change()

    def _compare(self, peer: EndpointId, now: float) -> float:
        """Do one step, and return the time until the next."""
        (handover, began_at), lines = self._passes[peer], self._state.exchange.lines
        if handover.is_done:
            del self._passes[peer]
            if peer not in self._due or now < began_at + GRACE_S:  # Otherwise it may lack a later write.
                self.behind.discard(peer)
            return QUIET_S
        lack = handover.lack
        is_late = now >= began_at + LAST_PAUSE_S or (lack and lack.last_at >= lack.first_at + GRACE_S)
        if handover.repeats and is_late:
            self.behind.add(peer)
        pause_s = min(max(FIRST_PAUSE_S, (now - began_at) / 4), LAST_PAUSE_S)
        if now < handover.due_at or not lines.may_send(peer, is_asked=True):
            return pause_s
        if survey := handover.step(self._home.topic.topic_id, now, lines.rtt_s(peer)):
            self._state.unsent.ask(peer, survey)
        return pause_s if handover.repeats else STEP_S
