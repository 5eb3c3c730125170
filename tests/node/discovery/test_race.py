"""Several sources searched for one endpoint at the same time."""

from __future__ import annotations

import anyio
import pytest

from kukuri_sidecar.errors import Offline
from kukuri_sidecar.node.discovery.race import Race
from node.discovery.fakes import PEER, Source

pytestmark = pytest.mark.anyio


async def test_finds_are_merged_as_they_come_and_failures_hurt_nobody(
    caplog: pytest.LogCaptureFixture,
) -> None:
    sources = [
        Source("slow", [(2, 1), (1, 2)]),
        Source("quick", [(1, 3)]),
        Source("down", end=Offline("no network")),
        Source("empty"),
        Source("buggy", end=RuntimeError("a bug")),
        Source("late", lasts_s=100),
    ]
    race = Race(PEER, sources)
    finds: list[tuple[float, str]] = []
    start = anyio.current_time()
    await race.run(lambda one: finds.append((anyio.current_time() - start, one.provenance)), timeout_s=10)
    assert finds == [(1, "quick"), (2, "slow"), (3, "slow")]
    assert race.latency_s == {"quick": 1, "slow": 2}
    assert race.errors == {
        "down": "offline",
        "empty": "no_addresses",
        "buggy": "internal_error",
        "late": "dial_timeout",
    }
    assert all(source.closed for source in sources)
    assert "buggy" in caplog.text


async def test_the_first_find_can_end_it() -> None:
    sources = [Source("slow", [(2, 1)]), Source("quick", [(1, 3)], lasts_s=50)]
    race = Race(PEER, sources)
    finds: list[str] = []
    start = anyio.current_time()
    await race.run(lambda one: finds.append(one.provenance), timeout_s=10, until_first=True)
    assert (finds, race.errors) == (["quick"], {})
    assert anyio.current_time() - start == 1
    assert all(source.closed for source in sources)
