"""The queue between a lookup and its reader: an overflow drops old finds, but never the end of a lookup."""

from __future__ import annotations

import anyio
import pytest

from kukuri_sidecar.node.dht.findings import MAX_FINDS_WAITING, Findings
from kukuri_sidecar.proto.dht.events import Ending, LookupFinished, LookupId, LookupReport, PeersFound
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import Target

pytestmark = pytest.mark.anyio

V4, V6 = LookupId(1), LookupId(2)


def find(number: int) -> PeersFound:
    return PeersFound(V4, (SocketAddr("192.0.2.1", number),), SocketAddr("192.0.2.9", 1))


def end(lookup: LookupId = V4) -> LookupFinished:
    return LookupFinished(lookup, LookupReport(Target(bytes(20)), Ending.COMPLETE, 8, 8, 0.5, None, None, ()))


@pytest.mark.parametrize("over", [-1, 0, 1, MAX_FINDS_WAITING])
async def test_a_slow_reader_loses_the_oldest_and_gets_every_end(over: int) -> None:
    """Regression: with 256 finds waiting, the end was lost and the reader waited for ever."""
    findings = Findings(2)
    count = MAX_FINDS_WAITING + over
    findings.add(end(V6))
    for number in range(count):
        findings.add(find(number))
    findings.add(end(V4))
    with anyio.fail_after(1):
        found = [finding async for finding in findings]
    assert found == [*(find(number) for number in range(max(0, over), count)), end(V6), end(V4)]


async def test_a_reader_that_waits_gets_each_at_once_and_then_the_end() -> None:
    findings, found = Findings(1), []

    async def read() -> None:
        found.extend([finding async for finding in findings])
        found.append("over")

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(read)
        for finding in (find(1), find(2), end()):
            await anyio.wait_all_tasks_blocked()
            findings.add(finding)
    assert found == [find(1), find(2), end(), "over"]


async def test_without_a_look_up_it_is_over_at_once() -> None:
    assert [finding async for finding in Findings(0)] == []
