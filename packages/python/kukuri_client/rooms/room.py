"""One room's members, messages and files."""

from __future__ import annotations

import os
import time
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Protocol, Union
from weakref import WeakSet

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.joins import Joins
from kukuri_client.rooms.reader import MAX_UNREAD_BYTES, Reader, cost_of
from kukuri_client.rooms.steps import Call, Steps, Turn
from kukuri_client.rooms.values import Fetched, Gap, Member, Message, Sent, decode, encode
from kukuri_client.session import Json

EVENTS = ("members", "delivery", "gap", "rejoin")
# A neighbour's history comes newest first, so it is collected until a pause and then sorted.
LATE_QUIET_S, LATE_LONGEST_S = 0.15, 2.0

Listener = Callable[[Any], object]
FilePath = Union[str, "os.PathLike[str]"]


class Node(Protocol):
    """What a room needs of the node that has joined it."""

    id: str
    on_progress: list[Listener]

    def tell(self, listener: Listener, value: object) -> None:
        """Call a listener soon, outside these steps."""

    def rejoin(self, room: RoomState, changes: Json) -> Steps[None]:
        """Join the room again, with changed params."""


class RoomState:
    """What both clients' ``Room`` objects share."""

    def __init__(self, node: Node, joined: Json) -> None:
        self.id: str = joined["topic_id"]
        self.name: str | None = joined["name"]
        self.access: str = joined["access"]
        self.joins = Joins()
        self.note: str | None = None
        self.notes: set[str] = set()  # those that were logged
        self.why_over: str | None = None
        self.me: Json = {}
        self.members: list[Member] = []
        self.sending = Turn()
        self.readers: WeakSet[Reader] = WeakSet()  # `break` tells an iterator nothing, but drops it
        self.burst_ends_at: float | None = None
        self._node = node
        self._others: dict[str, Json] = {}
        self._listeners: dict[str, list[Listener]] = {name: [] for name in EVENTS}
        self._early: deque[Message] | None = deque()  # until the first loop begins
        self._early_bytes = self._dropped = 0
        self._burst: list[Message] = []
        self._burst_bytes, self._burst_began_at = 0, 0.0
        self._max_payload_bytes: int = joined["max_payload_bytes"]

    def on(self, name: str, listener: Listener) -> Callable[[], None]:
        """Add a listener, and return a function that removes it."""
        if name not in EVENTS:
            raise ValueError(f"a room has no event {name!r}: use {', '.join(EVENTS)} or messages()")
        self._listeners[name] = [*self._listeners[name], listener]
        if name == "members":
            self._node.tell(listener, self.members)

        def remove() -> None:
            self._listeners[name] = [one for one in self._listeners[name] if one is not listener]

        return remove

    def set_me(self, me: Mapping[str, Any]) -> Steps[None]:
        """Change what the others see of this node."""
        yield from self._node.rejoin(self, {"presence": {"state": dict(me)}})

    def send(self, data: object, keep: bool) -> Steps[Sent]:
        """Publish one message at a time, which keeps their order through a restart."""
        return (yield from self.sending.take(self._publish(encode(data), keep)))

    def open_reader(self, past: bool) -> Reader:
        """Begin a loop. With ``past``, it waits for ``recall``."""
        reader = Reader(past=past)
        self.readers.add(reader)
        for message in self._early or ():
            reader.push(message)
        if self._dropped:
            self.emit("gap", Gap(None, self._dropped))
        self._early, self._dropped = None, 0
        if self.why_over:
            reader.end()
        return reader

    def recall(self, readers: list[Reader]) -> Steps[None]:
        """Read the stored messages, which cause no events, into these loops."""
        stored: list[Message] = []
        before = None
        try:
            while readers:
                page = yield from self.call("topic.history", before=before)
                stored += [self._message(told, b64decode(told["payload_b64"])) for told in page["messages"]]
                if (before := page["before"]) is None:
                    break
        except RpcError as error:
            if error.kind != "mode_mismatch":  # That is a room without history.
                raise
        except (SidecarExit, TimeoutError):
            pass  # The next process is asked again.
        for reader in readers:
            reader.push_past(stored[::-1])

    def share(self, source: FilePath | bytes, name: str | None, fields: Mapping[str, Any]) -> Steps[Json]:
        """Offer a file and announce it."""
        if isinstance(source, (bytes, bytearray, memoryview)):
            added = yield from self.call("blob.add", data_b64=b64encode(source).decode())
        else:
            added = yield from self.call("blob.add", path=os.fspath(Path(source).absolute()))
            name = Path(source).name if name is None else name
        file = {"name": name or "", **{field: added[field] for field in ("size", "hash", "ticket")}}
        yield from self.send({**fields, "file": file}, keep=True)
        return file

    def fetch(
        self, file: Mapping[str, Any], path: FilePath | None, overwrite: bool, on_progress: Listener | None
    ) -> Steps[Fetched]:
        """Download and verify a file."""
        if not (isinstance(file, Mapping) and isinstance(file.get("ticket"), str) and "size" in file):
            raise TypeError('not a file: pass message.data["file"], or the result of share')

        def hear(event: Json) -> None:
            if on_progress and event["task"] == "get" and event["hash"] == file.get("hash"):
                self._node.tell(on_progress, event)

        target = None if path is None else os.fspath(Path(path).absolute())
        self._node.on_progress.append(hear)
        try:
            got = yield from self.call(
                "blob.get", ticket=file["ticket"], max_bytes=file["size"], path=target, overwrite=overwrite
            )
        finally:
            self._node.on_progress.remove(hear)
        if on_progress:  # The answer can overtake the last event.
            self._node.tell(on_progress, {"bytes": got["size"], "size": got["size"]})
        return Fetched(Path(got["path"]), None if got["data_b64"] is None else b64decode(got["data_b64"]))

    def invite(self, role: str) -> Steps[str]:
        """Return an invitation."""
        return str((yield from self.call("topic.invite", role=role))["invitation"])

    def require_joined(self) -> None:
        """Raise RuntimeError once the room is over: by now its id may name another one, even a public one."""
        if self.why_over:
            raise RuntimeError(self.why_over)

    def call(self, method: str, **params: Any) -> Steps[Any]:
        """Call a method for this topic."""
        self.require_joined()
        call = Call(method, {"topic_id": self.id, **params})
        try:
            return (yield call)
        except RpcError as error:
            if error.kind != "unknown_topic":
                raise
        yield from self._node.rejoin(self, {})  # The call has reached a new process before the room did.
        return (yield call)

    def hear(self, event: Json) -> None:
        """Take in an event of this topic."""
        if event["type"] == "topic.message":
            self._sort(self._message(event, b64decode(event["payload_b64"])))
        elif event["type"] == "topic.member":
            if event["change"] in ("left", "timed_out"):
                self._others.pop(event["endpoint_id"], None)
            else:
                self._others[event["endpoint_id"]] = event["state"]
            self.set_members(self._others)
        elif event["type"] == "topic.published":
            self.emit("delivery", Sent(event["message_id"], event["state"]))
        elif event["type"] == "topic.gap":
            self.emit("gap", Gap(event["author"], event["last_seq"] - event["first_seq"] + 1, event["keep"]))

    def set_members(self, others: dict[str, Json]) -> None:
        """Replace the list of the other members."""
        self._others = others
        me = Member(self._node.id, self.me, own=True)
        self.members = [me, *(Member(one, state, own=False) for one, state in others.items())]
        self.emit("members", self.members)

    def emit(self, name: str, value: object) -> None:
        """Tell the listeners of an event."""
        for listener in self._listeners[name]:
            self._node.tell(listener, value)

    def end_burst(self) -> None:
        """Deliver the late messages by their time, and then the live ones that have waited behind them."""
        burst, self._burst, self._burst_bytes, self.burst_ends_at = self._burst, [], 0, None
        burst.sort(key=lambda one: (False, one.time, one.seq or 0) if one.late else (True, 0, 0))
        for message in burst:
            self._deliver(message)

    def end(self, why: str, error: Exception | None = None) -> None:
        """End the loops, and fail later calls with the text ``why``."""
        self.why_over = why
        self.end_burst()
        for reader in self.readers:
            reader.end(error)

    def _publish(self, payload: bytes, keep: bool) -> Steps[Sent]:
        try:
            sent = yield from self.call(
                "topic.publish",
                payload_b64=b64encode(payload).decode(),
                if_busy="wait",
                if_isolated="queue" if keep else "error",
                keep=keep,
                confirm=keep and bool(self._listeners["delivery"]),
            )
        except RpcError as error:
            if not keep and error.kind == "no_neighbors":
                return Sent(None, "alone")
            if error.kind == "message_too_large":  # An unreadable request gets the limit of all topics.
                error.details["limit"] = min(error.details["limit"], self._max_payload_bytes)
            raise
        told = {"ts_ms": int(time.time() * 1000), **sent, "author": self._node.id}
        self._deliver(self._message(told, payload))
        return Sent(sent["message_id"], sent["state"])

    def _message(self, told: Json, payload: bytes) -> Message:
        return Message(
            id=told["message_id"],
            data=decode(payload),
            size=len(payload),
            author=told["author"],
            own=told["author"] == self._node.id,
            time=told.get("author_time_ms") or told.get("ts_ms", 0),
            late=told.get("late", False),
            session=told.get("author_session"),
            seq=told.get("author_seq"),
        )

    def _sort(self, message: Message) -> None:
        if not message.late and not self._burst:
            self._deliver(message)
            return
        now = time.monotonic()
        if not self._burst:
            self._burst_began_at = now
        self._burst.append(message)
        self._burst_bytes += cost_of(message)
        if self._burst_bytes > MAX_UNREAD_BYTES:
            self.end_burst()
        elif message.late:
            self.burst_ends_at = min(now + LATE_QUIET_S, self._burst_began_at + LATE_LONGEST_S)

    def _deliver(self, message: Message) -> None:
        for reader in self.readers:
            reader.push(message)
        if self._early is not None:
            self._early.append(message)
            self._early_bytes += cost_of(message)
            while self._early_bytes > MAX_UNREAD_BYTES:
                self._early_bytes -= cost_of(self._early.popleft())
                self._dropped += 1
