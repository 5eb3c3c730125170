"""Fetches a blob's data from one provider after another, and leaves those that are slow or lie."""

from __future__ import annotations

from contextlib import ExitStack
from math import inf

import anyio
from anyio import to_thread

from kukuri_sidecar.rooms.blobs.channels import Channels
from kukuri_sidecar.rooms.blobs.constants import MAX_WINDOW_BYTES
from kukuri_sidecar.rooms.blobs.partial import InMemory, Partial
from kukuri_sidecar.rooms.blobs.progress import INTERVAL_S, Progress
from kukuri_sidecar.rooms.blobs.search import CHECK_S, Search
from kukuri_sidecar.rooms.blobs.streams import Stream, StreamBroken
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.wire.bao import GROUP_BYTES, GROUP_CHUNKS, ResponseReader
from kukuri_sidecar.wire.ids import EndpointId

SLOW_BYTES_PER_S = 128 * 1024
WINDOW_BYTES = 4 << 20  # Three quarters of this per round trip are 60 MB/s at 50 ms.
WRITE_BYTES = 512 * 1024


class Windows(dict["Download", int]):
    """The flow control windows of the running downloads, which share ``MAX_WINDOW_BYTES``."""

    def claim(self, download: Download, wanted: int) -> int:
        """Return the window that ``download`` has from now on."""
        self[download] = 0
        self[download] = min(wanted, WINDOW_BYTES, MAX_WINDOW_BYTES - sum(self.values()))
        return self[download]


class Download:
    """The data of one ``blob.get``."""

    def __init__(
        self, channels: Channels, windows: Windows, search: Search, wanted: Wanted, progress: Progress
    ) -> None:
        self.received_bytes = 0
        self._channels = channels
        self._bandwidth = channels.peers.links.bandwidth
        self._windows = windows
        self._search = search
        self._hash = wanted.hash
        self._progress = progress
        self._suppliers: list[tuple[int, EndpointId]] = []  # Who has sent the data from which offset on.

    async def run(self, peer: EndpointId, partial: Partial | InMemory) -> bool:
        """Fetch the rest from one provider; return whether the file is complete and verified."""
        return await self._fetch(peer, partial) and await self._verify(partial)

    async def _fetch(self, peer: EndpointId, partial: Partial | InMemory) -> bool:
        """Append what the provider sends; return whether the file is complete."""
        group = partial.written // GROUP_BYTES
        reader = ResponseReader(self._hash, partial.size, group)
        self._search.rates[peer] = 0.0
        self._suppliers.append((partial.written, peer))
        self._progress.begin(partial.written)
        with self._channels.using(peer), self._search.blaming(peer), ExitStack() as stack:
            stack.callback(self._windows.pop, self, None)
            channel = await self._channels.open(peer)
            stream = stack.enter_context(self._search.request(channel, (group * GROUP_CHUNKS,)))
            since, received = anyio.current_time(), 0
            while not reader.is_done:
                received += await self._take(stream, reader, partial)
                now = anyio.current_time()
                if not reader.is_done and now >= min(
                    since + self._search.check_s(stream), self._search.deadline
                ):
                    self._judge(peer, received / (now - since), now, stream)
                    since, received = now, 0
            return True
        return False

    async def _take(self, stream: Stream, reader: ResponseReader, partial: Partial | InMemory) -> int:
        """Receive for one write or one progress event; return the number of bytes."""
        bandwidth, rest = self._bandwidth, partial.size - partial.written
        window = self._windows.claim(self, 0 if bandwidth.is_down_capped else rest)
        stream.connection.widen(stream.id, window)
        pieces, size, broken = [], 0, None
        with anyio.move_on_after(INTERVAL_S):
            try:
                while size < WRITE_BYTES:
                    await stream.await_turn(bandwidth)
                    if not (piece := await stream.receive(bandwidth)):
                        broken = StreamBroken(0)
                        break
                    pieces.append(piece)
                    size += len(piece)
            except StreamBroken as exc:
                broken = exc
        data, tree = reader.feed(pieces)
        self.received_bytes += len(data)
        if data:
            await to_thread.run_sync(partial.append, data, tree)
        if data or bandwidth.down_wait_s(anyio.current_time()):
            self._search.renew()
        self._progress.note(partial.written, partial.size, stream.connection)
        if broken and not reader.is_done:
            raise broken
        return size

    def _judge(self, peer: EndpointId, rate: float, now: float, stream: Stream) -> None:
        """Raise TimeoutError if the provider has had its turn."""
        self._search.rates[peer] = rate
        if self._bandwidth.down_wait_s(now):
            return
        # Far away, asking a provider that is still unmeasured costs more than it is likely to gain.
        is_far = self._search.check_s(stream) > CHECK_S
        best = max(one for one in self._search.rates.values() if one < inf or not is_far)
        is_outdone = rate < SLOW_BYTES_PER_S and best > 2 * rate
        if not rate or is_outdone or now >= self._search.deadline:
            raise TimeoutError

    async def _verify(self, partial: Partial | InMemory) -> bool:
        """Check the file. If it is false, drop the false part and whoever has sent it."""
        offset = await partial.verify()
        if offset is None:
            return True
        for _, liar in [supplier for supplier in self._suppliers if supplier[0] <= offset][-1:]:
            self._search.drop_liar(liar)
        self._suppliers = [supplier for supplier in self._suppliers if supplier[0] < offset]
        await partial.go_on_at(offset)
        self._search.renew()
        return False
