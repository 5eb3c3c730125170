"""Asks a peer about a file of a topic, and receives its sealed data."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, closing, suppress
from math import inf
from typing import cast

import anyio

from kukuri_sidecar.errors import LimitReached, SidecarError, TransferStalled
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS, patience_s
from kukuri_sidecar.rooms.blobs.streams import Channel, Stream, StreamBroken
from kukuri_sidecar.rooms.room_files.constants import ALPN
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.room_files import (
    ANSWER,
    SEALED_PIECE_BYTES,
    SKIPPED,
    Hold,
    Question,
    Resume,
    Status,
    encode_question,
    topic_hint,
    topic_proof,
)

ANSWER_S = 5.0  # for a dial and an answer
STALL_S = 30.0
SLOWEST_BYTES_PER_S = 2_048  # A peer that trickles must not hold one of the few places for fetches.
SKIPPED_PIECES_PER_S = 160  # A member reads what it leaves out, on a slow disk at 10 MB/s.
WINDOW_BYTES = 1 << 20
PARALLEL_QUESTIONS = 8  # to one peer, with data and without
CREDIT_POLL_S = 0.01


class Answer:
    """A peer's word on a file. If it was asked for and is held, its pieces after ``skipped`` follow."""

    status, size, skipped = Status.UNKNOWN, 0, 0

    def __init__(self, peers: PeerPool, stream: Stream) -> None:
        self.connection = stream.connection
        self._bandwidth = peers.links.bandwidth
        self._stream = stream
        self._unread = bytearray()

    def piece_sizes(self) -> Iterator[int]:
        """Yield the size of each sealed piece that follows."""
        for start in range(self.skipped * SEALED_PIECE_BYTES, self.size, SEALED_PIECE_BYTES):
            yield min(SEALED_PIECE_BYTES, self.size - start)

    async def read(self, size: int, grace_s: float = 0) -> bytes:
        """Return the next ``size`` bytes. Raises TransferStalled."""
        unread, left_s = self._unread, STALL_S + grace_s
        with suppress(StreamBroken, TimeoutError):
            while len(unread) < size:
                await anyio.lowlevel.checkpoint()
                await self._stream.await_turn(self._bandwidth)
                since = anyio.current_time()
                with anyio.fail_after(left_s):
                    if not (more := await self._stream.receive(self._bandwidth)):
                        break
                unread += more
                waited_s = anyio.current_time() - since
                left_s = min(STALL_S, left_s - waited_s + len(more) / SLOWEST_BYTES_PER_S)
        if len(unread) < size:
            raise TransferStalled("the peer has stopped sending the file")
        data = bytes(unread[:size])
        del unread[:size]
        return data


@asynccontextmanager
async def asking(
    peers: PeerPool,
    topic: Topic,
    peer: EndpointId,
    name: bytes,
    *,
    wants_data: bool,
    resume: Resume | None = None,
    hold: Hold | None = None,
) -> AsyncIterator[Answer]:
    """Yield a peer's answer. Raises TransferStalled and the errors of a dial."""
    lease, least_s = object(), STALL_S if wants_data else ANSWER_S
    with ExitStack() as stack:
        peers.leases.hold(peer, lease, ALPN)
        stack.callback(peers.leases.release, peer, lease, ALPN)
        with anyio.move_on_after(
            patience_s(least_s, peers.links.rtt_s(peer), EXCHANGE_ROUND_TRIPS)
        ) as waiting:
            connection = await peers.open(peer, ALPN, _Line)
            if connection.is_closed:
                raise TransferStalled("the peer has closed the connection")
            line = cast("_Line", connection.user)
            places = line.for_data if wants_data else line.for_status
            if wants_data:
                waiting.deadline = inf  # The downloads before it end if they stall.
            await places.acquire()
            stack.callback(places.release)
            grace_s = resume.pieces / SKIPPED_PIECES_PER_S if resume else 0
            waiting.deadline = anyio.current_time() + patience_s(least_s, connection.rtt_s) + grace_s
            proof = topic_proof(topic.topic_id, topic.keys, connection.binding, peers.own_id)
            question = Question(wants_data, topic_hint(topic.topic_id, topic.keys), proof, name, resume, hold)
            stream = stack.enter_context(closing(await line.ask(question)))
            answer = Answer(peers, stream)
            status, answer.size = ANSWER.unpack(await answer.read(ANSWER.size, grace_s))
            if resume and status == Status.HELD:
                (answer.skipped,) = SKIPPED.unpack(await answer.read(SKIPPED.size))
                if (
                    answer.skipped not in (0, resume.pieces)
                    or answer.skipped * SEALED_PIECE_BYTES > answer.size
                ):
                    raise TransferStalled("the peer has offered another part of the file")
        if waiting.cancelled_caught:
            raise TransferStalled("the peer has not answered in time")
        answer.status = Status(status) if status <= Status.HELD else Status.UNKNOWN
        if wants_data and not peers.links.bandwidth.is_down_capped:
            connection.widen(stream.id, min(answer.size, WINDOW_BYTES))
        yield answer


class _Line(Channel):
    """A connection on which questions take turns, as a peer allows only 16 streams."""

    def __init__(self, connection: Connection) -> None:
        super().__init__(connection)
        self.for_data = anyio.Semaphore(PARALLEL_QUESTIONS)
        self.for_status = anyio.Semaphore(PARALLEL_QUESTIONS)

    async def ask(self, question: Question) -> Stream:
        """Send a question. The credit of a stream that has ended may still be on its way."""
        while not self.connection.is_closed:
            with suppress(LimitReached):
                return self.request(encode_question(question))
            await anyio.sleep(CREDIT_POLL_S)
        raise TransferStalled("the peer has closed the connection")


async def statuses(
    peers: PeerPool, topic: Topic, keepers: Sequence[EndpointId], name: bytes
) -> dict[EndpointId, Status]:
    """Ask keepers side by side, until one holds the file. Those that do not answer are left out."""
    found: dict[EndpointId, Status] = {}

    async def ask(peer: EndpointId) -> None:
        with suppress(SidecarError):
            async with asking(peers, topic, peer, name, wants_data=False) as answer:
                found[peer] = answer.status
            if answer.status is Status.HELD:
                tasks.cancel_scope.cancel()

    async with anyio.create_task_group() as tasks:
        for peer in keepers:
            tasks.start_soon(ask, peer)
    return found
