"""Discovery as a whole: searched sources, sinks for publishing, and changes of both while it runs."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
from itertools import pairwise
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import NoAddresses, Offline
from kukuri_sidecar.events import Event, PeerFoundEvent
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.node.discovery.discovery import (
    RESTART_MAX_S,
    WITHDRAW_TIMEOUT_S,
    Discovery,
)
from kukuri_sidecar.node.discovery.discovery import Source as Wanted
from kukuri_sidecar.node.discovery.provider import select
from kukuri_sidecar.node.discovery.publisher import DEBOUNCE_MAX_S, Publishing
from node.discovery.fakes import PEER, LivingSink, Source, at

pytestmark = pytest.mark.anyio

ALL = Publishing("all", 3600)


class World:
    def __init__(self, rng: Random) -> None:
        self.events: list[Event] = []
        self.port = 1
        self.made: list[str] = []
        self.service = Discovery(
            lambda policy: select(policy, [at(self.port)]),
            emit=self.events.append,
            rng=rng,
            instants=Instants(lambda: 0),
        )

    def make(self, one: Source, ttl_s: int) -> Source:
        self.made.append(one.name)
        return one

    def wanted(self, one: Source, publishing: Publishing | None = None, *, ttl_s: int = 30) -> Wanted:
        return Wanted(partial(self.make, one, ttl_s=ttl_s), publishing)

    def use(self, *sources: Source) -> None:
        self.service.use([self.wanted(one) for one in sources])


@pytest.fixture
def world(rng: Random) -> World:
    return World(rng)


@pytest.fixture
async def running(world: World) -> AsyncIterator[Discovery]:
    async with anyio.create_task_group() as tasks:
        await tasks.start(world.service.run)
        yield world.service
        tasks.cancel_scope.cancel()


async def test_it_puts_together_who_named_what(world: World) -> None:
    world.use(Source("dht", [(0, 1), (1, 2)]), Source("dns", [(0.5, 2)]), Source("pkarr"))
    resolved = await world.service.resolve(PEER, None, timeout_s=5, until_first=False, request_id=7)
    assert resolved.addresses == {at(2): ["dht", "dns"]}, "a later find replaces the source's earlier one"
    assert resolved.latency_s == {"dht": 0, "dns": 0.5}
    assert resolved.source_errors == {"pkarr": "no_addresses"}
    assert [(e.source, e.request_id) for e in world.events if isinstance(e, PeerFoundEvent)] == [
        ("dht", 7),
        ("dns", 7),
        ("dht", 7),
    ]


async def test_only_the_chosen_sources_are_asked(world: World) -> None:
    dht, dns = Source("dht", [(0, 1)]), Source("dns", [(0, 2)])
    world.use(dht, dns)
    with pytest.raises(NoAddresses) as caught:
        await world.service.resolve(PEER, ["pkarr"], timeout_s=5, until_first=True, request_id=None)
    assert caught.value.details == {"source_errors": {"pkarr": "offline"}}
    assert not dht.closed
    assert not dns.closed
    resolved = await world.service.resolve(PEER, ["dns"], timeout_s=5, until_first=True, request_id=None)
    assert resolved.addresses == {at(2): ["dns"]}


async def test_a_sink_that_does_not_run_is_offline(world: World) -> None:
    assert await world.service.publish(None) == []
    (one,) = await world.service.publish(["dht"])
    assert (one.sink, one.ok, one.error) == ("dht", False, "offline")


async def test_what_is_wanted_again_goes_on_untouched(world: World, running: Discovery) -> None:
    local, pkarr = LivingSink("local"), LivingSink("pkarr")
    running.use([world.wanted(local, ALL)])
    await anyio.sleep(10)
    running.use([world.wanted(pkarr), world.wanted(local, ALL)])
    await anyio.sleep(10)
    assert local.notes == ["begins", (1,)]
    assert pkarr.notes == ["begins"]
    assert world.made == ["local", "pkarr"]


async def test_what_is_switched_off_takes_its_record_back_and_ends(world: World, running: Discovery) -> None:
    local = LivingSink("local")
    running.use([world.wanted(local, ALL)])
    await anyio.sleep(10)
    running.use([])
    assert not running.can_find
    await anyio.sleep(0.01)
    assert local.notes == ["begins", (1,), (), "ends"], "it says goodbye while it lives"


@pytest.mark.parametrize("trouble", ["slow", "offline", "buggy"])
async def test_a_goodbye_that_does_not_work_holds_nothing_up(
    world: World, running: Discovery, trouble: str, caplog: pytest.LogCaptureFixture
) -> None:
    local = LivingSink("local")
    running.use([world.wanted(local, ALL)])
    await anyio.sleep(10)
    local.publish_takes_s = 60 if trouble == "slow" else 0
    local.refuses = {"offline": Offline("no network"), "buggy": RuntimeError("a bug")}.get(trouble)
    running.use([])
    await anyio.sleep(WITHDRAW_TIMEOUT_S + 0.01)
    assert local.notes == ["begins", (1,), "ends"]
    assert ("a bug" in caplog.text) is (trouble == "buggy")


async def test_what_never_published_says_no_goodbye(world: World, running: Discovery) -> None:
    local = LivingSink("local")
    running.use([world.wanted(local, Publishing("none", 3600))])
    await anyio.sleep(10)
    running.use([])
    await anyio.sleep(10)
    assert local.notes == ["begins", "ends"]


async def test_other_settings_make_a_new_source_whose_record_follows_the_old_one(
    world: World, running: Discovery
) -> None:
    old, new = LivingSink("pkarr"), LivingSink("pkarr")
    running.use([world.wanted(old, ALL)])
    await anyio.sleep(10)
    running.use([world.wanted(new, ALL, ttl_s=60)])
    await anyio.sleep(10)
    assert old.notes == ["begins", (1,), "ends"], "its successor's record takes the place"
    assert new.notes == ["begins", (1,)]


async def test_another_policy_changes_the_record_and_not_the_source(world: World, running: Discovery) -> None:
    local = LivingSink("local")
    running.use([world.wanted(local, ALL)])
    await anyio.sleep(10)
    running.use([world.wanted(local, Publishing("relay", 3600))])
    await anyio.sleep(DEBOUNCE_MAX_S)
    running.use([world.wanted(local, ALL)])
    await anyio.sleep(DEBOUNCE_MAX_S)
    assert local.notes == ["begins", (1,), (), (1,)]
    world.port = 2
    running.addresses_changed()
    await anyio.sleep(DEBOUNCE_MAX_S)
    assert local.notes[-1] == (2,)


async def test_a_sink_that_lost_everything_is_told_again(world: World, running: Discovery) -> None:
    dht, pkarr = LivingSink("dht"), LivingSink("pkarr")
    running.use([world.wanted(dht, ALL), world.wanted(pkarr, ALL)])
    await anyio.sleep(10)
    running.forgotten("dht")
    await anyio.sleep(DEBOUNCE_MAX_S)
    assert (dht.notes, pkarr.notes) == (["begins", (1,), (1,)], ["begins", (1,)])


async def test_a_source_that_fails_is_begun_again_more_and_more_slowly(
    world: World, running: Discovery, caplog: pytest.LogCaptureFixture
) -> None:
    local = LivingSink("local", crashes=[OSError("port taken"), RuntimeError("a bug"), Offline("no network")])
    start = anyio.current_time()
    running.use([world.wanted(local)])
    await anyio.sleep(RESTART_MAX_S)
    assert local.notes == ["begins"] * 4
    begun = [moment for moment, _ in local.log]
    assert begun[0] == start
    assert all(1 <= later - earlier <= 8 for earlier, later in pairwise(begun))
    assert caplog.text.count("Traceback") == 1, "only a bug is worth one"


async def test_a_sink_with_a_bug_does_not_end_the_node(world: World, running: Discovery) -> None:
    local = LivingSink("local", refuses=RuntimeError("a bug"))
    running.use([world.wanted(local, ALL)])
    (one,) = await running.publish(None)
    assert (one.ok, one.error) == (False, "internal_error")
    assert one.next_at_ms is not None
