"""Multicast groups on the loopback link.

Nothing leaves the machine, although the guard cannot verify that.
"""

from __future__ import annotations

import errno
import os
import secrets
import socket
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import anyio
import pytest

from kukuri_sidecar.net import multicast as module
from kukuri_sidecar.net.interfaces import Link, links
from kukuri_sidecar.net.multicast import GROUPS, MAX_LINKS, PORT, Multicast

pytestmark = [pytest.mark.anyio, pytest.mark.net]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


def loopback() -> Link:
    link = next(link for link in links() if link.reaches("127.0.0.1"))
    return Link(link.name, link.index, tuple(one for one in link.addresses if one.version == 4))


class Listener:
    def __init__(self) -> None:
        self.heard: dict[bytes, str] = {}
        self.news = anyio.Event()

    def __call__(self, data: bytes, sender: str) -> None:
        self.heard[data] = sender
        self.news.set()
        self.news = anyio.Event()

    async def hears(self, data: bytes) -> str:
        with anyio.fail_after(10):
            while data not in self.heard:
                await self.news.wait()
        return self.heard[data]


@asynccontextmanager
async def on_loopback() -> AsyncIterator[tuple[Multicast, Listener]]:
    listener = Listener()
    multicast = Multicast(listener)
    try:
        async with anyio.create_task_group() as tasks:
            await tasks.start(multicast.run)
            assert multicast.follow([loopback()])
            yield multicast, listener
            tasks.cancel_scope.cancel()
    finally:
        multicast.close()


@pytest.mark.skipif(sys.platform != "linux", reason="what goes to one machine goes to any socket there")
async def test_everybody_on_the_link_hears_it_ourselves_and_other_responders_included() -> None:
    word = secrets.token_bytes(16)
    other = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)  # as avahi binds its own
    other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    other.bind(("", PORT))
    with other:
        async with on_loopback() as (a, heard_by_a), on_loopback() as (_, heard_by_b):
            assert a.send(word, is_ipv6=None) == 1
            assert await heard_by_b.hears(word) == "127.0.0.1"
            assert await heard_by_a.hears(word) == "127.0.0.1"
            answer = secrets.token_bytes(16)  # a unicast answer for the other program, which must receive it
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
                stranger.sendto(answer, ("127.0.0.1", PORT))
            other.settimeout(10)
            while other.recv(9_000) != answer:
                pass  # multicast datagrams


async def test_where_no_group_can_be_bound_it_works_all_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    """On macOS and Windows a socket bound to a group cannot send to it, or cannot be bound at all."""
    monkeypatch.setattr(module, "_binds_group", False)
    word = secrets.token_bytes(16)
    async with on_loopback() as (a, heard_by_a), on_loopback() as (_, heard_by_b):
        (udp,) = a._sockets
        assert udp._socket.getsockname() == ("0.0.0.0", PORT)
        assert a.send(word, is_ipv6=None) == 1
        assert await heard_by_b.hears(word) == await heard_by_a.hears(word) == "127.0.0.1"


async def test_macos_without_its_permission_is_told_from_a_broken_link(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Without the permission macOS refuses every datagram to the local network with "no route to host"."""

    class Refused:
        def __init__(self, code: int) -> None:
            self.code = code

        def sendto(self, *_: object) -> None:
            raise OSError(self.code, os.strerror(self.code))

    async with on_loopback() as (a, _):
        (udp,) = a._sockets
        with monkeypatch.context() as patch:
            patch.setattr(sys, "platform", "darwin")
            for code, is_forbidden in ((errno.ENETDOWN, False), (errno.EHOSTUNREACH, True)):
                patch.setattr(udp, "_socket", Refused(code))
                assert a.send(b"x", is_ipv6=None) == 0
                assert a.is_forbidden is is_forbidden
            patch.setattr(sys, "platform", "linux")
            assert not a.is_forbidden
        assert a.send(b"x", is_ipv6=None) == 1
        monkeypatch.setattr(sys, "platform", "darwin")
        assert not a.is_forbidden, "the user has allowed it"
        monkeypatch.undo()


async def test_a_link_that_is_gone_is_left_and_one_that_comes_is_joined() -> None:
    async with on_loopback() as (a, heard_by_a), on_loopback() as (b, _):
        assert not a.follow([loopback()])
        a.follow([])
        assert a.links == ()
        assert a.send(b"nobody", is_ipv6=None) == 0
        unheard, heard = secrets.token_bytes(16), secrets.token_bytes(16)
        b.send(unheard, is_ipv6=False)
        assert a.follow([loopback()])
        b.send(heard, is_ipv6=False)
        await heard_by_a.hears(heard)
        assert unheard not in heard_by_a.heard


async def test_a_link_that_cannot_is_told_and_harms_no_other() -> None:
    async with on_loopback() as (multicast, _):
        absent = Link("gone0", 4_000_000, loopback().addresses)
        v6 = next(link for link in links() if link.reaches("127.0.0.1"))
        broken = Link(absent.name, absent.index, tuple(one for one in v6.addresses if one.version == 6))
        if broken.addresses:
            multicast.follow([loopback(), broken])
            assert multicast.last_error is not None
        assert multicast.links == (loopback(),)


@pytest.mark.parametrize("count", [MAX_LINKS - 1, MAX_LINKS, MAX_LINKS + 1])
async def test_a_host_of_many_containers_is_on_so_many_links(count: int) -> None:
    async with on_loopback() as (multicast, _):
        multicast.follow([Link(f"l{n}", loopback().index, loopback().addresses) for n in range(count)])
        assert len(multicast.links) == min(count, MAX_LINKS)
    assert set(GROUPS.values()) == {"224.0.0.251", "ff02::fb"}
