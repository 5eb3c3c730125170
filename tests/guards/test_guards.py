"""The fixtures of conftest.py work as other tests expect."""

from __future__ import annotations

import logging
import os
import socket
from random import Random

import anyio
import pytest
from trio.testing import MockClock

from guards.loopback_guard import NotLoopback, is_loopback
from kukuri_sidecar.net import hosts, proxies
from kukuri_sidecar.net.offline import GATE
from kukuri_sidecar.net.system_proxy import from_registry
from kukuri_sidecar.terminal.screen import console
from kukuri_sidecar.wire.addr import SocketAddr

UDP = (socket.AF_INET, socket.SOCK_DGRAM)


@pytest.mark.parametrize("host", ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1", "localhost", None])
def test_loopback_is_allowed(host: str | None) -> None:
    assert is_loopback(host)


@pytest.mark.parametrize("host", ["192.0.2.1", "0.0.0.0", "::", "fe80::1%lo", "peer.example", "", b"x"])
def test_everything_else_is_not(host: object) -> None:
    assert not is_loopback(host)


def test_sends_and_look_ups_beyond_the_loopback_are_refused_and_remembered(loopback_only: list[str]) -> None:
    with socket.socket(*UDP) as udp, pytest.raises(NotLoopback):
        udp.sendto(b"x", ("192.0.2.1", 9))
    with socket.socket(*UDP) as udp, pytest.raises(NotLoopback):
        udp.sendmsg([b"x"], [], 0, ("192.0.2.1", 9))
    with socket.socket() as tcp, pytest.raises(NotLoopback):
        tcp.connect_ex(("192.0.2.1", 9))
    with pytest.raises(NotLoopback):
        socket.getaddrinfo("peer.example", 9)
    assert len(loopback_only) == 4
    loopback_only.clear()  # otherwise this test itself fails


def test_the_loopback_itself_works() -> None:
    with socket.socket(*UDP) as receiver, socket.socket(*UDP) as sender:
        receiver.bind(("127.0.0.1", 0))
        sender.sendto(b"x", receiver.getsockname())
        assert receiver.recv(10) == b"x"


@pytest.mark.anyio
@pytest.mark.parametrize("turn", ["first", "second"])
async def test_a_test_does_not_inherit_what_the_program_set_for_the_process(turn: str) -> None:
    logger = logging.getLogger("kukuri_sidecar")
    with GATE.passing():
        assert (hosts._fallback, hosts._last_answers, proxies._system) == ([], {}, None)
    assert logger.level == logging.NOTSET
    assert "UNICODE_VERSION" not in os.environ

    await GATE.close()
    hosts.use_fallback([SocketAddr("127.0.0.1", 9)])
    hosts._ask_and_keep("localhost", socket.AF_UNSPEC)
    proxies.use_system_proxy(from_registry({"ProxyEnable": 1, "ProxyServer": "127.0.0.1:9"}))
    logger.setLevel(logging.DEBUG)
    console()


@pytest.mark.anyio
async def test_time_is_virtual(clock: MockClock) -> None:
    before = anyio.current_time()
    await anyio.sleep(3600)
    assert anyio.current_time() - before == pytest.approx(3600)
    assert clock.current_time() == anyio.current_time()


async def _interleaving() -> list[int]:
    order: list[int] = []

    async def note(number: int) -> None:
        for _ in range(4):
            await anyio.lowlevel.checkpoint()
            order.append(number)

    async with anyio.create_task_group() as tasks:
        for number in range(4):
            tasks.start_soon(note, number)
    return order


@pytest.mark.anyio
async def test_the_seed_decides_the_interleaving(monkeypatch: pytest.MonkeyPatch) -> None:
    async def with_seed(seed: int) -> list[int]:
        monkeypatch.setattr("trio._core._run._r", Random(seed))
        return await _interleaving()

    assert await with_seed(7) == await with_seed(7)
    assert len({tuple(await with_seed(seed)) for seed in range(8)}) > 1
