"""HTTP(S) client for one server, directly or through a proxy, with limits on time and size.

httpcore implements the protocol. It takes 20 ms and 2 MiB, so it is imported in a thread with the first
request. Certificates are checked by the system's rules (truststore): a company's own authority is accepted,
and there is no list of ours that could become outdated.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache
from math import inf
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote, urlsplit

import anyio
from anyio import to_thread

from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.net.tcp import connect_tcp
from kukuri_sidecar.wire.addr import HostPort

if TYPE_CHECKING:
    import ssl

    import httpcore

MAX_BODY_BYTES = 4_096  # four times the largest pkarr packet; a relay never answers more
MAX_CONNECTIONS = 8  # to one server
KEEP_ALIVE_S = 360.0  # iroh publishes every 5 min: the next request finds the connection open
REUSE_PATIENCE_S = 2.0  # for a GET on an idle connection, which a NAT may have forgotten
CONNECT_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class HttpAnswer:
    """Response of a server. ``headers`` have lower-case names."""

    status: int
    headers: dict[str, str]
    body: bytes


class HttpClient:
    """Client of one server; connections stay open between requests."""

    def __init__(self, url: str, proxy_url: str | None, max_body_bytes: int = MAX_BODY_BYTES) -> None:
        """``url`` is http or https, with or without a path; ``proxy_url`` is the same without a path."""
        self._max_body_bytes = max_body_bytes
        self._url = url.rstrip("/")
        self._proxy_url = proxy_url
        self._pool: httpcore.AsyncConnectionPool | None = None

    async def request(
        self, method: str, path: str, body: bytes = b"", headers: Iterable[tuple[str, str]] = ()
    ) -> HttpAnswer:
        """Return the response, whatever its status.

        Raises RelayUnavailable; the caller sets the time limit.
        """
        if self._pool is None:
            loaded = await to_thread.run_sync(load_client, needs_tls(self._url, self._proxy_url))
            self._pool = self._pool or open_pool(*loaded, self._proxy_url)
        import httpcore

        reasons = (httpcore.NetworkError, httpcore.TimeoutException, httpcore.ProtocolError)
        try:
            if self._has_idle():
                with anyio.move_on_after(REUSE_PATIENCE_S if method == "GET" else inf):
                    try:
                        return await self._exchange(method, path, body, headers)
                    except reasons:
                        pass  # the idle connection was already closed; our requests can safely be repeated
                await self.close()
            return await self._exchange(method, path, body, headers)
        except (*reasons, httpcore.ProxyError, httpcore.UnsupportedProtocol) as exc:
            reason = str(exc) or type(exc).__name__
            raise RelayUnavailable(f"{self._url}: {reason}", url=self._url, reason=reason) from exc

    async def close(self) -> None:
        """Close idle connections; the next request opens a new one."""
        for connection in self._pool.connections if self._pool else ():
            if connection.is_idle():
                await connection.aclose()

    def _has_idle(self) -> bool:
        return self._pool is not None and any(one.is_idle() for one in self._pool.connections)

    async def _exchange(
        self, method: str, path: str, body: bytes, headers: Iterable[tuple[str, str]]
    ) -> HttpAnswer:
        assert self._pool is not None  # noqa: S101 - request() opened it
        async with self._pool.stream(
            method,
            f"{self._url}/{path}",
            headers=list(headers),
            content=body,
            extensions={"timeout": {"connect": CONNECT_TIMEOUT_S}},
        ) as response:
            received = bytearray()
            async for chunk in response.aiter_stream():
                received += chunk
                if len(received) > self._max_body_bytes:
                    raise RelayUnavailable(
                        f"{self._url} answers more than {self._max_body_bytes} bytes",
                        url=self._url,
                        reason="body",
                    )
            fields = {
                name.decode("latin-1").lower(): value.decode("latin-1") for name, value in response.headers
            }
            return HttpAnswer(response.status, fields, bytes(received))


def open_pool(
    backend: httpcore.AsyncNetworkBackend, context: ssl.SSLContext | None, proxy_url: str | None
) -> httpcore.AsyncConnectionPool:
    """Return a connection pool with what ``load_client`` has loaded, through the proxy if there is one."""
    import httpcore

    proxy = None
    if proxy_url:
        parts = urlsplit(proxy_url)
        auth = (unquote(parts.username), unquote(parts.password or "")) if parts.username else None
        host = parts.netloc.rpartition("@")[2]
        proxy = httpcore.Proxy(
            f"{parts.scheme}://{host}", auth, ssl_context=context if parts.scheme == "https" else None
        )
    return httpcore.AsyncConnectionPool(
        context,
        proxy,
        max_connections=MAX_CONNECTIONS,
        keepalive_expiry=KEEP_ALIVE_S,
        network_backend=backend,
    )


def needs_tls(url: str, proxy_url: str | None) -> bool:
    """Return whether the server or the proxy uses TLS."""
    return any(one.startswith("https:") for one in (url, proxy_url or ""))


@cache
def load_client(with_tls: bool) -> tuple[httpcore.AsyncNetworkBackend, ssl.SSLContext | None]:
    """Import what requests need, and read the system's certificates; once, in a thread."""
    import httpcore

    context = None
    if with_tls:
        import ssl

        import truststore

        context = truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

    class Backend(httpcore.AnyIOBackend):
        """Resolves names in our own threads."""

        async def connect_tcp(
            self,
            host: str,
            port: int,
            timeout: float | None = None,  # noqa: ASYNC109 - httpcore's interface
            *_: Any,
            **__: Any,
        ) -> httpcore.AsyncNetworkStream:
            """Connect; raises ConnectTimeout or ConnectError."""
            from httpcore._backends.anyio import AnyIOStream

            try:
                with anyio.fail_after(timeout):
                    return AnyIOStream(await connect_tcp(HostPort(host, port)))
            except TimeoutError as exc:
                raise httpcore.ConnectTimeout("no connection in time") from exc
            except OSError as exc:
                raise httpcore.ConnectError(exc.strerror or str(exc)) from exc

    return Backend(), context
