"""Judges the delivery contract of one signed topic by what hosts saw: results of publish, and events.

It imports nothing of the program, so that it serves for simulated and for real processes.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Any, NamedTuple

LIVE_S = 120.0  # Older messages may come as `late` without any other reason.
NEWS = ("topic.message", "topic.retracted", "topic.gap", "topic.neighbor_up", "topic.neighbor_down")

Json = dict[str, Any]


@dataclass(eq=False)
class Sent:
    """A publish that succeeded."""

    at: float
    message_id: str
    payload: object  # in the form that events have
    keep: bool = True
    confirm: bool = False
    is_stored: bool = False  # history owes it also to members that come later
    is_retracted: bool = False  # then it is owed to nobody


class Frame(NamedTuple):
    """Something that a history has sent."""

    at: float
    peer: str
    is_offer: bool
    is_about_unsent: bool = False  # It asks whether a neighbour has our writes, or answers that.


@dataclass(eq=False)
class Host:
    """What the host of one process saw. All hosts take their times from one clock."""

    name: str
    endpoint_id: str
    has_history: bool = False
    sent: list[Sent] = field(default_factory=list)
    events: list[tuple[float, Json]] = field(default_factory=list)
    ended_at: float = inf
    evicts: bool = False  # its history may be too small for all messages
    was_absent: bool = False  # its cursor was closed for a while
    retracted: set[str] = field(default_factory=set)  # the ids of the messages that it has taken back
    frames: list[Frame] = field(default_factory=list)
    # The ids in its history at the end.
    stored: set[str] = field(default_factory=set)
    retractions: set[str] = field(default_factory=set)

    def of(self, *types: str) -> Iterator[tuple[float, Json]]:
        return ((at, event) for at, event in self.events if event["type"] in types)

    @property
    def entered_at(self) -> float:
        return next((at for at, _ in self.of("topic.neighbor_up")), inf)

    @property
    def neighbors(self) -> set[str]:
        changes = self.of("topic.neighbor_up", "topic.neighbor_down")
        last = {event["endpoint_id"]: event["type"] for _, event in changes}
        return {peer for peer, change in last.items() if change == "topic.neighbor_up"}


@dataclass(eq=False)
class _Session:
    """The messages of one process with one value of `keep`; the first has number 1."""

    author: Host
    keep: bool
    sent: list[Sent]
    number: int | None = None  # `author_session`, which only the events of other hosts reveal

    def __str__(self) -> str:
        return self.author.name + ("" if self.keep else " (keep: false)")


@dataclass
class Verdict:
    """``counts`` says of each message and each member that stayed: heard, gapped, lost or excused."""

    faults: list[str]
    counts: Counter[str]


def judge(hosts: Sequence[Host], *, is_mild: bool = False) -> Verdict:
    """Judge a run that has settled. After mild faults, neither a gap nor a split swarm is an excuse."""
    return _Judge(hosts, is_mild).verdict()


class _Judge:
    def __init__(self, hosts: Sequence[Host], is_mild: bool) -> None:
        self.hosts, self.is_mild = hosts, is_mild
        self.sessions = [
            _Session(host, keep, [one for one in host.sent if one.keep == keep])
            for host in hosts
            for keep in (True, False)
        ]
        self.by_id = {one.message_id: (s, seq) for s in self.sessions for seq, one in enumerate(s.sent, 1)}
        self.heard: dict[Host, set[Sent]] = {host: set() for host in hosts}
        self.gapped: dict[Host, set[Sent]] = {host: set() for host in hosts}
        outcomes = (event for host in hosts for _, event in host.of("topic.published"))
        self.expired = {event["message_id"] for event in outcomes if event["state"] == "expired"}
        self.counts: Counter[str] = Counter()
        self.found: dict[str, list[int]] = defaultdict(list)  # a fault, and the numbers that it concerns

    def verdict(self) -> Verdict:
        for host in self.hosts:
            for _, event in host.of("topic.message"):
                if event["message_id"] in self.by_id:
                    self.by_id[event["message_id"]][0].number = event["author_session"]
        for host in self.hosts:
            self.read(host)
        for host in self.hosts:
            self.check_outcomes(host)
            if host.ended_at == inf:
                self.check_complete(host)
        return Verdict([f"{fault}: {spans(seqs)}" for fault, seqs in self.found.items()], self.counts)

    def fault(self, kind: str, host: Host, session: object, seq: int) -> None:
        self.found[f"{kind}: at {host.name}, from {session}"].append(seq)

    def read(self, host: Host) -> None:
        """Check each event against what was published, and against the events before it."""
        newest: Counter[_Session] = Counter()
        entered_at = host.entered_at
        for at, event in host.of("topic.message", "topic.gap"):
            if event["type"] == "topic.gap":
                self.read_gap(host, event, entered_at)
                continue
            session, seq = self.by_id.get(event["message_id"], (None, event["author_seq"] or 0))
            if session is None:
                self.fault("invented", host, str(event["author"])[:8], seq)
                continue
            one = session.sent[seq - 1]
            seen = [event[key] for key in ("author", "author_session", "author_seq", "payload_b64")]
            if seen != [session.author.endpoint_id, session.number, seq, one.payload]:
                self.fault("altered", host, session, seq)
            if session.author is host:
                self.fault("own message", host, session, seq)
            if one in self.heard[host]:
                self.fault("twice", host, session, seq)
            elif event["late"]:
                is_live = entered_at < one.at and at < one.at + LIVE_S and one not in self.gapped[host]
                if is_live and not (host.has_history and one.keep):
                    self.fault("late without a reason", host, session, seq)
            elif seq < newest[session] or one in self.gapped[host]:
                self.fault("out of order", host, session, seq)
            else:
                newest[session] = seq
            self.heard[host].add(one)

    def read_gap(self, host: Host, gap: Json, entered_at: float) -> None:
        first, last = gap["first_seq"], gap["last_seq"]
        own = [s for s in self.sessions if (s.author.endpoint_id, s.keep) == (gap["author"], gap["keep"])]
        # If nobody has heard a message of a session, its number is unknown.
        named = [s for s in own if s.number == gap["author_session"]] or [s for s in own if s.number is None]
        named = [s for s in named if 1 <= first <= last <= len(s.sent)]
        if not named:
            self.fault(f"gap of unpublished numbers up to {last}", host, gap["author"][:8], first)
        for session in named:
            for seq, one in enumerate(session.sent[first - 1 : last], first):
                self.gapped[host].add(one)
                if one in self.heard[host]:
                    self.fault("gap of heard messages", host, session, seq)
                elif seq in gap.get("retracted", ()):  # The simulation adds what the history held then.
                    self.fault("gap of retracted messages", host, session, seq)
                elif one.is_retracted and any(other.evicts for other in self.hosts):
                    continue  # A history that is too small neither takes a retraction nor passes it on.
                elif self.is_mild and entered_at < one.at:
                    self.fault("gap after mild faults", host, session, seq)

    def check_outcomes(self, author: Host) -> None:
        states = defaultdict(list)
        for _, event in author.of("topic.published"):
            states[event["message_id"]].append(event["state"])
        others = [host for host in self.hosts if host is not author]
        for one in author.sent:
            session, seq = self.by_id[one.message_id]
            outcomes = states[one.message_id]
            if len(outcomes) == 2 and outcomes[0] == "stored" and not self.is_mild:
                outcomes = outcomes[1:]
            if len(outcomes) > 1 or (one.confirm and not outcomes and author.ended_at == inf):
                self.fault(f"{len(outcomes)} outcomes", author, session, seq)
            elif one.is_retracted:
                continue
            elif outcomes == ["acked"]:
                # A neighbour may have ended while the message waited for its predecessors.
                if not any(one in self.heard[h] or one.at <= h.ended_at < inf for h in others):
                    self.fault("acked, but heard by nobody", author, session, seq)
            elif outcomes == ["refused"] or (outcomes and self.is_mild):
                self.fault(outcomes[0], author, session, seq)

    def check_complete(self, host: Host) -> None:
        swarm = list(self.hosts) if self.is_mild else self.swarm_of(host)
        in_reach = {one for member in swarm for one in (*member.sent, *self.heard[member])}
        # The past travels from history to history, so only through those that have room for it.
        keepers = self.swarm_of(host, lambda other: not other.evicts) if not host.evicts else []
        in_history = {one for member in keepers for one in (*member.sent, *self.heard[member])}
        if not any(other.evicts for other in self.hosts):
            in_history = in_reach
        # A restarted process does not report again what its profile holds.
        is_new = sum(other.endpoint_id == host.endpoint_id for other in self.hosts) == 1
        entered_at = host.entered_at
        lacks_older = host.evicts and any(event["older"] for _, event in host.of("topic.synced"))
        for session in self.sessions:
            if session.author.endpoint_id == host.endpoint_id:
                continue
            for seq, one in enumerate(session.sent, 1):
                if one.at <= entered_at and not (one.is_stored and host.has_history and is_new):
                    continue
                is_gone = one.is_retracted or (one.message_id in self.expired and session.author.evicts)
                if one in self.heard[host]:
                    self.counts["heard"] += 1
                elif is_gone or (one.at <= entered_at and one in in_reach and one not in in_history):
                    continue
                elif one in self.gapped[host]:
                    self.counts["gapped"] += 1
                elif one in in_reach and not (one.is_stored and lacks_older):
                    self.counts["lost"] += 1
                    self.fault("lost" if entered_at < one.at else "not in history", host, session, seq)
                else:
                    self.counts["excused"] += 1

    def swarm_of(self, host: Host, counts: Callable[[Host], bool] = lambda _: True) -> list[Host]:
        """Return the running hosts that a chain of neighbours connects with ``host`` at the end."""
        running = {one: one.neighbors for one in self.hosts if one.ended_at == inf and counts(one)}
        swarm = [host]
        for member in swarm:
            for other, neighbors in running.items():
                is_mutual = member.endpoint_id in neighbors and other.endpoint_id in running[member]
                if is_mutual and other not in swarm:
                    swarm.append(other)
        return swarm


def spans(numbers: Sequence[int]) -> str:
    """Write numbers as "1-3, 7"."""
    runs: list[list[int]] = []
    for number in sorted(set(numbers)):
        if runs and runs[-1][1] == number - 1:
            runs[-1][1] = number
        else:
            runs.append([number, number])
    shown = ", ".join(str(first) if first == last else f"{first}-{last}" for first, last in runs[:6])
    return shown + (f" and {len(runs) - 6} more ranges" if len(runs) > 6 else "")
