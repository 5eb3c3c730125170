"""Signed messages: signs our own, and validates received ones before they are delivered or forwarded."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.replay import MAX_KEYS, ReplayWindows
from kukuri_sidecar.wire.envelope import OVERHEAD_BYTES, Envelope, parse_envelope, seal, verify_envelope
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey

MAX_AGE_MS = 120_000  # Messages older than this are rejected, as they may be replays.
MAX_AHEAD_MS = 30_000  # A timestamp may be this far in the future, to tolerate clock skew.
AUTHOR_PER_S = 50.0  # We accept this many messages per second from each author.
AUTHOR_BURST = 200.0
# We send bursts of at most half of AUTHOR_BURST, because network delay can make two bursts arrive together.
OWN_BURST = 100.0
# A signed message waits in the send queue for at most this long. That is 30 s less than the maximum age that
# receivers accept, to allow for transit time and clock skew.
MAX_WAIT_S = 90.0
MAX_AUTHORS = 10_000  # Rate limits are tracked for this many authors; the least recently seen is evicted.


class Mode(StrEnum):
    """Whether a topic signs outgoing messages and verifies incoming messages."""

    RAW = "raw"  # Payloads are published and delivered unchanged.
    # We sign only payloads that repeat a recent payload. Gossip drops messages with identical bytes, and
    # signing adds a sequence number that makes them differ. We verify and unwrap signed messages on receipt.
    AUTO = "auto"
    SIGNED = "signed"  # We sign every payload, and we deliver and forward only signed messages.


class Flaw(StrEnum):
    """Why a message is rejected."""

    UNSIGNED = "unsigned"
    MALFORMED = "malformed"
    EXPIRED = "expired"
    FROM_THE_FUTURE = "from_the_future"
    REPLAYED = "replayed"
    BAD_SIGNATURE = "bad_signature"
    TOO_MANY = "too_many"


class OpenedEnvelope(Struct, frozen=True):
    """A validated message. ``author`` is the verified signer, or None if the message is unsigned."""

    payload: bytes
    author: EndpointId | None = None
    author_session: int | None = None
    author_seq: int | None = None
    author_time_ms: int | None = None

    @property
    def is_verified(self) -> bool:
        """Return whether a signature was checked."""
        return self.author is not None


class Envelopes:
    """Signs outgoing messages and validates incoming messages.

    All topics share one instance. Message ages are measured by the wall clock.
    """

    def __init__(self, secret: SecretKey, rng: Rng, wall_ms: WallMs) -> None:
        self._secret = secret
        self._wall_ms = wall_ms
        first = rng.getrandbits(32)
        # A session id identifies one series of sequence numbers. Messages sent only to our neighbours have
        # their own series. Other peers never get these messages and would see gaps in a shared series.
        self._sessions = (first, first ^ 1)
        self._next_seq: dict[tuple[TopicId, int], int] = {}
        self._windows: ReplayWindows[tuple[TopicId, EndpointId, int]] = ReplayWindows()
        self._rates: dict[EndpointId, TokenBucket] = {}

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return a dict from the name of each resource limit to (current usage, limit)."""
        return {
            "authors": (len(self._rates), MAX_AUTHORS),
            "author_sessions": (len(self._windows), MAX_KEYS),
        }

    def seal(self, topic_id: TopicId, payload: bytes, *, neighbors_only: bool = False) -> bytes:
        """Wrap ``payload`` in a signed envelope that carries the topic's next sequence number.

        Neighbours-only messages are numbered separately from broadcasts.
        """
        session = self._sessions[neighbors_only]
        seq = self._next_seq.get((topic_id, session), 1)
        self._next_seq[topic_id, session] = seq + 1
        return seal(self._secret, topic_id, payload, ts_ms=self._wall_ms(), session=session, seq=seq)

    def open(self, topic_id: TopicId, mode: Mode, content: bytes, now: float) -> OpenedEnvelope | Flaw:
        """Validate a received message and return its payload, or the reason for rejecting it.

        We reject an invalid signed message even if the topic allows unsigned messages, because it may be a
        forgery. ``Mode.RAW`` skips all checks.

        Cheap checks run first, and only valid messages enter the replay window.
        """
        if mode is Mode.RAW:
            return OpenedEnvelope(content)
        try:
            envelope = parse_envelope(content)
        except DecodeError:
            return Flaw.MALFORMED
        if envelope is None:
            return Flaw.UNSIGNED if mode is Mode.SIGNED else OpenedEnvelope(content)
        key = (topic_id, envelope.author, envelope.session)
        flaw = self._flaw(envelope, topic_id, key, now)
        if flaw:
            return flaw
        self._windows.record(key, envelope.seq)
        return OpenedEnvelope(
            envelope.payload, envelope.author, envelope.session, envelope.seq, envelope.ts_ms
        )

    def may_have_opened(self, topic_id: TopicId, envelope: Envelope) -> bool:
        """Return whether we may have received this signed message before.

        A sequence number that is too old for the replay window counts as received.
        """
        return not self._windows.is_fresh((topic_id, envelope.author, envelope.session), envelope.seq)

    def _flaw(
        self, envelope: Envelope, topic_id: TopicId, key: tuple[TopicId, EndpointId, int], now: float
    ) -> Flaw | None:
        age_ms = self._wall_ms() - envelope.ts_ms
        if age_ms > MAX_AGE_MS:
            return Flaw.EXPIRED
        if age_ms < -MAX_AHEAD_MS:
            return Flaw.FROM_THE_FUTURE
        is_own = envelope.author == self._secret.endpoint_id and envelope.session in self._sessions
        if is_own or envelope.seq == 0 or not self._windows.is_fresh(key, envelope.seq):
            return Flaw.REPLAYED
        if not verify_envelope(envelope, topic_id):
            return Flaw.BAD_SIGNATURE
        # The rate limit comes after the signature check, so that forgeries cannot use up an author's tokens.
        return None if self._rate(envelope.author).take(now) else Flaw.TOO_MANY

    def _rate(self, author: EndpointId) -> TokenBucket:
        bucket = self._rates.pop(author, None) or TokenBucket(AUTHOR_PER_S, AUTHOR_BURST)
        if len(self._rates) >= MAX_AUTHORS:
            del self._rates[next(iter(self._rates))]
        self._rates[author] = bucket
        return bucket


def overhead_bytes(mode: Mode) -> int:
    """Return how many bytes publishing in this mode adds to a payload."""
    return OVERHEAD_BYTES if mode is Mode.SIGNED else 0
