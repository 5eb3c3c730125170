"""Answers in the format of XNU's rtsock.c: a header, then the addresses marked in ``addrs``."""

from __future__ import annotations

import os
import socket
import struct

import pytest

from kukuri_sidecar.net import route_socket
from kukuri_sidecar.net.route_socket import default_gateway

DST, GATEWAY, NETMASK, IFP = 1, 2, 4, 16
ANYWHERE = bytes([16, 2]) + bytes(14)
ROUTER = bytes([16, 2, 0, 0, 192, 168, 7, 1]) + bytes(8)
TUNNEL = bytes([20, 18, 0, 5]) + bytes(16)  # sockaddr_dl of a VPN's interface
NO_MASK = bytes(4)  # a length of 0 still takes four bytes


def message(type_: int, pid: int, addrs: int, *addresses: bytes) -> bytes:
    body = b"".join(addresses)
    return struct.pack("=HBBHHiiiiiiI56x", 92 + len(body), 5, type_, 4, 0, 3, addrs, pid, 1, 0, 0, 0) + body


class Kernel:
    """A routing socket that delivers messages about other routes before the answer."""

    def __init__(self, *answers: bytes) -> None:
        self.answers = [
            message(1, 0, DST, ANYWHERE),
            message(4, os.getpid() + 1, DST, ANYWHERE),
            b"",
            *answers,
        ]
        self.question = b""

    def __call__(self, *_: int) -> Kernel:
        return self

    def __enter__(self) -> Kernel:
        return self

    def __exit__(self, *_: object) -> None: ...

    def setblocking(self, is_blocking: bool) -> None:
        assert not is_blocking

    def send(self, data: bytes) -> None:
        self.question = data

    def recv(self, _: int) -> bytes:
        if not self.answers:
            raise BlockingIOError
        return self.answers.pop(0)


@pytest.mark.parametrize(
    ("answer", "gateway"),
    [
        ((DST | GATEWAY | NETMASK, ANYWHERE, ROUTER, NO_MASK), "192.168.7.1"),
        ((GATEWAY, ROUTER), "192.168.7.1"),
        ((DST | GATEWAY, NO_MASK, ROUTER), "192.168.7.1"),
        ((DST | GATEWAY | IFP, ANYWHERE, TUNNEL, TUNNEL), None),
        ((DST, ANYWHERE), None),
        ((DST | GATEWAY, ANYWHERE, ROUTER[:7]), None),
        (None, None),
    ],
)
def test_the_router_of_the_default_route(
    monkeypatch: pytest.MonkeyPatch, answer: tuple | None, gateway: str | None
) -> None:
    kernel = Kernel(*([message(4, os.getpid(), *answer)] if answer else []))
    monkeypatch.setattr(socket, "socket", kernel)
    assert default_gateway() == gateway
    length, version, type_ = struct.unpack_from("=HBB", kernel.question)
    assert (length, version, type_) == (len(kernel.question), 5, 4)
    assert kernel.question[92:] == ANYWHERE


def test_no_route_at_all(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: int) -> None:
        raise ProcessLookupError  # ESRCH

    monkeypatch.setattr(route_socket.socket, "socket", refuse)
    assert default_gateway() is None
