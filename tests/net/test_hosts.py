from __future__ import annotations

import socket
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any
from unittest.mock import patch

import anyio
import pytest

from kukuri_sidecar.net import hosts
from kukuri_sidecar.net.hosts import MAX_ADDRESSES_PER_NAME, RESOLVE_TIMEOUT_S, resolve_host
from kukuri_sidecar.wire.addr import HostPort, SocketAddr

pytestmark = pytest.mark.anyio

Answer = Callable[..., Awaitable[list[Any]]]


@pytest.fixture
def anyio_backend(virtual_backend: tuple[str, dict[str, object]]) -> tuple[str, dict[str, object]]:
    return virtual_backend


@pytest.fixture
def resolver(monkeypatch: pytest.MonkeyPatch) -> Callable[[Answer], None]:
    """Replace the system's resolver."""
    return lambda answer: monkeypatch.setattr(hosts, "_getaddrinfo", answer)


def _answering(*addresses: str, after_s: float = 0.1) -> Answer:
    async def answer(*_: object) -> list[str]:
        await anyio.sleep(after_s)
        return list(addresses)

    return answer


def _failing(error: Exception) -> Answer:
    async def answer(*_: object, **__: object) -> list[Any]:
        raise error

    return answer


async def test_a_name_gives_its_addresses_in_the_resolvers_order(resolver: Callable[[Answer], None]) -> None:
    resolver(_answering("2001:db8::1", "192.0.2.1", "2001:db8::1", "192.0.2.1"))  # once for each socket type
    assert await resolve_host(HostPort("peer.example", 5)) == (
        SocketAddr("2001:db8::1", 5),
        SocketAddr("192.0.2.1", 5),
    )


@pytest.mark.parametrize("literal", ["192.0.2.1", "2001:db8::1", "::1"])
async def test_a_literal_asks_nobody(resolver: Callable[[Answer], None], literal: str) -> None:
    resolver(_failing(AssertionError("asked")))
    assert await resolve_host(HostPort(literal, 5)) == (SocketAddr(literal, 5),)


@pytest.mark.parametrize("text", ["2001:DB8:0:0::1", "2001:db8::0001"])
async def test_a_literal_becomes_canonical(text: str) -> None:
    assert await resolve_host(HostPort(text, 5)) == (SocketAddr("2001:db8::1", 5),)


@pytest.mark.parametrize(
    "error",
    [
        socket.gaierror(socket.EAI_NONAME, "Name or service not known"),
        socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution"),
        TimeoutError(),
        OSError(24, "Too many open files"),
        UnicodeError("label too long"),
        ValueError("embedded null character"),
    ],
    ids=repr,
)
async def test_a_name_that_does_not_resolve_has_no_addresses(
    resolver: Callable[[Answer], None], error: Exception
) -> None:
    resolver(_failing(error))
    assert await resolve_host(HostPort("peer.example", 5)) == ()


async def test_a_resolver_that_never_answers_is_given_up(resolver: Callable[[Answer], None]) -> None:
    async def never(*_: object, **__: object) -> list[Any]:
        await anyio.sleep_forever()
        raise AssertionError

    resolver(never)
    start = anyio.current_time()
    assert await resolve_host(HostPort("peer.example", 5)) == ()
    assert anyio.current_time() - start == pytest.approx(RESOLVE_TIMEOUT_S)


@pytest.mark.parametrize(
    "count", [MAX_ADDRESSES_PER_NAME - 1, MAX_ADDRESSES_PER_NAME, MAX_ADDRESSES_PER_NAME + 1]
)
async def test_a_name_has_a_most_of_addresses(resolver: Callable[[Answer], None], count: int) -> None:
    """A DNS zone may contain thousands, and each of them would be dialled."""
    addresses = [f"192.0.2.{number}" for number in range(1, count + 1)]
    resolver(_answering(*addresses))
    found = await resolve_host(HostPort("peer.example", 5))
    assert [address.host for address in found] == addresses[:MAX_ADDRESSES_PER_NAME]


async def test_an_address_that_needs_a_scope_is_left_out(resolver: Callable[[Answer], None]) -> None:
    resolver(_answering("fe80::1%2", "fe80::1", "192.0.2.1"))
    assert await resolve_host(HostPort("printer.local", 5)) == (SocketAddr("192.0.2.1", 5),)


async def test_cancelling_is_not_swallowed(resolver: Callable[[Answer], None]) -> None:
    resolver(_answering("192.0.2.1"))
    with anyio.move_on_after(0.05) as scope:
        await resolve_host(HostPort("peer.example", 5))
    assert scope.cancelled_caught


class TestWithTheSystemsResolver:
    @pytest.fixture
    def anyio_backend(self) -> str:
        return "asyncio"

    @pytest.mark.parametrize("more", [-1, 0, 1])
    async def test_only_so_many_threads_wait(self, monkeypatch: pytest.MonkeyPatch, more: int) -> None:
        answered = threading.Event()
        monkeypatch.setattr(hosts, "_ask_and_keep", lambda *_: answered.wait(60))
        async with anyio.create_task_group() as tasks:
            for number in range(hosts.MAX_AWAITED_LOOKUPS + more):
                tasks.start_soon(hosts._getaddrinfo, f"n{number}.example", socket.AF_UNSPEC)
            await anyio.wait_all_tasks_blocked()
            queued = hosts._lookups.get().places.statistics().tasks_waiting
            await anyio.to_thread.run_sync(answered.set)  # Other work still gets a thread.
        assert queued == max(more, 0)

    async def test_abandoned_look_ups_of_a_name_take_one_place(self, monkeypatch: pytest.MonkeyPatch) -> None:
        answered, asked, found = threading.Event(), [], []

        def system(name: str, *_: object) -> list[Any]:
            asked.append(name)
            if name == "silent.example":
                answered.wait(60)
            return [(0, 0, 0, "", (f"192.0.2.{asked.count(name)}", 0))]

        async def ask() -> None:
            found.append(await hosts._getaddrinfo("silent.example", socket.AF_UNSPEC))

        monkeypatch.setattr(socket, "getaddrinfo", system)
        try:
            async with anyio.create_task_group() as tasks:
                for _ in range(hosts.MAX_AWAITED_LOOKUPS + 1):
                    tasks.start_soon(ask)
                await anyio.wait_all_tasks_blocked()
                tasks.cancel_scope.cancel()
            assert await _ips("other.example") == ["192.0.2.1"]
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(ask)
                tasks.start_soon(ask)
                await anyio.wait_all_tasks_blocked()
                answered.set()
        finally:
            answered.set()
        assert found == [["192.0.2.1"]] * 2, "later callers get the answer of the abandoned look-up"
        assert await _ips("silent.example") == ["192.0.2.2"], "a finished look-up is not used again"
        assert hosts._lookups.get().places.borrowed_tokens == 0

    async def test_all_who_wait_get_the_failure(self, monkeypatch: pytest.MonkeyPatch) -> None:
        answered, asked = threading.Event(), []

        def system(name: str, *_: object) -> list[Any]:
            asked.append(name)
            answered.wait(60)
            raise socket.gaierror(socket.EAI_AGAIN, "silence")

        async def ask() -> None:
            with pytest.raises(socket.gaierror, match="silence"):
                await hosts._getaddrinfo("silent.example", socket.AF_UNSPEC)

        monkeypatch.setattr(socket, "getaddrinfo", system)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(ask)
            tasks.start_soon(ask)
            await anyio.wait_all_tasks_blocked()
            answered.set()
        assert asked == ["silent.example"]

    async def test_localhost_is_here(self) -> None:
        found = await resolve_host(HostPort("localhost", 5))
        assert found
        assert set(found) <= {SocketAddr("127.0.0.1", 5), SocketAddr("::1", 5)}


async def test_mapped_addresses_are_ipv4(resolver: Callable[[Answer], None]) -> None:
    resolver(_answering("::ffff:192.0.2.1", "192.0.2.1"))
    for host in ("peer.example", "::ffff:192.0.2.1"):
        assert await resolve_host(HostPort(host, 5)) == (SocketAddr("192.0.2.1", 5),)


async def _ips(name: str = "peer.example") -> list[str]:
    return [address.host for address in await resolve_host(HostPort(name, 5))]


def _thread_gets(name: str, ip: str | None) -> None:
    """End a lookup for which nobody waits any more; without ``ip`` it fails."""
    outcome = [(0, 0, 0, "", (ip, 0))] if ip else socket.gaierror(socket.EAI_NONAME, "")
    with patch("socket.getaddrinfo", side_effect=[outcome]), suppress(socket.gaierror):
        hosts._ask_and_keep(name, socket.AF_UNSPEC)


@pytest.mark.parametrize("after_s", [3.5, 5.1, RESOLVE_TIMEOUT_S - 0.1])
async def test_a_slow_answer_counts(resolver: Callable[[Answer], None], after_s: float) -> None:
    resolver(_answering("192.0.2.1", after_s=after_s))
    assert await _ips() == ["192.0.2.1"]


async def test_ipv4_does_not_wait_for_ipv6(resolver: Callable[[Answer], None]) -> None:
    resolver(lambda _, family: _answering("192.0.2.1", after_s=0 if family == socket.AF_INET else 15)())
    assert await _ips() == ["192.0.2.1"]


@pytest.mark.parametrize(("after_s", "ip"), [(2.9, "192.0.2.1"), (3.5, "192.0.2.2")])
async def test_the_fallback_stands_in_for_a_silent_resolver(
    resolver: Callable[[Answer], None], monkeypatch: pytest.MonkeyPatch, after_s: float, ip: str
) -> None:
    resolver(_answering("192.0.2.1", after_s=after_s))
    monkeypatch.setattr(hosts, "_ask_fallback", _answering("192.0.2.2"))
    assert await _ips() == [ip]


async def test_a_late_answer_serves_only_while_the_resolver_is_slow(
    resolver: Callable[[Answer], None],
) -> None:
    _thread_gets("peer.example", "192.0.2.1")
    resolver(_answering("192.0.2.2"))
    assert await _ips() == ["192.0.2.2"]
    resolver(_answering(after_s=20))
    assert await _ips() == ["192.0.2.1"]
    _thread_gets("peer.example", None)
    assert await _ips() == []


@pytest.mark.parametrize("more", [-1, 0, 1])
async def test_the_oldest_answer_is_forgotten(resolver: Callable[[Answer], None], more: int) -> None:
    for number in range(hosts.MAX_KEPT_NAMES + more):
        _thread_gets(f"n{number}.example", "192.0.2.1")
    resolver(_answering(after_s=20))
    assert bool(await _ips("n0.example")) is (more <= 0)
