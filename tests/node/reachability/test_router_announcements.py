"""The listener for the router's announcements survives errors of its socket."""

import errno
import socket
from unittest.mock import Mock

import anyio
import pytest

from kukuri_sidecar.node.reachability import port_mapping


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_large_datagram_does_not_end_it(monkeypatch):
    sizes, heard = [1_099, 1_100, 1_101, 9_000, 24], []

    class OfWindows(socket.socket):
        def setsockopt(self, *_):
            """Join no multicast group."""

        def bind(self, _):
            super().bind(("127.0.0.1", 0))
            for size in sizes:
                self.sendto(bytes(size), self.getsockname())

        def recvfrom(self, size):
            data, sender = super().recvfrom(65_535)
            if len(data) > size:
                raise OSError(10040, "WSAEMSGSIZE")
            return data, sender

    def announced(data, _):
        heard.append(len(data))
        if heard == sizes:
            scope.cancel()

    mapping = port_mapping.PortMapping(Mock(), Mock(), Mock())
    mapping._announced = announced
    monkeypatch.setattr(socket, "socket", OfWindows)
    with anyio.move_on_after(30) as scope:
        await mapping._listen_once("127.0.0.1", "127.0.0.1")
    assert heard == sizes


@pytest.mark.anyio
async def test_a_socket_that_cannot_be_opened_is_tried_again_after_a_pause(monkeypatch):
    tried_at = []

    def refuse(*_):
        assert anyio.current_time() not in tried_at, "this loop would freeze the node"
        tried_at.append(anyio.current_time())
        raise OSError(errno.EMFILE, "Too many open files")

    mapping = port_mapping.PortMapping(Mock(), Mock(), Mock())
    with monkeypatch.context() as patch, anyio.move_on_after(2.5 * port_mapping.REST_S):
        patch.setattr(socket, "socket", refuse)
        await mapping._listen("127.0.0.1", "127.0.0.1")
    assert len(tried_at) > 1
