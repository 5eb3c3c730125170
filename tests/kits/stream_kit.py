"""Local services and clients for the tests of streams."""

import asyncio
import socket
from contextlib import asynccontextmanager, nullcontext, suppress

import anyio

from lab.wire import inside
from peers.sidecar import DEADLINE_S


class Line:
    """One end of a local connection."""

    def __init__(self, raw):
        raw.setblocking(False)
        self.raw, self._loop = raw, asyncio.get_running_loop()

    async def send(self, data, *, end=False):
        await self._loop.sock_sendall(self.raw, data)
        if end:
            self.raw.shutdown(socket.SHUT_WR)

    async def read(self, size=None):
        """Return so many bytes, or all up to the end."""
        data = bytearray()
        with anyio.fail_after(DEADLINE_S):
            while size is None or len(data) < size:
                if not (piece := await self._loop.sock_recv(self.raw, size - len(data) if size else 1 << 18)):
                    break
                data += piece
        return bytes(data)

    async def is_reset(self):
        try:
            await self.read()
        except ConnectionResetError:
            return True
        return False


class Local:
    """A service, and the clients that a test opens. All are closed with it. ``host`` is one of the lab."""

    def __init__(self, path=None, host=None):
        self.sockets, self._host = [], host
        self.listener = self._socket(path)
        self.listener.bind(path or ("127.0.0.1", 0))
        self.listener.listen(512)
        self.listener.setblocking(False)
        self.place = {"path": path} if path else {"port": self.listener.getsockname()[1]}

    def _socket(self, path):
        with inside(self._host.name) if self._host else nullcontext():
            self.sockets.append(socket.socket(socket.AF_UNIX) if path else socket.socket())
        return self.sockets[-1]

    async def accept(self):
        with anyio.fail_after(DEADLINE_S):
            raw, _ = await asyncio.get_running_loop().sock_accept(self.listener)
        self.sockets.append(raw)
        return Line(raw)

    def is_untouched(self):
        with suppress(BlockingIOError):
            self.sockets.append(self.listener.accept()[0])
            return False
        return True

    def connect(self, forward):
        raw = self._socket(forward["path"])
        raw.connect(forward["path"] or ("127.0.0.1", forward["port"]))
        return Line(raw)

    async def pair(self, forward):
        """Return a client and the service's end of its stream."""
        client = self.connect(forward)
        return client, await self.accept()


@asynccontextmanager
async def local(path=None, host=None):
    service = Local(path, host)
    try:
        yield service
    finally:
        for one in service.sockets:
            one.close()


async def both_ways(one, other, data):
    """Send ``data`` and an end one way, and then its reverse back over the half-closed connection."""
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(lambda: one.send(data, end=True))
        assert await other.read() == data
        tasks.start_soon(lambda: other.send(data[::-1], end=True))
        assert await one.read() == data[::-1]
