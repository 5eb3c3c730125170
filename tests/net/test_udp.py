"""One socket: batches, full buffers, network errors, both address families."""

from __future__ import annotations

import errno
import os
import socket
import sys

import anyio
import pytest

from kukuri_sidecar.net import udp as module
from kukuri_sidecar.net.udp import ANY_V6, BATCH, MAX_SEGMENTS, UdpCounters, UdpSocket, UdpSockets, _runs
from kukuri_sidecar.wire.addr import SocketAddr

V4, V6 = SocketAddr("127.0.0.1", 0), SocketAddr("::1", 0)

pytestmark = pytest.mark.anyio
linux_only = pytest.mark.skipif(sys.platform != "linux", reason="other kernels neither cut nor join")


class Refusing:
    """A socket whose calls fail with one error."""

    def __init__(self, error: OSError) -> None:
        self.error = error
        self.calls = 0

    def sendto(self, data: bytes, address: object) -> int:
        raise self.error

    def recvfrom(self, *_: int) -> tuple[bytes, object]:
        self.calls += 1
        raise self.error

    recvmsg = recvfrom

    def close(self) -> None: ...


@pytest.fixture
def counters() -> UdpCounters:
    return UdpCounters()


@pytest.mark.parametrize("bind", [V4, V6])
async def test_batches_arrive_in_order_and_are_bounded(bind: SocketAddr, counters: UdpCounters) -> None:
    one, two = UdpSocket(bind, counters), UdpSocket(bind, counters)
    batches: list[list] = []
    async with anyio.create_task_group() as group:
        await group.start(two.run, batches.append)
        for n in range(3 * BATCH):
            assert one.send(n.to_bytes(2, "big"), two.address) == 0
        with anyio.fail_after(5):
            while sum(map(len, batches)) < 3 * BATCH:  # noqa: ASYNC110  a plain callback
                await anyio.sleep(0.001)
        group.cancel_scope.cancel()
    one.close(), two.close()
    assert [int.from_bytes(data, "big") for batch in batches for data, _ in batch] == list(range(3 * BATCH))
    assert {len(batch) <= BATCH for batch in batches} == {True}
    assert batches[0][0][1] == one.address
    assert (counters.sent, counters.received) == (3 * BATCH, 3 * BATCH)


@pytest.mark.parametrize(
    ("error", "counter"),
    [
        (BlockingIOError(errno.EAGAIN, "full"), "send_full"),
        (InterruptedError(errno.EINTR, "signal"), "send_full"),
        (OSError(errno.ENOBUFS, "no buffers"), "send_full"),
        (ConnectionRefusedError(errno.ECONNREFUSED, "nobody there"), "send_failed"),
        (PermissionError(errno.EPERM, "firewall"), "send_failed"),
        (OSError(errno.EMSGSIZE, "too long"), "send_failed"),
    ],
)
def test_a_send_that_fails_drops_and_counts(error: OSError, counter: str, counters: UdpCounters) -> None:
    udp = UdpSocket(V4, counters)
    udp.close()
    udp._socket = Refusing(error)
    assert udp.send(b"x", V4) == error.errno
    assert getattr(counters, counter) == 1
    assert counters.sent == 0


@pytest.mark.parametrize("joins", [pytest.param(True, marks=linux_only), False])
@pytest.mark.parametrize(
    "error",
    [
        ConnectionRefusedError(errno.ECONNREFUSED, "nobody there"),
        ConnectionResetError(errno.ECONNRESET, "Windows says it so"),
    ],
)
def test_errors_of_earlier_sends_do_not_stop_receiving(
    joins: bool, error: OSError, counters: UdpCounters
) -> None:
    udp = UdpSocket(V4, counters)
    udp.close()
    udp._joins = joins
    udp._socket = refusing = Refusing(error)
    assert udp.drain() == []
    assert refusing.calls == counters.receive_errors == BATCH, "it gives up for this wake-up, not for ever"


async def test_a_closed_port_answers_with_an_error_that_hurts_nobody() -> None:
    sockets = UdpSockets(V4, None)
    (udp,) = sockets.sockets
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as closed:
        closed.bind(("127.0.0.1", 0))
        nobody = SocketAddr(*closed.getsockname())
    for _ in range(5):
        assert sockets.send([(b"x", nobody)]) == []
    sockets.send([(b"to myself", udp.address)])
    with anyio.fail_after(5):
        await anyio.wait_readable(udp._socket)
    assert udp.drain() == [(b"to myself", udp.address)]
    sockets.close()


def test_each_family_has_its_own_socket() -> None:
    sockets = UdpSockets(V4, V6)
    v4, v6 = sockets.sockets
    assert v6._socket.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY) == 1
    assert (v4.address.is_ipv6, v6.address.is_ipv6) == (False, True)
    sockets.send([(b"four", v4.address), (b"six", v6.address)])
    assert [data for data, _ in v4.drain()] == [b"four"]
    assert [data for data, _ in v6.drain()] == [b"six"]
    sockets.close()


def test_a_machine_without_ipv6_does_without_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """As with ``ipv6.disable=1``: Linux then has no IPv6 sockets."""

    class OnlyV4(socket.socket):
        def __init__(self, family: int, *rest: int) -> None:
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))
            super().__init__(family, *rest)

    monkeypatch.setattr(module.socket, "socket", OnlyV4)
    sockets = UdpSockets(V4, ANY_V6)
    assert [one.address.is_ipv6 for one in sockets.sockets] == [False]
    sockets.close()
    for v4, v6 in ((None, ANY_V6), (V4, V6)):  # no socket would remain, or IPv6 was configured explicitly
        with pytest.raises(OSError, match="not supported") as caught:
            UdpSockets(v4, v6)
        assert caught.value.filename == str(v6)


def test_a_family_without_a_socket_is_unreachable() -> None:
    sockets = UdpSockets(V4, None)
    assert not sockets.reaches(V6)
    assert sockets.send([(b"x", V6)]) == [V6]
    sockets.close()


def test_no_route_is_told_apart_from_other_failures(counters: UdpCounters) -> None:
    sockets = UdpSockets(V4, None)
    sockets.close()
    (udp,) = sockets.sockets
    udp._socket = Refusing(OSError(errno.ENETUNREACH, "no route"))
    assert sockets.send([(b"x", V4)]) == [V4]
    udp._socket = Refusing(OSError(errno.ENOBUFS, "full"))
    assert sockets.send([(b"x", V4)]) == []


def test_a_taken_port_leaves_nothing_bound() -> None:
    first = UdpSockets(V4, V6)
    v4, v6 = (udp.address for udp in first.sockets)
    free = SocketAddr("127.0.0.1", 0)
    with pytest.raises(OSError, match="in use"):
        UdpSockets(free, v6)
    with pytest.raises(OSError, match="in use"):
        UdpSockets(v4, None)
    first.close()
    UdpSockets(v4, v6).close()


def test_a_socket_that_is_bound_as_is_wanted_is_kept() -> None:
    """Configuring the port that is already in use must not close the connections."""
    first = UdpSockets(V4, None)
    (udp,) = first.sockets
    pinned = UdpSockets(udp.address, None, first)
    assert pinned.sockets == (udp,)
    assert UdpSockets(udp.address, None, pinned, anew=True).sockets == (udp,), "somebody has chosen this port"
    other = UdpSockets(V4, None, first, anew=True)
    assert other.sockets[0].address.port != udp.address.port
    first.close(), other.close()


def test_a_port_goes_over_to_another_address() -> None:
    first = UdpSockets(SocketAddr("0.0.0.0", 0), None)
    port = first.sockets[0].address.port
    if sys.platform == "win32":
        with pytest.raises(OSError, match="Address already in use"):
            UdpSockets(SocketAddr("127.0.0.1", port), None, first)
    else:
        second = UdpSockets(SocketAddr("127.0.0.1", port), None, first)
        first.close()
        second.send([(b"to myself", second.sockets[0].address)])
        assert second.sockets[0].drain() == [(b"to myself", ("127.0.0.1", port))]
        second.close()
    first.close()


def test_the_buffers_are_asked_to_be_large(counters: UdpCounters) -> None:
    udp = UdpSocket(V4, counters)
    for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
        assert udp._socket.getsockopt(socket.SOL_SOCKET, option) >= 200_000  # as much as the kernel allows
    udp.close()


# --- runs: several datagrams per system call ----------------------------------------------------------------


def datagrams(*sizes: int, to: int = 1) -> list[tuple[bytes, tuple[str, int]]]:
    return [(bytes(size), ("127.0.0.1", to)) for size in sizes]


@pytest.mark.parametrize(
    ("given", "lengths"),
    [
        (datagrams(1200, 1200, 1200), [3]),
        (datagrams(1200, 1200, 30, 1200), [3, 1]),  # a shorter one ends the run
        (datagrams(30, 1200), [1, 1]),
        (datagrams(1200) + datagrams(1200, to=2), [1, 1]),
        (datagrams(*[100] * MAX_SEGMENTS), [MAX_SEGMENTS]),
        (datagrams(*[100] * (MAX_SEGMENTS + 1)), [MAX_SEGMENTS, 1]),
        (datagrams(*[1_300] * 50), [50]),  # exactly MAX_RUN_BYTES
        (datagrams(*[1_301] * 50), [49, 1]),
        ([], []),
    ],
)
def test_neighbours_of_one_size_and_address_are_one_run(given: list, lengths: list[int]) -> None:
    runs = list(_runs(given))
    assert [len(run) for _, run in runs] == lengths
    assert [(data, address) for address, run in runs for data in run] == given


@pytest.mark.parametrize("bind", [V4, V6])
@pytest.mark.parametrize("has_kernel_help", [True, False])
async def test_a_flight_arrives_as_it_was_sent(bind: SocketAddr, has_kernel_help: bool) -> None:
    one, two = (UdpSockets(*((bind, None) if bind is V4 else (None, bind))) for _ in range(2))
    (source,), (target,) = one.sockets, two.sockets
    if not has_kernel_help:
        source._can_segment = target._joins = False
    flight = [bytes([n]) * size for n, size in enumerate([1200] * 20 + [77] + [1400] * 20 + [1])]
    assert one.send([(data, target.address) for data in flight]) == []
    got: list[bytes] = []
    with anyio.fail_after(5):
        while len(got) < len(flight):
            await anyio.wait_readable(target._socket)
            got += [data for data, address in target.drain() if address == source.address]
    one.close(), two.close()
    assert got == flight
    assert (one.counters.sent, two.counters.received) == (len(flight), len(flight))


class NoSegments:
    """A network driver that cannot split a run into datagrams."""

    def __init__(self, code: int) -> None:
        self.code = code
        self.single = 0
        self.runs = 0

    def sendmsg(self, *_: object) -> int:
        self.runs += 1
        raise OSError(self.code, "no")

    def sendto(self, data: bytes, _address: object) -> int:
        self.single += 1
        return len(data)

    def close(self) -> None: ...


@linux_only
@pytest.mark.parametrize(("code", "single", "runs"), [(errno.EIO, 6, 1), (errno.ENETUNREACH, 0, 2)])
async def test_without_segments_they_leave_one_by_one(
    code: int, single: int, runs: int, counters: UdpCounters
) -> None:
    udp = UdpSocket(V4, counters)
    udp.close()
    udp._socket = stub = NoSegments(code)
    udp._can_segment = True
    results = [udp.send_run([b"abc"] * 3, ("127.0.0.1", 9)) for _ in range(2)]
    assert results == [0 if single else code] * 2
    assert (stub.single, stub.runs) == (single, runs)
    assert (counters.sent, counters.send_failed) == (single, 6 - single)


@linux_only
@pytest.mark.parametrize("code", [errno.EMSGSIZE, errno.EINVAL])  # EINVAL: Linux before 6.14
async def test_a_probe_above_the_mtu_costs_neither_its_neighbour_nor_gso(code, counters):
    class Tunnel(NoSegments):
        def sendto(self, data, address):
            if len(data) > 1_392:
                raise OSError(errno.EMSGSIZE, "too long")
            return super().sendto(data, address)

    udp = UdpSocket(V4, counters)
    udp.close()
    udp._socket = stub = Tunnel(code)
    udp._can_segment = True
    for _ in range(2):
        udp.send_run([bytes(1_452), bytes(1_200)], ("127.0.0.1", 9))
    assert (stub.single, stub.runs) == (2, 2)


async def test_what_a_batch_raises_ends_the_reader(counters: UdpCounters) -> None:
    one, two = UdpSocket(V4, counters), UdpSocket(V4, counters)

    def fail(_batch: list) -> None:
        raise ZeroDivisionError

    one.send(b"x", two.address)
    with anyio.fail_after(5), pytest.raises(ZeroDivisionError):
        await two.run(fail)
    one.close(), two.close()
