"""Is the delivery contract kept in a signed topic of thousands, and at what cost? See docs/performance.md."""

from __future__ import annotations

import argparse
import gc
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from statistics import mean
from types import FunctionType, MethodType

from msgspec import Struct
from msgspec.structs import astuple

from kukuri_sidecar.proto.gossip.events import NetworkChanged
from kukuri_sidecar.wire.delivery import Answered, ClockProof, ClockQuery, Page, Request, Status
from kukuri_sidecar.wire.gossip_messages import Gossip, Graft, IHave, Prune
from kukuri_sidecar.wire.keys import SecretKey
from sim.crowd_sim import Author, CheckedOnce, CrowdSim, Member
from sim.gossip_scenarios import IDLE_TIMEOUT_S

GROWTH_S = 10.0  # The members come within this time, and the swarm then settles for as long.
WINDOW_S = 60.0  # Authors write and members come and go for this long.
MESSAGES = 2  # Of each author, so that newcomers meet sessions that have begun.
CHURN = 0.02  # This share of the members crashes, as many leave, as many are cut off, and twice as many join.
# The outage outlasts connections and gossip's cache, so that only the delivery core can repair it.
OUTAGE_S = (10.0, 55.0)
DRAIN_S = 90.0  # What has not come this long after the window is missed.
MAX_DELIVERIES = 400_000  # A run of this size takes minutes. A larger product is run as two parts.
SMALL_SWARM = 25
WEIGHED = 10  # Memory is the mean of this many members.
WRONG_CLOCK_MS = 600_000


@dataclass(frozen=True, slots=True)
class Plan:
    """One run. If there are more authors than members, the authors are outside the simulated swarm."""

    members: int
    authors: int
    seed: int = 0
    wrong_clocks: int = 0  # This many authors' clocks are ten minutes ahead.
    messages: int = MESSAGES


@dataclass(frozen=True, slots=True)
class Outcome:
    """What the members' hosts got. Bytes are those of whole frames, per delivery."""

    deliveries: int
    missed: int  # Due to a member that stayed, but neither delivered nor named in a gap.
    gaps: int  # Messages named in gaps. No outage outlasts the logs, so each is false.
    gaps_in_outage: int  # Named by a member while it was cut off. They are missed unless they come later.
    disordered: int  # Sessions whose messages a member got twice or out of order.
    gossip_bytes: float
    report_bytes: float
    repair_bytes: float
    memory_bytes: float  # Of one member's two cores.

    @property
    def is_kept(self) -> bool:
        """Whether every member got all that was due, once and in order."""
        return not (self.missed or self.gaps or self.disordered)


def within_reach(plan: Plan) -> Iterator[Plan]:
    """Yield a run, or if it is too large the two that stand for it."""
    speaking = min(plan.authors, MAX_DELIVERIES // (plan.messages * plan.members))
    yield replace(plan, authors=speaking)
    if speaking < plan.authors:
        yield replace(plan, members=SMALL_SWARM)


def run(plan: Plan) -> Outcome:
    """Grow a swarm, let its authors write during churn, and judge what the members got."""
    sim = CrowdSim(plan.seed)
    for _ in range(plan.members):
        sim.add_member()
        sim.run(GROWTH_S / plan.members)
    sim.run(GROWTH_S)
    sim.sent_bytes.clear()
    steady = _plan_churn(sim)
    if plan.authors > plan.members:
        authors = [
            Author(SecretKey(sim.rng.randbytes(32)), sim.rng.choice(steady)) for _ in range(plan.authors)
        ]
    else:
        authors = [Author(one.secret, one) for one in sim.rng.sample(sim.members, plan.authors)]
    for author in authors[: plan.wrong_clocks]:
        author.member.lead_ms = WRONG_CLOCK_MS
    for author in authors:
        for _ in range(plan.messages):
            sim.kernel.schedule(sim.kernel.now + sim.rng.uniform(0, WINDOW_S), sim.publish, author)
    sim.run(WINDOW_S)
    end = sim.kernel.now + DRAIN_S
    while sim.kernel.now < end:
        sim.run(5.0)
        stayed = [one for one in sim.members if one.node.is_alive]
        missed = sum(_missed(author, stayed) for author in authors)
        if not missed and not any(one.state.waiting for one in stayed):
            break
    deliveries = sum(len(numbers) for one in sim.members for numbers in one.got.values())

    def per_delivery(*kinds: type) -> float:
        return sum(sim.sent_bytes[kind] for kind in kinds) / deliveries

    return Outcome(
        deliveries=deliveries,
        missed=missed,
        gaps=sum(last - first + 1 for one in sim.members for _, first, last in one.gaps),
        gaps_in_outage=sum(len(one.gaps_in_outage) for one in sim.members),
        disordered=sum(_is_disordered(author, one) for author in authors for one in sim.members),
        gossip_bytes=per_delivery(Gossip, IHave, Graft, Prune),
        report_bytes=per_delivery(Status),
        repair_bytes=per_delivery(Request, Page, Answered, ClockQuery, ClockProof),
        memory_bytes=mean(map(_memory_bytes, steady[:WEIGHED])),
    )


def _plan_churn(sim: CrowdSim) -> list[Member]:
    """Schedule the window's crashes, leaves, joins and outage; return the members that none of them hits."""
    rng, start, schedule = sim.rng, sim.kernel.now, sim.kernel.schedule
    count = max(1, round(CHURN * len(sim.members)))
    members = rng.sample(sim.members, len(sim.members))

    def notice_s() -> float:
        return rng.uniform(*IDLE_TIMEOUT_S)

    for member in members[:count]:
        schedule(start + rng.uniform(0, WINDOW_S), sim.crash, [member.node.number], notice_s)
    for member in members[count : 2 * count]:
        schedule(start + rng.uniform(0, WINDOW_S), sim.leave, member)
    for _ in range(2 * count):
        schedule(start + rng.uniform(0, WINDOW_S), sim.add_member)
    away = members[2 * count : 3 * count]
    schedule(start + OUTAGE_S[0], lambda: sim.cut(*([one.node.number] for one in away), notice_s=notice_s))
    schedule(start + OUTAGE_S[1], sim.links.heal)
    for member in away:
        schedule(start + OUTAGE_S[1], sim.handle, member.node, NetworkChanged())
    return members[3 * count :]


def _missed(author: Author, stayed: list[Member]) -> int:
    """Count the (member, message) pairs of one author that the contract covers and that had no event."""
    missed = 0
    for number, sent_at in enumerate(author.sent_at, start=1):
        lacking = [one for one in stayed if number not in one.got.get(author.key, ())]
        if len(lacking) == len(stayed) and not author.member.node.is_alive:
            continue  # The message has ended with its author.
        missed += sum(
            one.state.since <= sent_at
            and one.secret is not author.secret
            and not any(key == author.key and first <= number <= last for key, first, last in one.gaps)
            for one in lacking
        )
    return missed


def _is_disordered(author: Author, member: Member) -> bool:
    got = member.got.get(author.key, [])
    # A message from just before the member came, or one named in a gap, may follow as a late one.
    due = [
        number
        for number in got
        if author.sent_at[number - 1] >= member.state.since
        and (author.key, number) not in member.gaps_in_outage
    ]
    return len(set(got)) < len(got) or due != sorted(due)


def _memory_bytes(member: Member) -> int:
    """Add up the objects that a member's cores hold, without the simulator's."""
    foreign = (type, FunctionType, MethodType, Member, CheckedOnce)
    seen = {id(member.sim.digest)}
    total = 0
    stack: list[object] = [member.node.core, member.delivery]
    while stack:
        one = stack.pop()
        if id(one) not in seen and not isinstance(one, foreign):
            seen.add(id(one))
            total += sys.getsizeof(one)
            if isinstance(one, dict):  # The garbage collector does not see all that these two hold.
                stack += [*one, *one.values()]
            else:
                stack += astuple(one) if isinstance(one, Struct) else gc.get_referents(one)
    return total


def main() -> int:
    """Print one row for each run; return 1 if the contract was broken in any."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[100, 1_000, 10_000])
    parser.add_argument("--authors", type=int, help="instead of a fifth of the members")
    parser.add_argument("--messages", type=int, default=MESSAGES, help="of each author")
    parser.add_argument("--wrong-clocks", type=int, default=0, help="authors that are ten minutes ahead")
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()
    gc.disable()  # Its scans of millions of live objects would take longer than the simulation.
    print(
        "| Members | Authors | Deliveries | Missed | False gaps | Gaps in an outage | Out of order "
        "| Gossip, B | Reports, B | Repair, B | Memory, kB | CPU, s |\n" + "|---" * 12 + "|"
    )
    is_kept = True
    for members in args.nodes:
        whole = Plan(members, args.authors or members // 5, args.seed, args.wrong_clocks, args.messages)
        for plan in [whole] if args.authors else within_reach(whole):
            started = time.process_time()
            one = run(plan)
            gc.collect()
            is_kept &= one.is_kept
            cells = (
                *(plan.members, plan.authors, one.deliveries, one.missed),
                *(one.gaps, one.gaps_in_outage, one.disordered),
                *(one.gossip_bytes, one.report_bytes, one.repair_bytes, one.memory_bytes / 1000),
                time.process_time() - started,
            )
            print("| " + " | ".join(f"{cell:,.0f}" for cell in cells) + " |", flush=True)
    return 0 if is_kept else 1


if __name__ == "__main__":
    sys.exit(main())
