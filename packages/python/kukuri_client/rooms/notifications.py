"""One loop over the new, unread messages of all open rooms. It merges filtered loops of each."""

from __future__ import annotations

import json
import re
import time
from dataclasses import dataclass
from math import inf

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.queries import NOT_PRIVATE, Senders, Where, filters_of, mark_of
from kukuri_client.rooms.reader import Reader
from kukuri_client.rooms.room import RoomState
from kukuri_client.rooms.steps import Call, Steps, Until
from kukuri_client.rooms.values import Message
from kukuri_client.session import Json

SYNC_S = 3.0  # Read marks take a few round trips, but a whole history can take minutes.
SYNC_AGAIN_S = 30.0
# A device holds its marks back while the person's others are away, and sends them a second after one returns.
MARKS_S = 2.5
LIVE_S = 1.0  # A younger message has hardly been read elsewhere. Waits are also this far apart.
_MARK_NAME = re.compile(r"[^\ud800-\udfff]{0,256}")


@dataclass
class _Marks:
    due_at: float = -inf  # By then the marks for a room's delayed messages should have come.

    def expect(self, entry: Json) -> None:
        is_delayed = entry["late"] or time.time() - (entry["author_time_ms"] or inf) / 1000 > LIVE_S
        if is_delayed and time.monotonic() > self.due_at + LIVE_S:
            self.due_at = time.monotonic() + MARKS_S


@dataclass(eq=False)
class _Source:
    room: RoomState
    has_history: bool
    reader: Reader
    marks: _Marks
    waits_since: float = -inf  # for the room to catch up


class NotificationsState:
    """The node holds it weakly, so that dropping the iterator ends the loops."""

    def __init__(
        self, mark: str, where: Where | None, not_from: Senders, by: str | None, muted: Senders
    ) -> None:
        if not (by is None or isinstance(by, str)):
            raise TypeError('by must be the name of a field, such as "channel"')
        # Even an empty `not_from` is a filter, which gives a loop a cursor of its own.
        self._filters = filters_of(where, None, None, NOT_PRIVATE, not_from=not_from, muted=muted)
        self._unread = filters_of(None, None, None, NOT_PRIVATE, folded=True, unread=mark_of(mark))
        if by is not None:
            del self._unread["unread"]
        self._mark, self._by = mark, by
        self._sources: list[_Source] = []
        self._has_ended = False
        self._error: Exception | None = None

    def watch(self, room: RoomState) -> None:
        """Take a room after each of its joins, as a later one may add a history."""
        if self._has_ended or room.access == "keeper":
            return
        has_history = bool(room.settings and room.settings.history)
        for known in [one for one in self._sources if one.room is room]:
            if known.has_history == has_history:
                return
            known.reader.close()
            self._sources.remove(known)
        since_ms, marks = int(time.time() * 1000), _Marks()

        def accepts(entry: Json) -> bool:
            # `late` does not tell the backlog: an outage makes news late, and a queued message goes out live.
            time_ms = entry.get("sort_time_ms", entry["author_time_ms"])
            is_new = time_ms is None or time_ms >= since_ms
            if is_news := bool(is_new and entry["keep"] and not entry["own"]):
                marks.expect(entry)
            return is_news

        ordinary = {**self._filters, **(self._unread if has_history else {})}
        private = [{**ordinary, "with_person": True}] if room.group.view.standing else []
        for filters in (ordinary, *private):
            reader = room.loops.open_aside(filters, accepts)
            reader.passes = lambda message: not message.changed and room.checks.passes(message)
            self._sources.append(_Source(room, has_history, reader, marks))

    def end(self, error: Exception | None = None) -> None:
        """End the loop at once, with ``error`` if there is one."""
        if not self._has_ended:
            self._has_ended, self._error = True, error
        while self._sources:
            self._sources.pop().reader.close()

    def take(self, timeout_s: float | None) -> Steps[tuple[RoomState, Message] | None]:
        """Return the next message with its room, or None at the end."""
        began, left_s = time.monotonic(), timeout_s
        while (yield Until(lambda: self._has_ended or self._ready(), left_s)):
            if self._error:
                raise self._error
            if self._has_ended:
                return None
            if (source := self._ready()) and (message := self._take_from(source)):
                try:
                    is_unread = not source.has_history or (yield from self._is_still_unread(source, message))
                except (RpcError, RuntimeError, SidecarExit, TimeoutError):
                    is_unread = True  # One notification too many is better than a lost one.
                except BaseException:
                    source.reader.put_back(message)  # A cancelled read loses nothing.
                    raise
                if is_unread and not (self._has_ended or source.room.why_over):
                    return source.room, message
            if timeout_s is not None:
                left_s = max(0.0, began + timeout_s - time.monotonic())
        raise TimeoutError(f"no message within {timeout_s} s")

    def _is_still_unread(self, source: _Source, message: Message) -> Steps[bool]:
        """After an outage, messages can overtake the marks of the person's other devices."""
        params: Json = {"topic_id": source.room.id}
        if message.to_person:
            params["with_person"] = True
        elif (view := source.room.group.view).standing:
            if (now := time.monotonic()) - source.waits_since > SYNC_AGAIN_S:
                source.waits_since = now
            timeout_ms = max(0, round((source.waits_since + SYNC_S - now) * 1000))
            if (yield Call("topic.sync", {**params, "timeout_ms": timeout_ms}))["state"] == "synced":
                source.waits_since = -inf
            left_s = source.marks.due_at - time.monotonic()
            if left_s > 0 and any(one.person == view.person and len(one.devices) > 1 for one in view.people):
                yield Until(lambda: self._has_ended, left_s)
        page = yield Call(
            "topic.history",
            {**params, "around": message.id, "limit": 1, "unread": self._mark_of(message.data)},
        )
        return any(one["message_id"] == message.id for one in page["messages"])

    def _mark_of(self, data: object) -> str:
        """Any member chooses the value, so it may be one that no mark can be named after."""
        if self._by is None:
            return self._mark
        value = data.get(self._by) if isinstance(data, dict) else getattr(data, self._by, None)
        if isinstance(value, (int, float)):
            value = json.dumps(int(value) if isinstance(value, float) and value.is_integer() else value)
        return value if isinstance(value, str) and _MARK_NAME.fullmatch(value) else self._mark

    def _ready(self) -> _Source | None:
        return next((one for one in self._sources if one.reader.bytes or one.reader.has_ended), None)

    def _take_from(self, source: _Source) -> Message | None:
        self._sources.remove(source)
        if source.room.why_over or getattr(source.reader.error, "kind", None) == "unknown_topic":
            return None  # The end of one room is not that of the others.
        if source.reader.has_ended:
            self.end(source.reader.error)
            return None
        self._sources.append(source)  # The rooms take turns, so a busy one cannot bury the others.
        return source.reader.pop()
