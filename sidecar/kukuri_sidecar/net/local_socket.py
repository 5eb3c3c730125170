"""Sockets to programs on this machine, on loopback or at a path, which report to callbacks.

A task and a stream of anyio for each would add a pass of the event loop to every piece.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import stat
import struct
import sys
from collections.abc import Callable, Container
from contextlib import suppress

from kukuri_sidecar.errors import AddressInUse

Place = int | str
"""A port on loopback, or the path of a Unix socket."""

BACKLOG = 128
PORT_TRIES = 32
RETRY_S = 0.1  # A listener stays readable while ``accept`` fails, so retrying at once would spin.
_LINGER = struct.Struct("HH" if sys.platform == "win32" else "ii")
_UNIX = getattr(socket, "AF_UNIX", None)
HAS_PATHS = _UNIX is not None


class LocalSocket:
    """A connection that ends with a reset, also when this process dies, unless it is closed as clean."""

    def __init__(self, raw: socket.socket) -> None:
        self._raw, self._loop = raw, asyncio.get_running_loop()
        self._is_reading = self._is_writing = self._is_reset = False
        raw.setblocking(False)
        with suppress(OSError):  # macOS refuses options once the other end has gone.
            raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.pack(1, 0))
            if raw.family != _UNIX:
                raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    @classmethod
    async def connect(
        cls,
        place: Place,
        created: Callable[[LocalSocket], None],
        host: str | None,
        avoided: Container[int | None],
    ) -> LocalSocket:
        """Connect to a service. ``created`` gets each socket before the service sees it. Raises OSError.

        The source port is none of ``avoided``, unless the system offers hardly any others.
        """
        choices: list[tuple[int, str | tuple[str, int]]] = (
            [(_UNIX or 0, place)]
            if isinstance(place, str)
            # A server on `localhost` may have bound either.
            else [(socket.AF_INET, ("127.0.0.1", place)), (socket.AF_INET6, ("::1", place))]
        )
        choices, tries = [one for one in choices if host in (None, one[1][0])], 0
        while True:
            family, address = choices.pop(0)
            made = cls(socket.socket(family))
            try:
                if isinstance(address, tuple):
                    made._raw.bind((address[0], 0))
                    if made.port(of_other=False) in avoided and (tries := tries + 1) < PORT_TRIES:
                        made.close()
                        choices.insert(0, (family, address))
                        continue
                created(made)
                await made._loop.sock_connect(made._raw, address)
                made._raw.getpeername()  # A Unix socket whose backlog is full seems to connect.
            except BaseException as exc:
                made.close()
                if not (choices and isinstance(exc, OSError)):
                    raise
            else:
                return made

    def port(self, *, of_other: bool) -> int | None:
        """Return the port at one end, if it has one."""
        with suppress(OSError):
            address = self._raw.getpeername() if of_other else self._raw.getsockname()
            return int(address[1]) if isinstance(address, tuple) else None
        return None

    def on_readable(self, callback: Callable[[], None] | None) -> None:
        """Start or stop reporting data."""
        if callback and not self._is_reading:
            self._loop.add_reader(self._raw.fileno(), callback)
        elif self._is_reading and not callback:
            self._loop.remove_reader(self._raw.fileno())
        self._is_reading = callback is not None

    def on_writable(self, callback: Callable[[], None] | None) -> None:
        """Start or stop reporting room."""
        if callback and not self._is_writing:
            self._loop.add_writer(self._raw.fileno(), callback)
        elif self._is_writing and not callback:
            self._loop.remove_writer(self._raw.fileno())
        self._is_writing = callback is not None

    def read(self, most: int) -> bytes | None:
        """Return data, no bytes at the end, or None if there is none yet. Raises OSError."""
        try:
            data = self._raw.recv(most)
        except (BlockingIOError, InterruptedError):
            return None
        if self._is_reset and not data:
            raise ConnectionResetError
        return data

    def write(self, data: bytes | bytearray) -> int:
        """Return how much the system has taken. Raises OSError."""
        try:
            return self._raw.send(data)
        except (BlockingIOError, InterruptedError):
            return 0
        except ConnectionResetError:
            self._is_reset = True  # Linux reports it only once, and then shows the reader a clean end.
            raise

    def end_writing(self) -> None:
        """Let the other program read the end of the data. Raises OSError."""
        self._raw.shutdown(socket.SHUT_WR)

    def close(self, *, is_clean: bool = False) -> None:
        """Close it. After a clean close, the system still delivers what it has taken."""
        self.on_readable(None)
        self.on_writable(None)
        with suppress(OSError):
            self._raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.pack(not is_clean, 0))
        self._raw.close()


class LocalListener:
    """Accepts connections at ``place``, where port 0 stands for any. Raises AddressInUse."""

    def __init__(self, place: Place, accepted: Callable[[LocalSocket], None]) -> None:
        self._raw = socket.socket((_UNIX or 0) if isinstance(place, str) else socket.AF_INET)
        self._accepted, self._loop = accepted, asyncio.get_running_loop()
        self._file: os.stat_result | None = None
        try:
            self.place = self._bind_path(place) if isinstance(place, str) else self._bind_port(place)
            self._raw.listen(BACKLOG)
        except OSError as exc:
            self._raw.close()
            what = "path" if isinstance(place, str) else f"port {place}"
            raise AddressInUse(
                f"cannot listen at this {what}: {exc.strerror or exc}. Choose another"
            ) from exc
        self._raw.setblocking(False)
        self._watch()

    def close(self) -> None:
        """Stop listening, and delete the socket's file unless another has taken its place."""
        self._loop.remove_reader(self._raw)
        with suppress(OSError):
            if self._file and os.path.samestat(self._file, os.lstat(str(self.place))):
                os.unlink(str(self.place))
        self._raw.close()

    def _bind_port(self, port: int) -> Place:
        if sys.platform == "win32":
            self._raw.setsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE, 1)
        else:  # The connections of an earlier run must not keep us from its port.
            self._raw.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._raw.bind(("127.0.0.1", port))
        return int(self._raw.getsockname()[1])

    def _bind_path(self, path: str) -> Place:
        """Take the place of a socket that nobody listens at, as a killed sidecar leaves one."""
        with suppress(FileNotFoundError), socket.socket(self._raw.family) as probe:
            probe.setblocking(False)
            if stat.S_ISSOCK(os.lstat(path).st_mode) and probe.connect_ex(path) == errno.ECONNREFUSED:
                os.unlink(path)
        self._raw.bind(path)
        os.chmod(path, 0o600)
        self._file = os.lstat(path)
        return path

    def _watch(self) -> None:
        if self._raw.fileno() >= 0:
            self._loop.add_reader(self._raw, self._accept)

    def _accept(self) -> None:
        try:
            raw, _ = self._raw.accept()
        except (BlockingIOError, InterruptedError, ConnectionError):
            return
        except OSError:
            self._loop.remove_reader(self._raw)
            self._loop.call_later(RETRY_S, self._watch)
        else:
            self._accepted(LocalSocket(raw))
