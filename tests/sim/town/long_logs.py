"""Groups whose log is long, and devices that fetch it over a slow line: connected members end with one log.

Run by itself, as `make long-log`, it measures how long a newcomer to a full group waits.
"""

import argparse
import sys
from asyncio import sleep
from math import inf

from sim.town.internet import UNLIMITED, Line
from sim.town.system import OURS
from sim.town.town import run

CONFIG = {"enable_dht": False, "relay": {"mode": "disabled"}}  # The other stories are about finding a way.
PATIENCE_S = 600.0
LOOK_S = 0.5


def slow(kbit, round_trip_s=0.1):
    return Line(up_kbit=kbit, down_kbit=kbit, round_trip_s=round_trip_s)


class Club:
    """A group of a few laptops, and of many devices that are never online."""

    def __init__(self, town):
        self.town, self.topic_id, self.owner = town, "", None

    async def found(self, program=OURS):
        self.owner = await self.laptop(program)
        self.topic_id = (await self.owner.call("group.create", name="club"))["topic_id"]
        await sleep(2)
        return self

    async def laptop(self, program=OURS, line=UNLIMITED):
        return await self.town.laptop(CONFIG, router="none", program=program, line=line).start()

    async def invite(self, laptop, role="member"):
        made = await self.owner.call("topic.invite", topic_id=self.topic_id, role=role)
        await laptop.call("topic.join", invitation=made["invitation"], remember=True)
        return laptop

    async def bring(self, program=OURS, role="member"):
        laptop = await self.invite(await self.laptop(program), role)
        assert await self.level(self.owner, laptop) < inf
        return laptop

    def membership(self, laptop):
        return laptop.sidecar.node.groups.open[bytes.fromhex(self.topic_id)]

    def log(self, laptop):
        return self.membership(laptop).group.log.by_id.keys()

    def log_bytes(self):
        encode = self.owner.program.module("wire.group_log").encode_record
        return sum(len(encode(one.record)) for one in self.membership(self.owner).group.log.entries)

    async def grow(self, devices, removals):
        """The owner admits devices until the group has so many, and then replaces some, one at a time."""
        group = self.membership(self.owner).group
        absent = [await self._admit() for _ in range(devices - len(group.roster.active))]
        for _ in range(removals):
            await self.owner.call("group.remove", topic_id=self.topic_id, endpoint_id=absent.pop(0))
            absent.append(await self._admit())

    async def level(self, *laptops):
        """Return the seconds until all have the same log and a neighbour, or ``inf``."""

        def is_level():
            return all(
                self.log(one) == self.log(laptops[0]) and one.neighbors(self.topic_id) for one in laptops
            )

        return await self.until(is_level)

    async def until(self, is_true):
        began = self.town.now
        while not is_true():
            if self.town.now > began + PATIENCE_S:
                return inf
            await sleep(LOOK_S)
        return self.town.now - began

    async def _admit(self):
        """Starting a whole node for each device would take minutes."""
        module, rng, membership = self.owner.program.module, self.town.rng, self.membership(self.owner)
        group, key = membership.group, module("wire.keys").SecretKey(rng.randbytes(32))
        with self.owner._running():
            ticket = group.invite("member", 1, group.wall_ms() + 86_400_000)[1]
            keys = module("wire.group_keys").GroupKeys(
                group.keys.secret, is_keeper=False, ticket=ticket, person=rng.randbytes(32)
            )
            request = type(group)(keys, key, rng, group.wall_ms).requests()[-1]
            group.admit(group.judge(request)[0], request)
            await membership.commit()
        return key.endpoint_id.hex()


async def story(town):
    """Return what happened, and the promise that was broken or None."""
    rng, club = town.rng, await Club(town).found()
    devices, removals, kbit = rng.choice((60, 100)), rng.choice((20, 40)), rng.choice((64, 64, 128, 256))
    role, is_new, is_cut = rng.choice(("member", "member", "keeper")), rng.random() < 0.5, rng.random() < 0.3
    others = [club.owner, *[await club.bring() for _ in range(rng.choice((0, 0, 1)))]]
    late = await (club.laptop() if is_new else club.bring(role=role))
    await late.quit()
    await club.grow(devices, removals)
    late.router.set_line(slow(kbit, rng.choice((0.03, 0.3, 1.2))))
    told = (
        f"a {'new' if is_new else 'returning'} {role} on {late.router.line} fetches {club.log_bytes():,} "
        f"bytes from {len(others)} members{', and its line fails for a while' * is_cut}"
    )
    await late.start()
    await (club.invite(late, role) if is_new else late.call("topic.join", topic_id=club.topic_id))
    if is_cut:
        await sleep(rng.uniform(2, 20))
        late.router.is_up = False
        await sleep(rng.choice((5, 45)))
        late.router.is_up = True
    if (took_s := await club.level(*others, late)) == inf:
        return told, f"the logs have {[len(club.log(one)) for one in (*others, late)]} records"
    return f"{told}: level after {took_s:.0f} s", None


def tell(seed):
    return run(story, seed)


async def newcomer(town, devices, removals, kb_per_s):
    """Return the size of the log, and the seconds until the last of so many devices is `active`."""
    club = await Club(town).found()
    await club.grow(devices - 1, removals)
    guest = await club.invite(await club.laptop(line=slow(8 * kb_per_s)))
    took_s = await club.until(lambda: club.membership(guest).group.standing == "active")
    return club.log_bytes(), took_s


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--devices", type=int, default=250)
    parser.add_argument("--removals", type=int, default=0, help="so many were replaced before")
    parser.add_argument("--kb-per-s", type=float, default=100)
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    size, took_s = run(newcomer, options.seed, options.devices, options.removals, options.kb_per_s)
    print(f"{options.devices} devices, a log of {size / 1e3:,.0f} kB, {options.kb_per_s:g} kB/s")
    print(f"the newcomer is active after {took_s:.1f} s")
    return took_s == inf


if __name__ == "__main__":
    sys.exit(main())
