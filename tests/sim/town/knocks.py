"""Ada has been online for a while and Ben comes, but no relay joins them."""

from asyncio import gather, sleep
from contextlib import suppress
from math import inf

import anyio

from kits.account_kit import group, members
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.rendezvous.resting import AWAKE_S
from kukuri_sidecar.proto.knocks.box import CALM_PAUSE_S, EAGER_FOR_S, RESTING_PAUSE_S
from kukuri_sidecar.wire.group_log import GREETING_BYTES
from sim.town.internet import Router
from sim.town.quiet import FORGOTTEN_S, meet, rests
from sim.town.system import OURS
from sim.town.town import run

LIMIT_S = 60.0
NO_RELAY = {"relay": {"mode": "disabled"}}
# What Ada and Ben have of the relay.
OUTAGES = {
    "dead for both": ("blocked", "blocked"),
    "blocked for Ben": ("works", "blocked"),
    "Ben has none": ("works", "none"),
    "blocked for Ada": ("blocked", "works"),
    "Ada has none": ("none", "works"),
}
# Without a relay, a symmetric router lets nobody in, and reaches only a router that lets everybody in.
ROUTERS = {
    "port-restricted": ("cone", "cone"),
    "Ben's symmetric": ("open", "symmetric"),
    "Ada's symmetric": ("symmetric", "open"),
}


class Story:
    """Each case returns the seconds from Ben's first step until the two are neighbours."""

    def __init__(self, town, outage, routers="port-restricted", programs=(OURS, OURS)):
        self.town = town
        self.ada, self.ben = (town.laptop(program=one) for one in programs)
        self._relays = dict(zip((self.ada, self.ben), OUTAGES[outage], strict=True))
        self._routers = dict(zip((self.ada, self.ben), ROUTERS[routers], strict=True))

    async def arrive(self, laptop, like=None):
        """Start a laptop in a new network, which has the story's router and outage."""
        if laptop.sidecar:
            await laptop.quit()
        relay = self._relays[like or laptop]
        laptop.router = Router(self.town.internet, self._routers[like or laptop])
        if relay == "blocked":
            self.town.relay.blocked_for.add(laptop)
        elif relay == "none":
            laptop.config |= NO_RELAY
        await laptop.start()

    async def settle(self):
        """Wait until Ada polls calmly, and for a random part of her pause."""
        await sleep(EAGER_FOR_S + 20 + self.town.rng.uniform(0, CALM_PAUSE_S))

    async def found(self, *guests):
        await gather(*(one.start() for one in (self.ada, *guests)))
        await sleep(2)
        self.topic = await group(self.ada, "club", *guests)
        await sleep(5)

    async def met(self, other=None):
        took_s = await meet(self.town, self.topic, self.ada, other or self.ben, 15 * LIMIT_S)
        return took_s if took_s < 15 * LIMIT_S else inf

    async def miss_a_removal(self, *others):
        await self.found(self.ben, eve := self.town.laptop(), *others)
        await self.ben.quit()
        await self.ada.call("group.remove", topic_id=self.topic, endpoint_id=eve.id)
        await sleep(2)
        await gather(*(one.quit() for one in (eve, *others)))

    async def comes_back(self):
        await self.arrive(self.ada)
        await self.settle()
        await self.arrive(self.ben)
        return await self.met()

    async def joins(self, **params):
        await self.arrive(self.ben)
        await sleep(self.town.rng.uniform(0, 30))
        await self.ben.call("topic.join", **params)
        return await self.met()

    async def invitation(self, **params):
        return (await self.ada.call("topic.invite", topic_id=self.topic, **params))["invitation"]

    # --- the cases ---------------------------------------------------------------------------------------

    async def missed_removal(self):
        await self.miss_a_removal()
        return await self.comes_back()

    async def old_invitation(self):
        await self.found()
        await self.arrive(self.ada)
        await sleep(20)
        invitation = await self.invitation()
        await sleep(600 + self.town.rng.uniform(0, CALM_PAUSE_S))
        return await self.joins(invitation=invitation)

    async def moved_inviter(self, later_invitations=0):
        await self.found()
        invitation, *_ = [await self.invitation() for _ in range(1 + later_invitations)]
        await self.arrive(self.ada)
        await self.settle()
        return await self.joins(invitation=invitation)

    async def third_invitation(self):
        return await self.moved_inviter(later_invitations=2)

    async def recovery_key(self):
        await self.found(lost := self.town.laptop())
        recovery = (await lost.call("group.export", topic_id=self.topic))["recovery"]
        await lost.kill()
        await self.arrive(self.ada)
        await self.settle()
        return await self.joins(invitation=recovery)

    async def applicant(self):
        """Ada approves as soon as she sees the request."""

        async def approve():
            while not await members(self.ada, self.topic, "join_requests"):  # noqa: ASYNC110 - as a host would
                await sleep(0.5)
            await self.ada.call("group.approve", topic_id=self.topic, endpoint_id=self.ben.id)

        await self.found()
        invitation = await self.invitation(approval=True)
        await self.arrive(self.ada)
        await self.settle()
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(approve)
            took_s = await self.joins(invitation=invitation, greeting="x" * GREETING_BYTES)
            tasks.cancel_scope.cancel()
        return took_s

    async def moved_keeper(self, config=None):
        """Ada is the keeper, with the setting of `serve`."""
        await gather(self.ada.start(), self.ben.start())
        self.ada.config["relay"] |= {"direct_with": "anybody"} if config is None else config
        await sleep(2)
        self.topic = await group(self.ben, "club")
        invitation = (await self.ben.call("topic.invite", topic_id=self.topic, role="keeper"))["invitation"]
        await self.ada.call("topic.join", invitation=invitation, remember=True)
        await sleep(5)
        await self.ben.quit()
        return await self.comes_back()

    async def keeper_in_an_app(self):
        return await self.moved_keeper({})

    async def connect_by_both(self):
        async def connect(one, other):
            with suppress(SidecarError):
                await one.call("peer.connect", peer=other.id)

        await gather(self.arrive(self.ada), self.arrive(self.ben))
        await sleep(20)
        await connect(self.ada, self.ben)
        await self.settle()
        began = self.town.now
        await connect(self.ben, self.ada)
        while self.town.now < began + 15 * LIMIT_S:
            if any(one["state"] == "connected" for one in (await self.ben.call("peer.list"))["peers"]):
                return self.town.now - began
            await sleep(0.5)
        return inf

    async def unknown_member(self):
        """Ada has missed a removal, and then Ben's admission."""
        cem, eve = self.town.laptop(), self.town.laptop()
        await self.found(cem, eve)
        await self.ada.call("group.set_role", topic_id=self.topic, endpoint_id=cem.id, role="admin")
        await sleep(2)
        await self.ada.quit()
        await cem.call("group.remove", topic_id=self.topic, endpoint_id=eve.id)
        await self.ben.start()
        await sleep(2)
        await self.ben.call("topic.join", **await cem.invite(self.topic))
        await sleep(5)
        await gather(*(one.quit() for one in (self.ben, cem, eve)))
        return await self.comes_back()

    async def large_group(self):
        """Of 16 members, only Ada is online."""
        await self.miss_a_removal(*(self.town.laptop() for _ in range(14)))
        return await self.comes_back()

    async def five_guests(self):
        """The time is that of the last."""
        await self.found()
        invitations = [await self.invitation() for _ in range(7)]
        await self.arrive(self.ada)
        await self.settle()
        guests = [self.ben, *(self.town.laptop() for _ in range(4))]
        await gather(*(self.arrive(one, like=self.ben) for one in guests))
        await sleep(20)
        for guest, invitation in zip(guests, invitations, strict=False):
            await guest.call("topic.join", invitation=invitation)
        began = self.town.now
        while self.town.now < began + 15 * LIMIT_S:
            if {await members(one, self.topic, "standing") for one in guests} == {"active"}:
                return self.town.now - began
            await sleep(0.5)
        return inf

    async def resting_member(self):
        await self.miss_a_removal()
        await self.rest()
        await self.arrive(self.ben)
        return await self.met()

    async def rest(self, *others):
        await gather(*(one.quit() for one in (self.ada, *others)))
        await sleep(FORGOTTEN_S)
        self.town.skip_days(2)
        await self.arrive(self.ada)
        await sleep(AWAKE_S + 30 + self.town.rng.uniform(0, RESTING_PAUSE_S))
        assert await rests(self.ada) == (self._relays[self.ada] == "works")


CASES = {
    "missed a removal": Story.missed_removal,
    "ten-minute-old invitation": Story.old_invitation,
    "inviter has moved": Story.moved_inviter,
    "third latest invitation": Story.third_invitation,
    "recovery key": Story.recovery_key,
    "applicant": Story.applicant,
    "keeper with a new address": Story.moved_keeper,
    "keeper inside an app": Story.keeper_in_an_app,
    "peer.connect by both": Story.connect_by_both,
    "member unknown to Ada": Story.unknown_member,
    "one of 16 members online": Story.large_group,
    "five guests at once": Story.five_guests,
    "resting member": Story.resting_member,
}


COSTLY = ("one of 16 members online", "five guests at once", "resting member")
LONGER_LIMITS_S = {"resting member": RESTING_PAUSE_S + 30, "five guests at once": 150.0}


def rows(outages=OUTAGES):
    """Return the pairs of a case and an outage in which the two can meet."""
    # Ada has then missed a removal, and knows nobody who is online.
    stranded = {("member unknown to Ada", one) for one in ("blocked for Ada", "Ada has none")}
    return [(case, outage) for case in CASES for outage in outages if (case, outage) not in stranded]


def limit_s(case):
    return LONGER_LIMITS_S.get(case, LIMIT_S)


def routers_of(seed):
    """Every other seed has a symmetric router."""
    return [*ROUTERS][seed % 2 * (1 + seed // 2 % 2)]


def tell(case, outage, routers, seed):
    """Return the seconds until the two meet, or ``inf``."""
    return run(lambda town: CASES[case](Story(town, outage, routers)), seed)
