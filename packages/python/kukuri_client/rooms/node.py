"""The rooms of one sidecar: joins them, hands them their events, and joins them again after a restart."""

from __future__ import annotations

import logging
import time
from collections import deque
from contextlib import suppress
from typing import Any

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.options import JoinOptions, join_params, settings
from kukuri_client.rooms.reader import Reader
from kukuri_client.rooms.room import Listener, RoomState
from kukuri_client.rooms.steps import Call, NextEvent, Steps, Tell, Turn, Until
from kukuri_client.rooms.values import Gap
from kukuri_client.session import Json

TYPES = ["topic.message", "topic.member", "topic.published", "topic.gap", "blob.progress"]
MESSAGE_BYTES = 256 * 1024
MAX_UNTOLD = 1024
CLOSED = "this sidecar was closed"
OLDER = "the sidecar is older than this client, so loops may repeat own messages: update it"
DROPPED_LOOP_S = 0.5  # Nothing wakes a waiter when a loop is garbage-collected, so it looks this often.

LOG = logging.getLogger("kukuri")


class NodeState:
    """What both clients' ``Kukuri`` objects share. Each of ``loops`` runs in a thread or task of its own."""

    def __init__(self) -> None:
        self.id = ""
        self.on_progress: list[Listener] = []
        self._rooms: dict[str, RoomState] = {}
        self._turn = Turn()  # Events wait for a join, because they can come before the answer names the room.
        self._untold: deque[Tell] = deque()
        self._recalls: deque[tuple[RoomState, Reader]] = deque()
        self._has_restarted, self._missed = False, 0
        self._starts = self._restored = 0  # The second is the process that is known to have every room.
        self._is_closed = False

    def loops(self) -> list[Steps[None]]:
        """Return the work that goes on until ``close``."""
        return [self._pump(), self._tell(), self._catch_up()]

    def started(self, endpoint_id: str) -> None:
        """Note that a process has been initialised."""
        self._has_restarted, self.id = bool(self.id), endpoint_id
        self._starts += 1

    def close(self, error: Exception | None = None) -> None:
        """End every room's loops."""
        self._is_closed = True
        while self._rooms:
            self._rooms.popitem()[1].end(CLOSED, error)

    def tell(self, listener: Listener, value: object) -> None:
        """Call a listener soon, outside the steps of the caller."""
        self._untold.append(Tell(listener, value))

    def messages(self, room: RoomState, past: bool) -> Reader:
        """Begin a loop over a room's messages."""
        reader = room.open_reader(past)
        if past:
            self._recalls.append((room, reader))
        return reader

    def join(self, which: str, options: JoinOptions) -> Steps[RoomState]:
        """Join a room by its name or an invitation."""
        return (yield from self._turn.take(self._enter(join_params(which, options))))

    def remembered(self, options: JoinOptions) -> Steps[list[RoomState]]:
        """Return the rooms that were joined with ``remember``."""
        for name in sorted(options.keys() - {"history", "me", "params"}):
            LOG.warning("remembered has no option %r, and ignores it: use history, me, params", name)
        rooms = []
        for topic in (yield from _all("topic.list", {}, "topics")):
            if topic["remember"] and topic["mode"] == "signed" and topic["state"] != "paused":
                enter = self._enter(
                    {"topic_id": topic["topic_id"], **settings(options), "access": topic["access"]}
                )
                rooms.append(self._rooms.get(topic["topic_id"]) or (yield from self._turn.take(enter)))
        return rooms

    def rejoin(self, room: RoomState, changes: Json) -> Steps[None]:
        """Join a room again, with changed params."""
        yield from self._turn.take(_enter_again(room, changes))

    def leave(self, room: RoomState) -> Steps[None]:
        """Leave a room for good."""

        def work() -> Steps[None]:
            if room.why_over == CLOSED:
                LOG.warning("leave does nothing after close: leave the room first")
            if self._rooms.get(room.id) is room:
                self._rooms.pop(room.id).end("this room was left")
                try:
                    yield Call("topic.leave", {"topic_id": room.id})
                except RpcError as error:
                    if error.kind != "unknown_topic":
                        raise

        yield from room.sending.pass_by()
        yield from self._turn.take(work())

    def _enter(self, params: Json) -> Steps[RoomState]:
        yield from self._restore()
        joined, used = yield from _join(params)
        room = self._rooms.setdefault(joined["topic_id"], RoomState(self, joined))
        if joined["access"] != room.access:
            # The sidecar had just lost the room. A pause keeps the history, which keeper and member share.
            yield Call("topic.leave", {"topic_id": room.id, "forget": joined["access"] == "public"})
            raise RuntimeError(f"this room has access {room.access}: leave it first")
        room.note = None
        _note(room, joined["note"])
        yield from _update(room, used, joined)
        return room

    def _restore(self) -> Steps[None]:
        """Bring the rooms to a new process before a join, which may name one of them without its key."""
        yield Call("ping", {})
        starts = self._starts
        for room in list(self._rooms.values()) if starts != self._restored else ():
            with suppress(RpcError, RuntimeError):  # `_recover` reports it to the room.
                yield from _enter_again(room, {})
        self._restored = starts

    def _pump(self) -> Steps[None]:
        try:
            while not self._is_closed:
                yield from self._pass_on((yield NextEvent(self._end_bursts())))
        except RpcError as error:  # A sidecar that is too old has refused the subscription.
            self.close(error)

    def _end_bursts(self) -> float | None:
        """End the bursts that are due, and return the seconds until the next is."""
        now = time.monotonic()
        for room in self._rooms.values():
            if room.burst_ends_at is not None and room.burst_ends_at <= now:
                room.end_burst()
        ends = [room.burst_ends_at for room in self._rooms.values() if room.burst_ends_at is not None]
        return min(ends) - now if ends else None

    def _pass_on(self, event: Json | None) -> Steps[None]:
        if event is None:
            return
        yield from self._turn.pass_by()
        if event["type"] == "lagged":
            self._missed += event["missed"]
        elif event["type"] == "blob.progress":
            for listener in self.on_progress:
                listener(event)
        elif room := self._rooms.get(event["topic_id"]):
            room.hear(event)
            while not self._has_room(room):
                yield Until(lambda: self._has_room(room), DROPPED_LOOP_S)

    def _has_room(self, room: RoomState) -> bool:
        is_read = len(self._untold) < MAX_UNTOLD and all(reader.has_room for reader in room.readers)
        return is_read or self._is_closed

    def _tell(self) -> Steps[None]:
        while (yield Until(lambda: self._untold or self._is_closed)) and not self._is_closed:
            try:
                yield self._untold.popleft()
            except Exception:
                LOG.exception("a listener of a room has failed")

    def _catch_up(self) -> Steps[None]:
        """Read the past for new loops, and make up for events that were lost."""
        while True:
            yield Until(lambda: self._recalls or self._has_restarted or self._missed or self._is_closed)
            if self._is_closed:
                return
            if self._recalls:
                yield from _recall(*self._recalls.popleft())
                continue
            has_restarted, missed = self._has_restarted, self._missed
            self._has_restarted, self._missed = False, 0
            for room in list(self._rooms.values()):
                yield from self._recover(room, has_restarted, missed)

    def _recover(self, room: RoomState, has_restarted: bool, missed: int) -> Steps[None]:
        try:
            yield from self.rejoin(room, {})
            yield from room.recall([reader for reader in room.readers if reader.past])
        except (SidecarExit, TimeoutError):
            return  # The next process brings us here again.
        except (RpcError, RuntimeError) as error:
            if self._rooms.get(room.id) is room:
                self._rooms.pop(room.id).end(
                    f"this room was left, because it could not be joined again: {error}", error
                )
            return
        if has_restarted:
            room.emit("rejoin", None)
        if missed:
            room.emit("gap", Gap(None, missed))


def _enter_again(room: RoomState, changes: Json) -> Steps[None]:
    room.require_joined()
    last = None
    for params in room.joins.repeats(changes):
        try:
            last = params, (yield from _ask(params))
            _note(room, last[1]["note"])
        except RpcError as error:
            if error.kind != "access_mismatch":  # Another of the joins may hold the key.
                raise
    if last is None or last[1]["access"] != room.access:
        raise RuntimeError("the sidecar no longer remembers this room: join it again")
    yield from _update(room, *last)


def _update(room: RoomState, params: Json, joined: Json) -> Steps[None]:
    room.joins.add(params, joined)
    members = []
    if joined["presence"]:
        room.me = joined["presence"]["state"]
        members = yield from _all("topic.members", {"topic_id": room.id}, "members")
    room.set_members({member["endpoint_id"]: member["state"] for member in members})


def _note(room: RoomState, note: str | None) -> None:
    """Log a note once. `warnings.warn` would raise in a program that runs with warnings as errors."""
    if note:
        room.note = note
        if note not in room.notes:
            room.notes.add(note)
            LOG.warning("%s", note)


def _recall(room: RoomState, reader: Reader) -> Steps[None]:
    try:
        yield from room.recall([reader])
    except (RpcError, RuntimeError) as error:
        reader.end(error)


def _join(params: Json) -> Steps[tuple[Json, Json]]:
    """Fall back from the defaults of rooms for a topic that was joined with another size, or as a keeper."""
    size = {} if params.keys() & {"invitation", "topic_id"} else {"max_message_bytes": MESSAGE_BYTES}
    for attempt in ({**size, **params}, params):
        try:
            return (yield from _ask(attempt)), attempt
        except RpcError as error:
            if error.kind != "mode_mismatch":
                raise
    unseen = {name: value for name, value in params.items() if name != "presence"}
    return (yield from _ask(unseen)), unseen


def _ask(params: Json) -> Steps[Json]:
    """Call ``topic.join``, also at an older sidecar, which neither takes ``access`` nor returns settings."""
    joined: Json
    try:
        joined = yield Call("topic.join", params)
    except RpcError as error:
        if error.details.get("path") != "access" or "unknown" not in error.details["reason"].lower():
            raise
        joined = yield Call("topic.join", {name: params[name] for name in params if name != "access"})
    if "presence" in joined:
        return joined
    presence = None if params.get("presence") is None else {"state": {}, **params["presence"]}
    return {**joined, "presence": presence, "note": joined["note"] or OLDER}


def _all(method: str, params: Json, field: str) -> Steps[list[Any]]:
    entries, cursor = [], None
    while True:
        page = yield Call(method, {**params, "cursor": cursor})
        entries += page[field]
        if (cursor := page["cursor"]) is None:
            return entries
