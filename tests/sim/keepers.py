"""Simulated nodes with history and shared state, which can be killed and started again on their profile."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from math import inf
from pathlib import Path
from random import Random
from unittest.mock import patch

import anyio
from msgspec.structs import replace

from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.proto.history.store import END, Row
from kukuri_sidecar.rooms.history.history import History
from kukuri_sidecar.rooms.replication.stream import HISTORY_STREAM, HistorySender
from kukuri_sidecar.rooms.shared_state.files import STATE_STREAM
from kukuri_sidecar.rooms.shared_state.service import SharedStates
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.history import decode_history
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.reconcile import Kind, Outline, Survey, decode_reconcile, encode_reconcile
from sim.nodes import TOPIC, Node
from sim.quic_net import SimNet

DAY = HistoryLimits(24, 1000, 4 << 20)


class Member(Node):
    """A node with history. ``sent`` collects the frames of its history streams, ``offers`` its offers."""

    async def run(self, folder: Path | None, *, task_status) -> None:
        self.profile = Profile.open(folder) if folder else None
        disk, sender = Disk(self.profile), HistorySender(self.context, self.peers)
        self.history = History(self.context, self.peers, self.topics, disk, sender)
        self.states = SharedStates(self.context, self.peers, self.topics, disk, sender)
        self.job_s, self.ended = 0.0005, anyio.Event()
        self.sent, self.offers, self.state_frames = [], [], []
        streams = self.history.sender
        write = streams._write

        def note(peer, stream, body) -> None:
            if stream == STATE_STREAM:
                self.state_frames.append(body)
            else:
                self.note_frame(peer, stream, body)
            write(peer, stream, body)

        streams._write = note
        try:
            async with self._storage_thread(disk), anyio.create_task_group() as self.tasks:
                await self.tasks.start(disk.run)
                await self.tasks.start(self.history.run)
                await self.tasks.start(self.states.run)
                task_status.started()
        finally:
            if self.profile:
                self.profile.close()
            self.ended.set()

    @asynccontextmanager
    async def _storage_thread(self, disk: Disk) -> AsyncIterator[None]:
        """Run the jobs on the virtual clock. Time passes before each, and again before it is reported."""
        send, receive = anyio.create_memory_object_stream(inf)

        async def work() -> None:
            with anyio.CancelScope(shield=True), receive:
                async for job in receive:
                    await anyio.sleep(self.job_s)
                    report = job()
                    await anyio.sleep(self.job_s)
                    report()

        def put(job) -> None:
            with suppress(anyio.ClosedResourceError):
                send.send_nowait(job)

        if self.profile:
            disk.writer.put = disk.writer.put_beside = put
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(work)
            with send:
                yield

    def note_frame(self, peer: bytes, stream: bytes, body: bytes) -> None:
        (self.sent if stream == HISTORY_STREAM else self.offers).append(body)

    async def enter(self, *others: Node, limits: HistoryLimits | None = DAY) -> None:
        request = JoinRequest(TOPIC, None, tuple(other.hint for other in others), Mode.SIGNED, None)
        await self.topics.join(replace(request, history=limits and limits.as_named(), discard=True))

    def overstate(self, peer: EndpointId, body: bytes) -> None:
        """Answer a Survey with more than any limits take, after which the peer asks by numbers."""
        if isinstance(survey := decode_reconcile(body), Survey):
            listed = (self.wall_ms().to_bytes(6) + b"\1" * 40,) if survey.kind == Kind.MESSAGE else ()
            outline = Outline(survey.topic_id, survey.number, False, 1 << 40, (), listed)
            self.history.sender.send(peer, encode_reconcile(outline))

    @property
    def served(self) -> int:
        """The number of entries that it has sent to neighbours."""
        frames = (decode_reconcile(body) or decode_history(body) for body in self.sent)
        return sum(len(getattr(one, "contents", ())) for one in frames)

    async def kill(self) -> None:
        """Cut the node off, and stop its history service without a last save."""
        self.net.kill(self.endpoint)
        self.tasks.cancel_scope.cancel()
        for topic_id in dict.fromkeys([*self.states.open, *filter(self.topics.find, [TOPIC])]):
            await self.topics.leave(topic_id, forget=False)
        await self.ended.wait()

    @property
    def kept(self) -> list[bytes]:
        """The payloads in the history, oldest first."""
        return [parse_envelope(row.content).payload for row in reversed(self.rows())]

    def rows(self, topic_id: TopicId = TOPIC, kind: int = Kind.MESSAGE) -> list[Row]:
        """Return the visible rows of a history, newest first."""
        store, rows = self.history.of(topic_id).store, []
        while more := store.rows(kind, store.start(), rows[-1].position if rows else END, 1_000):
            rows += more
        return rows


class Village:
    """Starts members; those with the same number have the same key."""

    def __init__(self, net: SimNet, tasks: anyio.abc.TaskGroup, rng: Random) -> None:
        self.net, self._tasks, self._rng = net, tasks, rng
        self.started: list[Member] = []

    async def member(self, number: int | None = None, folder: Path | None = None) -> Member:
        secret = SecretKey((len(self.started) if number is None else number).to_bytes(32))
        member = Member(self.net, secret, Random(self._rng.random()))
        member.clock_skew_ms = self.started[0].clock_skew_ms if self.started else 0
        for service in (member.timer_queue, member.peers, member.topics):
            await self._tasks.start(service.run)
        await self._tasks.start(member.run, folder)
        self.started.append(member)
        return member

    def skip(self, hours: float) -> None:
        """Advance all wall clocks, which saves simulating the idle time."""
        for member in self.started:
            member.clock_skew_ms += round(hours * 3_600_000)

    async def talkers(self, count: int) -> tuple[Member, Member, list[bytes]]:
        """Return two neighbours, and the ``count`` payloads that the first has published."""
        a, b = await self.member(), await self.member()
        await a.enter()
        await b.enter(a)
        await anyio.sleep(2)
        said = [b"%04d" % number + bytes(196) for number in range(count)]
        for payload in said:
            a.publish(payload)
            await anyio.sleep(0.021)
        await anyio.sleep(2)
        return a, b, said


@asynccontextmanager
async def simulated_village(rng: Random) -> AsyncIterator[Village]:
    """Run a network for members. Their disk work runs inline, as the virtual clock would outrun a thread."""

    async def inline(function, *arguments):
        return function(*arguments)

    with patch("anyio.to_thread.run_sync", inline):
        async with SimNet().running() as net, anyio.create_task_group() as tasks:
            yield Village(net, tasks, rng)
            tasks.cancel_scope.cancel()
