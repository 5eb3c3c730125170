"""Choice of the home relay, on the virtual clock."""

from __future__ import annotations

from collections.abc import AsyncIterator
from random import Random
from types import SimpleNamespace

import anyio
import anyio.lowlevel
import pytest

from kukuri_sidecar.node.config.fields import Config, RelayConfig
from kukuri_sidecar.node.reachability.home_relay import MEASURE_S, PATIENCE_S, SPREAD_S, HomeRelay
from kukuri_sidecar.node.service import Signal

pytestmark = pytest.mark.anyio


class Relays:
    """Replaces `RelayPaths` for `HomeRelay`; the test sets which relays answer, and how fast."""

    def __init__(self) -> None:
        self.kept = ()
        self.latencies: dict[str, float] = {}
        self.asked: list[str] = []
        self.failures: dict[str, str] = {}
        self.failure = self.failures.get

    def link(self, url: str) -> None:
        self.asked.append(url)

    def latency_s(self, url: str) -> float | None:
        return self.latencies.get(url)


def among(urls):
    return Config(relay=RelayConfig(urls=urls))


class Home:
    def __init__(self) -> None:
        self.relays = Relays()
        self.moves: list[str | None] = []
        context = SimpleNamespace(config=among([]), check_addresses=lambda: self.moves.append(self.relay.url))
        self.told = []
        context.network_changed, context.rng = self.told.append, Random(0)
        self.relay = HomeRelay(context, SimpleNamespace(relays=self.relays, relay_changed=Signal()))

    async def answer(self, **latencies: float | None) -> None:
        """Set the latency of relays; None disconnects them."""
        for url, latency_s in latencies.items():
            self.relays.latencies.pop(url, None)
            if latency_s is not None:
                self.relays.latencies[url] = latency_s
        self.relay.tell()
        await anyio.lowlevel.checkpoint()


@pytest.fixture
async def home() -> AsyncIterator[Home]:
    home = Home()
    home.relay.configure(among(["near", "far", "dead"]))
    async with anyio.create_task_group() as tasks:
        await tasks.start(home.relay.run)
        yield home
        tasks.cancel_scope.cancel()


async def test_the_nearest_that_answers_soon_is_chosen(home: Home) -> None:
    await home.answer(far=0.2)
    await anyio.sleep(MEASURE_S / 2)
    assert home.moves == []
    await home.answer(near=0.01)
    await anyio.sleep(MEASURE_S)
    assert (home.moves, home.relays.kept) == (["near"], ("near",))


async def test_a_short_absence_changes_nothing_a_long_one_does(home: Home) -> None:
    await home.answer(near=0.01, far=0.2, dead=1)
    await anyio.sleep(0.1)
    await home.answer(near=None)
    await anyio.sleep(PATIENCE_S - 0.1)
    await home.answer(near=0.01)
    await anyio.sleep(PATIENCE_S)
    assert home.moves == ["near"]
    await home.answer(near=None)
    await anyio.sleep(PATIENCE_S + SPREAD_S + MEASURE_S + 0.1)
    assert home.moves == ["near", None, "far"]


async def test_another_choice_counts_at_once(home: Home) -> None:
    await home.answer(near=0.01, far=0.2, dead=1)
    await anyio.sleep(0.1)
    home.relay.configure(among(["far"]))
    await anyio.sleep(0.1)
    assert home.moves == ["near", None, "far"]
    home.relay.configure(among([]))
    await anyio.sleep(0.1)
    assert (home.moves[-1], home.relay.url) == (None, None)


async def test_in_another_network_the_home_must_prove_itself_again(home: Home) -> None:
    await home.answer(near=0.01, far=0.2, dead=1)
    await anyio.sleep(0.1)
    home.relays.latencies.clear()
    home.relay.reselect()
    await anyio.sleep(PATIENCE_S - 0.1)
    assert home.moves == ["near"]
    await anyio.sleep(0.2)
    assert home.moves == ["near", None]
    await home.answer(far=0.2)
    await anyio.sleep(MEASURE_S + 0.1)
    assert home.moves == ["near", None, "far"]


async def test_the_choice_is_open_until_every_relay_has_failed(home):
    home.relays.failures.update(near="refused", dead="refused")
    await home.answer()
    await anyio.sleep(3 * PATIENCE_S)
    assert (home.relay.is_choosing, home.told) == (True, [])
    home.relays.failures["far"] = "no answer in time"
    await home.answer()
    await home.relay.chosen()
    assert (home.relay.is_choosing, len(home.told)) == (False, 1)
    home.relay.reselect()
    assert home.relay.is_choosing, "another network is another chance"
    await anyio.sleep(PATIENCE_S - 0.1)
    assert home.relay.is_choosing
    await anyio.sleep(0.2)
    assert not home.relay.is_choosing
