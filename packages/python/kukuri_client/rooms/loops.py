"""The loops over one room's messages, fed by the sidecar's cursors.

The room's cursor runs from the join on and feeds every loop. A loop that is behind it reads the stored
messages with a cursor of its own until the sidecar says that both have caught up. That one stops while the
loop is full, so it holds nobody up. A filtered loop keeps its own cursor, and gets nothing from the room's.
The first loop begins behind, at the join, if its room has given way to the others, see ``Early``.
"""

from __future__ import annotations

import weakref
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Protocol

from kukuri_client.rooms.copies import copy_of
from kukuri_client.rooms.early import Early, SharedBound
from kukuri_client.rooms.reader import MAX_UNREAD_BYTES, Reader
from kukuri_client.rooms.seen import Seen
from kukuri_client.rooms.values import Gap, Message, Retracted, message_of
from kukuri_client.session import Json

MAX_RETRACTED = 10_000
FORMER_CURSORS = 32  # more than the joins of one restart make

Cursor = tuple[int, int]  # the process, and its number of the cursor


class Host(Protocol):
    """What loops need of the node."""

    id: str
    has_profile: bool
    early_bound: SharedBound
    unfollows: deque[Cursor]  # the cursors that the node is to end
    may_lag: bool  # A loop may be behind without a cursor. Otherwise the node looks at none.


@dataclass(eq=False)
class Loop:
    """Where one loop is. ``break`` tells an iterator nothing but drops it, so its reader is held weakly."""

    reader: weakref.ref[Reader]
    position: str | None
    is_behind: bool
    seen: Seen | None
    sent: dict[int | None, int]  # own messages up to these numbers were sent before the loop began
    held: list[Message] | None  # messages that wait until the loop has a position
    filters: Json
    past: bool
    accepts: Callable[[Json], bool] | None = None
    is_paused: bool = False
    cursor: Cursor | None = None
    last_sent: str | None = None  # the id of the last message that was sent during this loop
    last_own: str | None = None  # that of the last own one that it got
    # How many stored messages the room's cursor is ahead. It is unknown for a loop with a start of its own.
    owed: int | None = 0
    # By id: the early messages that the history may have dropped, or None once they are given.
    spare: dict[str, Message | None] | None = None

    @property
    def has_ended(self) -> bool:
        """Whether the application has closed or dropped the loop."""
        reader = self.reader()
        return reader is None or reader.has_ended

    @property
    def bytes(self) -> int:
        """How much waits for the application."""
        reader = self.reader()
        return 0 if reader is None or reader.has_ended else reader.bytes

    @property
    def lacks(self) -> int:
        """How many messages the loop is known to miss if it ends now."""
        return 0 if self.has_ended else max(0, self.owed or 0)

    @property
    def needs_cursor(self) -> bool:
        """Whether the loop is behind, has room for more, and gets nothing."""
        is_full = self.is_paused and self.bytes > MAX_UNREAD_BYTES // 4
        return self.is_behind and self.cursor is None and not is_full and not self.has_ended


class Loops:
    """Hands the entries of a room's cursors to its loops. ``emit`` returns whether anybody listens."""

    def __init__(self, host: Host, emit: Callable[[str, object], bool], *, is_keeper: bool) -> None:
        self._forever_bytes = 0
        self._may_lose = False  # The history may have dropped a message that the room's cursor has passed.
        self.all: list[Loop] = []
        self._host, self._emit, self._is_keeper = host, emit, is_keeper
        self._cursor: Cursor | None = None  # the room's; None while it is being replaced
        self._cursors: deque[Cursor] = deque(maxlen=FORMER_CURSORS)  # their entries may still be on their way
        self._position: str | None = None
        self._joined: str | None = None  # the position at the join
        self._begun: set[str] = set()  # whether "ordinary" and "private" messages have had their first loop
        self._early: Early | None = Early(host.early_bound)  # until the first loop begins
        self._sent: dict[int | None, int] = {}  # the latest number of each own session
        self._retracted: dict[str, bool] = {}  # whether a listener was told, by id
        self._has_retracted = False
        self._is_over = False

    @property
    def is_forever(self) -> bool:
        """Whether the history has no age limit."""
        return self._forever_bytes > 0

    @property
    def has_room(self) -> bool:
        """Whether every loop has caught up far enough for the next entry of the room's cursor."""
        most_bytes = (2 if self.is_forever else 1) * MAX_UNREAD_BYTES
        return all(loop.bytes <= most_bytes or (loop.filters and loop.is_paused) for loop in self.all)

    @property
    def is_settled(self) -> bool:
        """Whether every loop has got the last own message."""
        return all(loop.has_ended or loop.last_sent in (None, loop.last_own) for loop in self.all)

    @property
    def reading(self) -> list[tuple[str | None, int]]:
        """How far the loops are that still lack messages from disk."""
        return [(loop.position, loop.bytes) for loop in self.all if loop.lacks]

    def limit(self, history: Json) -> None:
        """Take the history's limits."""
        size = history["max_bytes"] if history.get("forever") else 0
        self._may_lose |= size < self._forever_bytes
        self._forever_bytes = size

    def follows(self, run: int) -> bool:
        """Return whether the room has its cursor in the process ``run``."""
        return self._is_keeper or (self._cursor or (None,))[0] == run

    def release(self) -> Json:
        """Give up the room's cursor, and return where the next one has to start."""
        self._cursor = None
        return {} if self._position is None else {"after": self._position}

    def followed(self, run: int, followed: Json) -> None:
        """Take a new cursor of the room."""
        self._cursor, self._position = (run, followed["cursor"]), followed["position"]
        self._joined = self._joined or self._position
        self._cursors.append(self._cursor)

    def catches_up(self, loop: Loop, run: int, followed: Json) -> None:
        """Take a new cursor of a loop that is behind."""
        loop.cursor, loop.position, loop.is_paused = (run, followed["cursor"]), followed["position"], False
        self._release(loop)
        if loop.has_ended or not loop.is_behind:
            self._stop(loop)

    def refused(self, loop: Loop, error: Exception) -> None:
        """End a loop that gets no cursor. A first loop has a gap instead, and goes on."""
        if loop.spare is None:
            self.end_loop(loop, error)
        else:
            self._go_live(loop)

    def stop_loops(self) -> None:
        """End the loops' own cursors, which have lost entries or their process."""
        for loop in self.all:
            self._stop(loop)

    def sent(self, published: Json) -> None:
        """Note an own message, whose entry may still come, and is no news to a loop that begins now."""
        for loop in self.all:
            loop.last_sent = None if loop.filters else published["message_id"]
        if "author_seq" in published:
            self._sent[published["author_session"]] = published["author_seq"]

    def open_aside(self, filters: Json, accepts: Callable[[Json], bool]) -> Reader:
        """Begin a filtered loop over the further entries that it ``accepts``. It is not the room's first."""
        return self.open(False, self._position, filters, accepts)

    def open(
        self, past: bool, after: str | None, filters: Json, accepts: Callable[[Json], bool] | None = None
    ) -> Reader:
        """Begin a loop."""
        early = None
        if not filters:
            early, self._early = self._early, None
        kind = "private" if "with_person" in filters else "ordinary"
        is_first, has_start = kind not in self._begun, past or after is not None
        if accepts is None:
            self._begun.add(kind)
        rereads = not has_start and early is not None and early.left > 0
        is_behind = not self._is_keeper and (has_start or rereads or bool(filters))
        # The room's position does not move with private messages, so from there they would come again.
        from_join = rereads or (filters and is_first)
        present = self._joined if from_join else None if kind == "private" else self._position
        reader = Reader(self._retracted)
        loop = Loop(
            reader=weakref.ref(reader),
            position=after if has_start else present,
            filters=filters,
            past=bool(past),
            accepts=accepts,
            is_behind=is_behind,
            seen=None if self._host.has_profile else Seen(),
            sent={} if early is not None or is_first or has_start else dict(self._sent),
            held=[] if is_behind and not rereads else None,
            owed=None if has_start else 0,
        )
        self._forget_ended()
        self.all.append(loop)
        self._host.may_lag = True
        if early and rereads:
            loop.owed, loop.spare = early.left + early.dropped - early.dropped_unstored, {}
        if early:
            self._give_early(loop, early)
        if self._is_over:
            self.end_loop(loop)
        return reader

    def hear(self, entry: Json, run: int) -> bool:
        """Take a ``topic.entry`` of the process ``run``. Return whether the next must wait for room."""
        self._forget_ended()
        cursor = (run, entry["cursor"])
        for loop in self.all:
            if loop.cursor == cursor:
                self._hear_own(loop, entry)
                return bool(loop.filters) and not entry["stored"]
        if cursor == self._cursor:
            self._position = entry["position"]
        elif cursor not in self._cursors:
            return False
        elif entry["stored"] and (self._host.has_profile or run == self._cursors[-1][0]):
            return (
                False  # The next cursor repeats what is stored, unless the store has died with the process.
            )
        self.pass_on(entry)
        return True

    def caught_up(self, event: Json, run: int) -> None:
        """Take a ``topic.caught_up`` of the process ``run``."""
        level = [(run, cursor) for cursor in event["cursors"]]
        for loop in self.all if self._cursor in level else ():
            if loop.cursor in level:
                self._rejoin(loop)

    def pass_on(self, entry: Json) -> None:
        """Hand an entry of the room's cursor to the loops."""
        is_stored, message = entry.get("stored", False), None
        if entry.get("kind") == "retraction":
            self._retract(entry)
        else:
            self._note_return(entry)
            message = message_of(entry, self._host.id, self._position)
            is_permanent = entry.get("permanent", False)
            self._may_lose |= is_stored and not is_permanent
            if self._early:
                self._early.keep(message, is_stored, is_permanent)
        for loop in self.all:
            if loop.filters:
                continue
            # A history that forgets nothing can keep the messages for a full loop, while other rooms go on.
            if is_stored and self.is_forever and loop.bytes > MAX_UNREAD_BYTES and not loop.is_behind:
                loop.is_behind = loop.is_paused = self._host.may_lag = True
            if not loop.is_behind:
                loop.position = self._position
            if message and not (loop.is_behind and is_stored):
                own = message if loop is self.all[0] else replace(message, data=copy_of(message.data))
                self._give(loop, own, is_stored)
            elif message and loop.owed is not None:
                loop.owed += 1

    def pass_direct(self, event: Json) -> bool:
        """Hand a ``topic.direct`` to the loops. Return False if none will get it."""
        self._forget_ended()
        if self._is_over or (self._early is None and all(loop.filters for loop in self.all)):
            return False
        self.pass_on({**event, "author": event["endpoint_id"], "direct": True})
        return True

    def end_loop(self, loop: Loop, error: Exception | None = None) -> None:
        """End a loop after what it has got."""
        self.all = [one for one in self.all if one is not loop]
        self._stop(loop)
        self._release(loop)
        self._give_spare(loop)
        if self._is_over:
            self._gap(loop.lacks)
        if reader := loop.reader():
            reader.end(error)

    def end(self, error: Exception | None) -> None:
        """End all loops, and later ones at once."""
        self._is_over = True
        if self._early:
            self._early.end()
        for loop in self.all:
            self.end_loop(loop, error)

    def _forget_ended(self) -> None:
        for loop in self.all:
            if loop.has_ended:
                self.end_loop(loop)

    def _hear_own(self, loop: Loop, entry: Json) -> None:
        loop.position = entry["position"]
        self._note_return(entry)
        if entry["kind"] == "retraction":
            self._retract(entry)
        elif not loop.filters:
            self._hear_stored(loop, entry)
        elif loop.accepts is None or loop.accepts(entry):
            self._give(loop, message_of(entry, self._host.id, loop.position), entry["stored"])
        if loop.is_behind and loop.bytes > MAX_UNREAD_BYTES and (entry["stored"] or not loop.filters):
            loop.is_paused = True
            self._stop(loop)

    def _hear_stored(self, loop: Loop, entry: Json) -> None:
        """The room's cursor supplies what is not stored."""
        name, spare = entry["message_id"], loop.spare or {}
        if not entry["stored"] or (name in spare and spare[name] is None):
            return
        self._give(loop, message_of(entry, self._host.id, loop.position), is_stored=True)
        if name in spare:
            spare[name] = None
        elif loop.owed is not None:
            loop.owed -= 1
            if loop.owed == 0:
                self._give_spare(loop)

    def _give_early(self, loop: Loop, early: Early) -> None:
        for _, message, is_stored in early.take(self._retracted):
            if not (loop.is_behind and is_stored):
                self._give(loop, message, is_stored)
            elif loop.spare is not None:
                loop.spare[message.id] = message
        self._gap(early.dropped_unstored if loop.is_behind else early.dropped)

    def _give_spare(self, loop: Loop) -> None:
        """While the loop lacks messages, whoever saves a position must not skip them."""
        spare = loop.spare or {}
        for name, message in spare.items():
            if message:
                self._give(loop, replace(message, position=loop.position) if loop.lacks else message, True)
            spare[name] = None

    def _give(self, loop: Loop, message: Message, is_stored: bool) -> None:
        is_sent = message.seq is not None and message.seq <= loop.sent.get(message.session, 0)
        if message.own and is_sent and not message.changed:
            return
        if loop.last_sent == loop.last_own:  # An edit or a reaction may follow it.
            loop.last_sent = None
        if message.own and not message.direct:
            loop.last_own = message.id
        if loop.held is not None:
            loop.held.append(message)
            return
        may_repeat = is_stored and not message.changed
        if loop.seen and may_repeat and not loop.seen.add(message):
            if "folded" not in loop.filters:
                return
            # A sidecar that fetches a message anew may have other edits and reactions for it.
            message = replace(message, changed=True)
        if loop.is_behind and not is_stored:  # Whoever saved the room's position would skip those between.
            message = replace(message, position=loop.position)
        if reader := loop.reader():
            reader.push(message)

    def _rejoin(self, loop: Loop) -> None:
        """The room's cursor feeds the loop from here on."""
        if loop.is_behind and loop.held is None and not loop.filters:
            if self._has_retracted and not self._may_lose:
                loop.owed = (
                    0  # The history gives neither a retracted message nor its edits, which is no loss.
                )
            self._go_live(loop)

    def _go_live(self, loop: Loop) -> None:
        self._give_spare(loop)
        self._gap(loop.lacks)
        loop.is_behind = loop.is_paused = False
        loop.position, loop.owed, loop.spare = self._position, 0, None
        self._stop(loop)

    def _gap(self, count: int) -> None:
        if count:
            self._emit("gap", Gap(None, count))

    def _release(self, loop: Loop) -> None:
        held, loop.held = loop.held or [], None
        for message in held:
            self._give(loop, message, is_stored=False)

    def _stop(self, loop: Loop) -> None:
        if loop.cursor:
            self._host.unfollows.append(loop.cursor)
        loop.cursor, self._host.may_lag = None, True

    def _note_return(self, entry: Json) -> None:
        """A message that is unhidden or restored comes as a late one, and can be retracted anew."""
        if entry.get("late") and entry.get("kind") == "message":
            self._retracted.pop(entry["message_id"], None)

    def _retract(self, entry: Json) -> None:
        """Tell of a retraction once, though every cursor that passes it reports it."""
        name, self._has_retracted = entry["message_id"], True
        if self._early:
            self._early.drop(name)
        for loop in self.all:
            if reader := loop.reader():
                reader.drop(name)
            if loop.spare:
                loop.spare.pop(name, None)
            if loop.seen and entry.get("author_seq") is not None:  # A hiding has its message's number.
                loop.seen.discard(entry["author"], entry["author_session"], entry["author_seq"])
        if not self._retracted.get(name):
            retracted = Retracted(name, entry["author"], entry.get("person"))
            self._retracted[name] = self._emit("retracted", retracted)
            if len(self._retracted) > MAX_RETRACTED:
                del self._retracted[next(iter(self._retracted))]
