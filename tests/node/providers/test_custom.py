"""The source ``provider`` among others: all finds are used, and one provider's failure affects no other."""

from __future__ import annotations

from contextlib import suppress

import anyio
import pytest

from kukuri_sidecar.errors import Offline, Refused
from kukuri_sidecar.events import ProviderRequestEvent
from kukuri_sidecar.node.discovery.provider import MAX_ADDRESSES, Discovered
from kukuri_sidecar.node.discovery.provider_source import ProviderSource
from kukuri_sidecar.node.discovery.race import Race
from kukuri_sidecar.node.providers.registry import PATIENCE_S, ProviderRegistry
from kukuri_sidecar.wire.addr import HostPort, PeerHint, SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import decode_ticket

pytestmark = pytest.mark.anyio

US, PEER = EndpointId(b"u" * 32), EndpointId(b"p" * 32)
HERE = SocketAddr("198.51.100.4", 4433)


def hint(*ports: int, relays: tuple[str, ...] = ()) -> PeerHint:
    return PeerHint(PEER, tuple(HostPort("192.168.1.7", port) for port in ports), relays)


class Directory:
    """Answers after ``pause_s``; None: never."""

    def __init__(
        self, registry: ProviderRegistry, name: str, pause_s: float | None, *items: PeerHint
    ) -> None:
        self.asked: list[ProviderRequestEvent] = []
        self._registry = registry
        self._pause_s = pause_s
        self._items = items
        self.failure: Refused | None = None
        registry.register(name, ["resolve", "publish"], self._ask)

    def _ask(self, asked: ProviderRequestEvent) -> bool:
        self.asked.append(asked)
        return True

    async def serve(self) -> None:
        if self._pause_s is not None:
            await anyio.sleep(self._pause_s)
            items = self._items if self.asked[0].kind == "resolve" else ()
            self._registry.respond(self.asked[0].request_id, items, failure=self.failure)


async def finds(
    registry: ProviderRegistry, *directories: Directory
) -> tuple[list[tuple[float, Discovered]], Race]:
    got: list[tuple[float, Discovered]] = []
    race = Race(PEER, [ProviderSource(registry, US)])
    start = anyio.current_time()
    async with anyio.create_task_group() as tasks:
        for directory in directories:
            tasks.start_soon(directory.serve)
        await race.run(lambda one: got.append((anyio.current_time() - start, one)), timeout_s=15)
    return got, race


async def test_what_one_knows_is_there_at_once_and_the_others_add_to_it() -> None:
    registry = ProviderRegistry()
    quick, slow = Directory(registry, "quick", 1, hint(1)), Directory(registry, "slow", 2, hint(2, 1))
    hangs = Directory(registry, "hangs", None)
    got, race = await finds(registry, quick, slow, hangs)
    assert [(at, [address.port for address in one.addresses]) for at, one in got] == [(1, [1]), (2, [1, 2])]
    assert {one.provenance for _, one in got} == {"provider"}
    assert race.latency_s == {"provider": 1}
    assert race.errors == {}


async def test_nobody_fills_the_room_of_the_others() -> None:
    registry = ProviderRegistry()
    greedy = Directory(registry, "greedy", 1, *(hint(port) for port in range(10, 60)))
    got, _ = await finds(registry, greedy, Directory(registry, "modest", 2, hint(1, 2)))
    ports = [address.port for address in got[-1][1].addresses]
    assert ports == [10, 1, 11, 2, 12, 13, 14, 15]
    assert len(ports) == MAX_ADDRESSES


@pytest.mark.parametrize(("pause_s", "kind"), [(None, "dial_timeout"), (1, "no_addresses")])
async def test_the_error_of_the_source(pause_s: float | None, kind: str) -> None:
    registry = ProviderRegistry()
    start = anyio.current_time()
    got, race = await finds(registry, Directory(registry, "a", pause_s))
    assert (got, race.errors) == ([], {"provider": kind})
    assert anyio.current_time() - start == (PATIENCE_S if pause_s is None else pause_s)


async def test_our_ticket_is_kept_by_whoever_can() -> None:
    registry = ProviderRegistry()
    keeps, fails = Directory(registry, "keeps", 1), Directory(registry, "fails", 0)
    fails.failure = Refused("the disk is full")
    async with anyio.create_task_group() as tasks:
        for directory in (keeps, fails):
            tasks.start_soon(directory.serve)
        assert await ProviderSource(registry, US).publish(EndpointData((HERE,))) == 1
    assert keeps.asked[0].endpoint_id == US.hex()
    assert decode_ticket(keeps.asked[0].ticket or "") == (US, (HERE,), ())


async def test_kept_by_nobody_is_no_success() -> None:
    registry = ProviderRegistry()
    with pytest.raises(Offline):
        await ProviderSource(registry, US).publish(EndpointData((HERE,)))
    fails = Directory(registry, "fails", 0)
    fails.failure = Refused("the disk is full")
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(fails.serve)
        with pytest.raises(Refused, match="full"):
            await ProviderSource(registry, US).publish(EndpointData((HERE,)))


async def test_the_end_of_the_race_ends_the_question() -> None:
    registry = ProviderRegistry()
    hangs = Directory(registry, "hangs", None)
    with suppress(TimeoutError), anyio.fail_after(1):
        await finds(registry, hangs)
    assert not registry.respond(hangs.asked[0].request_id, [hint(1)])
