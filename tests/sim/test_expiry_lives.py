"""Random lives of a group whose admins set periods, with absences, kills and a clock that is a year ahead."""

from asyncio import sleep

import pytest

from kits.expiry_kit import CHECK_S, HOUR_S, YEAR_S, files_with, group, later, off, on, say, stored
from sim.safe_files import keeper_of
from sim.town.town import run

PERIODS = (24, 48, 96, None)
SLACK_S = 60


class Life:
    """Who is on during a turn is a partition. One device has the wrong clock, in some of the turns."""

    def __init__(self, town, admins, others):
        self.town, self.rng, self.admins, self.devices = town, town.rng, admins, (*admins, *others)
        self.readers, self.wrong = self.devices[:-1], town.rng.choice(self.devices)
        self.written, self.rulings = (
            {},
            [],
        )  # The true time of each envelope; that and the hours of each ruling.
        self.held = {one: set() for one in self.devices}

    async def turn(self):
        rng = self.rng
        self.wrong.laptop.ahead_s = rng.choice((0, 0, YEAR_S, -YEAR_S))
        present = rng.sample(self.devices, rng.randint(1, len(self.devices)))
        await on(*present)
        for one in present:
            if one in self.admins and rng.random() < 0.4:
                await one.call("group.set_expiry", hours=(hours := rng.choice(PERIODS)), discard=True)
                self.rulings.append((self.town.unix_s, hours))
            if one in self.readers and not one.laptop.ahead_s:  # A wrong date moves a message's time.
                before = set(stored(one))
                await say(one, f"{self.town.unix_s}")
                self.written |= dict.fromkeys(
                    set(stored(one)) - before - self.written.keys(), self.town.unix_s
                )
        await sleep(5)
        for one in present:
            self.judge(one)
            if rng.random() < 0.3:
                await one.laptop.kill()
        await off(*present)
        await sleep(HOUR_S * rng.choice((1, 10, 20, 30)))

    def judge(self, device):
        """A message goes only once some ruling's period has passed since both were written."""
        now, held = self.town.unix_s + SLACK_S, set(stored(device))
        for gone in self.held[device] - held:
            ends = (max(at, self.written[gone]) + HOUR_S * hours for at, hours in self.rulings if hours)
            assert now >= min(ends, default=now + 1)
        self.held[device] = held

    async def end(self):
        self.wrong.laptop.ahead_s = 0
        await on(*self.devices)
        await self.admins[0].call("group.set_expiry", hours=24, discard=True)
        await sleep(CHECK_S)
        assert {(await one.call("group.members"))["expiry_hours"] for one in self.readers} == {24}
        await later(25, *self.devices)
        await sleep(CHECK_S)
        assert self.written
        for one in self.devices:
            assert (stored(one), files_with(one, *self.written)) == ([], [])


@pytest.mark.long
@pytest.mark.parametrize("number", range(4))
def test_no_message_goes_before_its_time_and_afterwards_none_is_left(seed, number):
    async def live(town):
        ada, ben, cem = await group(town, 2, hours=None)
        await ada.call("group.set_role", endpoint_id=ben.laptop.id, role="admin")
        life = Life(town, (ada, ben), (cem, await keeper_of(town, ada)))
        await off(*life.devices)
        for _ in range(12):
            await life.turn()
        await life.end()

    run(live, seed + number)
