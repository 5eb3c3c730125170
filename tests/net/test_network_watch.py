from __future__ import annotations

import sys

import anyio
import pytest
from trio.testing import MockClock

from kukuri_sidecar.net import network_watch
from kukuri_sidecar.net.network_watch import POLL_S, SLEPT_S, TICK_S, DefaultRoutes, SystemChange, watch

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend(virtual_backend: tuple[str, dict[str, object]]) -> tuple[str, dict[str, object]]:
    """Virtual time; the tests need no socket."""
    return virtual_backend


# Recorded on Linux 6.18 while `ip` made these changes in a namespace; interface 3 is eth.
DUMPED_ROUTE = (
    "3400000018000200010000008749000002000000fe0300010000000008000f00fe000000080005000a00000108000400"
)
END_OF_DUMP = "1400000003000200010000008749000000000000"
ADDRESS_ADDED = (
    "4c00000014000000b67a236b5f4a00000218810003000000080001000a000003080002000a0000030800030065746800"
    "080008008100000014000600ffffffffffffffff74a7000074a70000"
)
ITS_LOCAL_ROUTE = (
    "3c00000018000006000000000000000002200000ff02fe020000000008000f00ff000000080001000a00000308000700"
    "0a0000020800040003000000"
)
ROUTE_REPLACED = (  # default via 10.0.0.254
    "3400000018000001b67a236b634a000002000000fe0300010000000008000f00fe000000080005000a0000fe0800040003000000"
)
OTHER_ROUTE = (  # 10.9.0.0/16 via 10.0.0.1
    "3c00000018000006b77a236b674a000002100000fe0300010000000008000f00fe000000080001000a09000008000500"
    "0a0000010800040003000000"
)
ROUTE_DELETED = (
    "3400000019000000b77a236bb44a000002000000fe0300010000000008000f00fe000000080005000a0000fe0800040003000000"
)


def said(routes: DefaultRoutes, *messages: str) -> set[SystemChange]:
    return routes.read(b"".join(map(bytes.fromhex, messages)))


@pytest.mark.skipif(sys.byteorder != "little", reason="recorded on a little-endian machine")
def test_what_the_kernel_says() -> None:
    routes = DefaultRoutes()
    assert said(routes, DUMPED_ROUTE + "03000000", END_OF_DUMP) == set()  # existing routes are no change
    assert said(routes, ADDRESS_ADDED, ITS_LOCAL_ROUTE) == {SystemChange.ADDRESSES}
    assert said(routes, OTHER_ROUTE) == set()
    assert said(routes, ROUTE_REPLACED) == {SystemChange.ROUTE}
    assert said(routes, ROUTE_REPLACED) == set()  # a repeated router advertisement
    assert said(routes, ROUTE_DELETED) == {SystemChange.ROUTE}
    assert said(routes, ROUTE_DELETED) == set()


def test_cut_messages_are_no_trouble() -> None:
    whole = bytes.fromhex(ROUTE_REPLACED)
    for end in range(len(whole)):
        DefaultRoutes().read(whole[:end])
        DefaultRoutes().read(bytes(end))


class Machine:
    """A machine without change notifications; its wall clock continues during sleep."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.slept_s = self.cpu_s = 0.0
        self.changes: list[SystemChange] = []
        self.gateway = ("192.168.0.1", "192.168.0.7")
        monkeypatch.setattr(network_watch, "_open_netlink", lambda: None)
        monkeypatch.setattr(network_watch, "find_gateway", lambda: self.gateway)
        monkeypatch.setattr(network_watch, "cpu_ms", lambda: round(1000 * self.cpu_s))

    def wall_ms(self) -> int:
        return round(1000 * (anyio.current_time() + self.slept_s))


@pytest.mark.parametrize(
    ("slept_s", "expected"),
    [
        (SLEPT_S - 0.1, []),
        (SLEPT_S, [SystemChange.SLEPT]),
        (8 * 3600, [SystemChange.SLEPT]),
        (0.1 - SLEPT_S, []),
        (-3 * 86_400, [SystemChange.SLEPT]),  # the clock was set back
    ],
)
async def test_a_long_sleep_or_a_jump_of_the_clock_is_noticed(
    monkeypatch: pytest.MonkeyPatch, slept_s: float, expected: list[SystemChange]
) -> None:
    machine = Machine(monkeypatch)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(watch, machine.changes.append, machine.wall_ms)
        await anyio.sleep(POLL_S + TICK_S / 2)
        machine.slept_s += slept_s
        await anyio.sleep(POLL_S)
        tasks.cancel_scope.cancel()
    assert machine.changes == [SystemChange.ADDRESSES, *expected, SystemChange.ADDRESSES]


@pytest.mark.parametrize(
    ("late_s", "cpu_s", "set_s", "is_sleep"),
    [
        pytest.param(60, 60, 0, False, id="busy"),
        pytest.param(15, 8, 0, False, id="busy on half a core"),
        pytest.param(60, 120, 0, False, id="busy in two threads"),
        pytest.param(SLEPT_S + TICK_S, TICK_S, 0, True, id="asleep"),
        pytest.param(60 + SLEPT_S, 60, 0, True, id="busy, and asleep"),
        pytest.param(60, 60, SLEPT_S, True, id="busy, and asleep with only the wall clock running"),
        pytest.param(60, 60, -SLEPT_S - TICK_S, True, id="busy, and the clock was set back"),
    ],
)
async def test_a_slow_pass_of_the_loop_is_no_sleep(
    monkeypatch: pytest.MonkeyPatch,
    clock: MockClock,
    late_s: float,
    cpu_s: float,
    set_s: float,
    *,
    is_sleep: bool,
) -> None:
    machine = Machine(monkeypatch)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(watch, machine.changes.append, machine.wall_ms)
        await anyio.sleep(1.5 * TICK_S)
        machine.cpu_s, machine.slept_s = cpu_s, set_s
        clock.jump(late_s)
        await anyio.sleep(3 * TICK_S)
        tasks.cancel_scope.cancel()
    assert machine.changes.count(SystemChange.SLEPT) == is_sleep


async def test_another_router_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Many home networks use the same addresses, so only the router tells them apart."""
    machine = Machine(monkeypatch)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(watch, machine.changes.append, machine.wall_ms)
        await anyio.sleep(POLL_S + 1)
        machine.gateway = ("192.168.0.254", "192.168.0.7")
        await anyio.sleep(2 * POLL_S)
        tasks.cancel_scope.cancel()
    assert machine.changes == [SystemChange.ADDRESSES, SystemChange.ROUTE, SystemChange.ADDRESSES]
