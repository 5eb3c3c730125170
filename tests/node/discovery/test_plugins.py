"""Plugins in event loops of their own, with real threads, including badly behaved ones."""

from __future__ import annotations

import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import anyio
import pytest
from anyio.lowlevel import checkpoint

from kukuri_sidecar.node.discovery import plugins
from kukuri_sidecar.node.discovery.plugins import Plugin
from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.node.discovery.provider_source import ProviderSource
from kukuri_sidecar.node.providers.registry import MAX_ANSWERS, ProviderAnswer, ProviderRegistry
from kukuri_sidecar.wire.addr import HostPort, PeerHint, SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId

pytestmark = pytest.mark.anyio

US, PEER = EndpointId(b"u" * 32), EndpointId(b"p" * 32)
HERE = SocketAddr("198.51.100.4", 4433)


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


Factory = Callable[[EndpointId], Any]


@dataclass
class Entry:
    factory: Factory
    name: str = "ours"

    def load(self) -> Any:
        return self.factory


class Good:
    """Keeps an object that belongs to one event loop, as HTTP clients do."""

    name = "good"

    def __init__(self) -> None:
        self.lock = anyio.Lock()
        self.kept: list[EndpointData] = []

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        async with self.lock:
            yield Discovered(endpoint_id, (HERE,), (), "whatever it says")
            await checkpoint()
            yield Discovered(endpoint_id, (HERE, SocketAddr("::1", 1)), ("https://r.example/", "r"), "")

    async def publish(self, data: EndpointData) -> int:
        self.kept.append(data)
        return 1


@asynccontextmanager
async def plugin(factory: Factory) -> AsyncIterator[ProviderRegistry]:
    registry = ProviderRegistry()
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(Plugin(Entry(factory), registry, US).run)
        with anyio.fail_after(10):
            await registry.changed.next()
        yield registry
        tasks.cancel_scope.cancel()


async def answers(registry: ProviderRegistry, **options: float) -> list[ProviderAnswer]:
    return [one async for one in registry.ask("resolve", PEER, **options)]


async def test_a_plugin_finds_and_keeps() -> None:
    good = Good()
    async with plugin(lambda _: good) as registry:
        for _ in range(2):
            assert await answers(registry) == [
                ProviderAnswer("python:ours", (PeerHint(PEER, (HostPort(*HERE),)),), is_last=False),
                ProviderAnswer(
                    "python:ours",
                    (PeerHint(PEER, (HostPort(*HERE), HostPort("::1", 1)), ("https://r.example/",)),),
                    is_last=False,
                ),
                ProviderAnswer("python:ours"),
            ]
        assert await ProviderSource(registry, US).publish(EndpointData((HERE,))) == 1
        assert await ProviderSource(registry, US).publish(EndpointData()) == 1
        assert good.kept == [EndpointData((HERE,)), EndpointData()]


class Plain:
    def __init__(self, own_id: EndpointId) -> None:
        assert own_id == US


class Crashes(Plain):
    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        raise RuntimeError("a bug of theirs")
        yield


class Junk(Plain):
    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Any]:
        yield {"address": "1.2.3.4:5"}


class BadPort(Plain):
    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Any]:
        yield Discovered(endpoint_id, (SocketAddr("1.2.3.4", 70_000),), (), "")


class Endless(Plain):
    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        while True:
            yield Discovered(endpoint_id, (HERE,), (), "")


class NoIterator(Plain):
    def resolve(self, endpoint_id: EndpointId) -> None:
        return None


@pytest.mark.parametrize("factory", [Crashes, Junk, BadPort, NoIterator])
async def test_a_bug_costs_one_answer_and_stands_in_the_log(
    factory: Factory, caplog: pytest.LogCaptureFixture
) -> None:
    async with plugin(factory) as registry:
        for _ in range(2):
            (answer,) = await answers(registry)
            assert answer.failure is not None
            assert answer.failure.kind == "internal_error"
    assert "python:ours failed" in caplog.text


async def test_a_plugin_that_never_ends_is_cut_off() -> None:
    async with plugin(Endless) as registry:
        for _ in range(2):
            got = await answers(registry)
            assert len(got) == MAX_ANSWERS + 1
            assert got[-1].failure is not None
            assert got[-1].failure.kind == "limit_reached"


def not_there(_: EndpointId) -> None:
    raise ImportError("no module named requests")


@pytest.mark.parametrize("factory", [not_there, Plain])
async def test_a_plugin_that_cannot_be_loaded_is_tried_again(factory, caplog, monkeypatch):
    monkeypatch.setattr(plugins, "RESTART_MIN_S", 0.01)
    factories = [lambda _: Good(), factory]
    async with plugin(lambda own_id: factories.pop()(own_id)) as registry:
        assert registry.names("resolve") == ("python:ours",)
    assert "python:ours cannot be used" in caplog.text


@pytest.fixture
def blocked() -> Iterator[threading.Event]:
    """An event on which a plugin blocks; set at the end, so that its thread does not outlive the tests."""
    event = threading.Event()
    yield event
    event.set()


@pytest.mark.alone
@pytest.mark.long
async def test_a_plugin_that_blocks_its_thread_is_late_and_asked_no_more(
    blocked: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Blocks(Plain):
        async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
            blocked.wait()
            yield Discovered(endpoint_id, (), (), "")

    monkeypatch.setattr(plugins, "MAX_UNHEARD", 2)
    async with plugin(Blocks) as registry:
        ends = [(await answers(registry, patience_s=1))[-1].failure for _ in range(4)]
        assert [end and end.kind for end in ends] == ["dial_timeout"] * 3 + ["offline"]
        blocked.set()
        with anyio.fail_after(20):
            while (await answers(registry))[-1].failure:  # noqa: ASYNC110 - their thread goes on unheard
                await anyio.sleep(0.01)
