"""What the store writes down about a blob and about a partial file (docs/wire/blobs.md).

Released sidecars ignore the fields with a default, and drop them when they rewrite a record.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from kukuri_sidecar.wire.bao import tree_bytes

EVERYBODY = "public"  # An audience is this, or the id of a private topic in hex.
NO_TOPIC = ""
MAX_PATHS = 8  # A blob remembers this many files of the host; the oldest goes first.


class Use(Struct, frozen=True):
    """Why a blob is held. ``topic`` is an id in hex, or ``NO_TOPIC``."""

    topic: str
    audience: str
    is_cache: bool = False
    is_encrypted: bool = False
    is_added: bool = False  # The host has added it, as opposed to fetched.
    is_spare: bool = False  # It is a cache on which a member relies.

    @property
    def is_mirrored(self) -> bool:
        """Whether it is a cache that may be evicted."""
        return self.is_cache and not self.is_spare


class HostFile(Struct, frozen=True, array_like=True):
    """A file of the host, with its times when it had the blob's content. ``changed_ns`` is 0 if unknown."""

    path: str
    modified_ns: int
    changed_ns: int


class Held(Struct, frozen=True, omit_defaults=True, gc=False):
    """The record of a blob. ``path`` is the host's latest file, or None if the store has the data."""

    size: int
    modified_ns: int
    path: str | None
    audiences: tuple[str, ...]
    topics: tuple[str, ...] = ()  # where the host has added or fetched it
    cached_in: tuple[str, ...] = ()  # where the node has fetched it by itself
    changed_ns: int = 0
    earlier_files: tuple[HostFile, ...] = ()
    trashed: tuple[tuple[str, bool], ...] = ()  # The uses that are in the trash: topic, and whether a cache.
    left_days: tuple[int, int] | None = (
        None  # in the trash of a room that was left, and when they were counted
    )
    is_encrypted: bool = False  # It is a private file, whose copies are plain text.
    added_in: tuple[str, ...] = ()  # those of ``topics`` in which the host has added it, from 0.11.0 on
    spare_in: tuple[str, ...] = ()  # where a member relies on our copy
    trashed_spare_in: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if not self.audiences:
            raise ValueError("a blob has an audience")

    @property
    def is_cache(self) -> bool:
        """Whether the host has never asked for the blob."""
        return not self.topics

    @property
    def is_only_spare(self) -> bool:
        """Whether the blob takes of the space for spare copies."""
        return bool(self.spare_in) and self.is_cache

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

    @property
    def all_topics(self) -> tuple[str, ...]:
        """The topics for which the blob is held, with ``NO_TOPIC``."""
        return tuple(dict.fromkeys((*self.topics, *self.cached_in, *self.spare_in)))

    def upgraded(self) -> Held:
        """Return the record with the topics that a released sidecar's audiences imply."""
        if self.topics or self.cached_in or self.spare_in:
            return self
        return replace(self, topics=tuple(NO_TOPIC if one == EVERYBODY else one for one in self.audiences))

    def with_use(self, use: Use) -> Held:
        """Return the record with one more use."""
        held = replace(
            self,
            audiences=_with(self.audiences, use.audience),
            is_encrypted=self.is_encrypted or use.is_encrypted,
        )
        if use.is_spare:
            held = replace(held, spare_in=_with(self.spare_in, use.topic))
            return held.with_spare_trash(use.topic, is_in=False)
        held = held.with_trash(use.topic, use.is_cache, is_in=False)
        if use.is_cache:
            return replace(held, cached_in=_with(self.cached_in, use.topic))
        added_in = _with(self.added_in, use.topic) if use.is_added else self.added_in
        return replace(held, topics=_with(self.topics, use.topic), added_in=added_in)

    def with_spare_trash(self, topic: str, *, is_in: bool) -> Held:
        """Return the record with its spare copy for a topic in the trash, or out of it."""
        if is_in and topic in self.spare_in:
            return replace(self, trashed_spare_in=_with(self.trashed_spare_in, topic))
        return replace(self, trashed_spare_in=_without(self.trashed_spare_in, [topic]))

    def with_trash(self, topic: str, is_cache: bool, *, is_in: bool) -> Held:
        """Return the record with one of its uses in the trash, or out of it."""
        use, is_in = (topic, is_cache), is_in and topic in (self.cached_in if is_cache else self.topics)
        if is_in == (use in self.trashed):
            return self
        trashed = (*self.trashed, use) if is_in else tuple(one for one in self.trashed if one != use)
        return replace(self, trashed=trashed, left_days=None)

    def with_file(self, file: HostFile | None) -> Held:
        """Return the record with ``file`` as its latest file; None: with its data in the store."""
        if file is None:
            return replace(self, path=None, changed_ns=0, earlier_files=())
        earlier = tuple(one for one in self.files if one.path != file.path)[: MAX_PATHS - 1]
        return replace(
            self,
            path=file.path,
            modified_ns=file.modified_ns,
            changed_ns=file.changed_ns,
            earlier_files=earlier,
        )

    def without(self, topic: str, *, only_cache: bool) -> Held | None:
        """Return the record without its uses in a topic, or None if it has no other."""
        if only_cache:
            return self.without_uses([(topic, True)])
        return self.without_uses([(topic, True), (topic, False)], spare_in=[topic])

    def without_spares(self) -> Held | None:
        """Return the record as the host knows it, or None if it has only spare copies."""
        return self.without_uses((), self.spare_in) if self.spare_in else self

    def without_uses(self, uses: Collection[tuple[str, bool]], spare_in: Collection[str] = ()) -> Held | None:
        """Return the record without these uses, given as in ``trashed``, or None if it has no other."""
        held = replace(
            self,
            topics=tuple(one for one in self.topics if (one, False) not in uses),
            cached_in=tuple(one for one in self.cached_in if (one, True) not in uses),
            trashed=tuple(one for one in self.trashed if one not in uses),
            added_in=tuple(one for one in self.added_in if (one, False) not in uses),
            spare_in=_without(self.spare_in, spare_in),
            trashed_spare_in=_without(self.trashed_spare_in, spare_in),
        )
        if not held.all_topics:
            return None
        needed = {one if one in self.audiences else EVERYBODY for one in held.all_topics}
        # A private blob that was also fetched in public stays private.
        return replace(
            held, audiences=tuple(one for one in self.audiences if one in needed) or self.audiences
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
        return cls(name, size, target, use.audience, use.topic, use.is_cache, files, is_spare=use.is_spare)

    @property
    def use(self) -> Use:
        """What the blob is fetched for."""
        topic = self.topic if self.audience == EVERYBODY else self.audience
        return Use(topic, self.audience, self.is_cache, is_spare=self.is_spare)


def _with(items: tuple[str, ...], item: str) -> tuple[str, ...]:
    return items if item in items else (*items, item)


def _without(items: tuple[str, ...], gone: Collection[str]) -> tuple[str, ...]:
    return tuple(one for one in items if one not in gone)
