"""The bytes at the router of a laptop on which nobody does anything."""

from asyncio import sleep
from dataclasses import dataclass
from math import inf

from kukuri_sidecar.node.rendezvous.resting import AWAKE_S
from kukuri_sidecar.wire.rendezvous_key import EPOCH_S
from sim.town.system import OURS
from sim.town.town import run

DAY_S = 86_400
FRIENDS_PER_ROOM = 3
TOGETHER_S = 20.0  # for direct paths and rosters, before the friends quit
SETTLE_S = 300.0
KEEPALIVE = {"connect": {"keepalive_interval_ms": 20_000, "dead_after_ms": 60_000, "idle_timeout_ms": 60_000}}


@dataclass(frozen=True)
class Life:
    most_mb: float  # a day, over a whole cycle of the rooms' keys
    rooms: int
    friends: int
    are_away: bool = False
    has_groups: bool = False
    config: dict | None = None
    per_room: int = FRIENDS_PER_ROOM
    quiet_days: int = 0
    is_goal: bool = False  # A goal is reported, but fails nothing.

    def members(self, friends):
        """Return the friends in each room."""
        firsts = range(0, self.rooms * self.per_room, self.per_room)
        return [[friends[(first + n) % self.friends] for n in range(self.per_room)] for first in firsts]


QUIET_PAIRS = {"are_away": True, "has_groups": True, "per_room": 1, "quiet_days": 2}
LIVES = {
    "one room, three friends away": Life(10, rooms=1, friends=3, are_away=True),
    "ten rooms, three friends away": Life(28, rooms=10, friends=3, are_away=True),
    "ten groups, 12 friends online": Life(61, rooms=10, friends=12, has_groups=True),
    "long keepalive, three friends online": Life(60, rooms=1, friends=3, config=KEEPALIVE),
    "20 quiet groups of two, friends away": Life(25, rooms=20, friends=20, **QUIET_PAIRS),
    "60 quiet groups of two, friends away": Life(
        60, rooms=60, friends=60, config={"max_peers": 100}, is_goal=True, **QUIET_PAIRS
    ),
}


async def measure(town, life, hour=2.0, settle_s=SETTLE_S, window_s=EPOCH_S, program=OURS):
    """Return MB a day by cause. The laptops start ``hour`` hours after a change of keys."""
    town.set_time(hour)
    me, *friends = [await town.laptop(life.config, program=program).start() for _ in range(1 + life.friends)]
    await sleep(2)
    parties = []
    for members in life.members(friends):
        room = town.new_room()
        if life.has_groups:
            room = {"topic_id": (await me.call("group.create", name="day"))["topic_id"]}
        topic_id = await me.join(**room)
        for friend in members:
            await friend.join(**await me.invite(topic_id))
        parties.append((topic_id, [me, *members]))
    assert await town.talk(parties) < inf
    if life.are_away:
        await sleep(TOGETHER_S)
        for friend in friends:
            await friend.quit()
    if life.quiet_days:
        await me.quit()
        town.skip_days(life.quiet_days)
        await me.start()
        await sleep(max(AWAKE_S, 60 * life.rooms))  # A group rests once it is listed, at one write a minute.
    await sleep(settle_s)
    me.router.bytes.clear()
    await sleep(window_s)
    mb = {cause: count / 1e6 * DAY_S / window_s for cause, count in sorted(me.router.bytes.items())}
    assert life.are_away or await town.talk(parties) < 1, "a laptop that has lost its friends is cheap too"
    assert not any(getattr(event, "udp_blocked", False) for event in me.events)
    return mb


def simulate(life, *arguments, **options):
    """Run ``measure`` in a town of its own."""
    return run(lambda town: measure(town, life, *arguments, **options), 0)
