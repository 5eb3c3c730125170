"""Plays a plan on simulated nodes, and records what their hosts see."""

from __future__ import annotations

from functools import partial
from math import inf
from pathlib import Path
from random import Random

import anyio
import msgspec
from msgspec.structs import replace

from kukuri_sidecar.errors import LimitReached, NoNeighbors, RateLimited, UnknownMessage
from kukuri_sidecar.events import Event, TopicEntryEvent, TopicGapEvent
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.history.exchange import REFRESH_S
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.rooms.history.timeline.position import Position
from kukuri_sidecar.rooms.replication.stream import HISTORY_STREAM
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.ids import MessageId, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.reconcile import Kind, Outline, Survey, decode_reconcile
from sim.delivery_plan import Absence, Fault, Plan, Retraction, Talk
from sim.faulty_net import FaultyNet
from sim.judge import NEWS, Frame, Host, Sent
from sim.keepers import Member
from sim.nodes import TOPIC

ROOMY = {
    "forever": HistoryLimits.forever(),
    "roomy": HistoryLimits(72, 10_000, 64 << 20),
}  # No plan fills them.
LIMITS = ROOMY | {"small": HistoryLimits(72, 20, 64 << 20), "full": HistoryLimits.forever(300_000)}
STORED_BYTES = 250_000  # History keeps no larger messages.
PATIENCE_S = 60.0  # A host gives up a talk when one message has been refused for this long.
QUIET_S = 60.0  # A run has settled when no host has seen anything for this long.
SETTLE_S = 300.0  # It is judged after this time at the latest.


class Process(Member):
    """A node that can be stopped and killed. ``host`` is what its host has seen."""

    host: Host
    cursor: int | None = None
    position: str | None = None  # what the host has saved; it outlasts the process

    async def live(self, folder: Path | None, *, task_status) -> None:
        async with anyio.create_task_group() as self._services:
            await self._services.start(self._keep_time)
            await self._services.start(self.peers.run)
            await self._services.start(self.topics.run)
            await self._services.start(self.run, folder)
            task_status.started()

    async def _keep_time(self, *, task_status=anyio.TASK_STATUS_IGNORED) -> None:
        await self.net.awake(self.endpoint)
        with anyio.CancelScope() as self._timers:
            await self.timer_queue.run(task_status=task_status)

    def _emit(self, event: Event) -> None:
        if self.is_running:
            seen = msgspec.to_builtins(event, builtin_types=(bytes,))
            self.host.events.append((anyio.current_time(), seen))
            if isinstance(event, TopicEntryEvent):
                self.position = event.position
            elif isinstance(event, TopicGapEvent) and event.keep:
                source = bytes.fromhex(event.author) + event.author_session.to_bytes(4)
                for history in self.history.open.values():
                    stored = history.numbered(source, event.first_seq, event.last_seq)
                    seen["retracted"] = [seq for seq, content in stored if not content]

    def note_frame(self, peer: bytes, stream: bytes, body: bytes) -> None:
        message = decode_reconcile(body) if stream == HISTORY_STREAM else None
        is_about_unsent = isinstance(message, Survey | Outline) and message.number >> 29 == 7
        frame = Frame(anyio.current_time(), peer.hex(), stream != HISTORY_STREAM, is_about_unsent)
        self.host.frames.append(frame)

    def follow(self, topic_id: TopicId) -> None:
        history = self.history.open[topic_id]
        after = Position.parse(self.position) if self.position else None
        self.cursor, self.position = self.history.following.follow(
            history.topic, history, None, after, past=True
        )

    def note_store(self, topic_id: TopicId) -> None:
        access = self.history.open[topic_id].topic.access
        self.host.stored = {message_id(row.content).hex() for row in self.rows(topic_id)}
        retractions = self.rows(topic_id, Kind.RETRACTION)
        self.host.retractions = {access.open(parse_envelope(row.content)).hex() for row in retractions}

    @property
    def is_running(self) -> bool:
        return self.host.ended_at == inf

    async def stall(self, for_s: float) -> None:
        self.net.stop(self.endpoint)
        self._timers.cancel()
        await anyio.sleep(for_s)
        self.net.resume(self.endpoint)
        await self._services.start(self._keep_time)

    def end(self) -> None:
        self.host.ended_at = anyio.current_time()
        self.net.kill(self.endpoint)
        self._services.cancel_scope.cancel()


class Run:
    """``hosts`` is for the judge, ``story`` for people; ``unsaid`` lists the talks that were given up."""

    def __init__(self, plan: Plan, rng: Random, folder: Path, *, is_private: bool = False) -> None:
        self._keys = TopicKeys(b"k" * 32) if is_private else None
        self._topic_id = self._keys.topic_id if self._keys else TOPIC
        self.plan, self.rng, self.folder = plan, rng, folder
        self.net = FaultyNet(Random(rng.random()))
        self.hosts: list[Host] = []
        self.story: list[tuple[float, str]] = []
        self.unsaid: list[str] = []
        self._secrets = [SecretKey(rng.randbytes(32)) for _ in plan.joins_at]
        self._current: dict[int, Process] = {}
        self._turns = [anyio.Lock() for _ in plan.joins_at]  # One fault at a time strikes a member.
        self._partition = anyio.Lock()

    async def play(self) -> None:
        plan, ids = self.plan, [secret.endpoint_id for secret in self._secrets]
        self.net.loss = plan.loss
        if plan.is_chain:
            self.net.apart = {frozenset((a, b)) for i, a in enumerate(ids) for b in ids[i + 2 :]}
        async with self.net.running(), anyio.create_task_group() as self._processes:
            async with anyio.create_task_group() as script:
                for talk in plan.talks:
                    script.start_soon(self._talk, talk, Random(self.rng.random()))
                for fault in plan.faults:
                    script.start_soon(self._strike, fault)
                for retraction in plan.retractions:
                    script.start_soon(self._retract, retraction)
                for absence in plan.absences:
                    script.start_soon(self._stay_away, absence)
                for member, at in enumerate(plan.joins_at):
                    await anyio.sleep_until(at)
                    async with self._turns[member]:
                        await self._start(member)
            self._tell("talks and faults are over")
            await self._settle()
            if plan.has_history:
                await anyio.sleep(2 * REFRESH_S)  # The second refresh must find nothing to do.
                for process in self._current.values():
                    if process.is_running:
                        process.note_store(self._topic_id)
            self._processes.cancel_scope.cancel()

    def _tell(self, text: str) -> None:
        self.story.append((anyio.current_time(), text))

    async def _settle(self) -> None:
        quiet_at, limit = anyio.current_time() + QUIET_S, anyio.current_time() + SETTLE_S
        while anyio.current_time() < min(quiet_at, limit):
            await anyio.sleep_until(min(quiet_at, limit))
            quiet_at = QUIET_S + max((at for host in self.hosts for at, _ in host.of(*NEWS)), default=0)

    async def _start(self, member: int) -> None:
        plan, secret = self.plan, self._secrets[member]
        process = Process(self.net, secret, Random(self.rng.random()), clock_skew_ms=plan.clocks_ms[member])
        earlier = sum(host.endpoint_id == process.id.hex() for host in self.hosts)
        process.host = Host(f"m{member}" + "'" * earlier, process.id.hex(), plan.has_history)
        process.endpoint.bytes_per_s = plan.bytes_per_s
        self.hosts.append(process.host)
        restarts = any(fault.kind == "restart" and member in fault.members for fault in plan.faults)
        folder = self.folder / str(member) if restarts and plan.has_history else None
        await self._processes.start(process.live, folder)
        others = {number: one for number, one in self._current.items() if one.is_running}
        if plan.is_chain:
            known = [others[number] for number in (member - 1, member + 1) if number in others]
        else:
            known = self.rng.sample(list(others.values()), min(len(others), self.rng.randint(1, 2)))
        request = JoinRequest(
            self._topic_id, None, tuple(one.hint for one in known), Mode.SIGNED, 1 << 20, keys=self._keys
        )
        limits = LIMITS[plan.limits[member]].as_named() if plan.has_history else None
        await process.topics.join(replace(request, history=limits))
        if plan.has_history:
            process.host.evicts = plan.limits[member] not in ROOMY
            process.position = self._current[member].position if earlier else None
            process.follow(self._topic_id)
        self._current[member] = process
        self._tell(f"{process.host.name} joins through {[one.host.name for one in known]}")

    async def _strike(self, fault: Fault) -> None:
        await anyio.sleep_until(fault.at)
        if fault.kind == "partition":
            async with self._partition:
                self._tell(f"members {fault.members} are cut off for {fault.for_s} s")
                self.net.partition(
                    [], [self._current[n].endpoint for n in fault.members if n in self._current]
                )
                await anyio.sleep(fault.for_s)
                self.net.heal()
                self._tell("the partition heals")
            return
        (member,) = fault.members
        async with self._turns[member]:
            process = self._current.get(member)
            if process is None or not process.is_running:
                return
            if fault.kind == "stall":
                self._tell(f"{process.host.name} is stopped for {fault.for_s} s")
                await process.stall(fault.for_s)
                self._tell(f"{process.host.name} goes on")
                return
            self._tell(f"{process.host.name} is killed")
            process.end()
            if fault.kind == "restart":
                await anyio.sleep(fault.for_s)
                await self._start(member)

    async def _running(self, member: int, at: float) -> Process | None:
        """Wait until that time, and until a stall is over."""
        await anyio.sleep_until(at)
        if process := self._current.get(member):
            await self.net.awake(process.endpoint)
        return process if process and process.is_running else None

    async def _retract(self, retraction: Retraction) -> None:
        process = await self._running(retraction.member, retraction.at)
        own = [host for host in self.hosts if process and host.endpoint_id == process.host.endpoint_id]
        if stored := [one for host in own for one in host.sent if one.is_stored]:
            one = stored[round(retraction.share * (len(stored) - 1))]
            name = MessageId(bytes.fromhex(one.message_id))
            try:
                await process.history.retract(process.history.of(self._topic_id), name)
            except UnknownMessage:
                if process.is_running and not process.host.evicts and one in process.host.sent:
                    raise
            else:
                one.is_retracted = True
                process.host.retracted.add(one.message_id)

    async def _stay_away(self, absence: Absence) -> None:
        if process := await self._running(absence.member, absence.at):
            self._tell(f"{process.host.name} closes its cursor for {absence.for_s} s at {process.position}")
            process.history.following.unfollow(process.cursor)
            process.host.was_absent = True
            await anyio.sleep(absence.for_s)
            await self.net.awake(process.endpoint)
            if process.is_running:
                process.follow(self._topic_id)

    async def _talk(self, talk: Talk, rng: Random) -> None:
        await anyio.sleep_until(talk.at)
        batch = max(1, round(talk.per_s / 100))
        for index in range(talk.count):
            payload = rng.randbytes(rng.choice([talk.max_bytes, rng.randint(0, talk.max_bytes)]))
            keep, confirm = rng.random() < talk.keep_share, rng.random() < talk.confirm_share
            if why := await self._insist(talk.member, partial(self._publish, payload, keep, confirm)):
                self.unsaid.append(f"m{talk.member} gave up after {index} of {talk.count} messages: {why}")
                self._tell(self.unsaid[-1])
                return
            if index % batch == batch - 1:
                await anyio.sleep(batch / talk.per_s)

    async def _insist(self, member: int, publish) -> str | None:
        """Try until the message is taken; return the last obstacle if it never is."""
        limit, why, pause_s = anyio.current_time() + PATIENCE_S, "not running", 0.02
        while anyio.current_time() < limit:
            if process := self._current.get(member):
                await self.net.awake(process.endpoint)
                try:
                    if process.is_running:
                        return publish(process)
                except (RateLimited, NoNeighbors, LimitReached) as error:
                    why = f"{error.kind}: {error}"
            await anyio.sleep(pause_s)
            pause_s = min(2 * pause_s, 1.0)
        return why

    def _publish(self, payload: bytes, keep: bool, confirm: bool, process: Process) -> None:
        is_stored = self.plan.has_history and keep and len(payload) <= STORED_BYTES
        result = process.topics.publish(
            self._topic_id,
            payload,
            neighbors_only=False,
            queue=is_stored,
            queue_ttl_s=None,
            confirm=confirm,
            keep=keep,
        )
        confirm = confirm and result.state == "accepted"  # a queued message may wait for ever
        sent = Sent(anyio.current_time(), result.message_id.hex(), payload, keep, confirm, is_stored)
        process.host.sent.append(sent)
