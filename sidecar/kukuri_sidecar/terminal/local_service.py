"""The service behind ``expose``: reads its port as people type it, and finds out what answers there."""

from __future__ import annotations

import re
import socket
import ssl
import sys
import time
from contextlib import ExitStack, suppress
from typing import Literal
from urllib.parse import urlsplit

from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.wire.pasted import clean_address

Kind = Literal["none", "other", "web", "vite", "vite_without_key"]
Address = tuple[str, int]

CONNECT_S = 0.5  # Windows takes 2 s to report a closed port.
ANSWER_S = 3.0  # A service that speaks no HTTP may stay silent.
RENEW_S = 60.0  # A server that never hangs up must not hide its successor for good.
MAX_ANSWER_BYTES = 4 << 20  # Vite's client has about 200 kB with its source map.
LOOPBACK = ("127.0.0.1", "::1")  # in the order in which the sidecar tries them
# Servers print the last two as their address.
_OWN_NAMES = {"localhost": None, "127.0.0.1": "127.0.0.1", "::1": "::1", "0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104
_DEFAULT_PORTS = {"http": 80, "https": 443}
_PATH = rb"(/[!#-&(-~]*?)"  # printable, without quotes


def read_port(typed: str) -> int:
    """Return the port of ``3000``, ``:3000``, ``localhost:3000`` or a URL. Raises UnusableInput."""
    return read_place(typed)[1]


def read_place(typed: str) -> tuple[str | None, int]:
    """Like ``read_port``, but first return the address of loopback, if the text names one."""
    text = clean_address(typed)
    try:
        url = urlsplit(text if "://" in text else f"//:{text}" if text.isdecimal() else f"//{text}")
        host, port = url.hostname, _DEFAULT_PORTS.get(url.scheme) if url.port is None else url.port
    except ValueError:
        host = port = None
    if not port:
        raise UnusableInput("give the service's port, from 1 to 65535, as in 3000 or http://localhost:3000")
    if host and host not in _OWN_NAMES:
        raise UnusableInput(
            f"only a service at localhost can be exposed, not one at {host}: run this on that computer"
        )
    return _OWN_NAMES[host or "localhost"], port


class Finder:
    """Probes a port with empty connections, one at a time, as more would fill a busy server's queue."""

    def __init__(self, host: str | None, port: int) -> None:
        self.is_busy = False  # The last probe is unanswered.
        self.is_full = False  # It has not even been queued.
        self._addresses = [(one, port) for one in LOOPBACK if host in (None, one)]
        self._waiting: dict[Address, tuple[socket.socket, float]] = {}

    def find(self) -> Address | None:
        """Return the address at which the sidecar would reach the service."""
        self.is_busy = self.is_full = False
        for address in self._addresses:
            try:
                self.is_busy = self._is_waiting(address) or self._probe(address)
            except TimeoutError:
                if sys.platform == "win32":  # There, it is a closed port that takes long.
                    continue
                self.is_busy = self.is_full = True
            except OSError:
                continue
            return address
        return None

    def close(self) -> None:
        """Give up the unanswered probes."""
        while self._waiting:
            self._waiting.popitem()[1][0].close()

    def _probe(self, address: Address) -> bool:
        line = socket.create_connection(address, CONNECT_S)
        self._waiting[address] = line, time.monotonic() + RENEW_S
        with suppress(OSError):
            line.shutdown(socket.SHUT_WR)  # The server hangs up when it gets to this connection.
        return self._is_waiting(address)

    def _is_waiting(self, address: Address) -> bool:
        if address not in self._waiting:
            return False
        line, until = self._waiting[address]
        try:
            line.recv(1 << 16)
        except OSError as exc:
            if isinstance(exc, TimeoutError) and time.monotonic() < until:
                return True
        del self._waiting[address]
        line.close()
        return False


def kind_at(address: Address) -> Kind:
    """Ask a service over HTTP whether it is Vite, and has a plugin of ours that serves anybody."""
    is_tls, client = False, _get(address, b"/@vite/client", is_tls=False)
    # A server with TLS hangs up, or answers with an alert.
    if client is not None and client[:1] in (b"", b"\x15"):
        is_tls, client = True, _get(address, b"/@vite/client", is_tls=True)
    if not (client and client.startswith(b"HTTP/")):
        return "other"
    page = _get(address, b"/", is_tls=is_tls) or b""
    if moved := re.search(rb"(?im)^location: " + _PATH + rb"\r$", page.partition(b"\n\r\n")[0] + b"\n"):
        page = _get(address, moved[1], is_tls=is_tls) or b""  # to Vite's `base`
    if below := re.search(rb'"' + _PATH + rb'/@vite/client"', page):
        client += _get(address, below[1] + b"/@vite/client", is_tls=is_tls) or b""
    # The plugin marks Vite's client. A project's copy of it may be so old that it asks pages for no key.
    is_keyless = b"globalThis.__KUKURI_VITE__ =" in client and b"kukuri-dev-key" not in client
    if is_keyless or b'name="kukuri-bridge"' in page:
        return "vite_without_key"
    return "vite" if b"function createHotContext" in client else "web"


def _get(address: Address, path: bytes, *, is_tls: bool) -> bytes | None:
    """Return the answer, which is empty if the service has hung up, or None if it stays silent."""
    answer, deadline = b"", time.monotonic() + ANSWER_S
    try:
        with ExitStack() as stack:
            line = stack.enter_context(socket.create_connection(address, ANSWER_S))
            if is_tls:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # It signs its own.
                line = stack.enter_context(context.wrap_socket(line, server_hostname="localhost"))
            line.sendall(b"GET %s HTTP/1.0\r\nHost: localhost:%d\r\nAccept: */*\r\n\r\n" % (path, address[1]))
            while len(answer) < MAX_ANSWER_BYTES and time.monotonic() < deadline:
                answer += (piece := line.recv(1 << 16))
                if not piece or not b"HTTP/".startswith(answer[:5]):
                    break
    except TimeoutError:
        return answer or None
    except OSError:
        pass
    return answer
