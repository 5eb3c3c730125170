"""A sidecar of the last release beside one of ours."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest

from e2e.hosts import peer_info, until
from peers import released
from peers.sidecar import Sidecar, node

both_ways = pytest.mark.parametrize("first", ["ours", "released"])


@asynccontextmanager
async def pair(first: str, **options: Any) -> AsyncIterator[tuple[Sidecar, Sidecar]]:
    """Yield both, the one named first. At the end, neither may hold a fault against the other."""
    async with released.node(**options) as old, node(**options) as ours:
        yield (ours, old) if first == "ours" else (old, ours)
        for one, other in ((old, ours), (ours, old)):
            assert (await peer_info(one, other.endpoint_id))["faults"] == {}


async def tells(host: Sidecar, topic: str, **wanted: object) -> None:
    """Wait until `group.members` has these fields."""

    async def is_so() -> bool:
        return wanted.items() <= (await host.call("group.members", topic_id=topic)).items()

    await until(is_so, f"a group with {wanted}")
