"""Detects changes of the local IP addresses or the default route, and resumption from suspend.

Linux reports network changes over rtnetlink. Where rtnetlink is unavailable, we poll every few seconds.
"""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Callable, Iterator
from enum import StrEnum

import anyio

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.net.gateway import find_gateway
from kukuri_sidecar.net.process import cpu_ms

# A network change causes a burst of address and route events. We wait this long, then report them together.
SETTLE_S = 0.25
TICK_S = 1.0  # We check at this interval whether the machine was suspended.
POLL_S = 5.0  # Without rtnetlink, we poll the addresses and the gateway at this interval.
SLEPT_S = 10.0  # So much time in which we have neither waited nor worked means that we were suspended.

# The rtnetlink groups that we subscribe to: RTMGRP_IPV4_IFADDR, _IPV4_ROUTE, _IPV6_IFADDR and _IPV6_ROUTE.
_GROUPS = 0x10 | 0x40 | 0x100 | 0x400
_BUFFER_BYTES = 65_536
_MAX_READS = 256  # limit on netlink reads each time the socket becomes readable
_HEADER = struct.Struct("=IHHII")  # struct nlmsghdr: length, type, flags, sequence number, sender
# struct rtmsg: family, destination and source prefix length, TOS, table, protocol, scope, type, flags.
_ROUTE = struct.Struct("=8BI")
_ATTRIBUTE = struct.Struct("=HH")  # struct rtattr: length, type
_DONE, _NEW_ADDR, _DEL_ADDR, _NEW_ROUTE, _DEL_ROUTE, _GET_ROUTE = 3, 20, 21, 24, 25, 26
_REQUEST_DUMP = 0x301
_MAIN_TABLE, _UNICAST = 254, 1
_RTA_INTERFACE, _RTA_GATEWAY, _RTA_METRIC = 4, 5, 6


class SystemChange(StrEnum):
    """The kinds of change that ``watch`` reports."""

    ADDRESSES = "addresses"  # the local addresses may have changed; the callback must check whether they did
    ROUTE = "route"
    SLEPT = "slept"  # or the wall clock was set, which also outdates what we have announced


async def watch(changed: Callable[[SystemChange], None], wall_ms: WallMs) -> None:
    """Call ``changed`` after each possible network change and each system resume, until cancelled."""
    kernel = _open_netlink()
    try:
        async with anyio.create_task_group() as tasks:
            if kernel:
                tasks.start_soon(_listen, kernel, changed)
            else:
                tasks.start_soon(_poll, changed)
            await _tick(changed, wall_ms)
    finally:
        if kernel:
            kernel.close()


async def _tick(changed: Callable[[SystemChange], None], wall_ms: WallMs) -> None:
    """Report whenever the wall clock jumps far, in either direction, between two ticks."""
    due = anyio.current_time()
    while True:
        now, before, cpu_before = anyio.current_time(), wall_ms(), cpu_ms()
        due = (max(now, due) // TICK_S + 1) * TICK_S  # Whole seconds share a wake-up with other timers.
        await anyio.sleep_until(due)
        # A slow pass of the loop is no sleep. Several threads can use more CPU time than has passed.
        worked_ms = min(cpu_ms() - cpu_before, 1000 * (anyio.current_time() - now))
        if abs(wall_ms() - before - max(1000 * (due - now), worked_ms)) >= 1000 * SLEPT_S:
            changed(SystemChange.SLEPT)


async def _poll(changed: Callable[[SystemChange], None]) -> None:
    gateway = find_gateway()
    while True:
        await anyio.sleep(POLL_S)
        last, gateway = gateway, find_gateway()
        changed(SystemChange.ADDRESSES if gateway == last else SystemChange.ROUTE)


async def _listen(kernel: socket.socket, changed: Callable[[SystemChange], None]) -> None:
    routes = DefaultRoutes()
    while True:
        await anyio.wait_readable(kernel)
        changes = _drain(kernel, routes)
        if changes:
            await anyio.sleep(SETTLE_S)
            changes |= _drain(kernel, routes)
            changed(SystemChange.ROUTE if SystemChange.ROUTE in changes else SystemChange.ADDRESSES)


def _drain(kernel: socket.socket, routes: DefaultRoutes) -> set[SystemChange]:
    changes: set[SystemChange] = set()
    for _ in range(_MAX_READS):
        try:
            changes |= routes.read(kernel.recv(_BUFFER_BYTES))
        except BlockingIOError:
            break
        except OSError:  # ENOBUFS: the kernel dropped notifications, so assume a route change
            changes.add(SystemChange.ROUTE)
    return changes


def _open_netlink() -> socket.socket | None:
    """Open an rtnetlink socket for change notifications and request a route dump; None if unavailable."""
    if sys.platform != "linux":
        return None
    try:
        kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    except OSError:
        return None
    try:
        kernel.setblocking(False)
        kernel.bind((0, _GROUPS))
        size = _HEADER.size + _ROUTE.size
        kernel.send(_HEADER.pack(size, _GET_ROUTE, _REQUEST_DUMP, 1, 0) + bytes(_ROUTE.size))
    except OSError:
        kernel.close()
        return None
    return kernel


class DefaultRoutes:
    """Detects changes of the default routes in rtnetlink messages. The initial dump sets the baseline."""

    def __init__(self) -> None:
        # Key: a default route's (address family, interface index, metric). Value: its gateway address.
        self._gateways: dict[tuple[int, ...], bytes] = {}
        self._is_complete = False

    def read(self, data: bytes) -> set[SystemChange]:
        """Parse the netlink messages in ``data`` and return the kinds of change that they report."""
        changes: set[SystemChange] = set()
        for type_, body in _messages(data):
            if type_ == _DONE:
                self._is_complete = True
            elif type_ in (_NEW_ADDR, _DEL_ADDR):
                changes.add(SystemChange.ADDRESSES)
            elif type_ in (_NEW_ROUTE, _DEL_ROUTE) and self._differs(body, is_new=type_ == _NEW_ROUTE):
                changes.add(SystemChange.ROUTE)
        return changes

    def _differs(self, body: bytes, *, is_new: bool) -> bool:
        if len(body) < _ROUTE.size:
            return False
        family, bits, _, _, table, _, _, kind, _ = _ROUTE.unpack_from(body)
        if bits or (table, kind) != (_MAIN_TABLE, _UNICAST):
            return False
        attributes = dict(_attributes(body[_ROUTE.size :]))
        numbers = (attributes.get(one, b"") for one in (_RTA_INTERFACE, _RTA_METRIC))
        key = (family, *(int.from_bytes(number, sys.byteorder) for number in numbers))
        before = self._gateways.pop(key, None)
        if is_new:
            self._gateways[key] = attributes.get(_RTA_GATEWAY, b"")
        return self._is_complete and before != self._gateways.get(key)


def _messages(data: bytes) -> Iterator[tuple[int, bytes]]:
    at = 0
    while at + _HEADER.size <= len(data):
        size, type_, *_ = _HEADER.unpack_from(data, at)
        if size < _HEADER.size:
            return
        yield type_, data[at + _HEADER.size : at + size]
        at += _aligned(size)


def _attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    at = 0
    while at + _ATTRIBUTE.size <= len(data):
        size, type_ = _ATTRIBUTE.unpack_from(data, at)
        if size < _ATTRIBUTE.size:
            return
        yield type_, data[at + _ATTRIBUTE.size : at + size]
        at += _aligned(size)


def _aligned(size: int) -> int:
    return size + 3 & ~3
