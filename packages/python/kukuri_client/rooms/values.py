"""What rooms hand to the application, and the format of their payloads (docs/reference/topics.md)."""

from __future__ import annotations

import json
from base64 import b64decode
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Generic, Literal, NoReturn, TypeVar

from kukuri_client.rooms.json_faults import require_json
from kukuri_client.session import Json

V_co = TypeVar("V_co", covariant=True)


@dataclass(frozen=True)
class Reaction:
    """The reactions to a message with one emoji."""

    emoji: str
    count: int
    """How many people have chosen it; outside a group, devices."""
    own: bool
    """This device or its person is one of them."""


@dataclass(frozen=True)
class Message:
    """A message of a room. ``data`` is whatever its author has sent, so check it before you use it."""

    id: str
    data: Any
    size: int
    """The size of the payload in bytes."""
    author: str
    """The endpoint id, proven by a signature."""
    own: bool
    time: int
    """Unix time in milliseconds, by the author's clock; the same for all members."""
    late: bool
    """It was sent while this node was away, and has now come from a member's history."""
    session: int | None
    """None, like ``seq``, only for an unsigned or direct message."""
    seq: int | None
    position: str | None = None
    """``messages(after=…)`` goes on behind it; None in a page of ``history``."""
    direct: bool = False
    """It was sent to this node alone and is stored nowhere; ``time`` is that of its arrival."""
    person: str | None = None
    """The author's, in a group."""
    to_person: str | None = None
    """The receiver of a private message."""
    delivery: str | None = field(default=None, compare=False)
    """Of a stored message that this device has sent: ``queued``, or ``acked`` once another node has it."""
    other_person: str | None = None
    """Of a private message: the one of its two people who is not us."""
    edited: str | None = None
    """With ``folded``: the id of the edit whose content ``data`` has."""
    reactions: tuple[Reaction, ...] = ()
    """With ``folded``: the 32 most frequent emojis and your own, by count."""
    changed: bool = False
    """From a folded loop: it is no new message, but was edited or its reactions have changed."""
    hidden: bool = False
    """With ``with_hidden``: an admin has hidden its author's messages."""
    sort_time: int | None = None
    """If a public room's history has found it dated in the future: the time at which this node sorts it."""


@dataclass(frozen=True)
class Member:
    """Somebody who is in a room. Only ``id`` is proven; ``state`` is what the member says of itself."""

    id: str
    state: Json
    own: bool
    person: str | None = None
    """Whose device this is, in a group."""
    connected: bool = False
    """This node has a connection to the member. False for this node, and while the sidecar restarts."""
    path: Literal["direct", "relay"] | None = None
    """The path of that connection, as in ``peer.list``."""


@dataclass(frozen=True)
class Sent:
    """A message's id, and its state: ``accepted``, ``queued``, ``alone``, ``delivered``, or a later one."""

    id: str | None
    state: str


@dataclass(frozen=True)
class SentPrivate(Sent):
    """The result of ``send_private``, with the sidecar's warnings in English."""

    id: str
    warnings: tuple[str, ...]


@dataclass(frozen=True)
class Signal:
    """Live data of another member. ``data`` is whatever that has sent, so check it before you use it."""

    data: Any
    key: str | None
    author: str
    """The member's id, proven by the connection."""
    person: str | None
    number: int
    """Counts the member's signals without a key, and apart from them those with one, until it restarts."""
    time: int
    """Unix time in milliseconds at which it was sent, by our clock and without the time on the way."""


@dataclass(frozen=True)
class Signalled:
    """How many other members listen, and to how many of them a signal is on its way."""

    listeners: int
    reached: int


@dataclass(frozen=True)
class Gap:
    """Messages are missing. Without ``author``, this program read too slowly and ``count`` is a bound."""

    author: str | None
    count: int
    keep: bool = True


@dataclass(frozen=True)
class Fetched:
    """A verified file. ``bytes`` is None if a path was given or the file has more than 750 KiB."""

    path: Path
    bytes: bytes | None


@dataclass(frozen=True)
class Page:
    """Stored messages, newest first. ``before`` leads to the next, older page; None after the oldest."""

    messages: list[Message]
    before: str | None
    after: str | None = None
    """Leads to the next, newer page; None after the newest."""


@dataclass(frozen=True)
class UnsentFile:
    """A shared file that no other device is known to hold."""

    hash: str
    size: int
    sent_bytes: int
    """While it is ``sending``, how much has arrived; otherwise 0."""
    state: str
    """``sending`` or ``waiting``; or why it is stuck: ``alone``, ``no_room``, ``unopened`` or ``stalled``."""


@dataclass(frozen=True)
class Synced:
    """How far a room has caught up. ``state`` is ``synced`` or, at a time-out, ``syncing`` or ``alone``."""

    state: str
    complete: bool
    """False if no neighbour keeps history, one has failed to answer, or our disk fails."""
    older: bool
    """The neighbours have older messages that exceed this node's limits."""
    messages: int | None = None
    """How many are stored; None in the event."""
    unsent: bool | None = None
    """True unless others are known to hold all that this device has written and shared; None in the event."""
    unsent_files: list[UnsentFile] | None = None
    """Up to 100 such files: those that are being sent, then the newest. None in the event."""
    partial: bool = False
    """True while keys of the state may still be on their way to this new device. False in the event."""


@dataclass(frozen=True)
class Progress:
    """How many messages have been fetched, and an estimate of them all."""

    fetched: int
    expected: int


@dataclass(frozen=True)
class Retracted:
    """A message that was taken back."""

    id: str
    author: str
    person: str | None = None
    """The author's, in a group."""


@dataclass(frozen=True)
class Entry(Generic[V_co]):
    """A key of a room's shared state. ``value`` is whatever its author has written, so check it."""

    key: str
    value: V_co
    author: str
    """The endpoint id of the last writer, proven by a signature."""
    time: int
    """Unix time in milliseconds of the write."""
    own: bool
    deleted: bool = False
    """Only in the event ``state``; ``value`` is then None."""
    person: str | None = None
    """The last writer's, in a group."""


def message_of(told: Json, own_id: str, position: str | None) -> Message:
    """Make a message of a cursor's entry, or of a row of ``topic.history``."""
    payload = b64decode(told["payload_b64"])
    return Message(
        id=told["message_id"],
        data=decode(payload),
        size=len(payload),
        author=told["author"],
        own=told.get("own", told["author"] == own_id),
        time=told.get("author_time_ms") or told.get("ts_ms", 0),
        late=told.get("late", False),
        session=told.get("author_session"),
        seq=told.get("author_seq"),
        position=position,
        direct=told.get("direct", False),
        person=told.get("person"),
        to_person=told.get("to_person"),
        delivery=told.get("delivery"),
        other_person=told.get("other_person"),
        edited=told.get("edited"),
        reactions=tuple(
            Reaction(one["emoji"], one["count"], one["own"]) for one in told.get("reactions", ())
        ),
        changed=told.get("changed", False),
        hidden=told.get("hidden", False),
        sort_time=told.get("sort_time_ms"),
    )


def encode(data: object, what: str = "the data") -> bytes:
    """Return JSON in UTF-8 or, for binary data, a zero byte and then the data."""
    if isinstance(data, (bytes, bytearray, memoryview)):
        return b"\0" + bytes(data)
    require_json(data, what)
    text = _ENCODER.encode(data)
    return text.encode(errors="backslashreplace")  # A lone surrogate becomes its JSON escape.


def decode(payload: bytes) -> Any:
    """Reverse ``encode``. A payload of a host without rooms is returned as text, or else as bytes."""
    if payload[:1] == b"\0":
        return payload[1:]
    try:
        text = payload.decode().removeprefix("\ufeff")
    except UnicodeDecodeError:
        return payload
    try:
        return _DECODER.decode(text)
    except (ValueError, RecursionError):
        return text


def _not_json(constant: str) -> NoReturn:
    raise ValueError(constant)


# `json.dumps` and `json.loads` would make these anew for each value.
_ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), allow_nan=False)
_DECODER = json.JSONDecoder(parse_constant=_not_json)
