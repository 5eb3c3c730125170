"""A topic's signing mode, and the numbering and signing of our own messages."""

from __future__ import annotations

from enum import IntEnum, StrEnum

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import FLAG_LIVE_ONLY, FLAG_LOGGED, OVERHEAD_BYTES
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey


class Mode(StrEnum):
    """Whether a topic signs outgoing messages and verifies incoming messages."""

    RAW = "raw"  # Payloads are published and delivered unchanged.
    # We sign only payloads that repeat a recent payload. Gossip drops messages with identical bytes, and
    # signing adds a sequence number that makes them differ. We verify and unwrap signed messages on receipt.
    AUTO = "auto"
    SIGNED = "signed"  # We sign every payload, and we deliver and forward only signed messages.


class Series(IntEnum):
    """Messages with different audiences have their own session, so that no audience sees holes."""

    KEPT = 0
    NEIGHBORS = 1
    LIVE_ONLY = 2
    PRIVATE = 3  # Only for the numbers: in all else, a private message is ``KEPT``.


class Envelopes:
    """Signs outgoing messages. All topics share one instance."""

    def __init__(self, secret: SecretKey, rng: Rng) -> None:
        self._secret = secret
        self._rng = rng
        self._session = rng.getrandbits(32)
        self._next_seq: dict[tuple[TopicId, Series], int] = {}
        self._renewed: dict[TopicId, int] = {}

    def renew(self, topic_id: TopicId) -> None:
        """Begin new sessions in a topic, so that nobody waits for the last messages of the old ones."""
        for series in Series:
            if self._next_seq.pop((topic_id, series), None):
                self._renewed[topic_id] = self._rng.getrandbits(32)

    def seal(
        self,
        access: TopicAccess,
        payload: bytes,
        series: Series,
        *,
        ts_ms: int,
        is_logged: bool,
        to_person: bytes | None = None,
    ) -> bytes:
        """Wrap ``payload`` in a signed envelope that carries the next number of its series in the topic."""
        series = series if to_person is None else Series.PRIVATE
        seq = self._next_seq.get((access.topic_id, series), 1)
        self._next_seq[access.topic_id, series] = seq + 1
        flags = FLAG_LOGGED * is_logged | FLAG_LIVE_ONLY * (series is Series.LIVE_ONLY)
        session = self._renewed.get(access.topic_id, self._session) ^ series
        return access.seal(
            self._secret,
            payload,
            self._rng.getrandbits,
            ts_ms=ts_ms,
            session=session,
            seq=seq,
            flags=flags,
            to_person=to_person,
        )


def overhead_bytes(mode: Mode) -> int:
    """Return how many bytes publishing in this mode adds to a payload."""
    return OVERHEAD_BYTES if mode is Mode.SIGNED else 0
