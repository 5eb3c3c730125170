"""One topic's roster at one pkarr relay: when to read it, whom to call, and whether to write. Does no I/O.

The aim is that the roster always lists one member who answers, so a newcomer needs only one read.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import inf

from msgspec import Struct

from kukuri_sidecar.node.rendezvous.search import TopicSearch
from kukuri_sidecar.node.rendezvous.stopwatch import Stopwatch
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.pkarr_roster import Entry

# All of these are ours.
ANSWER_S = 3.0  # Listed members have this long to answer before we list ourselves.
SPREAD_S = 3.0  # Neighbours learn the same news together; within this time one writes and the others see it.
ALONE_S, JOINED_S = 120.0, 600.0  # The longest pauses between reads, without and with a neighbour.
# Among several calm topics, each reads less often: up to so long a pause for each topic, and so long in all.
PER_TOPIC_S, CALMEST_S = 300.0, 2_400.0
SETTLING_READS = 5  # After so many, a member that is listed with its relay waits as if it had a neighbour.
EARLY_READS = 2  # So many reads after a join or a write go before the routine ones of other topics.
RECALL_MIN_S, RECALL_MAX_S = 10.0, 3_600.0
REWRITE_MAX_S = 3_600.0


class Progress(Struct, frozen=True):
    """What one relay has shown of a topic. ``error`` says why the relay's latest request failed."""

    reads: int
    others: int
    is_listed: bool
    waits_to_write: bool
    error: str | None


class Call(Struct):
    """Our attempts to reach one listed member."""

    count: int = 0
    again_at: float = -inf
    has_answered: bool = False


class PkarrRoster:
    """``read_at`` and ``write_at`` are the earliest times; the relay's budget may delay both."""

    def __init__(self, search: TopicSearch, rng: Rng, now: float) -> None:
        self.search = search
        self.joined_at = self.read_at = now
        self.write_at = inf
        self.reads = 0
        self.stopwatch = Stopwatch(partial(search.on_found, "pkarr"))
        self.quiet_reads = 0  # Those since the join, our last write or other news.
        self.entries: Sequence[Entry] = ()
        self.epoch_delay_s = JOINED_S * rng.random()  # Spreads the writes after a change of epochs.
        self.led_in: int | None = None  # The latest epoch whose roster has led to us.
        self._rng = rng
        self._calls: dict[Entry, Call] = {}
        self._epoch = self._writes = 0
        self._patient_until = -inf

    def begin_again(self, now: float) -> None:
        """Forget who has not answered, as a new network may reach them."""
        self._calls.clear()
        self._writes, self._patient_until, self.write_at = 0, -inf, inf
        self.read_soon(now)

    def read_soon(self, at: float) -> None:
        """Read by ``at``, and then with short pauses again."""
        self.read_at, self.quiet_reads = min(self.read_at, at), 0

    def neighbor_down(self, peer: EndpointId, now: float) -> None:
        """Read again if the peer was listed, or was our last neighbour."""
        listed = [entry for entry in self.entries if entry.endpoint_id == peer]
        if listed:
            # Those who have answered may have left too. The topic itself tries to get this peer back.
            self._calls = {entry: call for entry, call in self._calls.items() if not call.has_answered}
            self._calls |= {entry: Call(1, now + ALONE_S) for entry in listed}
        if listed or not self.search.neighbors():
            self.read_soon(now + self._rng.random())

    def to_call(self, entries: Sequence[Entry], now: float) -> dict[Entry, Call]:
        """Return those of the other listed members whom we should try to reach now."""
        neighbors, due = self.search.neighbors(), {}
        self._calls = {entry: self._calls.get(entry) or Call() for entry in entries}
        for entry, call in self._calls.items():
            if entry.endpoint_id in neighbors or now < call.again_at:
                continue
            call.count += 1
            least_s = RECALL_MAX_S if neighbors else RECALL_MIN_S
            call.again_at = now + backoff(call.count, self._rng, least_s=least_s, most_s=RECALL_MAX_S)
            due[entry] = call
        if due and self.write_at == inf:
            self._patient_until = max(self._patient_until, now + ANSWER_S)
        return due

    def is_calm(self, own: Entry) -> bool:
        """Return whether we have a neighbour, or have been listed for a while so that others can call us."""
        is_callable = own.relay_url and own in self.entries and self.quiet_reads >= SETTLING_READS
        return bool(self.search.neighbors() or is_callable)

    def has_vanished(self, epoch: int, entries: Sequence[Entry]) -> bool:
        """Return whether the relay has lost a roster that it has shown us before."""
        return epoch == self._epoch and bool(self.entries) and not entries

    def was_read(self, epoch: int, entries: Sequence[Entry], own: Entry, now: float, topics: int = 1) -> None:
        """Take the current epoch's roster, and plan the next read and write, as one of so many topics."""
        if epoch != self._epoch:
            self._epoch, self._writes = epoch, 0
        self.entries = entries
        self.reads += 1
        calm_s = min(CALMEST_S, max(JOINED_S, PER_TOPIC_S * topics))
        self._plan_read(now, calm_s if self.is_calm(own) else None)
        if self.led_in == epoch:
            self.led_in = None
        if self._leads_to_us(own):
            self.write_at, self.led_in = inf, epoch
        elif self.write_at == inf and not self.search.plan.only_reads:
            spread_s = SPREAD_S * self._rng.random() if self.search.neighbors() else 0.0
            self.write_at = max(now, self._patient_until) + spread_s

    def read_failed(self, now: float) -> None:
        """Let other topics go first. Nothing is written without a read."""
        self._plan_read(now, None)
        self.write_at = inf

    def was_written(self, now: float) -> None:
        """Read back soon: a PUT that loses is accepted too, and a slower writer may yet replace ours."""
        self._writes += 1
        self._patient_until = now + backoff(self._writes, self._rng, least_s=2.0, most_s=REWRITE_MAX_S)
        self.write_at = inf
        self.read_soon(now + 0.5 + self._rng.random())

    def _plan_read(self, now: float, calm_s: float | None) -> None:
        self.quiet_reads += 1
        least_s, most_s = (calm_s / 2, calm_s) if calm_s else (1.5, ALONE_S)
        self.read_at = now + backoff(self.quiet_reads, self._rng, least_s=least_s, most_s=most_s)

    def _leads_to_us(self, own: Entry) -> bool:
        neighbors = self.search.neighbors()
        for entry in self.entries:
            call = self._calls.get(entry)
            answers = entry.endpoint_id in neighbors or (neighbors and call and call.has_answered)
            # A newcomer without UDP can only reach a member who has a relay.
            if entry == own or (answers and (entry.relay_url or not own.relay_url)):
                return True
        return False
