"""Codec of what an account's devices write into their home, and keep on disk (docs/wire/accounts.md)."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Annotated, Literal, TypeVar

import msgspec
from msgspec import Meta, Struct, field

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.group_log import Id, OptionalId
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId
from kukuri_sidecar.wire.keys import SecretKey, verify
from kukuri_sidecar.wire.private_message import box, decode_boxed, encode_boxed

MAX_KEYS = 1_024  # A device copies this many sealed keys of each author.
SEALED_KEY_BYTES = 258
QUESTION_BYTES = 64
ASKS, DEFERS = b"asks", b"defers"  # The values of an ``applying`` entry.
_NAME = re.compile(
    rb"(room|label|former|applying)/([0-9a-f]{64})|(key|copy|link|release)/([0-9a-f]{64})/([0-9a-f]{64})"
)

KNOWN_BYTES = 8  # Ours: a false match only makes a removal report one more group as pending.
_T = TypeVar("_T")


class Directions(Struct, frozen=True, array_like=True):
    """A group's name and how to find it, as in an invitation."""

    name: Annotated[str, Meta(max_length=1_024)] | None = None
    members: Annotated[tuple[Annotated[bytes, Meta(max_length=4_096)], ...], Meta(max_length=16)] = ()
    schemes: Annotated[tuple[Annotated[str, Meta(max_length=64)], ...], Meta(max_length=16)] | None = None


class Report(Struct, frozen=True, array_like=True):
    """What one device says about one group."""

    state: Literal["in", "waiting", "left"]
    person: OptionalId = b""
    has_key: bool = False  # Whether the device has ever stored the person's key.
    directions: Directions = Directions()
    lineup: OptionalId = b""  # A hash of the members at the time of ``directions``.
    known: bytes | None = None  # Once it has left: the start of the id of each device that it knew by then.
    cleared: bytes = b""  # The start of the id of each removed device that it has seen shut out.


class SealedKey(Struct, frozen=True, array_like=True):
    """A person's key that only the paper device opens, and the device from which we have it."""

    room: Id
    value: bytes
    author: Id
    is_copy: bool


class Answer(Struct, frozen=True, array_like=True):
    """What a device holds of one group, for another that fetches from it."""

    is_sound: bool
    has_handed: bool
    opened: int  # How many private messages it can read.
    digest: Id  # of their positions
    file_list: Annotated[bytes, Meta(max_length=ID_BYTES + 1)] = b""  # its name, if there is one


class Confirmation(Struct, frozen=True, array_like=True):
    """How far a device has got with the fetch for which another has asked before it leaves."""

    state: Literal["fetching", "done", "failed"]
    beats: int = 0  # It grows while the fetch goes on.
    fetched: tuple[Id, ...] = ()


class Ledger(Struct):
    """What a device saves of its account. Others can rewrite their entries, but not this."""

    private_messages: bool = True
    is_recovering: bool = False  # True from joining by the secret until it has caught up.
    local: set[Id] = field(default_factory=set)
    behind: set[Id] = field(default_factory=set)  # The rooms that have yet to catch up for the first time.
    rooms: dict[Id, Report] = field(default_factory=dict)
    keys: dict[Id, SealedKey] = field(default_factory=dict)  # By the hash of the room and the value.
    borrowed: dict[Id, Id] = field(default_factory=dict)  # By room: the person whose key is to be erased.
    removed: set[Id] = field(default_factory=set)
    forgotten: set[Id] = field(default_factory=set)  # The offered rooms that the host does not want listed.
    # The rest is by device.
    stored: dict[Id, set[Id]] = field(default_factory=dict)  # The rooms whose keys it has had.
    former: dict[Id, set[Id]] = field(default_factory=dict)  # The devices from whose backups it comes.
    labels: dict[Id, bytes] = field(default_factory=dict)  # Its time and name, signed by the paper device.
    holds: dict[Id, set[Id]] = field(default_factory=dict)  # The causes for holding it.
    releases: dict[Id, dict[Id, bytes]] = field(default_factory=dict)  # The paper's signature, by cause.


_encode = msgspec.msgpack.Encoder(enc_hook=bytes).encode


def _decode(data: bytes, type_: type[_T], what: str) -> _T:
    try:
        return msgspec.msgpack.decode(data, type=type_)
    except (msgspec.MsgspecError, RecursionError, UnicodeError):
        raise DecodeError("account", 0, f"not {what}") from None


def encode_name(kind: str, *ids: bytes) -> bytes:
    """Return the name of a personal key in the home."""
    return "/".join((kind, *(one.hex() for one in ids))).encode()


def decode_name(name: bytes) -> tuple[str, bytes, bytes]:
    """Return the kind and the ids, of which the second may be empty. Raises DecodeError."""
    if not (match := _NAME.fullmatch(name)):
        raise DecodeError("account", 0, "not the name of an entry")
    kind, first, *second = (one.decode() for one in match.groups() if one)
    return kind, bytes.fromhex(first), bytes.fromhex("".join(second))


def encode_report(report: Report) -> bytes:
    """Return the value of a ``room`` entry."""
    return _encode(report)


def decode_report(value: bytes) -> Report:
    """Reverse ``encode_report``. Raises DecodeError."""
    return _decode(value, Report, "a report")


def encode_answer(answer: Answer) -> bytes:
    """Return what follows the question in an ``answer`` entry."""
    return _encode(answer)


def decode_answer(value: bytes) -> Answer:
    """Reverse ``encode_answer``. Raises DecodeError."""
    return _decode(value, Answer, "an answer")


def encode_confirmation(confirmation: Confirmation) -> bytes:
    """Return what follows the nonce in a ``moved`` entry."""
    return _encode(confirmation)


def decode_confirmation(value: bytes) -> Confirmation:
    """Reverse ``encode_confirmation``. Raises DecodeError."""
    return _decode(value, Confirmation, "a confirmation")


def encode_label(paper: SecretKey, home: bytes, device: bytes, linked_ms: int, name: str) -> bytes:
    """Return the value of a ``label`` entry. A later one compares as greater."""
    body = linked_ms.to_bytes(8) + name.encode()
    return body + paper.sign(binding(home, "label", device) + body)


def is_label(value: bytes, paper: bytes, home: bytes, device: bytes) -> bool:
    """Return whether the paper device has signed a label for this device."""
    return verify(EndpointId(paper), binding(home, "label", device) + value[:-64], value[-64:])


def decode_label(value: bytes) -> tuple[str | None, int | None]:
    """Return the name and the time of a label, which may be empty."""
    return value[8:-64].decode(errors="replace") or None, int.from_bytes(value[:8]) or None


def encode_ledger(ledger: Ledger) -> bytes:
    """Return the bytes to save. They open nothing without the recovery secret."""
    return _encode(ledger)


def decode_ledger(data: bytes) -> Ledger:
    """Reverse ``encode_ledger``. Raises DecodeError."""
    return _decode(data, Ledger, "a ledger")


def binding(home: bytes, kind: str, *ids: bytes) -> bytes:
    """Return what ties a box or a signature to one use in one home."""
    return b"kukuri-sidecar/account/1/" + home + encode_name(kind, *ids)


def seal(label: bytes, plain: bytes, device: bytes, bound_to: bytes, bits: Callable[[int], int]) -> bytes:
    """Return an id that all devices can read, followed by a box that only ``device`` opens."""
    return label + encode_boxed(box(label, plain, [EndpointId(device)], bits, places=1, binding=bound_to))


def unseal(value: bytes, device: SecretKey, bound_to: bytes) -> bytes:
    """Return what ``seal`` has hidden, or nothing if it does not open."""
    try:
        opened = decode_boxed(value[ID_BYTES:]).open(device, bound_to)
    except DecodeError:
        return b""
    return opened[1] if opened and opened[0] == value[:ID_BYTES] else b""
