"""Decides whether a copy of the state may say that a key is missing (docs/reference/state.md).

    partial --(the first catch-up has ended)--> saving --(its commit has ended)--> whole

Invariants:

1. The stage never goes back. A new file has the mark `is_partial` from its creation, which precedes the
   admission, until `whole`. A file without the mark, as of a creator or an earlier release, begins `whole`.
2. In a group, a supplier that is `partial` itself says so in its offers, and fetching from it ends nothing.
   Neither does a fetch that has begun before it took that word back, or one that was cut short.
3. If there is no other device, or we have fetched all from each one, nobody has more, and `partial` ends.
4. Only a group refuses a read, and not one from which this device is removed.
5. Other topics are partial only during the first dial of the peers that the host named, and while supplied.
6. A host that was told `partial` is told of its end, whatever ends it.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Literal

import anyio

from kukuri_sidecar.errors import NotCaughtUp, UnknownTopic
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.state_exchange import StateExchange
from kukuri_sidecar.rooms.replication.handover import CONNECT_S
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.ids import EndpointId

WAIT_S = 20.0  # Ours: less than the 30 s that the clients wait for an answer.
LOOK_S = 0.25  # A waiting read looks this often at who is connected.
_REMEDY = "try again later, or pass `partial: true` to read only what has arrived"


class FirstCatchUp:
    """One topic's stage. ``save`` is called once, to have the mark cleared; answer it with ``saved``.

    ``wake`` asks for a poll, which calls ``update`` and looks at ``owes_end`` and ``deadline``.
    """

    def __init__(
        self,
        topic: Topic,
        exchange: StateExchange,
        is_connected: Callable[[EndpointId], object],
        save: Callable[[], None],
        wake: Callable[[], None],
        *,
        is_partial: bool,
    ) -> None:
        self.stage: Literal["partial", "saving", "whole"] = "partial" if is_partial else "whole"
        self._topic, self._exchange, self._is_connected, self._save = topic, exchange, is_connected, save
        self._whole_since: dict[EndpointId, float] = {}  # Of those that were partial; inf while they are.
        self._warned: set[EndpointId] = set()  # Our latest offer has told them that we are partial.
        self._others: dict[EndpointId, bool] = {}  # As ``TopicAccess.others``.
        self._drained: set[EndpointId] = set()  # We have fetched all from them since ``_others`` changed.
        self._others_at = inf
        self._answered_at: dict[EndpointId, float] = {}  # When we first saw a first dial's connection.
        self._has_told_partial = False
        self._wake = wake
        self._news = Bell()
        self._is_closed = False

    # --- for the replica -----------------------------------------------------------------------------------

    def offer_to(self, peer: EndpointId) -> Capability:
        """Return the flags of an offer that is sent now."""
        if self.stage == "partial" and self._topic.access.has_persons:
            self._warned.add(peer)
            return Capability.STATE | Capability.PARTIAL_STATE
        self._warned.discard(peer)
        return Capability.STATE

    def on_offer(self, peer: EndpointId, offer: Capability, now: float) -> None:
        """Note whether a supplier is partial."""
        if Capability.PARTIAL_STATE in offer and self._topic.access.has_persons:
            self._whole_since[peer] = inf
            self._take_warnings_back(now)
        elif self._whole_since.get(peer) == inf:
            self._whole_since[peer] = now

    def update(self, now: float) -> None:
        """Follow the exchange and the group's log."""
        dialled = filter(self._is_connected, self._topic.join.first_dials)
        self._answered_at = {peer: self._answered_at.get(peer, now) for peer in dialled}
        if self.stage == "partial" and not self._is_closed and self._has_ended(now):
            self.stage = "saving"
            self._take_warnings_back(now)
            self._save()

    def deadline(self, now: float) -> float:
        """Return when to look again, as `partial` may end without a frame of the exchange."""
        if self.stage != "partial":
            return inf
        if self._topic.access.has_persons:
            return until if now < (until := self._others_at + WAIT_S) else inf
        return now + LOOK_S if self._has_told_partial and self._is_dialling(now) else inf

    @property
    def owes_end(self) -> bool:
        """Whether the host has yet to hear that `partial` has ended."""
        return self._has_told_partial and not self.is_partial

    def announce(self) -> bool:
        """Return the `partial` of a `state.synced` that is sent now."""
        self._has_told_partial = self.is_partial
        return self._has_told_partial

    def saved(self) -> None:
        """Go on even if the commit has failed, as the next one clears the mark."""
        if self.stage == "saving":
            self.stage = "whole"
            self._news.ring()

    def on_keys(self) -> None:
        """Have the waiting reads look for their keys."""
        self._news.ring()

    def close(self) -> None:
        """Fail the waiting reads."""
        self._is_closed = True
        self._news.ring()

    # --- for reads -----------------------------------------------------------------------------------------

    @property
    def is_partial(self) -> bool:
        """Whether a key that this copy lacks may still be on its way."""
        if self.stage != "partial":
            return False
        if self._topic.access.has_persons:
            return not self._topic.access.is_removed
        now = anyio.current_time()
        return self._is_dialling(now) or self._is_meeting(now) or self._exchange.is_supplied(now)

    def tell(self) -> bool:
        """Return the `partial` of a result. If that is true, its end will be announced."""
        if (is_partial := self.is_partial) and not self._has_told_partial:
            self._has_told_partial = True
            self._wake()
        return is_partial

    def holds_reads(self) -> bool:
        """Return whether it is too early to call a key missing. That answer must also hold after a kill."""
        self.update(anyio.current_time())
        return self.is_partial or self.stage == "saving"

    async def wait(self, began_at: float) -> bool:
        """Wait for a reason to read again. Return False if that read is to be the last.

        Raises NotCaughtUp or UnknownTopic.
        """
        if not self.holds_reads():  # It has changed while the read was in line.
            return False
        is_strict = self.stage == "partial" and self._topic.access.has_persons
        if is_strict and not (self._topic.is_open and any(map(self._is_connected, self._others))):
            raise NotCaughtUp(f"the state has not arrived yet, and no member is connected: {_REMEDY}")
        if anyio.current_time() >= began_at + WAIT_S:
            if is_strict:
                raise NotCaughtUp(f"the state has not arrived within {WAIT_S:.0f} s: {_REMEDY}")
            return False
        await self._news.next(LOOK_S, deadline=began_at + WAIT_S)
        if self._is_closed:
            raise UnknownTopic("this topic is not joined")
        return True

    # --- the rule ------------------------------------------------------------------------------------------

    def _has_ended(self, now: float) -> bool:
        access, exchange = self._topic.access, self._exchange
        if (others := access.others()) != self._others or self._others_at == inf:
            self._others, self._drained, self._others_at = others, set(), now
        fetched = exchange.fetched_from()
        self._drained.update(peer for peer in fetched if peer in others)
        if not access.is_admitted or (exchange.partners and exchange.synced(now) is None):
            return False
        if any(began_at >= self._whole_since.get(peer, -inf) for peer, began_at in fetched.items()):
            return True
        return access.has_persons and not self._may_have_more(now)

    def _is_dialling(self, now: float) -> bool:
        """A peer that has left the topic takes the call, but never becomes our neighbour."""
        return self._topic.is_open and any(
            now < min(named_at + WAIT_S, self._answered_at.get(peer, inf) + CONNECT_S)
            for peer, named_at in self._topic.join.first_dials.items()
        )

    def _is_meeting(self, now: float) -> bool:
        """A dialled peer can become our neighbour before it has said that it keeps the state."""
        return bool(self._topic.join.named and self._exchange.partners) and self._exchange.synced(now) is None

    def _may_have_more(self, now: float) -> bool:
        """A keeper that is connected may be about to become our neighbour, and so gets some time."""
        return any(
            is_device or (self._is_connected(peer) and now < self._others_at + WAIT_S)
            for peer, is_device in self._others.items()
            if peer not in self._drained
        )

    def _take_warnings_back(self, now: float) -> None:
        """Only those who are partial themselves wait for this."""
        for peer in sorted(self._warned) if self.stage != "partial" else ():
            if self._whole_since.get(peer) == inf:
                self._exchange.offer_to(peer, now)
