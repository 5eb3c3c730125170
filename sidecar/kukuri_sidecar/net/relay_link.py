"""Connection to one relay by iroh's relay protocol, re-established as long as the relay is needed."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from contextlib import AsyncExitStack
from urllib.parse import urlsplit

import anyio

from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.net.clock import whole_ms
from kukuri_sidecar.net.websocket import WebSocket, WebSocketEnded, connect
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.relay.client import (
    Answered,
    DatagramsReceived,
    Effect,
    RelayClient,
    RelayEnded,
    Served,
    Troubled,
    retry_pause_s,
)
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.relay_frames import MAX_FRAME_BYTES, SUBPROTOCOL, encode_datagram

MAX_WAITING = 512  # datagrams, as the client queue of iroh; QUIC sends dropped ones again
MAX_AGE_S = 3.0  # as iroh-relay: a datagram that has waited longer is useless
LEAST_PAUSE_S = 1.0  # unknown peers can name relays, and many dials at once must not flood one
CONNECT_S = 10.0  # as iroh-relay's client

_log = logging.getLogger(__name__)

Receive = Callable[["RelayLink", list[tuple[bytes, EndpointId]]], None]


class RelayLink:
    """Client of one relay; ``run`` keeps it connected.

    ``changed`` is called when ``is_served`` or ``latency_s`` may have changed.
    """

    def __init__(
        self,
        url: str,
        secret: SecretKey,
        rng: Rng,
        *,
        proxy_url: str | None,
        token: str | None,
        receive: Receive,
        changed: Callable[[RelayLink], None],
    ) -> None:
        """``token`` is sent to relays that require one from their clients."""
        self.url = url
        self.is_served = False
        self.latency_s: float | None = None
        self.error: RelayUnavailable | None = None  # why the last connection ended or failed
        self.used_at = anyio.current_time()
        self.heard_at: float | None = None  # when the relay last sent anything
        self.is_down = False  # the last attempt failed, and the next one has not begun
        self._tried_at = self.used_at
        self._secret = secret
        self._rng = rng
        self._proxy_url = proxy_url
        self._headers = [("Authorization", f"Bearer {token}")] if token else []
        self._receive = receive
        self._changed = changed
        self._waiting: deque[tuple[bytes, float]] = deque(maxlen=MAX_WAITING)
        self._work = anyio.Event()
        self._hurry = anyio.Event()

    def send(self, peer: EndpointId, datagram: bytes) -> bool:
        """Queue a datagram; return False when the relay is known to be unavailable."""
        self.used_at = anyio.current_time()
        if self.is_down:
            return False
        self._waiting.append((encode_datagram(peer, datagram), self.used_at))
        self._work.set()
        return True

    def hurry(self) -> None:
        """Retry now, because the relay is needed; at most once a second."""
        if anyio.current_time() >= self._tried_at + LEAST_PAUSE_S:
            self.is_down = False
            self._hurry.set()

    async def run(self) -> None:
        """Connect, and reconnect, until cancelled."""
        failures = 0
        while True:
            self._tried_at = anyio.current_time()
            core = RelayClient(self._secret, self._rng, self._tried_at)
            try:
                await self._live(core)
            except (RelayUnavailable, RelayEnded, WebSocketEnded, TimeoutError) as exc:
                known = exc.details["reason"] if isinstance(exc, RelayUnavailable) else str(exc)
                reason = known or "no answer in time"
                self.error = RelayUnavailable(f"{self.url}: {reason}", url=self.url, reason=reason)
            failures = 1 if core.is_served else failures + 1
            if failures == 1:
                _log.info("relay %s", self.error)
            self.is_served, self.is_down = False, True
            self._waiting.clear()
            self._hurry = anyio.Event()
            self._changed(self)
            pause_s = core.pause_s(failures) if core.is_served else retry_pause_s(failures, self._rng)
            with anyio.move_on_after(pause_s):
                await self._hurry.wait()

    async def _live(self, core: RelayClient) -> None:
        opening = connect(
            self._address(),
            SUBPROTOCOL,
            proxy_url=self._proxy_url,
            headers=self._headers,
            max_message_bytes=MAX_FRAME_BYTES,
        )
        async with AsyncExitStack() as stack:
            with anyio.fail_after(CONNECT_S):
                websocket = await stack.enter_async_context(opening)
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(self._write, websocket, core)
                try:
                    await self._read(websocket, core)
                except (RelayEnded, WebSocketEnded) as exc:
                    end: Exception = exc
                tasks.cancel_scope.cancel()
            raise end

    def _address(self) -> str:
        """Return the URL of the relay's WebSocket; RelayUnavailable if a peer has sent an invalid one."""
        try:
            parts = urlsplit(self.url)
            host = (parts.hostname or "").rstrip(".")  # certificates contain no final dot
            port = "" if parts.port is None else f":{parts.port}"
            url = f"{parts.scheme}://{f'[{host}]' if ':' in host else host}{port}/relay"
            urlsplit(url)  # user information before an @ may have hidden an unbalanced bracket
        except ValueError as exc:
            raise RelayUnavailable(f"{self.url}: {exc}", url=self.url, reason=str(exc)) from None
        return url

    async def _read(self, websocket: WebSocket, core: RelayClient) -> None:
        while True:
            messages: list[bytes] = []
            with anyio.CancelScope(deadline=whole_ms(core.deadline())):
                messages = await websocket.receive()
            now = anyio.current_time()
            if messages:
                self.heard_at = now
            effects = [effect for message in messages for effect in core.receive(message, now)]
            if now >= core.deadline():
                effects += core.on_deadline(now)
            answers = self._perform(effects)
            if answers:
                await websocket.send(answers)

    def _perform(self, effects: list[Effect]) -> list[bytes]:
        answers: list[bytes] = []
        received: list[tuple[bytes, EndpointId]] = []
        for effect in effects:
            match effect:
                case bytes():
                    answers.append(effect)
                case DatagramsReceived():
                    received += [(datagram, effect.peer) for datagram in effect.datagrams]
                case Served():
                    self.latency_s = None
                    self.is_served, self.is_down, self.error = True, False, None
                    self._work.set()
                    self._changed(self)
                case Answered():
                    self.latency_s = effect.latency_s
                    self._changed(self)
                case Troubled():
                    _log.warning("relay %s: %s", self.url, effect.problem or "healthy again")
        if received:
            self.used_at = anyio.current_time()
            self._receive(self, received)
        return answers

    async def _write(self, websocket: WebSocket, core: RelayClient) -> None:
        while True:
            await self._work.wait()
            self._work = anyio.Event()
            if not core.is_served:
                continue
            late = anyio.current_time() - MAX_AGE_S
            frames = [frame for frame, since in self._waiting if since > late]
            self._waiting.clear()
            if frames:
                try:
                    await websocket.send(frames)
                except WebSocketEnded:
                    return  # the reading task gets the same error
