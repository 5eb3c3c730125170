"""Sans-IO client side of one relay connection: authenticates, then receives datagrams and sends pings.

Call ``receive`` with each message and ``on_deadline`` when ``now >= deadline()``. On ``RelayEnded``, close
the WebSocket and reconnect after ``pause_s``.
"""

from __future__ import annotations

from msgspec import Struct

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire import relay_frames as wire
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey

HANDSHAKE_S = 10.0  # timeout for authentication, the same as iroh-relay's connect timeout
PING_S = 15.0  # interval between keep-alive pings, as in iroh-relay
PONG_S = 5.0  # how long to wait for a pong, as in iroh-relay
QUICK_PONG_S = 2.0  # Ours: while a stream stands still, a needless new connection is the lesser harm.
RETRY_MIN_S, RETRY_MAX_S = 0.01, 16.0  # range of the reconnect backoff, as in iroh-relay
# Ours: a relay that stops drops all its users at once, so each comes back at a random moment of this time.
RETURN_SPREAD_S = 0.5
RETURN_FAILURES = 5  # That first pause takes the place of so many steps of the backoff.
MAX_RESTART_S = 60.0  # cap on the reconnect delay that a restarting relay can request
SILENT = "silent"  # the reason when a relay leaves our ping unanswered


class RelayEnded(Exception):
    """The relay refused us or stopped answering. The caller must catch this and close the WebSocket."""


class DatagramsReceived(Struct, frozen=True):
    """The relay forwarded datagrams from ``peer`` to us."""

    peer: EndpointId
    datagrams: tuple[bytes, ...]


class Served(Struct, frozen=True):
    """The relay accepted us: from now on it forwards datagrams."""


class Answered(Struct, frozen=True):
    """The relay answered our ping. ``latency_s`` is the round-trip time."""

    latency_s: float


class Troubled(Struct, frozen=True):
    """The relay reported its health. ``problem`` is text for the log, or None if it is healthy again."""

    problem: str | None


Effect = bytes | DatagramsReceived | Served | Answered | Troubled
"""An effect of type ``bytes`` is a message to send to the relay."""


class RelayClient:
    """The sans-IO state machine of our connection to one relay server."""

    def __init__(self, secret: SecretKey, rng: Rng, now: float) -> None:
        self.is_served = False
        self.has_answered = False  # True after the first pong, which shows that the relay really works.
        self._is_silent = False  # True once we have given up waiting for a pong.
        self.undecodable = 0
        # The relay's URL, which we sign when we authenticate in protocol version 3. None in version 2.
        self.signed_url: str | None = None
        self._secret = secret
        self._rng = rng
        self._due = now + HANDSHAKE_S
        self._ping: bytes | None = None  # The payload of our unanswered ping; None if there is none.
        self._pinged_at = now
        self._restart_s: float | None = None
        self._rtt_s, self._pong_s = 0.0, PONG_S
        self._is_alive = False  # True if any frame has come since the latest ping.

    def opened(self, now: float, rtt_s: float) -> None:
        """Leave time to authenticate, however long a line of this round trip took to connect."""
        self._rtt_s = rtt_s
        self._due = max(self._due, now + patience_s(PONG_S, rtt_s))

    def deadline(self) -> float:
        """Return when ``on_deadline`` must run."""
        return self._due

    def receive(self, message: bytes, now: float) -> list[Effect]:
        """Handle one WebSocket message from the relay; return the resulting effects.

        Raises RelayEnded if the relay refuses us. A malformed message only increments ``undecodable``.
        """
        try:
            frame = wire.decode(message)
        except DecodeError:
            self.undecodable += 1
            return []
        if not self.is_served:
            return self._prove(frame, now)
        self._is_alive = True
        match frame:
            case wire.Datagrams():
                return [DatagramsReceived(frame.peer, frame.datagrams)]
            case wire.RelayPing():
                return [wire.encode_pong(frame.data)]
            case wire.RelayPong():
                if frame.data != self._ping:
                    return []
                # Counted from the ping, as iroh-relay pings after 16 s of silence and allows no slow pong.
                self._ping, self._due, self.has_answered = None, max(now, self._pinged_at + PING_S), True
                self._rtt_s, self._pong_s = now - self._pinged_at, PONG_S
                return [Answered(self._rtt_s)]
            case wire.Restarting():
                self._restart_s = min(frame.reconnect_in_ms / 1000, MAX_RESTART_S)
            case wire.RelayHealth():
                return [Troubled(frame.problem or None)]
            case wire.Status():
                return [Troubled(None if frame is wire.Status.HEALTHY else frame.name.lower())]
        # The remaining frames need no action. That includes the notice that a peer has left the relay,
        # because QUIC detects the loss of the peer by itself.
        return []

    def on_deadline(self, now: float) -> list[Effect]:
        """Return the next keep-alive ping. Raises RelayEnded if the handshake or the last ping timed out."""
        if not self.is_served:
            raise RelayEnded("no handshake in time")
        if self._ping is None:
            return [self._new_ping(now)]
        if not self._is_alive:
            self._is_silent = True
            raise RelayEnded(SILENT)
        # The ping waits behind our data, or a busy relay has dropped the pong.
        self._rtt_s = max(self._rtt_s, now - self._pinged_at)
        return [self._send_ping(self._ping, now)]

    def check(self, now: float, *, is_quick: bool = False) -> None:
        """Make the next ping due at once, because the connection may have died."""
        if not self.is_served or (is_quick and self._ping is None and now < self._pinged_at + QUICK_PONG_S):
            return
        if is_quick:
            self._pong_s = QUICK_PONG_S
        self._due = now if self._ping is None else min(self._due, now + patience_s(self._pong_s, self._rtt_s))

    def failures_after(self, earlier: int) -> int:
        """Return the step of the backoff once this connection has ended, given the step before it."""
        if not self.has_answered:
            return earlier + 1
        return 1 if self._is_silent else RETURN_FAILURES

    def pause_s(self, failures: int) -> float:
        """Return how long to wait before reconnecting, after ``failures`` failed connections in a row."""
        if self.has_answered and (self._restart_s is not None or not self._is_silent):
            return (self._restart_s or RETRY_MIN_S) + RETURN_SPREAD_S * self._rng.random()
        return max(self._restart_s or 0.0, retry_pause_s(failures, self._rng))

    def _prove(self, frame: wire.Frame, now: float) -> list[Effect]:
        match frame:
            case wire.Challenge():
                return [wire.answer(frame.challenge, self._secret, self.signed_url)]
            case wire.Denied():
                raise RelayEnded(f"denied: {frame.reason}")
            case wire.Confirmed():
                self.is_served = True
                return [Served(), self._new_ping(now)]
        return []

    def _new_ping(self, now: float) -> bytes:
        self._ping = self._rng.getrandbits(8 * wire.PING_BYTES).to_bytes(wire.PING_BYTES, "big")
        self._pinged_at = now
        return self._send_ping(self._ping, now)

    def _send_ping(self, data: bytes, now: float) -> bytes:
        self._is_alive, self._due = False, now + patience_s(self._pong_s, self._rtt_s)
        return wire.encode_ping(data)


def retry_pause_s(failures: int, rng: Rng) -> float:
    """Return how long to wait after ``failures`` (>= 1) failed connections in a row."""
    return backoff(failures, rng, least_s=RETRY_MIN_S, most_s=RETRY_MAX_S)
