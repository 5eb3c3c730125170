"""Answers the requests of iroh-blobs."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, suppress

import anyio
from anyio import to_thread
from anyio.abc import TaskGroup

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import DecodeError, FileError, SourceChanged, UnknownBlob
from kukuri_sidecar.events import Emit
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import Signal
from kukuri_sidecar.node.topics.admission import admits, is_entitled
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.constants import ALPN, MAX_UPLOADS
from kukuri_sidecar.rooms.blobs.files import Source
from kukuri_sidecar.rooms.blobs.folder_transfers.response import FolderResponse
from kukuri_sidecar.rooms.blobs.progress import Progress
from kukuri_sidecar.rooms.blobs.records import EVERYBODY, NO_TOPIC, Held
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.rooms.blobs.streams import Stream, StreamBroken
from kukuri_sidecar.wire.bao import GROUP_CHUNKS, LAST_CHUNK, SIZE_BYTES, Node, walk
from kukuri_sidecar.wire.blob_request import (
    BUSY,
    CHANGED,
    FORBIDDEN,
    MAX_REQUEST_BYTES,
    UNAVAILABLE,
    Get,
    decode_get,
)
from kukuri_sidecar.wire.chaining_values import CHUNK_BYTES
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId, TopicId

MAX_UPLOADS_PER_PEER = 16
PATIENCE_S = 30.0  # for a request to arrive, and for the next acknowledgement
# All uploads share this much memory for unacknowledged data. One takes at most enough for 40 MB/s at 50 ms.
SHARED_BACKLOG_BYTES, ONE_BACKLOG_BYTES = 6 << 20, 2 << 20
SLICE_S = 0.02  # Under a cap, a message waits at most this long behind a file.
# A connection that was served returns its handshake to its network's allowance, up to this rate for all.
REFUNDS_PER_S = 20.0

_log = logging.getLogger(__name__)


class Uploads:
    """Serves each blob of the store to its audience. ``on_served`` hears who has downloaded which."""

    def __init__(
        self,
        peers: PeerPool,
        topics: Topics,
        store: Callable[[], Awaitable[Store]],
        emit: Emit,
        tasks: TaskGroup,
    ) -> None:
        self.running: Counter[EndpointId] = Counter()
        self.on_served: Signal[[BlobHash, EndpointId]] = Signal()
        self._streams: dict[Stream, tuple[BlobHash | None, int]] = {}  # with the bytes that the peer has had
        self._served_bytes: BoundedMap[EndpointId, int] = BoundedMap(MAX_UPLOADS * 4)  # of ended uploads
        self._peers = peers
        self._topics = topics
        self._store = store
        self._emit = emit
        self._tasks = tasks
        self._turn = anyio.Lock()
        self._readers = anyio.CapacityLimiter(2)  # More threads would only compete with the event loop.
        self._refunds = TokenBucket(REFUNDS_PER_S, 3 * REFUNDS_PER_S)

    def start(self, stream: Stream) -> None:
        """Answer the request of an inbound stream."""
        self._tasks.start_soon(self._serve, stream)

    async def _serve(self, stream: Stream) -> None:
        connection, leases = stream.connection, self._peers.leases
        try:
            code = await self._answer(stream)
        except (StreamBroken, TimeoutError):
            code = UNAVAILABLE
        except (SourceChanged, FileError, OSError) as exc:
            _log.warning("a shared file has changed or cannot be read (%s): add it again", type(exc).__name__)
            code = UNAVAILABLE if connection.is_iroh else CHANGED
        except Exception:  # One request must not end the node.
            _log.exception("an upload has failed")
            code = UNAVAILABLE
        finally:
            stream.close()
            leases.release(connection.peer, stream, ALPN)
        if code or not stream.is_allowed():  # The reset also drops what still waits to be sent.
            connection.reset(stream.id, code or UNAVAILABLE)

    async def _answer(self, stream: Stream) -> int | None:
        """Send the response, or return the code with which to refuse."""
        connection, peer = stream.connection, stream.connection.peer
        with anyio.fail_after(PATIENCE_S):
            request = await stream.receive_all(MAX_REQUEST_BYTES)
        try:
            get = decode_get(request)
        except DecodeError:
            return FORBIDDEN
        if len(request) > MAX_REQUEST_BYTES:
            return FORBIDDEN
        store = await self._store()
        audiences = [one for one in store.audiences_of(get.hash) if self._is_in(one, connection, get)]
        if not audiences:
            return UNAVAILABLE  # An outsider must not learn whether we have it.
        if self.running.total() >= MAX_UPLOADS or self.running[peer] >= MAX_UPLOADS_PER_PEER:
            return BUSY
        if get.children or EVERYBODY not in audiences:  # A public list of hashes can name a room's files.
            rooms = [self._topics.find(TopicId.from_hex(one)) for one in audiences if one != EVERYBODY]
            stream.is_allowed = lambda: all(one and is_entitled(one, peer) for one in rooms)
        if earns_direct_path(audiences, store.offers_of(get.hash)):
            self._peers.exposure.welcome(peer)
        self._peers.leases.hold(peer, stream, ALPN)
        if stream.id == 0 and self._refunds.take(anyio.current_time()):
            self._peers.refund_handshake(connection)
        with self.counted(stream), closing(await to_thread.run_sync(store.open, get.hash)) as source:
            if get.children:
                return await self._send_children(stream, get, source, store, {*audiences, EVERYBODY})
            return await self._send(stream, get, source, store)

    def _is_in(self, audience: str, connection: Connection, get: Get) -> bool:
        if audience == EVERYBODY:
            return True
        topic, peer = self._topics.find(TopicId.from_hex(audience)), connection.peer
        if topic is None or topic.keys is None:
            return False
        return admits(topic, peer, get.proof, topic.keys.blob_proof(get.hash, connection.binding, peer))

    async def _send(self, stream: Stream, get: Get, source: Source, store: Store) -> int | None:
        connection, size = stream.connection, source.size
        progress = Progress(self._emit, "serve", get.hash) if get.edges not in ((), LAST_CHUNK) else None
        if progress:
            progress.begin(before := min(size, get.edges[0] * CHUNK_BYTES))
            self.describe(stream, get.hash, before)
        head = size.to_bytes(SIZE_BYTES, "little") if get.edges else b""
        sent = 0
        for nodes in _batches(walk(size, get.edges), lambda: self._backlog_bytes() // 4 // CHUNK_BYTES):
            data = await to_thread.run_sync(source.respond, nodes, limiter=self._readers)
            if not _is_held(store, get.hash):
                return UNAVAILABLE
            await self.write(stream, head + data)
            head, sent = b"", sent + len(head) + len(data)
            if progress:
                done = nodes[-1][0] * CHUNK_BYTES - connection.backlog(stream.id)
                progress.note(max(0, done), size, connection)
        connection.send(stream.id, b"", end=True)
        with suppress(StreamBroken):  # The getter may close together with its last acknowledgement.
            await stream.drain(0, PATIENCE_S)
        if progress and len(get.edges) & 1 and connection.acked(stream.id) >= sent:
            progress.note(size, size, connection)
        if progress:
            self.on_served(get.hash, connection.peer)
        return None

    async def _send_children(
        self, stream: Stream, get: Get, root: Source, store: Store, audiences: set[str]
    ) -> int | None:
        connection, sent = stream.connection, 0
        if root.size % ID_BYTES:
            return FORBIDDEN
        response = FolderResponse(
            store, get, root, audiences, _batches, knows_size_only=not connection.is_iroh
        )
        span = await to_thread.run_sync(response.span)
        before, size = span or (0, 0)
        progress = Progress(self._emit, "serve", get.hash)
        progress.begin(before)
        self.describe(stream, get.hash if span else None, before)
        try:
            while part := await to_thread.run_sync(
                response.next_part, self._backlog_bytes() // 4, limiter=self._readers
            ):
                if not _is_held(store, get.hash):
                    return UNAVAILABLE
                await self.write(stream, part)
                sent += len(part)
                if size:
                    progress.note(min(size - 1, before + connection.acked(stream.id)), size, connection)
        except (UnknownBlob, SourceChanged, OSError) as exc:
            await stream.drain(0, PATIENCE_S)  # A reset would drop the blobs before this one.
            if isinstance(exc, UnknownBlob):
                return UNAVAILABLE
            raise
        finally:
            response.close()
        connection.send(stream.id, b"", end=True)
        with suppress(StreamBroken):
            await stream.drain(0, PATIENCE_S)
        if span and connection.acked(stream.id) >= sent:
            progress.note(size, size, connection)
        if span:
            self.on_served(get.hash, connection.peer)
        return None

    @contextmanager
    def counted(self, stream: Stream) -> Iterator[None]:
        """Count an upload meanwhile, for the limits and the shares of memory."""
        peer = stream.connection.peer
        self.running[peer] += 1
        self._streams[stream] = None, 0
        try:
            yield
        finally:
            self.running -= Counter([peer])
            del self._streams[stream]
            self._served_bytes.renew(peer, self._served_bytes.get(peer, 0) + _acked(stream))

    def describe(self, stream: Stream, blob_hash: BlobHash | None, before: int) -> None:
        """Say which file a counted upload sends, and how much of it the peer has had."""
        self._streams[stream] = blob_hash, before

    def progress(self) -> dict[BlobHash, int]:
        """Return about how many bytes of each file that is being sent the fastest peer has."""
        sent = [(before + _acked(stream), one) for stream, (one, before) in self._streams.items() if one]
        return {one: size for size, one in sorted(sent)}

    def served_bytes(self, peer: EndpointId) -> int:
        """Return about how much a peer has got from us lately."""
        running = (_acked(one) for one in self._streams if one.connection.peer == peer)
        return self._served_bytes.get(peer, 0) + sum(running)

    async def write(self, stream: Stream, data: bytes) -> None:
        """Send data within the upload cap. Raises StreamBroken or TimeoutError."""
        links, bandwidth = self._peers.links, self._peers.links.bandwidth
        at = 0
        while at < len(data):
            await stream.drain(3 * self._backlog_bytes() // 4, PATIENCE_S)
            size = len(data) - at
            if cap := bandwidth.up_bytes_per_s:
                size = min(size, max(CHUNK_BYTES, int(cap * SLICE_S)))
                async with self._turn:
                    while (wait_s := bandwidth.up_wait_s(anyio.current_time())) or links.wait_for_bandwidth:  # noqa: ASYNC110
                        await anyio.sleep(max(wait_s, SLICE_S / 4))
                    bandwidth.promise(size, anyio.current_time())
            stream.connection.send(stream.id, data[at : at + size])
            at += size

    def _backlog_bytes(self) -> int:
        return min(ONE_BACKLOG_BYTES, SHARED_BACKLOG_BYTES // max(1, self.running.total()))


def earns_direct_path(audiences: list[str], offers: list[Held]) -> bool:
    """Return whether a fetcher in these audiences may see our address, although no topic may know it yet.

    The hash of a public room's file is no secret, and would let anybody follow those who have opened it.
    """
    has_proved_room = any(one != EVERYBODY for one in audiences)
    return has_proved_room or any(held.has(NO_TOPIC, PinKind.ADDED) for held in offers)


def _acked(stream: Stream) -> int:
    return stream.connection.acked(stream.id)


def _is_held(store: Store, blob_hash: BlobHash) -> bool:
    return blob_hash in store.held or any(store.folders.find(blob_hash))


def _batches(nodes: Iterator[Node], chunks: Callable[[], int]) -> Iterator[list[Node]]:
    """Group nodes whose data lies within ``chunks()``. A batch ends with a cut group, which costs 3 ms."""
    batch: list[Node] = []
    limit = 0
    for node in nodes:
        start, cut, end = node
        group = start - start % GROUP_CHUNKS
        if start >= limit:
            if batch:
                yield batch
            batch, limit = [], group + max(1, chunks() // GROUP_CHUNKS) * GROUP_CHUNKS
        if cut < end <= start + GROUP_CHUNKS:
            limit = group + GROUP_CHUNKS
        batch.append(node)
    if batch:
        yield batch
