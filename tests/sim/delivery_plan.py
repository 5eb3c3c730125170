"""Draws from a seed who is in a topic, who says what, and what goes wrong when."""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random

START_S = 3.0  # The first members have met by then.
SPAN_S = 30.0  # Talks and faults begin within this time.
DAY_MS = 86_400_000
MILD_BYTES = 12 << 20  # less than the logs from which neighbours repair holes
WILD_BYTES = 40 << 20


@dataclass
class Talk:
    member: int
    at: float
    count: int
    per_s: float
    max_bytes: int  # of a payload; half of them have this size
    keep_share: float
    confirm_share: float


@dataclass
class Fault:
    kind: str  # "stall", "kill", "restart" (a kill, and a start after `for_s`) or "partition"
    members: list[int]
    at: float
    for_s: float


@dataclass
class Retraction:
    member: int
    at: float
    share: float  # which of the member's stored messages so far: 0 is the first, 1 the latest


@dataclass
class Absence:
    """A host closes its cursor, and later goes on from its position."""

    member: int
    at: float
    for_s: float


@dataclass
class Plan:
    is_mild: bool  # only loss, wrong clocks and stalls below 10 s, one at a time
    has_history: bool
    is_chain: bool  # each member can reach only those with the adjacent numbers
    loss: float
    bytes_per_s: float
    joins_at: list[float]
    clocks_ms: list[int]
    limits: list[str] = field(default_factory=list)  # of each member's history
    talks: list[Talk] = field(default_factory=list, repr=False)
    faults: list[Fault] = field(default_factory=list, repr=False)
    retractions: list[Retraction] = field(default_factory=list, repr=False)
    absences: list[Absence] = field(default_factory=list, repr=False)


def draw(seed: int) -> Plan:
    rng = Random(seed)
    size = rng.choice([2, 2, 3, 3, 3, 4, 4, 5, 6, 8, 10])
    late = rng.choice([0, 0, 1, 2]) if size > 3 else rng.randrange(size - 1)
    offsets = rng.choice([[0], [0], [0, 0, 60_000, -3_600_000, 9 * 3_600_000], [-DAY_MS // 2, DAY_MS // 2]])
    plan = Plan(
        is_mild=rng.random() < 0.4,
        has_history=rng.random() < 0.5,
        is_chain=size > 2 and rng.random() < 0.3,
        loss=rng.choice([0, 0, 0.01, 0.05]),
        bytes_per_s=rng.choice([5e6, 100e6]),
        joins_at=[0.0] * (size - late) + sorted(_moment(rng, 1.5) for _ in range(late)),
        clocks_ms=[round(rng.choice(offsets) * rng.choice([1, rng.random()])) for _ in range(size)],
    )
    _add_talks(plan, rng, size)
    (_add_mild_faults if plan.is_mild else _add_wild_faults)(plan, rng, size)
    if plan.has_history:
        _add_history(plan, Random(f"history {seed}"), size)
    return plan


def _moment(rng: Random, spans: float = 1.0) -> float:
    return round(START_S + rng.random() * SPAN_S * spans, 2)


def _add_talks(plan: Plan, rng: Random, size: int) -> None:
    talks = rng.randint(1, 4)
    deliveries = rng.choice([200, 200, 500, 500, 1000, 4000])  # This bounds the CPU time of a seed.
    room_bytes = (MILD_BYTES if plan.is_mild else WILD_BYTES) // talks
    for _ in range(talks):
        member = rng.randrange(size)
        max_bytes = rng.choice([0, 20, 256, 256, 256, 256, 3000, 3000, 60_000, 500_000])
        per_s = rng.choice([0.5, 5, 40, 40, 200, 1000, 1000])
        count = min(deliveries // talks // (size - 1), room_bytes // (max_bytes + 200), round(per_s * SPAN_S))
        at = max(_moment(rng), plan.joins_at[member])
        shares = rng.choice([1, 1, 1, 0.5, 0]), rng.choice([0, 0.1, 1])
        plan.talks.append(Talk(member, at, max(count, 1), per_s, max_bytes, *shares))


def _during_a_talk(plan: Plan, rng: Random) -> float:
    """Return a moment around a talk, as a fault in a silent topic tests little."""
    talk = rng.choice(plan.talks)
    return round(
        max(START_S, talk.at + rng.choice([-1, 0, 0.5, 1, 1]) * rng.random() * talk.count / talk.per_s), 2
    )


def _add_history(plan: Plan, rng: Random, size: int) -> None:
    choices = ["forever", "roomy", *rng.choice([[], ["small"], ["small", "full"]])]
    plan.limits = [rng.choice(choices) for _ in range(size)]
    for _ in range(rng.choice([0, 2, 8])):
        talk = rng.choice(plan.talks)
        at = talk.at + rng.random() * talk.count / talk.per_s + rng.choice([0, 0, 1, 20])
        plan.retractions.append(Retraction(talk.member, round(at, 2), rng.choice([1, rng.random()])))
    for member in rng.sample(range(size), rng.randint(0, 2)):
        plan.absences.append(Absence(member, _during_a_talk(plan, rng), rng.choice([0.01, 1, 10, 60])))


def _add_mild_faults(plan: Plan, rng: Random, size: int) -> None:
    free_at = 0.0
    for at in sorted(_during_a_talk(plan, rng) for _ in range(rng.randint(0, 3))):
        stall = Fault("stall", [rng.randrange(size)], max(at, free_at), round(rng.uniform(0.1, 9.9), 2))
        plan.faults.append(stall)
        free_at = stall.at + stall.for_s + 2


def _add_wild_faults(plan: Plan, rng: Random, size: int) -> None:
    for _ in range(rng.randint(1, 5)):
        kind = rng.choice(["stall", "stall", "kill", "restart", "restart", "partition", "partition"])
        members = rng.sample(range(size), rng.randint(1, size // 2) if kind == "partition" else 1)
        for_s = round(rng.choice([2, 14, 25, 25, 60, 200]) * rng.uniform(0.5, 1), 2)
        plan.faults.append(Fault(kind, members, _during_a_talk(plan, rng), for_s))
    plan.faults.sort(key=lambda fault: fault.at)
