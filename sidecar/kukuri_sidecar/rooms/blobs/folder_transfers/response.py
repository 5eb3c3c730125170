"""The response to a request for the children of a blob, which a thread makes part by part."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Generator, Iterator
from contextlib import closing

from anyio import from_thread

from kukuri_sidecar.errors import SourceChanged, UnknownBlob
from kukuri_sidecar.rooms.blobs.files import Source
from kukuri_sidecar.rooms.blobs.folders.folder import FIRST_FILE
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.wire.bao import LAST_CHUNK, SIZE_BYTES, Node, walk
from kukuri_sidecar.wire.blob_request import SIZE_ONLY, Get
from kukuri_sidecar.wire.chaining_values import CHUNK_BYTES
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash

PART_S = 0.02  # Other uploads get the thread after this long.


class FolderResponse:
    """Serves a held folder, or any sequence of hashes as far as the peer's ``audiences`` may have them.

    ``root`` is the requested blob. ``batches`` groups the nodes that are read together.
    """

    def __init__(
        self,
        store: Store,
        get: Get,
        root: Source,
        audiences: Collection[str],
        batches: Callable[[Iterator[Node], Callable[[], int]], Iterator[list[Node]]],
        *,
        knows_size_only: bool,
    ) -> None:
        self._store = store
        self._get = get
        self._root = root
        self._audiences = audiences
        self._batches = batches
        self._knows_size_only = knows_size_only
        folder = store.folders.held.get(get.hash)
        uses = store.offered(folder.uses) if folder else None
        self._folder = folder if uses and any(one in audiences for one in uses.audiences) else None
        self._chunks = 0
        self._pieces = self._all_pieces()
        self._failure: Exception | None = None

    def span(self) -> tuple[int, int] | None:
        """Return what the peer has of the folder and its size, if it asks for the rest of its files."""
        if not (folder := self._folder):
            return None
        lacking = [
            max(0, folder.sizes[index] - edges[0] * CHUNK_BYTES)
            for index, edges in self._get.selected(folder.listing.files + 1)
            if index >= FIRST_FILE and len(edges) & 1 and edges not in (LAST_CHUNK, SIZE_ONLY)
        ]
        return (folder.size - sum(lacking), folder.size) if lacking else None

    def next_part(self, size: int) -> bytes:
        """Return about ``size`` bytes, or nothing at the end. An error comes after the data before it."""
        self._chunks = size // CHUNK_BYTES
        part, until = bytearray(), time.monotonic() + PART_S
        try:
            for piece in self._pieces:
                part += piece
                if len(part) >= size or time.monotonic() >= until:
                    break
        except (SourceChanged, UnknownBlob, OSError) as exc:
            self._failure = exc
        if self._failure and not part:
            raise self._failure
        return bytes(part)

    def close(self) -> None:
        """Close the file that is being read."""
        self._pieces.close()

    def _all_pieces(self) -> Generator[bytes, None, None]:
        for index, edges in self._get.selected(self._root.size // ID_BYTES):
            is_size_only = edges == SIZE_ONLY and self._knows_size_only
            if is_size_only and self._folder:
                yield self._folder.sizes[index].to_bytes(SIZE_BYTES, "little")
                continue
            with closing(self._open(index)) as source:
                yield source.size.to_bytes(SIZE_BYTES, "little")
                for nodes in (
                    () if is_size_only else self._batches(walk(source.size, edges), lambda: self._chunks)
                ):
                    yield source.respond(nodes)

    def _open(self, index: int) -> Source:
        if self._folder:
            try:
                return self._folder.open(index)
            except SourceChanged:  # The same content may lie elsewhere.
                return self._store.open(self._folder.listing.hash_at(index))
        child = BlobHash(self._root.read((index - 1) * ID_BYTES, ID_BYTES)) if index else self._get.hash
        if not any(one in self._audiences for one in from_thread.run_sync(self._store.audiences_of, child)):
            raise UnknownBlob("a file of the folder is not available to this peer")
        return self._store.open(child)
