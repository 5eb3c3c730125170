"""The lab itself: delay, loss, cuts and address changes, measured with datagrams."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from select import select

import pytest

from lab.net import Host, Lab, lab, needs_lab

pytestmark = [pytest.mark.net, needs_lab]

DELAY_S = 0.02
ARRIVAL_S = 2.0  # longest wait for a datagram; every lost one costs this time


@pytest.fixture
def net() -> Iterator[Lab]:
    with lab(delay_s=DELAY_S) as net:
        yield net
    left = subprocess.run(["ip", "netns"], capture_output=True, text=True, check=True).stdout
    assert not [host for host in net.hosts if host.name in left.split()]


def arrives(source: Host, target: Host, address: str | None = None, *, is_v6: bool = False) -> float | None:
    """Send a datagram; return how long it took, None when it was lost."""
    with source.udp(is_v6=is_v6) as out, target.udp(is_v6=is_v6) as into:
        began = time.monotonic()
        out.sendto(b"x", (address or into.getsockname()[0], into.getsockname()[1]))
        return time.monotonic() - began if select([into], [], [], ARRIVAL_S)[0] else None


def test_delay_cuts_and_moves(net: Lab) -> None:
    a, b, c = net.host(), net.host(), net.host()
    took_s = arrives(a, b)
    assert took_s is not None
    assert took_s >= DELAY_S
    net.far(c, delay_s=DELAY_S)
    for way in [(a, c), (c, a)]:
        took_s = arrives(*way)
        assert took_s is not None
        assert took_s >= 2 * DELAY_S
    net.cut([a])
    assert arrives(a, b) is None
    assert arrives(b, c, is_v6=True) is not None
    net.heal()
    old, new = b.address, b.move()
    assert old != new
    assert arrives(a, b, old) is None
    assert arrives(a, b) is not None


def test_loss(net: Lab) -> None:
    """Four fifths of 200 datagrams arrive, within six standard deviations."""
    a, b = net.host(), net.host()
    net.link(delay_s=0, loss=0.2)
    with a.udp() as out, b.udp() as into:
        for _ in range(200):
            out.sendto(b"x", into.getsockname())
        came = 0
        while select([into], [], [], ARRIVAL_S)[0]:
            came += len(into.recv(9))
    assert 126 <= came <= 194


@pytest.mark.parametrize("is_up", [True, False])
def test_a_line_has_a_rate_and_an_mtu_in_each_direction(net, is_up):
    a, b = net.host(), net.host()
    net.line(a if is_up else b, bits_per_s=160_000, buffer_s=1, mtu_bytes=1_000)
    with a.udp() as out, b.udp() as into:
        into.settimeout(ARRIVAL_S)
        began = time.monotonic()
        for size in (973, 972, 971):  # the headers have 28 bytes
            out.sendto(bytes(size), into.getsockname())
        assert [len(into.recv(2_000)) for _ in range(2)] == [972, 971]
        assert time.monotonic() - began >= 0.1


def reply(net: Lab, inner: Host, outer: Host, other: Host) -> tuple[int | None, int | None, bool, bool]:
    """Send from behind a router to two hosts; return the ports they see, and which of them can answer."""
    with (
        inner.udp() as ours,
        outer.udp(5000) as first,
        outer.udp(5001) as neighbour,
        other.udp(5000) as second,
    ):
        ports: list[int] = []
        for one in (first, second):
            ours.sendto(b"x", one.getsockname())
            assert select([one], [], [], ARRIVAL_S)[0]
            _, (host, port) = one.recvfrom(9)
            assert host == inner.public
            ports.append(port)
        answers = []
        for one in (first, neighbour):
            one.sendto(b"y", (inner.public, ports[0]))
            answers.append(bool(select([ours], [], [], ARRIVAL_S)[0]) and ours.recv(9) == b"y")
        return ports[0], ports[1], answers[0], answers[1]


@pytest.mark.long
@pytest.mark.parametrize(
    ("nat", "has_one_port", "lets_others_in"),
    [("home", True, False), ("symmetric", False, False), ("cone", True, True)],
)
def test_routers_translate_as_their_kind_does(
    net: Lab, nat: str, has_one_port: bool, lets_others_in: bool
) -> None:
    one, two, behind = net.host(), net.host(), net.host(nat=nat)
    assert arrives(one, behind, behind.public) is None
    first, second, answer, stranger = reply(net, behind, one, two)
    assert (first == second, answer, stranger) == (has_one_port, True, lets_others_in)
