"""Fetches one blob from the first provider that proves its size, and from the next if that one fails."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from math import inf
from typing import cast

import anyio
from anyio import to_thread

from kukuri_sidecar.errors import (
    BlobCorrupt,
    BlobTooLarge,
    DecodeError,
    HandshakeFailed,
    LimitReached,
    Refused,
    SidecarError,
    SourceChanged,
    TransferStalled,
    UnknownBlob,
)
from kukuri_sidecar.node.blobs.constants import ALPN, MAX_WINDOW_BYTES
from kukuri_sidecar.node.blobs.partial import Partial
from kukuri_sidecar.node.blobs.progress import INTERVAL_S, Progress
from kukuri_sidecar.node.blobs.streams import Channel, Stream, StreamBroken
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.wire.bao import (
    GROUP_BYTES,
    GROUP_CHUNKS,
    LAST_CHUNK,
    MAX_PROOF_BYTES,
    ResponseReader,
    proven_size,
)
from kukuri_sidecar.wire.blob_request import BUSY, CHANGED, Get, encode_get
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.private_topic import TopicKeys

HEAD_START_S = 0.25  # A provider has this long before the next one is asked too.
PARALLEL_QUESTIONS = 8
CHECK_S = 5.0  # A provider is left after this long without data, or with little if another may be faster.
SLOW_BYTES_PER_S = 128 * 1024
RETRY_S = 0.5
WINDOW_BYTES = 4 << 20  # Three quarters of this per round trip are 60 MB/s at 50 ms.
WRITE_BYTES = 512 * 1024
# If all providers fail, the host gets the first of these that occurred.
_TELLING = (BlobCorrupt, SourceChanged, TransferStalled, Refused, UnknownBlob, SidecarError)


class Windows(dict["Download", int]):
    """The flow control windows of the running downloads, which share ``MAX_WINDOW_BYTES``."""

    def claim(self, download: Download, wanted: int) -> int:
        """Return the window that ``download`` has from now on."""
        self[download] = 0
        self[download] = min(wanted, WINDOW_BYTES, MAX_WINDOW_BYTES - sum(self.values()))
        return self[download]


class Download:
    """One ``blob.get``. It fails when no provider is left, or after ``timeout_s`` without a new group."""

    def __init__(
        self,
        peers: PeerPool,
        windows: Windows,
        blob_hash: BlobHash,
        keys: TopicKeys | None,
        providers: Iterable[EndpointId],
        progress: Progress,
        *,
        timeout_s: float,
        max_bytes: int,
    ) -> None:
        self.received_bytes = 0
        self._peers = peers
        self._windows = windows
        self._hash = blob_hash
        self._keys = keys
        self._progress = progress
        self._timeout_s = timeout_s
        self._max_bytes = max_bytes
        # The providers that are left, with their last rate; inf until they have had their turn.
        self._rates = dict.fromkeys(providers, inf)
        self._failures: dict[EndpointId, SidecarError] = {}
        self._suppliers: list[tuple[int, EndpointId]] = []  # Who has sent the data from which offset on.
        self._deadline = anyio.current_time() + timeout_s

    async def run(self, open_partial: Callable[[int], Awaitable[Partial]]) -> Partial:
        """Return the complete and verified file. ``open_partial`` is called once, with the proven size."""
        partial = None
        while self._rates and anyio.current_time() < self._deadline:
            if not (found := await self._find()):
                await anyio.sleep(RETRY_S if self._rates else 0)
                continue
            peer, size = found
            if size > self._max_bytes:
                text = f"the blob has {size} bytes: raise `max_bytes` to fetch it"
                raise BlobTooLarge(text, size=size, limit=self._max_bytes)
            if partial is None:
                partial = await open_partial(size)
                self._deadline = anyio.current_time() + self._timeout_s
            if await self._fetch(peer, partial) and await self._verify(partial):
                return partial
        raise self._failure()

    async def _find(self) -> tuple[EndpointId, int] | None:
        """Return the first provider that proves the size, and that size."""
        untried = [peer for peer, rate in self._rates.items() if rate == inf]
        found: list[tuple[EndpointId, int]] = []
        slots = anyio.Semaphore(PARALLEL_QUESTIONS)

        async def ask(peer: EndpointId, failed: anyio.Event) -> None:
            with self._blaming(peer):
                with (
                    self._request(await self._channel(peer), LAST_CHUNK) as stream,
                    anyio.fail_after(CHECK_S),
                ):
                    found.append((peer, proven_size(self._hash, await stream.receive_all(MAX_PROOF_BYTES))))
                tasks.cancel_scope.cancel()
            slots.release()
            failed.set()

        async with anyio.create_task_group() as tasks:
            tasks.cancel_scope.deadline = self._deadline
            for peer in untried or sorted(self._rates, key=self._rates.__getitem__, reverse=True):
                await slots.acquire()
                tasks.start_soon(ask, peer, failed := anyio.Event())
                with anyio.move_on_after(HEAD_START_S):
                    await failed.wait()
        return found[0] if found else None

    async def _fetch(self, peer: EndpointId, partial: Partial) -> bool:
        """Append what the provider sends; return whether the file is complete."""
        group = partial.written // GROUP_BYTES
        reader = ResponseReader(self._hash, partial.size, group)
        self._rates[peer] = 0.0
        self._suppliers.append((partial.written, peer))
        self._progress.begin(partial.written)
        with self._blaming(peer), self._request(await self._channel(peer), (group * GROUP_CHUNKS,)) as stream:
            since, received = anyio.current_time(), 0
            while not reader.is_done:
                received += await self._take(stream, reader, partial)
                now = anyio.current_time()
                if not reader.is_done and (now >= since + CHECK_S or now >= self._deadline):
                    self._judge(peer, received / (now - since), now)
                    since, received = now, 0
            return True
        return False

    async def _take(self, stream: Stream, reader: ResponseReader, partial: Partial) -> int:
        """Receive for one write or one progress event; return the number of bytes."""
        bandwidth, rest = self._peers.links.bandwidth, partial.size - partial.written
        window = self._windows.claim(self, 0 if bandwidth.is_down_capped else rest)
        stream.connection.widen(stream.id, window)
        pieces, size, broken = [], 0, None
        with anyio.move_on_after(INTERVAL_S):
            try:
                while size < WRITE_BYTES:
                    if wait_s := bandwidth.down_wait_s(anyio.current_time()):
                        await anyio.sleep(wait_s)
                    if not (piece := await stream.receive()):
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
            self._deadline = anyio.current_time() + self._timeout_s
        self._progress.note(partial.written, partial.size, stream.connection)
        if broken and not reader.is_done:
            raise broken
        return size

    def _judge(self, peer: EndpointId, rate: float, now: float) -> None:
        """Raise TimeoutError if the provider has had its turn."""
        self._rates[peer] = rate
        if self._peers.links.bandwidth.down_wait_s(now):
            return
        is_outdone = rate < SLOW_BYTES_PER_S and max(self._rates.values()) > 2 * rate
        if not rate or is_outdone or now >= self._deadline:
            raise TimeoutError

    async def _verify(self, partial: Partial) -> bool:
        """Check the file. If it is false, drop the false part and whoever has sent it."""
        offset = await partial.verify()
        if offset is None:
            return True
        for _, liar in [supplier for supplier in self._suppliers if supplier[0] <= offset][-1:]:
            self._drop(liar, BlobCorrupt("a provider has sent false data"))
        self._suppliers = [supplier for supplier in self._suppliers if supplier[0] < offset]
        await partial.go_on_at(offset)
        self._deadline = anyio.current_time() + self._timeout_s
        return False

    async def _channel(self, peer: EndpointId) -> Channel:
        return cast("Channel", (await self._peers.open(peer, ALPN, Channel)).user)

    @contextmanager
    def _request(self, channel: Channel, edges: tuple[int, ...]) -> Iterator[Stream]:
        connection, leases = channel.connection, self._peers.leases
        proof = self._keys and self._keys.blob_proof(self._hash, connection.binding, self._peers.own_id)
        stream = channel.request(encode_get(Get(self._hash, edges, proof or b"")))
        leases.hold(connection.peer, stream, ALPN)
        try:
            yield stream
        except (TimeoutError, DecodeError, StreamBroken) as exc:
            # The connection may be dead, and one to a peer without the blob takes a place in vain.
            if len(channel.streams) == 1 and getattr(exc, "code", None) != BUSY:
                connection.close(0, "not needed")
            raise
        finally:
            stream.close()
            leases.release(connection.peer, stream, ALPN)
            self._windows.pop(self, None)

    @contextmanager
    def _blaming(self, peer: EndpointId) -> Iterator[None]:
        """Note a failure of the provider, which is tried again if that may help."""
        try:
            yield
        except DecodeError:
            self._drop(peer, BlobCorrupt("a provider has sent false data"))
        except TimeoutError:
            self._postpone(peer, TransferStalled("the provider sends too little or nothing"))
        except StreamBroken as exc:
            if exc.code is None:
                self._postpone(peer, TransferStalled("the connection to the provider was lost"))
            elif exc.code == BUSY:
                self._postpone(peer, Refused("the provider is busy", code=BUSY, reason="busy"))
            elif exc.code == CHANGED:
                self._drop(peer, SourceChanged("the provider's file has changed: it must add it again"))
            else:
                self._drop(peer, UnknownBlob("no provider has this blob; for a private one, pass `topic_id`"))
        except HandshakeFailed:
            self._drop(peer, UnknownBlob("the provider does not speak iroh-blobs"))
        except SidecarError as exc:
            if self._rates.get(peer) == inf and not isinstance(exc, LimitReached):
                self._drop(peer, exc.to_keep())
            else:  # It has answered before, and may be restarting.
                self._postpone(peer, self._failures.get(peer) or exc.to_keep())

    def _postpone(self, peer: EndpointId, error: SidecarError) -> None:
        self._failures[peer] = error
        if self._rates.get(peer) == inf:
            self._rates[peer] = 0.0

    def _drop(self, peer: EndpointId, error: SidecarError) -> None:
        self._failures[peer] = error
        self._rates.pop(peer, None)

    def _failure(self) -> SidecarError:
        errors = [error for kind in _TELLING for error in self._failures.values() if isinstance(error, kind)]
        if errors:
            error = errors[0]
        elif self._rates:
            error = TransferStalled("no provider has answered in time")
        else:
            error = UnknownBlob("there is nobody to ask: the topic has no other member at the moment")
        error.details["providers"] = {peer.hex(): one.kind for peer, one in self._failures.items()}
        return error
