"""A small iroh relay for tests and up to a few hundred clients. Larger networks should run ``iroh-relay``.

TLS is left to a reverse proxy. As with any iroh relay, a client can send to any endpoint whose id it knows,
but it cannot read the traffic of others or send under another id.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus
from urllib.parse import urlsplit

import anyio
from anyio.abc import SocketStream, TaskGroup, TaskStatus
from msgspec import Struct

from kukuri_sidecar.assembly.servers.refusals import Figures, Refusals
from kukuri_sidecar.errors import DecodeError, InvalidConfig
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.http_server import HttpReply, HttpRequest, HttpServer
from kukuri_sidecar.net.websocket import READ_BYTES, WebSocket, WebSocketEnded
from kukuri_sidecar.node.config.meaning import parse_binds
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.relay.server import Close, Effect, RelayTable, SendToClient
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.relay_frames import MAX_FRAME_BYTES, SUBPROTOCOL_V2, SUBPROTOCOL_V3
from kukuri_sidecar.wire.relay_url import canonical_relay_url

# At most this many datagrams are queued per client, as in iroh-relay; on overflow the oldest is dropped.
MAX_QUEUE = 512
HANDSHAKE_S = 30.0  # The handshake timeout is the same as in iroh-relay.
SILENCE_S = 45.0  # A client that is silent this long is disconnected; live clients ping every 15 s.
# Accept this many connections beyond the client limit, so that a full relay can still answer latency probes
# and tell new clients that it is full.
SPARE_CONNECTIONS = 64
MAX_REQUEST_BYTES = 1_024  # The limit on HTTP request bodies is small, because valid requests have no body.
MIN_BYTES_PER_S = MAX_FRAME_BYTES
FULL = {"max-clients": "the relay is full; raise --max-clients, or add a relay"}


class RelayOptions(Struct, frozen=True):
    """Options of ``serve relay``. ``bytes_per_s`` limits what each client may send; 0 disables the limit.

    ``urls`` lists this relay's canonical URLs. In relay protocol version 3, a client's login is bound to the
    URL that it dialled, and we accept only logins for one of ``urls``. This stops a malicious relay from
    forwarding a login to us and posing as the client. We cannot take our URL from the Host header, because
    the attacker controls that header.
    """

    binds: tuple[SocketAddr, ...]
    max_clients: int
    bytes_per_s: int
    urls: tuple[str, ...] = ()
    requires_v3: bool = False


def check_options(
    *,
    bind: str | Sequence[str],
    max_clients: int,
    bytes_per_s: int,
    urls: Sequence[str] = (),
    requires_v3: bool = False,
) -> RelayOptions:
    """Validate the command line options. Raises InvalidConfig."""
    if max_clients < 1:
        raise InvalidConfig("max-clients: at least 1 expected", field="max-clients", index=None)
    if bytes_per_s and bytes_per_s < MIN_BYTES_PER_S:
        raise InvalidConfig(
            f"bytes-per-s: 0 or at least {MIN_BYTES_PER_S} expected", field="bytes-per-s", index=None
        )
    if requires_v3 and not urls:
        raise InvalidConfig("require-v3: name this relay with --url", field="require-v3", index=None)
    try:
        canonical = tuple(map(canonical_relay_url, urls))
    except DecodeError as exc:
        raise InvalidConfig(f"url: {exc.reason}", field="url", index=None) from None
    return RelayOptions(parse_binds(bind, "bind"), max_clients, bytes_per_s, canonical, requires_v3)


class _ClientSocket:
    """One client's WebSocket and its send queues."""

    def __init__(self, websocket: WebSocket) -> None:
        self.websocket = websocket
        self.scope = anyio.CancelScope()
        # Control messages such as pongs have a queue of their own, so that datagrams cannot displace them.
        self._answers: deque[bytes] = deque(maxlen=MAX_QUEUE)
        self._datagrams: deque[bytes] = deque(maxlen=MAX_QUEUE)
        self._is_last = False
        self._work = Bell()

    def put(self, effect: SendToClient) -> None:
        (self._datagrams if effect.is_datagram else self._answers).append(effect.message)
        self._work.ring()

    def finish(self) -> None:
        self._is_last = True
        self._work.ring()

    async def write(self) -> None:
        """Send queued messages to the client until either side ends the connection."""
        try:
            while not self._is_last or self._answers:
                await self._work.wait()
                messages = [*self._answers, *self._datagrams]
                self._answers.clear()
                self._datagrams.clear()
                if messages:
                    await self.websocket.send(messages)
        except WebSocketEnded:
            pass
        self.scope.cancel()


class RelayServer:
    """Forwards datagrams between iroh clients over WebSockets. Call ``run`` to start it."""

    def __init__(self, options: RelayOptions, rng: Rng) -> None:
        self._options = options
        # Serve "/" as well as the paths of our URLs, because a reverse proxy may strip the path prefix.
        self._folders = {"/", *(urlsplit(url).path for url in options.urls)}
        self._protocols = [SUBPROTOCOL_V3] if options.urls else []
        if not options.requires_v3:
            self._protocols.append(SUBPROTOCOL_V2)
        self._table = RelayTable(rng, options.max_clients)
        self._refusals = Refusals(FULL)
        self._clients: dict[_ClientSocket, None] = {}
        self._servers = [
            HttpServer(
                bind,
                self._answer,
                max_body_bytes=MAX_REQUEST_BYTES,
                max_connections=options.max_clients + SPARE_CONNECTIONS,
            )
            for bind in options.binds
        ]

    async def run(self, *, task_status: TaskStatus[list[SocketAddr]]) -> None:
        """Serve until cancelled; pass the addresses to ``task_status``. Binding may raise OSError."""
        addresses = [await server.bind() for server in self._servers]
        async with anyio.create_task_group() as tasks:
            for server in self._servers:
                tasks.start_soon(server.run)
            task_status.started(addresses)

    def figures(self) -> Figures:
        """Return the metrics for ``--status``."""
        return {
            "devices": len(self._table),
            "devices_limit": self._options.max_clients,
            "forwarded_total": self._table.forwarded,
            "refusals_total": self._refusals.counts,
        }

    def problems(self) -> dict[str, str]:
        """Return what the operator must mend, by reason."""
        return FULL if self._table.is_full else {}

    async def _answer(self, request: HttpRequest) -> HttpReply:
        folder, slash, name = request.target.partition("?")[0].rpartition("/")
        if request.method != "GET":
            return HttpReply(HTTPStatus.METHOD_NOT_ALLOWED)
        if folder + slash not in self._folders:
            return HttpReply(HTTPStatus.NOT_FOUND)
        if name in ("ping", "healthz"):  # iroh clients request these paths to measure latency.
            return HttpReply(HTTPStatus.OK, headers={"access-control-allow-origin": "*"})
        if name == "generate_204":  # iroh clients request this path to detect captive portals.
            challenge = request.headers.get("x-iroh-challenge", "")
            answer = {"x-iroh-response": f"response {challenge}"} if challenge else {}
            return HttpReply(HTTPStatus.NO_CONTENT, headers=answer)
        if name != "relay":
            return HttpReply(HTTPStatus.NOT_FOUND)
        return self._upgrade(request)

    def _upgrade(self, request: HttpRequest) -> HttpReply:
        from wsproto.utilities import generate_accept_token

        key = request.headers.get("sec-websocket-key", "")
        offered = [one.strip() for one in request.headers.get("sec-websocket-protocol", "").split(",")]
        expected = f"a WebSocket of {' or '.join(self._protocols)} is expected\n".encode()
        if request.headers.get("upgrade", "").lower() != "websocket" or not key:
            return HttpReply(HTTPStatus.BAD_REQUEST, expected)
        protocol = next((one for one in self._protocols if one in offered), None)
        if protocol is None:
            return HttpReply(HTTPStatus.UPGRADE_REQUIRED, expected)
        serve = partial(self._serve, urls=self._options.urls if protocol == SUBPROTOCOL_V3 else ())
        headers = {
            "connection": "upgrade",
            "upgrade": "websocket",
            "sec-websocket-accept": generate_accept_token(key.encode("latin-1")).decode(),
            "sec-websocket-protocol": protocol,
        }
        return HttpReply(HTTPStatus.SWITCHING_PROTOCOLS, headers=headers, take_over=serve)

    async def _serve(self, stream: SocketStream, leftover: bytes, urls: Sequence[str] = ()) -> None:
        async def read() -> bytes:
            try:
                return await stream.receive(READ_BYTES)
            except (anyio.EndOfStream, anyio.BrokenResourceError, anyio.ClosedResourceError):
                return b""

        async def write(data: bytes) -> None:
            try:
                await stream.send(data)
            except (anyio.BrokenResourceError, anyio.ClosedResourceError) as exc:
                raise WebSocketEnded("gone") from exc

        websocket = WebSocket(
            read, write, is_client=False, max_message_bytes=MAX_FRAME_BYTES, leftover=leftover
        )
        client = _ClientSocket(websocket)
        self._clients[client] = None
        try:
            async with anyio.create_task_group() as tasks:
                client.scope = tasks.cancel_scope
                if self._table.is_full:
                    self._refusals.add("max-clients")
                self._perform(self._table.opened(client, urls))
                await self._talk(client, tasks)
        finally:
            del self._clients[client]
            self._perform(self._table.closed(client))
        await websocket.close()

    async def _talk(self, client: _ClientSocket, tasks: TaskGroup) -> None:
        tasks.start_soon(client.write)
        rate = self._options.bytes_per_s
        bucket = TokenBucket(rate, rate) if rate else None
        try:
            while True:
                patience_s = SILENCE_S if self._table.is_served(client) else HANDSHAKE_S
                with anyio.fail_after(patience_s):
                    messages = await client.websocket.receive()
                for message in messages:
                    self._perform(self._table.receive(client, message))
                # If the client exceeds its rate limit, pause reading so that TCP backpressure slows it down.
                # iroh-relay does the same.
                if bucket:
                    size = sum(map(len, messages))
                    await anyio.sleep(bucket.charge(anyio.current_time(), size))
        except (WebSocketEnded, TimeoutError):
            client.scope.cancel()

    def _perform(self, effects: list[Effect]) -> None:
        for effect in effects:
            match effect:
                case SendToClient(to=_ClientSocket() as client):
                    client.put(effect)
                case Close(connection=_ClientSocket() as client):
                    client.finish()
