"""Compares a group's log with peers that know its access key, and decides who gets the topic's frames.

A peer gets them only after both logs are level, so a device that was away hears of a removal first.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Log
from kukuri_sidecar.proto.group.roster import Roster
from kukuri_sidecar.wire.group_log import (
    MAX_NAMED,
    MAX_RECORD_BYTES,
    Frame,
    Hello,
    Knock,
    Records,
    Refusal,
    Request,
    encode_record,
)
from kukuri_sidecar.wire.ids import EndpointId

# A device that was alone waits this long for a keeper's log, as the first peer may be one that was removed.
KEEPER_WAIT_S = 2.5
TRIAL_S = 2.0  # Strangers' records are tried at most this often, as each trial copies the log.
MAX_OFFERED_BYTES = 16 << 20  # by all strangers together
MAX_KNOCKS = 64
SHARES_PER_HELLO = 8


class _Session(Struct):
    outbox: deque[Frame] = field(default_factory=deque)
    has: int | None = None  # A bit for each record that the peer has; None before its ``Hello``.
    named: tuple[bytes, ...] = ()  # What it has named and we lacked.
    owes_last: bool = False
    is_heard: bool = False  # Its last frame has said that it has no more for us.
    is_open: bool = False
    requests: tuple[Request, ...] = ()
    lacks: tuple[bytes, ...] = ()
    offered: list[bytes] = field(default_factory=list)  # The records of a peer that we do not know.
    has_dropped: bool = False  # Those were not kept, and must come again once we know it.
    knocked: set[bytes] = field(default_factory=set)
    said: tuple[object, ...] = ()  # What our last ``Hello`` has asked for.


class Exchange:
    """The sessions of one group. After each call, save the log and then ``poll``."""

    def __init__(self, group: Group) -> None:
        self.sessions: dict[EndpointId, _Session] = {}
        self.knocks: dict[bytes, Request] = {}  # The requests that wait here, as we are a keeper.
        self._group = group
        self._shared: set[tuple[EndpointId, bytes]] = set()
        self._offered_bytes = 0
        self._trial_at = -inf
        self._keeper_until: float | None = None

    @property
    def awaits_keeper(self) -> bool:
        """Whether peers are kept waiting until a keeper has been heard."""
        return self._keeper_until is not None

    def is_open(self, peer: EndpointId) -> bool:
        """Return whether the peer gets the topic's frames."""
        session, group = self.sessions.get(peer), self._group
        return session is not None and session.is_open and peer in group.roster.active and group.is_in

    def start(self, peer: EndpointId) -> None:
        """Greet a peer on a new connection."""
        self.end(peer)
        session = self.sessions[peer] = _Session()
        self._greet(session, asks=True)

    def end(self, peer: EndpointId) -> None:
        """Forget a peer."""
        if session := self.sessions.pop(peer, None):
            self._take_offered(session)
        if not self.sessions:
            self._keeper_until = None

    def receive(self, peer: EndpointId, frame: Frame) -> None:
        """Handle a peer's frame. Raises DecodeError if it holds a forgery."""
        session, group = self.sessions.get(peer), self._group
        if session is None:
            return
        match frame:
            case Hello():
                self._on_hello(peer, session, frame)
            case Records():
                self._on_records(peer, session, frame)
            case Knock() if peer in group.roster.active:
                self._consider(frame.request)
            case Refusal() if not group.own:
                group.refusal = frame.reason

    def deadline(self) -> float:
        """Return when ``advance`` must run."""
        has_trial = any(
            one.offered and one.is_heard and one.has is not None for one in self.sessions.values()
        )
        return min(self._trial_at if has_trial else inf, self._keeper_until or inf)

    def advance(self, now: float) -> None:
        """Try strangers' records, and answer requests. This can add to the log."""
        group = self._group
        for peer, session in self.sessions.items():
            if not session.is_heard or session.has is None:
                continue
            if session.offered and now >= self._trial_at:
                self._trial_at = now + TRIAL_S
                self._try(peer, self._take_offered(session))
            if session.requests and not session.offered and group.is_in:
                requests, session.requests = session.requests, ()
                session.outbox.extend(filter(None, map(self._consider, requests)))
            if session.lacks and group.can_write and self._is_reader(peer):
                self._share(peer, session)

    def poll(
        self, now: float, saved: int, may_send: Callable[[EndpointId], bool]
    ) -> Iterator[tuple[EndpointId, Frame]]:
        """Yield the frames to send, of the first ``saved`` records; then open the level sessions."""
        group = self._group
        self.knocks = {
            device: one for device, one in self.knocks.items() if device not in group.roster.active
        }
        level, wishes = [], self._wishes()
        for peer, session in self.sessions.items():
            if session.has_dropped and peer in group.roster.active:
                session.has_dropped = session.is_heard = False
                self._greet(session, asks=True)
            elif session.said != wishes:
                self._greet(session, asks=False)
            self._pass_knocks(peer, session)
            while may_send(peer) and (frame := self._next(peer, session, saved)):
                yield peer, frame
            session.is_open = self.is_open(peer)
            is_owed = (
                session.has is None or session.owes_last or self._due(peer, session, len(group.log.entries))
            )
            if session.is_heard and not is_owed:
                level.append(peer)
        self._open([peer for peer in level if peer in group.roster.active and group.is_in], now)

    def is_blocked(self, saved: int) -> bool:
        """Return whether a frame waits for room on a connection."""
        return any(
            one.outbox or one.owes_last or self._due(peer, one, saved) for peer, one in self.sessions.items()
        )

    # --- receiving -----------------------------------------------------------------------------------------

    def _on_hello(self, peer: EndpointId, session: _Session, hello: Hello) -> None:
        log = self._group.log
        if hello.asks or session.has is None:
            session.has = 0
            self._take_offered(session)
        if hello.asks:
            session.is_heard, session.knocked = session.is_open, set()
            self._greet(session, asks=False)
        session.has |= log.past_of(hello.have)
        session.named = tuple(name for name in hello.have if name not in log.by_id)
        session.requests, session.lacks = (
            tuple(one for one in hello.requests if one.device == peer),
            hello.lacks,
        )
        session.owes_last = True

    def _on_records(self, peer: EndpointId, session: _Session, frame: Records) -> None:
        group, size = self._group, sum(map(len, frame.contents))
        is_newcomer = group.device.endpoint_id not in group.log.by_key
        if is_newcomer or peer in group.roster.active:
            self._add(session, [*self._take_offered(session), *frame.contents])
        elif self._offered_bytes + size <= MAX_OFFERED_BYTES:
            self._offered_bytes += size
            session.offered += frame.contents
        else:
            session.has_dropped = True
        session.is_heard = frame.is_last

    def _add(self, session: _Session, contents: list[bytes]) -> None:
        log = self._group.log
        for content in contents:
            if entry := log.add(content):
                session.has = None if session.has is None else session.has | entry.past

    def _take_offered(self, session: _Session) -> list[bytes]:
        offered, session.offered = session.offered, []
        self._offered_bytes -= sum(map(len, offered))
        return offered

    def _try(self, peer: EndpointId, offered: list[bytes]) -> None:
        """Keep a stranger's records only if they make it active, or a removed device could plant some."""
        log, trial = self._group.log, Log(self._group.log.group_id)
        for entry in log.entries:
            trial.add(encode_record(entry.record), is_trusted=True)
        with suppress(DecodeError):
            for content in offered:
                trial.add(content)
            if peer in Roster(trial).active:
                return self._add(self.sessions[peer], offered)
        self.sessions[peer].has_dropped = True
        return None

    def _consider(self, request: Request) -> Refusal | None:
        group = self._group
        via, reason = group.judge(request)
        if via and group.can_write:
            group.admit(via, request)
        elif via and (request.device in self.knocks or len(self.knocks) < MAX_KNOCKS):
            self.knocks[request.device] = request
        return Refusal(reason) if reason else None

    def _share(self, peer: EndpointId, session: _Session) -> None:
        secrets, lacks, session.lacks = self._group.keyring.secrets, session.lacks, ()
        fresh = [name for name in lacks if name in secrets and (peer, name) not in self._shared]
        self._shared.update((peer, name) for name in fresh[:SHARES_PER_HELLO])
        self._group.share_with(peer, fresh[:SHARES_PER_HELLO])

    # --- sending -------------------------------------------------------------------------------------------

    def _wishes(self) -> tuple[object, ...]:
        group = self._group
        return group.keys, group.own is None, self._lacks()

    def _lacks(self) -> tuple[bytes, ...]:
        """Return the epochs that we lack although the log has a box of them, or of a later one, for us."""
        group, own = self._group, self._group.own
        if own is None or own.kind == "keeper":
            return ()
        keyring, lacking = group.keyring, group.keyring.lacking()
        is_due = any(name in keyring.newest and keyring.uncovered(name, [own.key]) for name in lacking)
        return () if is_due else tuple(lacking[:MAX_NAMED])

    def _greet(self, session: _Session, *, asks: bool) -> None:
        log, size = self._group.log, len(self._group.log.entries)
        # If the peer lacks our heads, the older records keep it from sending much that we have.
        older = [log.entries[size - (1 << step)].id for step in range(size.bit_length())]
        have = tuple(dict.fromkeys([*older, *log.heads]))[:MAX_NAMED]
        session.said = self._wishes()
        is_asking = asks or any(isinstance(one, Hello) and one.asks for one in session.outbox)
        session.outbox = deque(one for one in session.outbox if not isinstance(one, Hello))
        session.outbox.appendleft(Hello(is_asking, have, self._lacks(), tuple(self._group.requests())))

    def _is_reader(self, peer: EndpointId) -> bool:
        grant = self._group.roster.active.get(peer)
        return grant is not None and grant.kind == "device"

    def _pass_knocks(self, peer: EndpointId, session: _Session) -> None:
        if session.is_open and self._is_reader(peer):
            session.outbox.extend(
                Knock(one) for key, one in self.knocks.items() if key not in session.knocked
            )
            session.knocked = set(self.knocks)

    def _due(self, peer: EndpointId, session: _Session, saved: int) -> int:
        """Return a bit for each record to send. A device that is out gets what came before its end."""
        log = self._group.log
        if session.has is None:
            return 0
        if any(name in log.by_id for name in session.named):
            session.has |= log.past_of(session.named)
            session.named = tuple(name for name in session.named if name not in log.by_id)
        allowed = (1 << saved) - 1
        if peer not in self._group.roster.active:
            exits = filter(None, map(self._group.roster.exit_of, log.by_key.get(peer, ())))
            allowed &= log.past_of(end.id for end in exits)
        return allowed & ~session.has

    def _next(self, peer: EndpointId, session: _Session, saved: int) -> Frame | None:
        if session.outbox:
            return session.outbox.popleft()
        due, contents, size = self._due(peer, session, saved), list[bytes](), 0
        for entry in islice(self._group.log.select(due), MAX_NAMED):
            content = encode_record(entry.record)
            if (size := size + len(content)) > MAX_RECORD_BYTES:
                break
            contents.append(content)
            due, session.has = due ^ 1 << entry.index, (session.has or 0) | 1 << entry.index
        is_owed, session.owes_last = session.owes_last, False
        return Records(tuple(contents), not due) if contents or is_owed else None

    def _open(self, level: list[EndpointId], now: float) -> None:
        active, own = self._group.roster.active, self._group.own
        keepers = [peer for peer, grant in active.items() if grant.kind == "keeper"]
        is_informed = not keepers or (own and own.kind == "keeper") or any(peer in keepers for peer in level)
        if level and not is_informed and not any(one.is_open for one in self.sessions.values()):
            self._keeper_until = self._keeper_until or now + KEEPER_WAIT_S
            if now < self._keeper_until:
                return
        self._keeper_until = None
        for peer in level:
            self.sessions[peer].is_open = True
