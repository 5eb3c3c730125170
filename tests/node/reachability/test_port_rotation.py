"""Periodic change of the UDP port: its schedule, and that no peer is lost."""

from __future__ import annotations

from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.reachability.port_rotation import HOUR_S, SPREAD, PortRotation

pytestmark = pytest.mark.anyio


def every(hours: int) -> Config:
    return resolve({"host": {"net": {"port_hours": hours}}}).config


async def test_it_changes_when_nobody_can_foretell_and_goes_on_after_a_failure(rng: Random) -> None:
    changes = []

    async def change() -> None:
        changes.append(anyio.current_time())
        if len(changes) == 1:
            raise InvalidConfig("no port is free", field="net.bind_v4", index=None)

    rotation = PortRotation(every(0), rng, change)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(rotation.run)
        await anyio.sleep(100 * HOUR_S)
        assert not changes, "it is off"
        rotation.configure(every(24))
        start = anyio.current_time()
        await anyio.sleep(20 * 24 * HOUR_S)
        tasks.cancel_scope.cancel()
    gaps = [(b - a) / HOUR_S for a, b in zip([start, *changes], changes, strict=False)]
    assert all(24 * (1 - SPREAD) <= gap <= 24 * (1 + SPREAD) + 1 for gap in gaps)
    assert len({round(gap, 3) for gap in gaps}) > 10
