"""The roster on the virtual clock: who learns which id, and how many lookups that takes."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from random import Random

import anyio
import pytest

from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.node.rendezvous.roster import (
    READS_BURST,
    READS_PER_S,
    RENEW_S,
    REREAD_PAUSES_S,
    STILL_SILENT_S,
    Roster,
)
from kukuri_sidecar.node.rendezvous.search import Plan, TopicSearch
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import sign_item
from kukuri_sidecar.wire.rendezvous_key import EPOCH_S
from kukuri_sidecar.wire.roster import MAX_MEMBERS, roster_keys
from node.rendezvous.fakes import TOPIC, FakeTopic
from sim.dht_service import SimDht

pytestmark = pytest.mark.anyio

EPOCH, HOUR_S = 80_000, 3600


class Member:
    def __init__(self, dht: SimDht, rng: Random, ahead_s: float, has_relay: bool) -> None:
        self.id = SecretKey(rng.randbytes(32)).endpoint_id
        self.has_relay = has_relay
        self.found: list[EndpointId] = []
        self.neighbors: list[EndpointId] = []
        self.counters = RendezvousCounters()
        self.roster = Roster(
            dht,  # type: ignore[arg-type]
            TopicSearch(TOPIC, Plan(("announce",)), FakeTopic(), lambda: self.neighbors, tuple),
            self.id,
            has_relay=lambda: self.has_relay,
            rng=rng,
            wall_ms=lambda: round(1000 * (anyio.current_time() + ahead_s)),
            counters=self.counters,
        )

    async def run(self) -> None:
        async for member in self.roster.meet():
            self.found.append(member)

    async def after_a_silent_address(self) -> list[EndpointId]:
        self.found = []
        self.roster.unanswered(True)
        await anyio.sleep(2.5)
        return self.found


@asynccontextmanager
async def topic(rng: Random) -> AsyncIterator[tuple[SimDht, Callable[..., Member]]]:
    """Yield the DHT and a function that starts a member, two hours into an epoch."""
    dht, ahead_s = SimDht(), EPOCH * EPOCH_S + 2 * HOUR_S - anyio.current_time()
    async with anyio.create_task_group() as tasks:

        def join(*, has_relay: bool = True, skew_s: float = 0.0) -> Member:
            member = Member(dht, rng, ahead_s + skew_s, has_relay)
            tasks.start_soon(member.run)
            return member

        yield dht, join
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize("skew_s", [-600, 0, 600])
async def test_a_settled_member_is_found_at_any_hour_without_its_help(rng: Random, skew_s: int) -> None:
    async with topic(rng) as (_, join):
        settled, reader = join(skew_s=skew_s), join(has_relay=False)
        for _ in range(40):
            await anyio.sleep(EPOCH_S / 20)
            assert settled.id in await reader.after_a_silent_address()


async def test_a_quiet_topic_only_renews(rng: Random) -> None:
    async with topic(rng) as (_, join):
        members = join(), join()
        await anyio.sleep(2 * HOUR_S)
        for one in members:
            assert one.counters.announces == 2 * HOUR_S / RENEW_S
            assert one.counters.lookups <= one.counters.announces + 1  # one loses the simultaneous write
            assert one.found == []


async def test_an_id_is_disclosed_only_with_a_relay(rng: Random) -> None:
    async with topic(rng) as (dht, join):
        one = join(has_relay=False)
        await anyio.sleep(HOUR_S)
        assert one.counters.lookups == 0
        await one.after_a_silent_address()
        await anyio.sleep(600)
        assert dht.attempts == []
        one.has_relay = True
        one.roster.wake()
        await anyio.sleep(2)
        assert len(dht.puts) == 1


async def test_a_write_that_a_simultaneous_one_replaced_is_repaired(rng: Random) -> None:
    async with topic(rng) as (_, join):
        one = join()
        await anyio.sleep(0.1)
        two = join()
        await anyio.sleep(3)
        assert await one.after_a_silent_address() == [two.id]
        assert await two.after_a_silent_address() == [one.id]


@pytest.mark.parametrize("has_listed_neighbor", [False, True])
async def test_a_displaced_member_returns_unless_a_neighbour_is_listed(
    rng: Random, has_listed_neighbor: bool
) -> None:
    async with topic(rng) as (_, join):
        settled = join()
        for _ in range(MAX_MEMBERS):
            await anyio.sleep(10)
            visitor = join(skew_s=600)
        settled.neighbors = [visitor.id if has_listed_neighbor else EndpointId(b"n" * 32)]
        await anyio.sleep(10)
        newcomer = join(has_relay=False)
        assert settled.id not in await newcomer.after_a_silent_address()
        await anyio.sleep(50)  # until the settled member's next lookup
        await settled.after_a_silent_address()
        await anyio.sleep(10)
        assert (settled.id in newcomer.found) is not has_listed_neighbor


async def test_a_displaced_member_returns_when_its_listed_neighbour_has_left(rng: Random) -> None:
    async with topic(rng) as (_, join):
        settled = join()
        for _ in range(MAX_MEMBERS):
            await anyio.sleep(10)
            settled.neighbors = [EndpointId(b"n" * 32), join().id]
        await anyio.sleep(10)
        await settled.after_a_silent_address()
        settled.neighbors.pop()
        settled.roster.unanswered(False)
        await anyio.sleep(10)
        assert settled.id in await join(has_relay=False).after_a_silent_address()


async def test_it_is_written_after_an_outage_and_over_nonsense(rng: Random) -> None:
    async with topic(rng) as (dht, join):
        dht.store(sign_item(roster_keys(TOPIC, None, EPOCH).owner, b"i1e", 1 << 60))
        dht.is_up = False
        one = join()
        await anyio.sleep(5)
        dht.is_up = True
        await anyio.sleep(30)
        assert await join().after_a_silent_address() == [one.id]


@pytest.mark.parametrize(
    ("is_new", "neighbors", "reads"),
    [
        (True, 0, READS_BURST + HOUR_S * READS_PER_S - 1),
        (False, 0, len(REREAD_PAUSES_S) + HOUR_S / STILL_SILENT_S),
        (False, 1, 1),
    ],
)
async def test_silent_addresses_cause_few_reads(
    rng: Random, is_new: bool, neighbors: int, reads: int
) -> None:
    async with topic(rng) as (_, join):
        one = join(has_relay=False)
        one.neighbors = [EndpointId(b"n" * 32)] * neighbors
        one.roster.unanswered(True)
        for _ in range(HOUR_S // 5 - 1):
            await anyio.sleep(5)
            one.roster.unanswered(is_new)
        assert one.counters.lookups == reads


async def test_only_the_lookup_that_finds_a_member_is_timed(rng: Random) -> None:
    async with topic(rng) as (_, join):
        settled, reader = join(), join(has_relay=False)
        await anyio.sleep(HOUR_S)
        asked_at = anyio.current_time()
        assert await reader.after_a_silent_address() == [settled.id]
        assert 0 < reader.roster.stopwatch.elapsed_s() <= anyio.current_time() - asked_at
