"""Runs the host's listeners and forwards, and decides which streams get through."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable
from functools import partial
from hmac import compare_digest
from typing import cast

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.errors import AddressInUse, HandshakeFailed, LimitReached, ModeMismatch, SidecarError
from kukuri_sidecar.events import StreamFailedEvent, StreamFault
from kukuri_sidecar.net.connection import Connection
from kukuri_sidecar.net.local_socket import LocalListener, LocalSocket
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.node.topics.admission import admits, is_entitled
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS, patience_s
from kukuri_sidecar.rooms.streams import limits
from kukuri_sidecar.rooms.streams.ended_ports import EndedPorts
from kukuri_sidecar.rooms.streams.ends import End, Forward, Listener
from kukuri_sidecar.rooms.streams.hub import Hub, Judge
from kukuri_sidecar.rooms.streams.pipe import Budget, Pipe
from kukuri_sidecar.wire import streams as wire
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.streams import HEAD_BYTES, ROOM_ALPN, TAG_BYTES, Code

CREDIT_POLL_S = 0.005  # Nothing tells when the peer allows another stream.
OPEN_S = 10.0  # A stream waits this long for that, and as long for its service or the listener's proof.
EVENTS_PER_S = 10.0  # For each listener and forward, as strangers can cause failures at will.
NO_ALPN = 0x178  # RFC 9001 section 4.8: 0x100 and the TLS alert no_application_protocol

_FAULTS: dict[Code, tuple[StreamFault, str]] = {
    Code.NOT_ADMITTED: ("not_admitted", "one side does not let the other in: check the members, or `peers`"),
    Code.NOT_LISTENING: ("not_listening", "the peer does not listen for this protocol: check its name"),
    Code.NO_SERVICE: ("no_service", "nothing answers behind the listener: start the service there"),
    Code.BUSY: ("busy", "too many streams are open: close some, and try again"),
    Code.CUT: ("cut", "one side has left, was removed or blocked, has gone offline or has closed this"),
}
_LOST = "the connection to the peer was lost: connect again"

_log = logging.getLogger(__name__)


class Exchange:
    """Use it only from the event loop."""

    def __init__(self, context: NodeContext, peers: PeerPool, topics: Topics, tasks: TaskGroup) -> None:
        self.ends: dict[int, End] = {}
        self.pipes: dict[Pipe, None] = {}
        self.budget = Budget(peers.links.bandwidth, context.timer_queue)
        self._context, self._peers, self._topics, self._tasks = context, peers, topics, tasks
        self._doors: dict[int, LocalListener] = {}
        self._dials: dict[Pipe, anyio.CancelScope] = {}
        self._last_number = 0
        self.ended_ports = EndedPorts()
        self._calls: dict[Pipe, Hub] = {}
        self._call_counts: dict[Hub, Counter[tuple[TopicId | None, str]]] = {}
        self._events = BucketPerKey(EVENTS_PER_S, EVENTS_PER_S, limits.MAX_ENDS)
        peers.outlast_outages(lambda alpn: alpn in map(_alpn_of, self.ends.values()))

    # --- for the host --------------------------------------------------------------------------------------

    def open(self, end: End) -> None:
        """Number and start an end. Raises LimitReached, UnknownTopic, ModeMismatch or AddressInUse."""
        if len(self.ends) >= limits.MAX_ENDS:
            text = "too many listeners and forwards are open: close one with stream.close"
            raise LimitReached(text, limit="stream_ends", max=limits.MAX_ENDS, retry_at_ms=None)
        if end.topic_id and (access := self._topics.require(end.topic_id).access.name) != "private":
            is_public = access == "public"
            raise ModeMismatch(
                "anybody can join a public topic: use a private room or a group, or else list `peers`"
                if is_public
                else "a keeper is not a member: join with a member's invitation"
            )
        end.number = self._last_number + 1
        self._start(end)

    def reopen(self, end: End) -> None:
        """Start an end of our predecessor again."""
        try:
            self._start(end)
        except AddressInUse:
            _log.warning("stream %d has ended with the old identity, as its place is taken", end.number)

    def close(self, number: int) -> bool:
        """End a listener or a forward with its streams, and return whether it was open."""
        if (end := self.ends.pop(number, None)) is None:
            return False
        self.cut(lambda pipe: pipe.end is end)
        if door := self._doors.pop(number, None):
            door.close()
        elif not self._listeners(_alpn_of(end)):
            self._peers.stop_serving(_alpn_of(end))
        return True

    def cut(self, is_meant: Callable[[Pipe], bool]) -> None:
        """Reset some streams."""
        for pipe in list(filter(is_meant, self.pipes)):
            pipe.abort(Code.CUT)

    def keys_for(self, topic_id: TopicId | None, peer: EndpointId) -> TopicKeys | None:
        """Return a room's keys, if we are in it now and know nothing against the peer."""
        topic = self._topics.find(topic_id) if topic_id else None
        return topic.keys if topic and topic.is_open and is_entitled(topic, peer) else None

    def public_pipes(self) -> list[Pipe]:
        """Return the streams of public listeners."""
        return [one for one in self.pipes if isinstance(one.end, Listener) and one.end.is_public]

    def _start(self, end: End) -> None:
        if isinstance(end, Forward):
            door = self._doors[end.number] = LocalListener(end.place, partial(self._call, end))
            end.place = door.place
        elif not (others := self._listeners(_alpn_of(end))):
            called = partial(self._hub, judge=self._judge)
            self._peers.serve(_alpn_of(end), called, limits.MAX_CONNECTIONS_PER_PEER)
        elif any((one.alpn, one.topic_id) == (end.alpn, end.topic_id) for one in others):
            raise AddressInUse("this protocol has a listener already: close that first, or take another name")
        self.ends[end.number], self._last_number = end, max(self._last_number, end.number)

    def _listeners(self, alpn: str) -> list[Listener]:
        return [one for one in self.ends.values() if isinstance(one, Listener) and _alpn_of(one) == alpn]

    # --- incoming streams ----------------------------------------------------------------------------------

    def _judge(self, hub: Hub, stream_id: int, data: bytes) -> int | None:
        connection = hub.connection
        size = HEAD_BYTES if connection.alpn == ROOM_ALPN else 0
        if len(data) < size:
            return None
        listener, answer = self._listener_for(connection, data[:size])
        if isinstance(listener, Code):
            hub.refuse(stream_id, listener)
            return 0
        preamble = data[size : size + len(listener.preamble)]
        if not listener.preamble.startswith(preamble):
            return self._refuse(hub, stream_id, listener, Code.NOT_ADMITTED)
        if preamble != listener.preamble:
            return None
        if self._is_full(listener, connection.peer):
            return self._refuse(hub, stream_id, listener, Code.BUSY)
        if not (hub.is_refunded or listener.is_public):  # Some programs dial for each stream.
            self._peers.refund_handshake(connection)
        self._peers.exposure.welcome(connection.peer)
        hub.is_refunded = True
        reserved = limits.RESERVED_STREAMS if listener.topic_id else 0
        connection.allow_bi(limits.MAX_STREAMS_PER_CONNECTION + reserved)
        connection.send(stream_id, answer)
        hub.add(pipe := self._new_pipe(listener, connection.peer), stream_id)
        self._tasks.start_soon(self._connect, pipe, listener)
        return size + len(preamble)

    def _listener_for(self, connection: Connection, head: bytes) -> tuple[Listener | Code, bytes]:
        """Return the listener that admits a stream, with our proof; or else why there is none."""
        peer, own_id, refusal = connection.peer, self._peers.own_id, Code.NOT_ADMITTED
        for one in self._listeners(connection.alpn):
            if one.topic_id is None:
                if one.peers is None or peer in one.peers:
                    return one, b""
                self._tell(one, peer, *_FAULTS[refusal])
            elif (topic := self._topics.find(one.topic_id)) and topic.is_open and (keys := topic.keys):
                if not admits(topic, peer, head[:TAG_BYTES], wire.proof(keys, peer, own_id)):
                    continue
                if compare_digest(head, wire.head(keys, peer, own_id, one.alpn)):
                    return one, wire.proof(keys, own_id, peer)
                refusal = Code.NOT_LISTENING
        return (refusal if self._listeners(connection.alpn) else Code.NOT_LISTENING), b""

    def _is_full(self, listener: Listener, peer: EndpointId) -> bool:
        public = self.public_pipes() if listener.is_public else []
        is_greedy = sum(one.peer == peer for one in public) >= limits.MAX_PUBLIC_STREAMS_PER_PEER
        return len(self.pipes) >= limits.MAX_STREAMS or len(public) >= limits.MAX_PUBLIC_STREAMS or is_greedy

    def _refuse(self, hub: Hub, stream_id: int, end: End, code: Code) -> int:
        hub.refuse(stream_id, code)
        self._tell(end, hub.connection.peer, *_FAULTS[code])
        return 0

    async def _connect(self, pipe: Pipe, listener: Listener) -> None:
        def note_port(local: LocalSocket) -> None:
            pipe.source_port = local.port(of_other=False)

        if pipe.is_over:
            return
        try:
            with anyio.fail_after(OPEN_S):
                local = await LocalSocket.connect(listener.place, note_port, listener.host, self.ended_ports)
        except OSError:
            pipe.abort(Code.NO_SERVICE)
            return
        if pipe.is_over:
            local.close()
        else:
            pipe.local = local
            pipe.start(f"{pipe.peer.hex()}\n".encode() if listener.names_peer else b"")

    # --- outgoing streams ----------------------------------------------------------------------------------

    def _call(self, forward: Forward, local: LocalSocket) -> None:
        is_full = len(self.pipes) >= limits.MAX_STREAMS
        pipe = self._new_pipe(forward, forward.peer)
        pipe.local, pipe.source_port = local, local.port(of_other=True)
        if is_full:
            pipe.abort(Code.BUSY)
        elif forward.topic_id and not self.keys_for(forward.topic_id, forward.peer):
            pipe.abort(Code.NOT_ADMITTED)
        else:
            self._dials[pipe] = anyio.CancelScope()
            self._tasks.start_soon(self._dial, pipe, forward)

    async def _dial(self, pipe: Pipe, forward: Forward) -> None:
        def established(connection: Connection) -> Hub:
            return self._hub(connection, None)

        if pipe.is_over:
            return
        with self._dials[pipe]:
            try:
                connection = await self._peers.open(
                    forward.peer, _alpn_of(forward), established, is_own=forward.dials_each_time
                )
            except SidecarError as exc:
                if not pipe.is_over:
                    self._dial_failed(forward, exc)
            else:
                self._dials.pop(pipe, None)
                await self._await_stream(connection, pipe, forward)

    def _dial_failed(self, forward: Forward, error: SidecarError) -> None:
        """End all that wait for this dial, as each would otherwise wait out the others' timeouts."""
        is_unknown = isinstance(error, HandshakeFailed) and error.details.get("code") == NO_ALPN
        if not is_unknown:
            # The error's text may have addresses, which pages must not learn from an event.
            text = f"the dial has failed with `{error.kind}`: see peer.connect"
            self._tell(forward, forward.peer, "unreachable", text)
        for pipe in [one for one in self._dials if one.end is forward]:
            pipe.abort(Code.NOT_LISTENING if is_unknown else Code.ABORTED)

    async def _await_stream(self, connection: Connection, pipe: Pipe, forward: Forward) -> None:
        hub = cast("Hub", connection.user)
        hub.is_single = forward.dials_each_time
        with anyio.move_on_after(patience_s(OPEN_S, connection.rtt_s)):
            while not (pipe.is_over or connection.is_closed or self._open_stream(hub, pipe, forward)):  # noqa: ASYNC110
                await anyio.sleep(CREDIT_POLL_S)
        if pipe.stream_id < 0:
            pipe.is_lost = connection.is_closed
            pipe.abort(Code.BUSY)
            if hub.is_single:
                connection.close(0, "done")

    def _open_stream(self, hub: Hub, pipe: Pipe, forward: Forward) -> bool:
        """Return False if the peer allows no further stream yet."""
        own_id, peer, topic_id = self._peers.own_id, forward.peer, forward.topic_id
        keys = self.keys_for(topic_id, peer)
        if topic_id and not keys:
            pipe.abort(Code.NOT_ADMITTED)
            return True
        counts, service = self._call_counts.get(hub) or Counter(), (topic_id, forward.alpn)
        is_crowded = topic_id and counts.total() >= limits.MAX_STREAMS_PER_CONNECTION
        if is_crowded and counts[service] >= limits.RESERVED_PER_SERVICE:
            return False
        head = (wire.head(keys, own_id, peer, forward.alpn) if keys else b"") + forward.preamble
        try:
            stream_id = hub.connection.open_bi(announces=not head)
        except LimitReached:
            return False
        counts[service] += 1
        self._calls[pipe], self._call_counts[hub] = hub, counts
        # Once a connection has shown the listener to be a member, its streams need not wait for that.
        may_start = topic_id is None or topic_id in hub.proven

        def judge(hub: Hub, stream_id: int, data: bytes) -> int | None:
            if len(data) < TAG_BYTES:
                return None
            if not (keys and topic_id and compare_digest(data[:TAG_BYTES], wire.proof(keys, peer, own_id))):
                hub.refuse(stream_id, Code.NOT_ADMITTED)
            elif not may_start:
                hub.proven.add(topic_id)
                self._context.timer_queue.cancel(pipe)
                pipe.start()
            return TAG_BYTES

        hub.add(pipe, stream_id, judge if keys else None)
        hub.connection.send(stream_id, head)
        if may_start:
            pipe.start()
        else:
            due = anyio.current_time() + patience_s(OPEN_S, hub.connection.rtt_s, EXCHANGE_ROUND_TRIPS)
            self._context.timer_queue.set(pipe, due, lambda _: pipe.abort(Code.NOT_ADMITTED))
        return True

    # --- both ----------------------------------------------------------------------------------------------

    def _hub(self, connection: Connection, judge: Judge | None) -> Hub:
        return Hub(connection, self.budget, self._peers.leases, self._context.timer_queue, judge)

    def _new_pipe(self, end: End, peer: EndpointId) -> Pipe:
        self.pipes[pipe := Pipe(end, peer, self.budget, self._ended)] = None
        return pipe

    def _ended(self, pipe: Pipe, code: Code | None) -> None:
        del self.pipes[pipe]
        if isinstance(pipe.end, Listener) and pipe.source_port:
            self.ended_ports.add(pipe.source_port)
        if hub := self._calls.pop(pipe, None):
            self._call_counts[hub] -= Counter([(pipe.end.topic_id, pipe.end.alpn)])
            if not self._call_counts[hub]:
                del self._call_counts[hub]
        self._context.timer_queue.cancel(pipe)
        if dial := self._dials.pop(pipe, None):
            dial.cancel()
        if pipe.is_lost:
            self._tell(pipe.end, pipe.peer, "lost", _LOST)
        elif code in _FAULTS:
            self._tell(pipe.end, pipe.peer, *_FAULTS[code])

    def _tell(self, end: End, peer: EndpointId, reason: StreamFault, message: str) -> None:
        if self._events.of(end.number).take(anyio.current_time()):
            self._context.emit(StreamFailedEvent(end.number, peer.hex(), reason, message))


def _alpn_of(end: End) -> str:
    return ROOM_ALPN if end.topic_id else end.alpn
