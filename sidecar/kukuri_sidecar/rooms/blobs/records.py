"""What the store knows and writes down about a blob and about a partial file (docs/wire/blobs.md)."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.wire.bao import tree_bytes

EVERYBODY = "public"  # An audience is this, or the id of a private topic in hex.
NO_TOPIC = ""
MAX_PATHS = 8  # A blob remembers this many files of the host; the oldest goes first.
_SHARED = 1_024  # Ours: the files of a room have few different sets of pins, and share one copy of each.
_Topics = tuple[str, ...]


class Pin(NamedTuple):
    """One reason to hold a blob. ``topic`` is an id in hex, or ``NO_TOPIC``.

    The store does not tell a keeper from a mirror, so the pins of both are ``MIRRORED`` here.
    """

    topic: str
    kind: PinKind
    is_trashed: bool = False

    def is_in(self, topic: str | None, kinds: PinKind = PinKind.ANY) -> bool:
        """Return whether it is of one of these kinds, in this topic or with None in any."""
        return topic in (None, self.topic) and self.kind in kinds


class Use(Struct, frozen=True):
    """What a blob is being added or fetched for."""

    topic: str
    audience: str
    kind: PinKind = PinKind.FETCHED
    is_encrypted: bool = False

    @property
    def pin(self) -> Pin:
        """The pin that the blob gets."""
        return Pin(self.topic, self.kind)

    @property
    def is_cache(self) -> bool:
        """Whether the node wants it by itself, and the host has not asked."""
        return self.kind not in PinKind.HOSTS


class HostFile(Struct, frozen=True, array_like=True):
    """A file of the host, with its times when it had the blob's content. ``changed_ns`` is 0 if unknown."""

    path: str
    modified_ns: int
    changed_ns: int


class Held(Struct, frozen=True, gc=False):
    """The record of a blob. ``path`` is the host's latest file, or None if the store has the data."""

    size: int
    modified_ns: int
    path: str | None
    audiences: _Topics
    pins: tuple[Pin, ...] = ()  # The host has at most one in a topic.
    changed_ns: int = 0
    earlier_files: tuple[HostFile, ...] = ()
    # The days in the trash of a room that was left, and when they were counted.
    left_days: tuple[int, int] | None = None
    is_encrypted: bool = False  # It is a private file, whose copies are plain text.
    flushed: tuple[HostFile, ...] = ()  # Those of the host's files that are known to be on the disk itself.

    def has(self, topic: str | None, kinds: PinKind = PinKind.ANY) -> bool:
        """Return whether it has a pin of one of these kinds, in this topic or with None in any."""
        return any(pin.is_in(topic, kinds) for pin in self.pins)

    def topics(self, kinds: PinKind = PinKind.ANY) -> list[str]:
        """Return where it has such a pin."""
        return list(dict.fromkeys(pin.topic for pin in self.pins if pin.kind in kinds))

    @property
    def is_cache(self) -> bool:
        """Whether the host has never asked for the blob."""
        return not self.has(None, PinKind.HOSTS)

    @property
    def is_only_spare(self) -> bool:
        """Whether the blob takes of the space for spare copies."""
        return self.is_cache and self.has(None, PinKind.SPARE)

    @property
    def stored_bytes(self) -> int:
        """What the blob takes of the quota."""
        return 0 if self.is_cache else tree_bytes(self.size) + (0 if self.path else self.size)

    @property
    def files(self) -> tuple[HostFile, ...]:
        """The host's files, the latest first."""
        return (
            (HostFile(self.path, self.modified_ns, self.changed_ns), *self.earlier_files) if self.path else ()
        )

    def with_use(self, use: Use) -> Held:
        """Return the record with one more pin, which is not in the trash. An added blob stays added."""
        kinds = use.kind if use.is_cache else PinKind.HOSTS
        kind = PinKind.ADDED if not use.is_cache and self.has(use.topic, PinKind.ADDED) else use.kind
        new, held = Pin(use.topic, kind), self.with_trash(use.topic, kinds, is_in=False)
        pins = dict.fromkeys((*(new if pin.is_in(use.topic, kinds) else pin for pin in held.pins), new))
        return replace(
            held,
            pins=tuple(pins),
            audiences=tuple(dict.fromkeys((*self.audiences, use.audience))),
            is_encrypted=self.is_encrypted or use.is_encrypted,
        )

    def with_trash(self, topic: str, kinds: PinKind, *, is_in: bool) -> Held:
        """Return the record with such pins in the trash, or out of it."""
        pins = tuple(pin._replace(is_trashed=is_in) if pin.is_in(topic, kinds) else pin for pin in self.pins)
        return self if pins == self.pins else replace(self, pins=pins, left_days=None)

    def with_file(self, file: HostFile | None) -> Held:
        """Return the record with ``file`` as its latest file; None: with its data in the store."""
        if file is None:
            return replace(self, path=None, changed_ns=0, earlier_files=(), flushed=())
        earlier = tuple(one for one in self.files if one.path != file.path)[: MAX_PATHS - 1]
        return replace(
            self,
            path=file.path,
            modified_ns=file.modified_ns,
            changed_ns=file.changed_ns,
            earlier_files=earlier,
            flushed=tuple(one for one in self.flushed if one in (file, *earlier)),
        )

    def without(self, goes: Callable[[Pin], bool]) -> Held | None:
        """Return the record without some pins, or None if it has no other."""
        pins = tuple(pin for pin in self.pins if not goes(pin))
        if len(pins) in (0, len(self.pins)):
            return self if pins else None
        needed = {pin.topic if pin.topic in self.audiences else EVERYBODY for pin in pins}
        # A private blob that was also fetched in public stays private.
        audiences = tuple(one for one in self.audiences if one in needed) or self.audiences
        return replace(self, pins=pins, audiences=audiences)

    def without_spares(self) -> Held | None:
        """Return the record as the host knows it, or None if it has only spare copies."""
        return self.without(lambda pin: pin.kind is PinKind.SPARE)

    def stored(self) -> Stored:
        """Return what is written to the disk."""
        trashed = [pin for pin in self.pins if pin.is_trashed]
        return Stored(
            *(self.size, self.modified_ns, self.path, self.audiences),
            topics=tuple(self.topics(PinKind.HOSTS)),
            cached_in=tuple(self.topics(PinKind.MIRRORED)),
            changed_ns=self.changed_ns,
            earlier_files=self.earlier_files,
            trashed=tuple(
                (pin.topic, pin.kind is PinKind.MIRRORED) for pin in trashed if pin.kind != PinKind.SPARE
            ),
            left_days=self.left_days,
            is_encrypted=self.is_encrypted,
            added_in=tuple(self.topics(PinKind.ADDED)),
            spare_in=tuple(self.topics(PinKind.SPARE)),
            trashed_spare_in=tuple(pin.topic for pin in trashed if pin.kind is PinKind.SPARE),
            flushed=self.flushed,
        )


class Stored(Struct, frozen=True, omit_defaults=True, gc=False):
    """A ``Held`` in version 1 of the store."""

    size: int
    modified_ns: int
    path: str | None
    audiences: _Topics
    topics: _Topics = ()
    cached_in: _Topics = ()
    changed_ns: int = 0
    earlier_files: tuple[HostFile, ...] = ()
    trashed: tuple[tuple[str, bool], ...] = ()
    left_days: tuple[int, int] | None = None
    is_encrypted: bool = False
    added_in: _Topics = ()
    spare_in: _Topics = ()
    trashed_spare_in: _Topics = ()
    flushed: tuple[HostFile, ...] = ()

    def __post_init__(self) -> None:
        if not self.audiences:
            raise ValueError("a blob has an audience")

    def held(self) -> Held:
        """Return the record with its pins."""
        lists = self.topics, self.added_in, self.cached_in, self.spare_in
        audiences, pins = _read_pins(self.audiences, lists, self.trashed, self.trashed_spare_in)
        return Held(
            *(self.size, self.modified_ns, self.path, audiences, pins),
            *(self.changed_ns, self.earlier_files, self.left_days, self.is_encrypted, self.flushed),
        )


class Unfinished(Struct, frozen=True, omit_defaults=True):
    """The record of a partial file."""

    hash: str
    size: int
    target: str | None
    audience: str
    topic: str = NO_TOPIC
    is_cache: bool = False
    files: int | None = None  # A collection has this many, and its partial file is a directory.
    is_plain: bool = False  # It is a private file that is being decrypted, which a crash must not leave.
    is_spare: bool = False

    @classmethod
    def of(cls, name: str, size: int, target: str | None, use: Use, files: int | None = None) -> Unfinished:
        """Return the record of a download."""
        is_spare = use.kind is PinKind.SPARE
        return cls(name, size, target, use.audience, use.topic, use.is_cache, files, is_spare=is_spare)

    @property
    def use(self) -> Use:
        """What the blob is fetched for."""
        topic = self.topic if self.audience == EVERYBODY else self.audience
        return Use(topic, self.audience, fetched_as(is_cache=self.is_cache, is_spare=self.is_spare))


def fetched_as(*, is_cache: bool, is_spare: bool) -> PinKind:
    """Return the kind of pin that a download gets."""
    return PinKind.SPARE if is_spare else PinKind.MIRRORED if is_cache else PinKind.FETCHED


@lru_cache(_SHARED)
def _read_pins(
    audiences: _Topics,
    lists: tuple[_Topics, ...],
    trashed: tuple[tuple[str, bool], ...],
    trashed_spares: _Topics,
) -> tuple[_Topics, tuple[Pin, ...]]:
    hosts, added, cached, spare = lists
    if not (hosts or cached or spare):  # The first version recorded only the audiences.
        hosts = tuple(NO_TOPIC if one == EVERYBODY else one for one in audiences)
    return audiences, (
        *(
            Pin(one, PinKind.ADDED if one in added else PinKind.FETCHED, (one, False) in trashed)
            for one in hosts
        ),
        *(Pin(one, PinKind.MIRRORED, (one, True) in trashed) for one in cached),
        *(Pin(one, PinKind.SPARE, one in trashed_spares) for one in spare),
    )
