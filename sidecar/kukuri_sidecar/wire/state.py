"""Codec of a write: one signed change of a topic's shared state (docs/wire/state.md).

The signature covers the digest of each value, so a replaced value can be cut out of a write of several keys.
"""

from __future__ import annotations

import re
from array import array
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.postcard import encode_bytes, read_bytes, read_varint
from kukuri_sidecar.wire.reconcile import POSITION_BYTES

MAX_KEY_BYTES = 1_024
MAX_ITEMS = 256
MAX_KEYS_BYTES, MAX_VALUES_BYTES = 64 << 10, 256 << 10  # of all items of one write
MAX_WRITE_BYTES = MAX_KEYS_BYTES + MAX_VALUES_BYTES + (24 << 10)  # with heads, nonces and the envelope
TAG_BYTES = DIGEST_BYTES = 16
HAS_VALUE, IS_OWNED = 1, 2

_CONTEXT = b"kukuri-sidecar/state/1/"
_CONTROL = re.compile(rb"[\0-\x1f]")
_NAME_BYTES = 1 + TAG_BYTES  # The flags and the tag, with which an item begins.
_HEAD_BYTES = _NAME_BYTES + DIGEST_BYTES
_LAST_CLOCK_MS = 1 << 46  # in the year 4199


class Item(NamedTuple):
    """One key of a write. ``body`` has the key and the value; it is empty if they were cut out."""

    head: bytes  # flags, the key's tag and, unless the key is deleted, the body's digest
    slot: bytes  # What the writes of one key have in common.
    body: bytes

    @property
    def has_value(self) -> bool:
        """Whether the item sets its key, and does not delete it."""
        return bool(self.head[0] & HAS_VALUE)


class Write(NamedTuple):
    """A parsed write, unverified until ``is_authentic``. Of two writes of a key the higher position wins."""

    sealed: bytes
    envelope: Envelope
    position: bytes
    items: tuple[Item, ...]


class Layout(NamedTuple):
    """Where the items of a write begin, in the order of their flags and tags."""

    envelope: Envelope
    offsets: Sequence[int]


def last_stamp(wall_ms: int) -> int:
    """Return the highest stamp to accept. It is beyond every date and rises, so no stamp is the last one."""
    return 2 * _LAST_CLOCK_MS + min(max(0, wall_ms), _LAST_CLOCK_MS)


def next_stamp(wall_ms: int, replaced: int) -> int:
    """Return the stamp of a write whose keys have had stamps up to ``replaced``."""
    return max(min(wall_ms, _LAST_CLOCK_MS), replaced + 1)


def own_prefix(owner: bytes) -> bytes:
    """Return the prefix of the keys that only ``owner`` can write: an endpoint, or in a group a person."""
    return b"~%b/" % owner.hex().encode()


def may_write(owner: bytes, key: bytes) -> bool:
    """Return whether a key is everybody's, or the writer's own."""
    return not key.startswith(b"~") or key.startswith(own_prefix(owner))


def fault_of(key: bytes) -> str | None:
    """Return why UTF-8 bytes cannot be a key."""
    if not 0 < len(key) <= MAX_KEY_BYTES:
        return f"1 to {MAX_KEY_BYTES} bytes of UTF-8 expected"
    return "a key has no control characters" if _CONTROL.search(key) else None


def slot_of(access: TopicAccess, owner: bytes, key: bytes) -> bytes:
    """Return the slot of a key that ``owner`` may write."""
    return _slot(key.startswith(b"~"), access.tag(key)[:TAG_BYTES], owner)


def seal_write(
    access: TopicAccess,
    secret: SecretKey,
    changes: Mapping[bytes, bytes | None],
    stamp: int,
    random_bits: Callable[[int], int],
) -> bytes:
    """Return the write that gives each key its value; None deletes a key."""
    items = [new_item(access, secret.endpoint_id, *change, random_bits) for change in changes.items()]
    return seal_items(access, secret, items, stamp, random_bits)


def new_item(
    access: TopicAccess,
    author: EndpointId,
    key: bytes,
    value: bytes | None,
    random_bits: Callable[[int], int],
) -> Item:
    """Return one key of a write of ours."""
    flags = (IS_OWNED if key.startswith(b"~") else 0) | (0 if value is None else HAS_VALUE)
    body = b"" if value is None else access.hide(author, encode_bytes(key) + value, random_bits)
    return Item(bytes([flags]) + access.tag(key)[:TAG_BYTES] + (_digest(body) if body else b""), b"", body)


def seal_items(
    access: TopicAccess, secret: SecretKey, items: list[Item], stamp: int, random_bits: Callable[[int], int]
) -> bytes:
    """Return our write with these items."""
    scope = _scope(access.topic_id, items)
    return encode_write(
        access.seal(secret, b"", random_bits, ts_ms=stamp, session=0, seq=0, scope=scope), items
    )


def encode_write(sealed: bytes, items: list[Item]) -> bytes:
    """Encode an envelope with its items."""
    fields = (item.head + encode_bytes(item.body) if item.has_value else item.head for item in items)
    return encode_bytes(sealed) + b"".join(fields)


def read_envelope(content: bytes) -> tuple[Envelope, bytes]:
    """Return the envelope and the position of a write. Raises DecodeError("state")."""
    return _read_head(content)[1:3]


def parse_write(content: bytes) -> Write:
    """Parse a write. Raises DecodeError("state")."""
    sealed, envelope, position, offset = _read_head(content)
    owner, items = envelope.person or envelope.author, dict[bytes, Item]()
    for at, head_end, body_at, end in _spans(content, offset):
        slot = _slot(content[at] >= IS_OWNED, content[at + 1 : at + _NAME_BYTES], owner)
        if slot in items:
            raise DecodeError("state", end, "a key twice")
        items[slot] = Item(content[at:head_end], slot, content[body_at:end])
    return Write(sealed, envelope, position, tuple(items.values()))


def layout_of(content: bytes) -> Layout:
    """Scan a write for ``find_item``. Raises DecodeError("state")."""
    _, envelope, _, offset = _read_head(content)
    offsets = [span[0] for span in _spans(content, offset)]
    return Layout(envelope, array("I", sorted(offsets, key=lambda at: content[at : at + _NAME_BYTES])))


def find_item(content: bytes, layout: Layout, slot: bytes) -> Item:
    """Return the item with a slot's value. Raises DecodeError if that is missing, cut out or damaged."""
    name = bytes([HAS_VALUE | IS_OWNED if len(slot) > TAG_BYTES else HAS_VALUE]) + slot[:TAG_BYTES]
    offsets = layout.offsets
    at = offsets[
        bisect_left(offsets, name, 0, len(offsets) - 1, key=lambda at: content[at : at + _NAME_BYTES])
    ]
    head, (body, _) = content[at : at + _HEAD_BYTES], read_bytes(content, at + _HEAD_BYTES)
    if head != name + _digest(body):
        raise DecodeError("state", at, "no such value")
    return Item(head, slot, body)


def is_authentic(access: TopicAccess, write: Write) -> bool:
    """Return whether the author may write in the topic, and has signed all that the write holds."""
    is_intact = all(item.head.endswith(_digest(item.body)) for item in write.items if item.body)
    return is_intact and access.admit(write.envelope, _scope(access.topic_id, list(write.items)))


def open_item(access: TopicAccess, envelope: Envelope, item: Item) -> tuple[bytes, bytes] | None:
    """Return (key, value); None for a deletion and for a keeper.

    An item whose body does not fit its head counts as a deletion, because keepers replace by the head alone.
    """
    plain = access.reveal(envelope, item.body) if item.body else None
    owner = envelope.person or envelope.author
    try:
        key, offset = read_bytes(plain or b"", 0)
        key.decode()
    except (DecodeError, UnicodeError):
        return None
    is_sound = not fault_of(key) and may_write(owner, key) and slot_of(access, owner, key) == item.slot
    return (key, plain[offset:]) if plain and is_sound else None


def value_of(access: TopicAccess, envelope: Envelope, item: Item, key: bytes) -> bytes | None:
    """Return the value of an item whose key ``open_item`` has checked before; None if it has another key."""
    plain, prefix = access.reveal(envelope, item.body), encode_bytes(key)
    return plain[len(prefix) :] if plain and plain.startswith(prefix) else None


def _read_head(content: bytes) -> tuple[bytes, Envelope, bytes, int]:
    try:
        sealed, offset = read_bytes(content, 0)
        envelope = parse_envelope(sealed)
    except DecodeError as error:
        raise error.named("state") from None
    if envelope is None or len(content) > MAX_WRITE_BYTES:
        raise DecodeError("state", 0, "no envelope, or too large")
    # The hash also orders two writes that one author has given the same stamp.
    position = (envelope.ts_ms.to_bytes(TIME_BYTES) + content_hash(sealed)).ljust(POSITION_BYTES, b"\0")
    return sealed, envelope, position, offset


def _spans(content: bytes, at: int) -> list[tuple[int, int, int, int]]:
    """Return where the head and the body of each item begin and end."""
    spans, size = list[tuple[int, int, int, int]](), len(content)
    try:
        while at < size and len(spans) < MAX_ITEMS and (flags := content[at]) <= HAS_VALUE | IS_OWNED:
            head_end = at + (_HEAD_BYTES if flags & HAS_VALUE else _NAME_BYTES)
            body_bytes, body_at = read_varint(content, head_end) if flags & HAS_VALUE else (0, head_end)
            spans.append((at, head_end, body_at, at := body_at + body_bytes))
    except DecodeError as error:
        raise error.named("state") from None
    if at != size or not spans:
        raise DecodeError("state", min(at, size), f"1 to {MAX_ITEMS} whole items with known flags expected")
    return spans


def _slot(is_owned: bool, tag: bytes, owner: bytes) -> bytes:
    """An owned key's slot depends on its owner, so even a keeper lets nobody else replace it."""
    return tag + owner[:TAG_BYTES] if is_owned else tag


def _digest(body: bytes) -> bytes:
    return content_hash(body)[:DIGEST_BYTES]


def _scope(topic_id: TopicId, items: list[Item]) -> TopicId:
    return TopicId(content_hash(_CONTEXT + topic_id + b"".join(item.head for item in items)))
