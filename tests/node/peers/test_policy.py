"""Admission under any sequence of events: the application's opinions, peer behaviour and free slots."""

from __future__ import annotations

from contextlib import nullcontext
from random import Random
from types import SimpleNamespace

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from kukuri_sidecar.errors import PeerBlocked
from kukuri_sidecar.node.peers import reputation
from kukuri_sidecar.node.peers.opinions import NEUTRAL, Opinion
from kukuri_sidecar.node.peers.reputation import Reputation
from kukuri_sidecar.node.peers.sharing import GRACE_S, EvictionCandidate, choose_eviction
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.wire.ids import EndpointId

PEERS = [EndpointId(bytes([number]) * 32) for number in range(6)]
somebody = st.sampled_from(PEERS)


class Policy(RuleBasedStateMachine):
    """The model: the application's last opinion of each peer, and the reported bans."""

    @initialize()
    def begin(self) -> None:
        self.now = 0.0
        self.clock = reputation.anyio
        reputation.anyio = SimpleNamespace(current_time=lambda: self.now)  # type: ignore[assignment]
        self.reputation = Reputation(Random(1), self.on_ban)
        self.said: dict[EndpointId, Opinion] = {}
        self.banned_until: dict[EndpointId, float] = {}

    def teardown(self) -> None:
        if hasattr(self, "clock"):
            reputation.anyio = self.clock

    def on_ban(self, peer: EndpointId) -> None:
        assert not self.said.get(peer, NEUTRAL).pinned
        ban = self.reputation.of(peer).ban
        assert ban
        self.banned_until[peer] = ban.until

    @rule(seconds=st.floats(0, 1e4))
    def wait(self, seconds: float) -> None:
        self.now += seconds

    @rule(peer=somebody, blocked=st.booleans(), pinned=st.booleans(), weight=st.integers(-100, 100))
    def judge(self, peer: EndpointId, blocked: bool, pinned: bool, weight: int) -> None:
        self.said[peer] = Opinion(blocked=blocked, pinned=pinned, weight=weight)
        self.reputation.opinions.set(peer, self.said[peer])

    @rule(peer=somebody, fault=st.sampled_from(Fault), count=st.integers(1, 400))
    def misbehave(self, peer: EndpointId, fault: Fault, count: int) -> None:
        self.reputation.report(peer, fault, count)

    @rule(peer=somebody)
    def pardon(self, peer: EndpointId) -> None:
        self.reputation.conduct.pardon(peer)
        self.banned_until.pop(peer, None)

    @invariant()
    def exactly_the_blocked_and_the_banned_are_refused(self) -> None:
        refused, changes_at = self.reputation.refused()
        for peer in PEERS:
            is_banned = self.now < self.banned_until.get(peer, 0)
            is_refused = is_banned or self.said.get(peer, NEUTRAL).blocked
            assert self.reputation.refuses(peer) is self.reputation.of(peer).is_refused is is_refused
            assert (peer in refused) is is_refused
            assert not is_banned or self.now < changes_at <= self.banned_until[peer]
            with pytest.raises(PeerBlocked) if is_refused else nullcontext():
                self.reputation.require_welcome(peer)

    @rule(
        chosen=st.sets(somebody),
        used=st.sets(somebody),
        ages=st.lists(st.floats(0, 99), min_size=6, max_size=6),
    )
    def a_full_pool_sends_away_nobody_who_was_chosen(
        self, chosen: set[EndpointId], used: set[EndpointId], ages: list[float]
    ) -> None:
        guests = []
        for peer, age in zip(PEERS, ages, strict=True):
            opinion = self.said.get(peer, NEUTRAL)
            is_chosen = peer in chosen or opinion.pinned
            score = self.reputation.of(peer).score
            guests.append(
                EvictionCandidate(peer, is_chosen, int(peer in used), self.now - age, opinion.weight, score)
            )
        by_id = {guest.endpoint_id: guest for guest in guests}
        leaving = choose_eviction(guests, len(PEERS), self.now, for_us=False)
        if leaving:
            assert not by_id[leaving].is_chosen
            assert not by_id[leaving].topics
            assert self.now >= by_id[leaving].since + GRACE_S
        for_us = choose_eviction(guests, len(PEERS), self.now, for_us=True, for_host=True)
        is_ours_taken = any(guest.is_chosen for guest in guests)  # one of six slots is for our dials
        assert for_us or is_ours_taken
        assert for_us is None or not by_id[for_us].is_chosen


TestPolicy = Policy.TestCase
