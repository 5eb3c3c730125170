"""Knows whether other devices hold all that this one has written to a history or a state."""

from __future__ import annotations

from collections.abc import Callable, Container, Generator, Iterable, Iterator
from math import inf
from typing import Protocol

import anyio

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.askers import Asker
from kukuri_sidecar.proto.history.exchange import REFRESH_S, REPEAT_S, HistoryExchange, HistoryMessage
from kukuri_sidecar.proto.history.handover import LOOK_AGAIN_S, Handover, Lack
from kukuri_sidecar.rooms.replication.holders import Holders
from kukuri_sidecar.rooms.replication.leavers import says_leaving
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.reconcile import Outline, Survey

QUIET_S = 2.0  # Unless the host waits, one comparison covers the writes of this long.
NEXT_PEER_S = 0.5  # One neighbour's answer is enough, so each further one is asked this much later.
# A neighbour with lower limits may never take an entry. So after the first of these times, we ask it ever
# more rarely, except for the second after it has fetched or offered something.
EAGER_S, STIRRED_S = 20.0, 5.0
STEP_ROWS, STEP_S = 256, 0.002
# All comparisons together hold about this many positions in memory. Each may hold those of one step.
MAX_COMPARED = 8_192
SAVED_ROWS = 4_096  # Reading fewer rows of others again after a restart is cheaper than a commit.

OwnRows = tuple[list[tuple[int, bytes]], int]
"""The arrival numbers and positions of our entries, and the number up to which the store was read."""


class Copy(Protocol):
    """What is needed of ``LocalCopy``, which describes the members."""

    topic: Topic
    is_closed: bool

    @property
    def exchange(self) -> HistoryExchange: ...  # noqa: D102
    @property
    def is_whole(self) -> bool: ...  # noqa: D102
    @property
    def is_writing(self) -> bool: ...  # noqa: D102
    def own_rows(self, after: int, limit: int) -> OwnRows: ...  # noqa: D102
    def rows_by(self, authors: Container[bytes], after: int, limit: int) -> OwnRows: ...  # noqa: D102
    def mark_shown(self, peer: EndpointId, positions: set[bytes]) -> Iterable[float]: ...  # noqa: D102
    def save_sent(self, arrival: int, holders: bytes) -> None: ...  # noqa: D102
    def save_orphans(self, saved: bytes) -> None: ...  # noqa: D102
    def wake(self) -> None: ...  # noqa: D102


class Watcher(Protocol):
    """Makes comparisons of its own. ``Unsent`` describes the members."""

    def look(self) -> None: ...  # noqa: D102
    def take(self, peer: EndpointId, message: HistoryMessage) -> bool: ...  # noqa: D102


class Unsent:
    """Compares in the background, as the neighbours may be gone by the time that the host asks."""

    ASKER = Asker.UNSENT

    def __init__(
        self, copy: Copy, sent: int, holders: bytes, ask: Callable[[EndpointId, Survey | Outline], None]
    ) -> None:
        """Every entry of ours with an arrival number up to ``sent`` is known to be elsewhere.

        ``holders`` is what ``save_sent`` was given with that number.
        """
        self._copy, self._context, self.ask = copy, copy.topic.context, ask
        self.watcher: Watcher | None = None
        self.news = Bell()  # It rings when ``exists`` may have changed, or a new ``hurry`` would help.
        self._sent, self._read_rows = sent, 0
        self._holders = Holders.decode(holders, sent)
        self._steps: Iterator[float] | None = None
        self._handovers: dict[EndpointId, Handover] = {}
        self._began_at = self._awaited_until = -inf
        self._stirred_at: dict[EndpointId, float] = {}

    async def exists(self) -> bool:
        """Return whether an entry of ours may be on this device alone."""
        copy = self._copy
        if copy.topic.access.name == "keeper":
            return False
        self.access_changed()
        while copy.is_whole and not copy.is_writing:
            if self._sent >= copy.exchange.store.last:
                return False
            own, until = self._read(self._sent)
            self._advance(own[0][0] - 1 if own else until)
            if own:
                break
            if until < copy.exchange.store.last:
                await anyio.lowlevel.checkpoint()
        return True

    def access_changed(self) -> None:
        """Compare again what a member has shown that has gone from the group since."""
        if self._holders.has_lost_one(self._copy.topic.access):
            self._doubt_holders()

    def keeper_removed(self) -> None:
        """Compare again unless members have shown everything, as we do not note which keeper has."""
        if self._holders.after:
            self.forget()
            self.look_anew()

    def heard_leaving(self, peer: EndpointId) -> None:
        """Stop counting on a neighbour. If it stays after all, it shows the entries again."""
        if self._handovers.pop(peer, None):
            self._book(NEXT_PEER_S)
        if self._copy.topic.is_keeper(peer):
            self.keeper_removed()
        elif peer in self._holders.ids:
            self._doubt_holders()

    @property
    def sent(self) -> int:
        """The arrival number up to which our entries are known to be elsewhere."""
        return self._sent

    def has_passed(self, arrival: int) -> bool:
        """Return whether our entry with this arrival number is known to be elsewhere."""
        return arrival <= self._sent

    def with_members(self) -> range:
        """Return the arrival numbers in which members hold all our entries."""
        return range(self._holders.after + 1, self._sent + 1) if self._holders.ids else range(0)

    async def can_be_sent(self) -> bool:
        """Return whether something is unsent, and a neighbour is there that could show it."""
        copy = self._copy
        can_compare = bool(copy.exchange.holders()) and copy.is_whole
        return can_compare and (copy.topic.access.awaits_receipt() or await self.exists())

    def lacks(self) -> dict[EndpointId, Lack]:
        """Return what each neighbour in the comparison has answered, if all of them lack an entry."""
        partners = self._copy.exchange.partners
        asked = {peer: one for peer, one in self._handovers.items() if peer in partners}
        lacks = {peer: one.lack for peer, one in asked.items() if one.lack and not one.is_done}
        return lacks if len(lacks) == len(asked) else {}

    def look(self) -> None:
        """Compare soon, as the store has changed."""
        copy = self._copy
        if self.watcher:
            self.watcher.look()
        if not self._steps and copy.exchange.partners and copy.topic.access.name != "keeper":
            self._steps = self._work()
            self._book(QUIET_S)
        elif self._steps and (now := anyio.current_time()) >= self._began_at + EAGER_S:
            self._began_at = now - EAGER_S + STIRRED_S  # The change may have replaced the lacking entry.
            self._book(QUIET_S)

    def look_anew(self) -> None:
        """Ask again, as there is a new neighbour."""
        self._began_at = anyio.current_time()
        self.look()
        if self._steps:
            self._book(NEXT_PEER_S)
        self.news.ring()

    def hurry(self) -> None:
        """Compare without long pauses for a moment, as the host waits."""
        self._awaited_until = anyio.current_time() + REPEAT_S
        self.look()
        self._book(0.0)

    async def wait(self) -> None:
        """Wait for news, but only so long that the caller can renew its ``hurry`` in time."""
        await self.news.next(REPEAT_S / 2)

    def take(self, peer: EndpointId, message: HistoryMessage) -> bool:
        """Return whether a frame is the answer to a question of ours."""
        if says_leaving(message) and peer in self._holders.ids:
            self._doubt_holders()
        if self.watcher and self.watcher.take(peer, message):
            return True
        handover, now = self._handovers.get(peer), anyio.current_time()
        if handover and isinstance(message, Outline) and handover.on_outline(message, now):
            self._book(0.0)
            return True
        if handover and not isinstance(message, Outline | Survey):
            if not self._is_eager(peer, now):
                self._book(REPEAT_S)
            self._stirred_at[peer] = now
        return False

    def forget(self) -> None:
        """Begin anew, as a repair has added rows under any numbers."""
        self._sent, self._steps, self._handovers = 0, None, {}
        self._holders = Holders()
        self._save()

    def close(self) -> None:
        """End the comparison, and wake whoever waits for it."""
        self._steps, self._handovers = None, {}
        self.news.ring()

    def _doubt_holders(self) -> None:
        self._sent, self._steps, self._handovers = self._holders.after, None, {}
        self._holders = Holders(self._sent)
        self._save()
        self.look_anew()

    def _rows(self, after: int, limit: int) -> OwnRows:
        return self._copy.own_rows(after, limit)

    def _shown(self, peer: EndpointId, positions: set[bytes]) -> Iterable[float]:
        return self._copy.mark_shown(peer, positions)

    def _caught_up(self) -> None:
        """Handle the end of a comparison that has reached the last entry."""

    def _save(self) -> None:
        self._copy.save_sent(self._sent, self._holders.encode(self._sent))

    def _is_eager(self, peer: EndpointId, now: float) -> bool:
        stirred_until = self._stirred_at.get(peer, -inf) + STIRRED_S
        return now < max(self._awaited_until, self._began_at + EAGER_S, stirred_until)

    def _read(self, after: int) -> OwnRows:
        own, until = self._rows(after, STEP_ROWS)
        self._read_rows += min(STEP_ROWS, until - after)
        return own, until

    def _advance(self, arrival: int, *, is_news: bool = False) -> None:
        if self._copy.is_whole and arrival > self._sent:  # A read that has failed finds no rows.
            self._sent = arrival
            self.news.ring()
            if is_news or self._read_rows >= SAVED_ROWS:
                self._read_rows = 0
                self._save()

    def _note_holder(self, peer: EndpointId, until: int) -> None:
        """A keeper may drop entries when it is full, so a leave asks again for what only it has shown."""
        topic = self._copy.topic
        if topic.is_member(peer) and not topic.is_keeper(peer):
            self._holders.add(peer, after=self._sent)
        else:
            self._holders = Holders(until)

    def _book(self, wait_s: float) -> None:
        if not self._copy.is_closed:
            self._context.timer_queue.set(self, anyio.current_time() + wait_s, self._step)

    def _step(self, _: float) -> None:
        copy = self._copy
        can_work = copy.exchange.partners and copy.is_whole
        wait_s = next(self._steps, None) if self._steps and can_work else None
        if wait_s is None or not copy.is_whole:
            self._steps, self._handovers = None, {}
            if can_work and self._sent >= copy.exchange.store.last:
                self._caught_up()
        else:
            self._book(wait_s)

    def _work(self) -> Iterator[float]:
        while self._sent < (last := self._copy.exchange.store.last):
            yield from self._work_towards(last)
            yield STEP_S if self._sent < last else QUIET_S

    def _work_towards(self, last: int) -> Iterator[float]:
        """Compare as many of the next entries as the memory allows."""
        context, until, positions = self._context, self._sent, set[bytes]()
        try:
            while until < last and (not positions or context.compared_entries < MAX_COMPARED):
                own, until = self._read(until)
                new = {position for _, position in own} - positions
                positions |= new
                context.compared_entries += len(new)
                yield STEP_S
            if positions and (peer := (yield from self._compare(positions, until))):
                self._note_holder(peer, until)
                # The marks come first, so that nothing that counts as sent is still called queued.
                yield from self._shown(peer, positions)
            self._advance(until, is_news=bool(positions))
            self._handovers = {}
        finally:
            context.compared_entries -= len(positions)

    def _compare(self, positions: set[bytes], until: int) -> Generator[float, None, EndpointId | None]:
        """Return the first neighbour to show all of these entries that are left, or None if none is left."""
        exchange, bounds = self._copy.exchange, (min(positions), max(positions) + b"\0")
        self._began_at = first_at = anyio.current_time()
        stepped_at: dict[EndpointId, float] = {}
        kinds = tuple(kind for kind in exchange.KINDS if exchange.store.rows(kind, *bounds, 1))

        def begin() -> Handover:
            number = self.ASKER.first_number(self._context.rng)
            # What a group's period only hides still counts, as our clock may be wrong.
            start = b"" if self._copy.topic.access.has_expiries else None
            return Handover(
                exchange.store, kinds, lambda row: row.position in positions, number, bounds, start
            )

        while self._sent < until:
            now, peers = anyio.current_time(), exchange.holders()
            self._handovers = {peer: self._handovers.get(peer) or begin() for peer in peers}
            stepped_at = {peer: stepped_at.get(peer, -inf) for peer in peers}
            self._stirred_at = {peer: at for peer, at in self._stirred_at.items() if peer in peers}
            is_awaited, age_s = now < self._awaited_until, now - self._began_at
            wait_s, pause_s = inf, min(max(LOOK_AGAIN_S, age_s / 4), REPEAT_S if is_awaited else QUIET_S)
            if any(not one.has_history and now < one.offers_by for one in exchange.partners.values()):
                wait_s = NEXT_PEER_S
            for rank, (peer, handover) in enumerate(self._handovers.items()):
                if handover.is_done:
                    return peer
                due_at = max(handover.due_at, stepped_at[peer] + pause_s * handover.repeats)
                if handover.repeats and not self._is_eager(peer, now):  # Its disk may recover without a word.
                    lacked_s = stepped_at[peer] - max(first_at, exchange.partners[peer].came_at)
                    due_at = max(due_at, stepped_at[peer] + min(lacked_s / 4, REFRESH_S))
                    wait_s = min(wait_s, max(pause_s, due_at - now))
                else:
                    wait_s = min(wait_s, pause_s)
                if (
                    now >= due_at
                    and age_s >= rank * NEXT_PEER_S
                    and exchange.lines.may_send(peer, is_asked=True)
                ):
                    stepped_at[peer], wait_s = now, STEP_S
                    if survey := handover.step(self._copy.topic.topic_id, now, exchange.lines.rtt_s(peer)):
                        self.ask(peer, survey)
                    if handover.is_lacking and is_awaited and age_s >= REPEAT_S:
                        exchange.offer_again(now)
                        self._copy.wake()
            yield wait_s
        return None
