"""Asks one provider for a collection: for its list, for the sizes, and then for all missing files at once."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager, closing, suppress

import anyio
from anyio import to_thread
from blake3 import blake3

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.rooms.blobs.download import WINDOW_BYTES, WRITE_BYTES, Download
from kukuri_sidecar.rooms.blobs.folder_transfers.assembly import SMALL_BYTES, Assembly
from kukuri_sidecar.rooms.blobs.folders.folder import FIRST_FILE
from kukuri_sidecar.rooms.blobs.folders.scan import batches
from kukuri_sidecar.rooms.blobs.partial import Partial
from kukuri_sidecar.rooms.blobs.progress import INTERVAL_S
from kukuri_sidecar.rooms.blobs.streams import Stream, StreamBroken
from kukuri_sidecar.wire.bao import (
    GROUP_BYTES,
    SIZE_BYTES,
    ResponseReader,
    data_of,
    response_bytes,
)
from kukuri_sidecar.wire.blob_request import CHANGED, SIZE_ONLY, Run
from kukuri_sidecar.wire.chaining_values import CHUNK_BYTES
from kukuri_sidecar.wire.collection import MAX_NAMES_BYTES
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId

GAPS_PER_REQUEST = 1_000  # so that it stays below MAX_REQUEST_BYTES
_ALL = (0,)


class FolderDownload(Download):
    """Each method notes a failure of the provider in the search, and then returns None."""

    connection: Connection | None = None  # the last one that was used
    changed_name: str | None = None  # the file at which a provider has said that it has changed

    _peer: EndpointId
    _stream: Stream
    _unread: bytearray
    _broken: StreamBroken | None
    _assembly: Assembly | None
    _asked: Run | None = None
    _before = 0  # what the folder had when its files were asked for
    _arrived = _judged = _furthest = 0  # bytes of the response: by now, at `_since`, and at most so far
    _since = 0.0

    async def head(self, peer: EndpointId, hashes_bytes: int) -> tuple[bytes, bytes | None] | None:
        """Return the verified hashes and names; None for names that are said to be too long."""
        with self._search.blaming(peer):
            async with self._asking(peer, _ALL, ((1, _ALL), (FIRST_FILE, ()))):
                hashes = _verified(
                    await self._next(response_bytes(hashes_bytes, _ALL)), hashes_bytes, self._hash
                )
                head = await self._next(SIZE_BYTES)
                if (size := int.from_bytes(head, "little")) > MAX_NAMES_BYTES:
                    return hashes, None
                rest = await self._next(response_bytes(size, _ALL) - SIZE_BYTES)
                return hashes, _verified(head + rest, size, hashes[:ID_BYTES])
        return None

    async def sizes(self, peer: EndpointId, files: int) -> Sequence[int] | None:
        """Return the sizes that the provider claims. A false one shows when its file arrives."""
        with self._search.blaming(peer):
            async with self._asking(peer, (), ((FIRST_FILE, SIZE_ONLY),)):
                bare = files * SIZE_BYTES
                while len(self._unread) <= bare and not self._broken:
                    await self._gather(bare + 1)
                is_bare = len(self._unread) == bare and self._stream.is_read
                sizes = []
                for _ in range(files):
                    sizes.append(size := int.from_bytes(await self._next(SIZE_BYTES), "little"))
                    if not is_bare:  # Rust has sent the last chunk.
                        await self._next(response_bytes(size, SIZE_ONLY) - SIZE_BYTES)
                return sizes
        return None

    async def files(self, peer: EndpointId, assembly: Assembly) -> None:
        """Fetch the missing files, in their order."""
        indices = _with_few_gaps(list(assembly.missing))
        with ExitStack() as stack:
            # This takes as long as reading the file, for which a provider would not wait.
            resumed = await self._resume(assembly, indices, stack)
            runs: dict[int, tuple[int, ...]] = {}
            for index in indices:
                runs[index] = (resumed[index].written // CHUNK_BYTES if index in resumed else 0,)
                runs[index + 1] = ()
            self._before = assembly.done_bytes + sum(one.written for one in resumed.values())
            self._progress.begin(self._before)
            with self._search.blaming(peer):
                async with self._asking(peer, (), tuple(runs.items()), assembly):
                    for batch in batches(indices, assembly.sizes, SMALL_BYTES, WRITE_BYTES):
                        if assembly.sizes[batch[0]] <= SMALL_BYTES:
                            await self._take_small(assembly, batch)
                        elif not await self._take_large(assembly, batch[0], resumed.get(batch[0])):
                            return
                    await self._end()

    async def confirm(self, peer: EndpointId, assembly: Assembly) -> None:
        """Ask for the end of one file, by which a provider sees that we have all, as `send --once` needs."""
        size = assembly.sizes[FIRST_FILE]
        edges = (max(0, size - 1) // CHUNK_BYTES,)
        with self._search.blaming(peer):
            async with self._asking(peer, (), ((FIRST_FILE, edges), (FIRST_FILE + 1, ()))):
                await self._next(response_bytes(size, edges))
                await self._end()

    async def _end(self) -> None:
        """Let the provider end its response, as it takes one that we stop for incomplete."""
        with anyio.move_on_after(self._search.check_s(self._stream)), suppress(StreamBroken):
            await self._stream.receive()

    async def _resume(self, assembly: Assembly, indices: list[int], stack: ExitStack) -> dict[int, Partial]:
        """Open the first partial file that exists. Files come in order, so there is seldom another."""
        large = (index for index in indices if assembly.sizes[index] > SMALL_BYTES)
        begun = (index for index in large if assembly.stage.partial_of(index).exists())
        if not (index := await to_thread.run_sync(next, begun, 0)):
            return {}
        since = anyio.current_time()
        partial = stack.enter_context(closing(await to_thread.run_sync(assembly.open_partial, index)))
        await partial.go_on_at(partial.written)
        self._search.excuse(since)
        return {index: partial}

    async def _take_small(self, assembly: Assembly, batch: list[int]) -> None:
        responses: list[bytes] = []

        def write() -> None:
            for index, response in zip(batch, responses, strict=False):
                assembly.write(
                    index, _verified(response, assembly.sizes[index], assembly.listing.hash_at(index))
                )
                self.received_bytes += assembly.sizes[index]
            assembly.stage.touch()

        try:
            for index in batch:
                responses.append(await self._next(response_bytes(assembly.sizes[index], _ALL)))  # noqa: PERF401
        finally:
            if responses:
                await self._locally(write)

    async def _take_large(self, assembly: Assembly, index: int, resumed: Partial | None) -> bool:
        """Return False if an earlier provider has sent false data, so that the request is out of date."""

        def append(data: bytes, tree: bytes) -> None:
            partial.append(data, tree)
            assembly.stage.touch()

        if resumed:
            partial = resumed
        else:
            partial = await to_thread.run_sync(assembly.open_partial, index)
        with closing(partial):
            if partial.written and not resumed:
                await partial.go_on_at(0)
            start = partial.written
            reader = ResponseReader(assembly.listing.hash_at(index), partial.size, start // GROUP_BYTES)
            left = response_bytes(partial.size, (start // CHUNK_BYTES,))
            while left:
                if len(self._unread) < min(left, WRITE_BYTES) and not (self._broken and self._unread):
                    await self._gather(min(left, WRITE_BYTES))
                piece = await self._next(min(left, len(self._unread)))
                left -= len(piece)
                data, tree = reader.feed([piece])
                self.received_bytes += len(data)
                if data:
                    await to_thread.run_sync(append, data, tree)
            if (offset := await partial.verify()) is None:
                await self._locally(lambda: assembly.take_partial(index, partial))
                return True
            await partial.go_on_at(offset)
            self._search.renew()
            if offset >= start:
                raise DecodeError("bao", offset, "false data")
            return False

    async def _locally(self, write: Callable[[], None]) -> None:
        """Complete files in a thread. That is progress, and its time does not count against the provider."""
        begun = anyio.current_time()
        await to_thread.run_sync(write)
        self._since += anyio.current_time() - begun
        self._search.renew()

    @asynccontextmanager
    async def _asking(
        self,
        peer: EndpointId,
        edges: tuple[int, ...],
        runs: tuple[Run, ...],
        assembly: Assembly | None = None,
    ) -> AsyncIterator[None]:
        self._search.rates[peer] = 0.0
        with (
            self._channels.using(peer),
            self._search.request(await self._channels.open(peer), edges, runs) as stream,
        ):
            self._peer, self._stream, self._assembly, self.connection = (
                peer,
                stream,
                assembly,
                stream.connection,
            )
            self._unread, self._broken = bytearray(), None
            self._since, self._judged, self._arrived = anyio.current_time(), 0, 0
            if runs[0] != self._asked:  # A provider that begins the same answer again makes no progress.
                self._asked, self._furthest = runs[0], 0
            try:
                yield
            except StreamBroken as exc:
                if exc.code == CHANGED and assembly and assembly.missing:  # Files come in order.
                    self.changed_name = assembly.listing.name_at(next(iter(assembly.missing)))
                raise
            finally:
                self._windows.pop(self, None)

    async def _next(self, size: int) -> bytes:
        while len(self._unread) < size:
            await self._gather(size)
        with memoryview(self._unread) as view:
            taken = view[:size].tobytes()
        del self._unread[:size]
        return taken

    async def _gather(self, size: int) -> None:
        """Receive until ``size`` bytes are unread, or for one progress event. Data comes before an error."""
        if self._broken:
            raise self._broken
        bandwidth, stream, before = self._bandwidth, self._stream, len(self._unread)
        stream.connection.widen(
            stream.id, self._windows.claim(self, 0 if bandwidth.is_down_capped else WINDOW_BYTES)
        )
        with anyio.move_on_after(INTERVAL_S):
            try:
                while len(self._unread) < size:
                    await stream.await_turn(bandwidth)
                    if not (piece := await stream.receive(bandwidth)):
                        raise StreamBroken(0)
                    self._unread += piece
            except StreamBroken as exc:
                self._broken = exc
        now = anyio.current_time()
        self._arrived += len(self._unread) - before
        if self._arrived >= self._furthest + GROUP_BYTES or bandwidth.down_wait_s(now):
            self._furthest = max(self._furthest, self._arrived)
            self._search.renew()
        if self._assembly:
            self._assembly.report(self._before + self._arrived, stream.connection)
        if not self._broken and now >= min(self._since + self._search.check_s(stream), self._search.deadline):
            self._judge(
                self._peer, (self._arrived - self._judged) / max(now - self._since, 1e-3), now, stream
            )
            self._since, self._judged = now, self._arrived


def _verified(response: bytes, size: int, blob_hash: bytes) -> bytes:
    data = data_of(response, size)
    if blake3(data).digest() != blob_hash:
        raise DecodeError("bao", 0, "false data")
    return data


def _with_few_gaps(indices: list[int]) -> list[int]:
    """Return as many of the ascending indices as one request can name."""
    after_gaps = [at for at in range(1, len(indices)) if indices[at] != indices[at - 1] + 1]
    return indices[: after_gaps[GAPS_PER_REQUEST]] if len(after_gaps) > GAPS_PER_REQUEST else indices
