"""Neighbors that answer the victim's requests for history with forged, reordered and endless pages."""

from __future__ import annotations

import itertools
import time
from collections import Counter, defaultdict
from collections.abc import Iterator

from adversary.gang import RNG, Gang, Intruder, Target, shown
from kukuri_sidecar.proto.history.limits import AHEAD_MS
from kukuri_sidecar.rooms.replication.stream import HISTORY_FRAME_BYTES, HISTORY_STREAM
from kukuri_sidecar.wire.capabilities import OURS, Capability, control_body
from kukuri_sidecar.wire.envelope import seal
from kukuri_sidecar.wire.gossip_messages import FrameReader, Neighbor, Priority, frame
from kukuri_sidecar.wire.history import (
    MAX_PAGE_MESSAGES,
    HistoryPage,
    HistoryRequest,
    decode_history,
    encode_history,
)
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.reconcile import Kind, Outline, Survey, decode_reconcile, encode_reconcile

# History has a topic of its own, because the Rust peers in the common topic do not sign their messages.
KEPT_TOPIC = TopicId(b"k" * 32)
VALID = b"valid".ljust(200, b".")  # The payload of a liar's messages that break no rule.
FALSE = b"false".ljust(200, b".")  # The payload of messages that must not be delivered.
LIES = ("altered", "forged_author", "other_topic", "future", "expired", "reordered", "endless")
HOUR_MS = 3_600_000
PATIENCE_S = 5.0


def histories(target: Target, seconds: float) -> dict[str, float | str]:
    """Send each kind of false history in turn, each time with a new key; count the answers of each kind."""
    told: Counter[str] = Counter()
    gang, end = Gang(), time.monotonic() + seconds
    for number, lie in enumerate(itertools.cycle(LIES)):
        if number >= len(LIES) and time.monotonic() >= end:
            break
        liar = gang.add(Intruder(target.crowd(number)))
        if request := _offer(gang, liar, target):
            _answer(gang, liar, request, lie)
            told[lie] += 1
        gang.remove(liar)
        time.sleep(0.1)
    return shown(**{lie: told[lie] for lie in LIES})


def _offer(gang: Gang, liar: Intruder, target: Target) -> HistoryRequest | None:
    """Become a neighbor and offer history; return the victim's request, or None if it sends none."""
    readers: dict[int, FrameReader] = defaultdict(lambda: FrameReader(HISTORY_FRAME_BYTES))
    requests: list[HistoryRequest] = []
    surveys: list[Survey] = []

    def hears(stream_id: int, data: bytes) -> None:
        bodies = readers[stream_id].feed(data)
        if readers[stream_id].topic_id == HISTORY_STREAM:
            requests.extend(one for one in map(decode_history, bodies) if isinstance(one, HistoryRequest))
            surveys.extend(one for one in map(decode_reconcile, bodies) if isinstance(one, Survey))

    def is_asked() -> bool:
        while surveys:  # The victim asks by numbers if we claim more than its limits take.
            survey, position = surveys.pop(0), int(1000 * time.time()).to_bytes(6) + b"\1" * 40
            listed = (position,) if survey.kind == Kind.MESSAGE else ()
            outline = Outline(KEPT_TOPIC, survey.number, False, 1 << 40, (), listed)
            liar.say_raw(HISTORY_STREAM, frame(encode_reconcile(outline), HISTORY_FRAME_BYTES))
        return bool(requests)

    liar.hears = hears
    if not gang.enter(target):
        return None
    liar.say(KEPT_TOPIC, Neighbor(Priority.HIGH, None))
    liar.say_raw(
        KEPT_TOPIC, frame(control_body(OURS | Capability.HISTORY | Capability.RECONCILE), HISTORY_FRAME_BYTES)
    )
    return requests[0] if gang.run(PATIENCE_S, is_asked) else None


def _answer(gang: Gang, liar: Intruder, request: HistoryRequest, lie: str) -> None:
    """Send pages until the victim disconnects, for at most ``PATIENCE_S``."""
    end = time.monotonic() + PATIENCE_S
    for contents in _pages(request, lie):
        if not liar.is_in or time.monotonic() >= end:
            break
        page = HistoryPage(KEPT_TOPIC, request.number, False, tuple(contents))
        liar.say_raw(HISTORY_STREAM, frame(encode_history(page), HISTORY_FRAME_BYTES))
        gang.run(0)
    gang.run(end - time.monotonic(), lambda: not liar.is_in)


def _pages(request: HistoryRequest, lie: str) -> Iterator[list[bytes]]:
    """Yield the envelopes of each page of an answer that breaks exactly one rule."""
    secret = SecretKey(RNG.randbytes(32))
    # Valid messages are dated before the honest ones, which a full history would otherwise evict.
    earlier_ms = request.until_ms - AHEAD_MS - HOUR_MS

    def signed(payload: bytes, ts_ms: int = earlier_ms, seq: int = 1, topic: TopicId = KEPT_TOPIC) -> bytes:
        return seal(secret, topic, payload, ts_ms=ts_ms, session=1, seq=seq)

    match lie:
        case "altered":
            yield [signed(VALID).replace(VALID, FALSE)]
        case "forged_author":
            yield [signed(FALSE).replace(secret.endpoint_id, SecretKey(RNG.randbytes(32)).endpoint_id)]
        case "other_topic":
            yield [signed(FALSE, topic=TopicId(bytes(32)))]
        case "future":
            yield [signed(FALSE, request.until_ms + 1)]
        case "expired":
            yield [signed(FALSE, earlier_ms - 24 * HOUR_MS)]
        case "reordered":
            yield [signed(VALID)]
            yield [signed(FALSE, seq=2)]
        case "endless":
            for first in itertools.count(0, MAX_PAGE_MESSAGES):
                yield [
                    signed(VALID if number < request.max_messages else FALSE, seq=2**31 - number)
                    for number in range(first, first + MAX_PAGE_MESSAGES)
                ]
