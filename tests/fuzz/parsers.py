"""Parsers without state: each returns a value or raises its own error, in time proportional to the input.

All of them are pure Python, so that PyPy can run them; `compiled` contains the others. wsproto is included,
because relays and their clients use it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext, suppress
from functools import cache

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.websocket import WebSocket, WebSocketEnded
from kukuri_sidecar.wire import bencode, hpke, signals
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.delivery import decode_delivery
from kukuri_sidecar.wire.direct import decode_direct
from kukuri_sidecar.wire.enrolment import decode_request, encode_request
from kukuri_sidecar.wire.history import decode_history
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.mutable_item import MutableItem
from kukuri_sidecar.wire.pkarr_roster import decode_slots
from kukuri_sidecar.wire.reconcile import decode_reconcile
from kukuri_sidecar.wire.relay_url import canonical_relay_url
from kukuri_sidecar.wire.requests import decode_note
from kukuri_sidecar.wire.roster import RosterKeys, members_in, roster_keys
from kukuri_sidecar.wire.state import open_item, parse_write
from samples.decoders import BYTES, ENDPOINT_ID, TEXT

Target = Callable[[bytes], object]

WITHIN_OTHERS = """
    capabilities text_key gossip varint bytes str option seq socket_addr u16 bool
    pkarr_relay dht_node_id target endpoint_id message_id topic_id secret_key hpke
    text_hex_id text_topic_blake3 text_topic_sha512
"""
"""Decoders that a listed one calls with the same bytes, or that check only a length."""


def _state(data: bytes) -> None:
    write, access = parse_write(data), TopicAccess(TopicId(bytes(32)))
    for item in write.items:
        open_item(access, write.envelope, item)


def _enrolment(data: bytes) -> None:
    assert data.startswith(encode_request(decode_request(data)))


def _signal(data: bytes) -> None:
    age_ms, whole = signals.split_repeat(data)
    value = signals.decode_value(whole)
    again = signals.MAGIC + signals.tag_of(whole) + signals.encode_value(value)
    assert signals.encode_repeat(age_ms, again) == data
    assert len(data) <= signals.MAX_REPEAT_BYTES


def _decoder(decode: Callable[[bytes], object]) -> Target:
    def target(data: bytes) -> None:
        try:  # noqa: SIM105  # by the hundred million, a call less counts
            decode(data)
        except DecodeError:
            pass

    return target


def _text_decoder(decode: Callable[[str], object]) -> Target:
    return _decoder(lambda data: decode(data.decode("utf-8", "surrogateescape")))


@cache
def _roster_keys() -> RosterKeys:
    return roster_keys(TopicId(bytes(32)), None, 1)


def sealed_roster(plaintext: bytes) -> bytes:
    """Return the value of a roster's DHT item that decrypts to ``plaintext``."""
    return bencode.encode(hpke.seal(_roster_keys().seed, plaintext, bytes(32)))


def _roster(value: bytes) -> object:
    return members_in(_roster_keys(), MutableItem(ENDPOINT_ID, 1, bencode.Encoded(value), bytes(64)))


def _websocket(data: bytes) -> None:
    """Frames of a relay, or of a client if the first byte is odd: in two pieces, followed by zeros."""
    at = len(data) // 2
    waiting = [b"", *[bytes(1_024)] * 4, data[at:], data[1:at]]
    credit = 0

    async def read() -> bytes:
        nonlocal credit
        held = len(socket._connection._proto._frame_decoder.buffer) + len(socket._partial)
        assert held <= len(data) + 256
        credit += 3 * len(waiting[-1])  # the mask makes the answer to an empty ping three times as long
        return waiting.pop()

    async def write(answer: bytes) -> None:
        nonlocal credit
        credit -= len(answer)
        assert credit >= 0

    socket = WebSocket(read, write, is_client=not data[:1] or not data[0] & 1, max_message_bytes=256)
    socket._writing = nullcontext()  # type: ignore[assignment]  # a lock wants an event loop
    with suppress(WebSocketEnded):
        while True:
            with suppress(StopIteration):
                socket.receive().send(None)


PARSERS: dict[str, Target] = {
    name: target
    for name, target in {
        **{name: _decoder(decode) for name, decode in BYTES.items()},
        **{f"text_{name}": _text_decoder(decode) for name, decode in TEXT.items()},
        "delivery": _decoder(decode_delivery),
        "enrolment": _decoder(_enrolment),
        "direct": _decoder(decode_direct),
        "requests": _decoder(decode_note),
        "signals": _decoder(_signal),
        "history": _decoder(decode_history),
        "reconcile": _decoder(decode_reconcile),
        "state": _decoder(_state),
        "pkarr_roster": _decoder(decode_slots),
        "roster": _decoder(_roster),
        # Mutated ciphertext never decrypts, so this target encrypts its input to reach the parser of the ids.
        "roster_plaintext": _decoder(lambda data: _roster(sealed_roster(data))),
        "text_relay_url": _text_decoder(canonical_relay_url),
        "websocket": _websocket,
    }.items()
    if name not in WITHIN_OTHERS.split()
}
