"""The service behind ``expose``: reads its port as people type it, and finds out what answers there."""

from __future__ import annotations

import re
import socket
import ssl
import time
from contextlib import ExitStack, suppress
from typing import Literal
from urllib.parse import urlsplit

from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.wire.pasted import clean_address

Kind = Literal["none", "other", "web", "vite", "vite_with_plugin"]
Address = tuple[str, int]

CONNECT_S = 0.5  # Windows takes 2 s to report a closed port.
ANSWER_S = 3.0  # A service that speaks no HTTP may stay silent.
MAX_ANSWER_BYTES = 4 << 20  # Vite's client has about 200 kB with its source map.
LOOPBACK = ("127.0.0.1", "::1")  # in the order in which the sidecar tries them
_OWN_NAMES = (*LOOPBACK, "localhost", "0.0.0.0", "::")  # noqa: S104 - servers print these as their address
_DEFAULT_PORTS = {"http": 80, "https": 443}
_PATH = rb"(/[!#-&(-~]*?)"  # printable, without quotes


def read_port(typed: str) -> int:
    """Return the port of ``3000``, ``:3000``, ``localhost:3000`` or a URL. Raises UnusableInput."""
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
    return port


def find(port: int) -> Address | None:
    """Return the address at which the sidecar would reach the service. This sends it nothing."""
    for host in LOOPBACK:
        with suppress(OSError), socket.create_connection((host, port), CONNECT_S):
            return host, port
    return None


def kind_at(address: Address) -> Kind:
    """Ask a service over HTTP whether it is Vite, and has our plugin."""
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
    # The plugin marks Vite's client. In 0.3.0, and with `ws: false`, it names its bridge in the page.
    if b"globalThis.__KUKURI_VITE__ =" in client or b'name="kukuri-bridge"' in page:
        return "vite_with_plugin"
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
