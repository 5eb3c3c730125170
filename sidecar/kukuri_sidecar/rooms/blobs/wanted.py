"""What a caller wants to fetch, and what it gets."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Literal

from msgspec import Struct

from kukuri_sidecar.rooms.blobs.progress import RequestId
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ids import BlobHash, TopicId
from kukuri_sidecar.wire.private_files import Lock

Fallback = Callable[[BlobHash, int], Awaitable[Path | None]]
"""Returns a file with one blob of at most so many bytes, or None. The file is copied before the next call."""


class Wanted(Struct, frozen=True, kw_only=True):
    """The params of ``blob.get``. Without a ``target``, the data goes into the store."""

    hash: BlobHash
    ticket_peer: PeerHint | None
    peers: Sequence[PeerHint]
    topic_id: TopicId | None
    target: Path | None
    overwrite: bool
    max_bytes: int
    timeout_s: float
    request_id: RequestId
    asks: Literal["author first", "peers first", "only peers"] = "author first"
    wait: bool = False
    is_cache: bool = False  # The node's own wish: outside the store's limits, and without progress events.
    is_spare: bool = False  # With ``is_cache``: a member relies on it.
    is_collection: bool = False
    keep_name: bool = False  # A collection goes into the folder ``target``, under its own name.
    extension: str = ""  # A file in the store is returned as a copy, with this extension if it is safe.
    lock: Lock | None = None  # of a private file
    fallback: Fallback | None = None  # It takes the place of all providers.


class Got(Struct, frozen=True):
    """A verified file, and how many bytes came over the network for it."""

    path: Path
    size: int
    received_bytes: int
    is_served: bool = True  # False if the file is at its target, but the store could not record it.
    files: int | None = None  # of a collection
    name: str | None = None  # the first part of all its names
    is_mark_lost: bool = False
