"""A group's link is posted in public, and a crowd applies: `make applicants`.

The owner, three members and the applicants are behind routers, and use the default ways of meeting.
"""

import argparse
import sys
import time
from asyncio import sleep
from dataclasses import dataclass, field
from math import inf

from kukuri_sidecar.events import NeighborDownEvent
from kukuri_sidecar.proto.group.holding import MAX_APPLICATIONS
from sim.town.town import run

GUEST_S = 5.0
MEMBERS = 3
ARRIVALS_PER_S = 5


@dataclass
class Outcome:
    applicants: int
    guest_s: dict[str, float] = field(default_factory=dict)
    lost_neighbors: int = 0
    listed: int = 0
    unanswered: int = 0
    kb: dict[str, dict[str, float]] = field(default_factory=dict)  # by who, and then by cause

    def broken(self):
        found = [f"{who} needed {s:.1f} s" for who, s in self.guest_s.items() if s > GUEST_S]
        if self.lost_neighbors:
            found.append(f"members lost {self.lost_neighbors} neighbours")
        if self.listed != min(self.applicants, MAX_APPLICATIONS):
            found.append(f"the owner has {self.listed} requests")
        if self.unanswered:
            found.append(f"{self.unanswered} applicants have no answer")
        return found


async def _enter(town, guest, invitation):
    """Return the seconds until a laptop that has been running is in the group."""
    began = town.now
    topic = (await guest.call("topic.join", **invitation))["topic_id"]
    standing = (await guest.call("group.wait", timeout_ms=600_000, topic_id=topic))["standing"]
    return town.now - began if standing == "active" else inf


def _kb(laptops):
    causes = sorted({cause for one in laptops for cause in one.router.bytes})
    return {cause: sum(one.router.bytes[cause] for one in laptops) / len(laptops) / 1e3 for cause in causes}


async def story(town, applicants, stay_s):
    outcome = Outcome(applicants)
    owner, *members = [await town.laptop().start() for _ in range(1 + MEMBERS)]
    await sleep(2)
    topic = (await owner.call("group.create", name="club"))["topic_id"]
    # The owner has met nobody yet, so this one names only her.
    late_invitation = await owner.invite(topic)
    for one in members:
        await _enter(town, one, await owner.invite(topic))
    link = (await owner.call("topic.invite", topic_id=topic, approval=True))["invitation"]
    await sleep(30)
    for one in (owner, *members):
        one.events.clear()
        one.router.bytes.clear()
    crowd, until_s = [], town.now + stay_s
    for number in range(applicants):
        crowd.append(await town.laptop().start())
        await crowd[-1].call("topic.join", invitation=link, greeting=f"I am number {number}")
        await sleep(1 / ARRIVALS_PER_S)
    early, late = [await town.laptop().start() for _ in range(2)]
    await sleep(2)
    outcome.guest_s["a guest in the rush"] = await _enter(town, early, await owner.invite(topic))
    await sleep(max(0.0, until_s - town.now))

    outcome.kb = {"the inviter": _kb([owner]), "a member": _kb(members), "an applicant": _kb(crowd)}
    outcome.kb["a laptop in no group"] = _kb([late])
    outcome.listed = len((await owner.call("group.members", topic_id=topic))["join_requests"])
    for one in crowd:
        outcome.unanswered += (await one.call("group.members", topic_id=topic))["request"] == "unsent"
    outcome.lost_neighbors = sum(
        isinstance(event, NeighborDownEvent) for one in (owner, *members) for event in one.events
    )

    await owner.quit()
    for one in crowd:  # At worst, all of them ask just now, and have to search for the members.
        await one.call("topic.join", topic_id=topic)
        await sleep(1 / ARRIVALS_PER_S)
    await sleep(5)
    outcome.guest_s["a guest whose inviter is away"] = await _enter(town, late, late_invitation)
    outcome.lost_neighbors += sum(
        isinstance(event, NeighborDownEvent) and event.endpoint_id != owner.id
        for one in members
        for event in one.events
    )
    return outcome


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--applicants", type=int, default=300)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    outcome = run(story, options.seed, options.applicants, 60 * options.minutes)
    print(
        f"{options.applicants} applicants for {options.minutes:g} minutes, {time.process_time():.0f} s of CPU"
    )
    for who, seconds in outcome.guest_s.items():
        print(f"{who}: in after {seconds:.1f} s")
    print(f"neighbours lost: {outcome.lost_neighbors}; requests at the owner: {outcome.listed}")
    for who, causes in outcome.kb.items():
        parts = ", ".join(f"{cause} {kb:,.0f}" for cause, kb in causes.items())
        print(f"{who}: {sum(causes.values()):,.0f} kB ({parts})")
    for text in outcome.broken():
        print(f"BROKEN: {text}")
    return bool(outcome.broken())


if __name__ == "__main__":
    sys.exit(main())
