"""Groups that have been quiet for days. One device waits until its group rests, and then somebody comes."""

from asyncio import sleep

from kukuri_sidecar.node.rendezvous.resting import AWAKE_S
from sim.town.stories import AT_ONCE_S, HOURS, SOON_S, WAYS, Meeting
from sim.town.system import OURS, released_program
from sim.town.town import run

FORGOTTEN_S = 1_900.0  # By then the DHT has dropped the announces of a start.
WITHOUT_RELAY_S, BY_POLL_S, BY_ROSTER_S = 240.0, 300.0, 7_260.0
# The lengths share no factor, so that consecutive seeds go through all pairs.
VISITORS = ("new address", "guest", "recovery key", "never met", "waking", "no relay", "invited now")
PKARR = ("works", "fails for the visitor", "fails for both", "fails for the waiter")
NEWCOMERS = ("guest", "recovery key", "invited now")  # A keeper cannot let them in.
DIRECT = {"relay": {"direct_with": "anybody"}}


async def found(town, founder, *guests, role="member"):
    """Start the laptops, and return the id of their new group."""
    await founder.start()
    await sleep(2)
    topic_id = await founder.join(topic_id=(await founder.call("group.create", name="quiet"))["topic_id"])
    for guest in guests:
        await admit(town, topic_id, founder, guest, role)
    return topic_id


async def admit(town, topic_id, inviter, guest, role="member"):
    invitation = (await inviter.call("topic.invite", topic_id=topic_id, role=role))["invitation"]
    await guest.start()
    await sleep(2)
    await guest.call("topic.join", invitation=invitation, remember=True)
    assert await meet(town, topic_id, inviter, guest) < SOON_S
    await sleep(2)


async def meet(town, topic_id, one, other, most_s=2 * BY_POLL_S):
    """Return the seconds until the two are neighbours; a keeper cannot talk."""
    began = town.now
    while town.now < began + most_s:
        if one.id in other.neighbors(topic_id) and other.id in one.neighbors(topic_id):
            break
        await sleep(0.25)
    return town.now - began


async def rests(laptop):
    report = await laptop.call("privacy.describe")
    return any("groups that rest" in one for one in report["observable"])


class Story:
    def __init__(self, town, seed):
        self.town, rng = town, town.rng
        self._who, self._pkarr = VISITORS[seed % len(VISITORS)], PKARR[seed % len(PKARR)]
        self._has_keeper, self._is_released = seed % 3 == 0 and self._who not in NEWCOMERS, seed % 5 == 0
        self._days, self._hour = rng.choice((2, 4, 9)), rng.choice(HOURS)
        if self._who == "guest":  # An invitation lasts a week.
            self._days = min(self._days, 4)
        self.ways, self.meetings, self.late = f"pkarr {self._pkarr}", [], []
        routers = ["cone"] if self._who == "no relay" else ["cone", "cone", "symmetric"]
        # A keeper lacks the key of the announces, and the last release cannot knock.
        is_stranded = self._is_released and self._has_keeper and self._who == "no relay"
        self._config = DIRECT if is_stranded else {}
        self._waiter = town.laptop(self._config, router=rng.choice(routers))
        self._visitor = town.laptop(
            WAYS.get(self._who),
            router=rng.choice(routers),
            ahead_s=rng.choice((0, 0, -3_600, 3_600)),
            program=released_program() if self._is_released else OURS,
        )

    def __str__(self):
        return (
            f"{self._who}{' on the release' * self._is_released}"
            f"{' at a keeper' * self._has_keeper}; {self.ways}; "
            f"{self._days} days, hour {self._hour}: {self.meetings[0].took_s:.1f} s{' LATE' * len(self.late)}"
        )

    async def tell(self):
        town, waiter, visitor = self.town, self._waiter, self._visitor
        topic_id, way_in = await self._prepare()
        town.set_time(self._hour - FORGOTTEN_S / 3600)
        town.skip_days(self._days)
        if town.rng.random() < 0.5:
            town.dht.start_churn()
        waiter.move()
        await waiter.start()
        await sleep(FORGOTTEN_S + town.rng.uniform(0, AWAKE_S / 4))
        # Behind a symmetric router, its own announces look like new addresses and may wake it.
        assert await rests(waiter) != (self._who == "guest") or waiter.router.kind == "symmetric"
        failing = ((), (visitor,), (visitor, waiter), (waiter,))[PKARR.index(self._pkarr)]
        town.pkarr.fails_for = set(failing)
        if self._who == "invited now":
            way_in = await waiter.invite(topic_id)
        visitor.move()
        if self._who == "waking":
            visitor.wake()
        else:
            await visitor.start()
        if way_in:
            await visitor.join(**way_in)
        took_s = await meet(town, topic_id, waiter, visitor, self._limit_s() + BY_POLL_S)
        if not self._has_keeper:
            took_s += await town.talk([(topic_id, [waiter, visitor])])
        self.meetings = [Meeting(self._who, took_s, self._limit_s())]
        self.late = [one for one in self.meetings if one.took_s > one.limit_s]
        return self

    async def _prepare(self):
        """Return the group's id, and the params of the visitor's join if it is no member yet."""
        town, waiter, visitor, way_in = self.town, self._waiter, self._visitor, None
        founder, role = town.laptop(self._config), "keeper" if self._has_keeper else "member"
        if self._who == "invited now":
            topic_id = await found(town, waiter, founder)
        elif self._who == "never met":
            topic_id = await self._admit_apart(founder, role)
        else:
            topic_id = await found(town, founder)
            if self._who == "recovery key":  # It is older than the waiter, and so cannot name it.
                way_in = {"invitation": (await founder.call("group.export", topic_id=topic_id))["recovery"]}
            elif self._who == "guest":
                way_in = await founder.invite(topic_id)
            else:
                await admit(town, topic_id, founder, visitor)
            await admit(town, topic_id, founder, waiter, role)
        for laptop in town.laptops:
            if laptop is visitor and self._who == "waking":
                laptop.sleep()
            elif laptop.sidecar:
                await laptop.quit()
        return topic_id, way_in

    async def _admit_apart(self, founder, role):
        """Two admins each let one in while the other is away."""
        town, admin = self.town, self.town.laptop()
        topic_id = await found(town, founder, admin)
        await founder.call("group.set_role", topic_id=topic_id, endpoint_id=admin.id, role="admin")
        await sleep(2)
        await admin.quit()
        await admit(town, topic_id, founder, self._waiter, role)
        await founder.quit()
        await self._waiter.quit()
        await admin.start()
        await sleep(2)
        await admit(town, topic_id, admin, self._visitor)
        return topic_id

    def _limit_s(self):
        if self._who == "no relay":
            return BY_POLL_S if self._has_keeper else WITHOUT_RELAY_S
        if self._visitor in self.town.pkarr.fails_for:
            if self._who == "recovery key":
                return BY_ROSTER_S
            if self._who == "never met":
                return BY_POLL_S
        return AT_ONCE_S if self._pkarr == "works" else SOON_S


def tell(seed):
    """Run the story of this seed, and return it."""
    return run(lambda town: Story(town, seed).tell(), seed)
