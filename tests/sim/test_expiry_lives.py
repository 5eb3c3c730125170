"""Random lives of a group whose owners promote, resign and set periods.

They have absences, kills, restored backups, an account, and a clock that is a year off.
"""

from asyncio import sleep
from contextlib import suppress

import pytest

from kits.cases import slow
from kits.expiry_kit import CHECK_S, HOUR_S, YEAR_S, files_with, group, off, on, say, stored
from kukuri_sidecar.errors import LastCopy, NotPermitted, UnknownMember
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.wire.envelope import parse_envelope
from sim.family import start
from sim.safe_files import keeper_of
from sim.town.town import run

PERIODS = (24, 48, 96, None)
SLACK_S = 60


class Life:
    """Who is on during a turn is a partition. One device has the wrong clock, in some of the turns."""

    def __init__(self, town, admins, others):
        self.town, self.rng, self.admins, self.devices = town, town.rng, admins, (*admins, *others)
        self.readers, self.wrong = self.devices[:-1], town.rng.choice(self.devices)
        self.written = {}  # The date of each envelope, by its author's clock.
        self.rulings = []  # The true time and the hours of each.
        self.held = {one: set() for one in self.devices}
        self.backups = {}

    async def turn(self):
        rng = self.rng
        self.wrong.laptop.ahead_s = rng.choice((0, 0, YEAR_S, -YEAR_S))
        present = rng.sample(self.devices, rng.randint(1, len(self.devices)))
        await on(*present)
        for one in present:
            role = (await one.call("group.members"))["role"]
            if role == "owner" and rng.random() < 0.5:
                with suppress(NotPermitted, UnknownMember):  # It may lack the key, or the other's admission.
                    other = rng.choice(self.readers)
                    await one.call("group.set_role", endpoint_id=other.laptop.id, role="owner")
            if role in ("owner", "admin") and rng.random() < 0.4:
                await one.call("group.set_expiry", hours=(hours := rng.choice(PERIODS)), discard=True)
                self.rulings.append((self.town.unix_s, hours))
            if one in self.readers:
                with suppress(NotPermitted):  # Its clock is behind.
                    await say(one, f"{self.town.unix_s}")
                self.written |= {it: parse_envelope(it).ts_ms / 1000 for it in stored(one)}
        await sleep(5)
        if rng.random() < 0.5:
            await self.back_up(rng.choice(present))
        for one in present:
            self.judge(one)
            if rng.random() < 0.3:
                await one.laptop.kill()
        if (founder := self.admins[0]) in present and rng.random() < 0.6:
            await self.resign(founder)
        await off(*present)
        if self.backups and rng.random() < 0.4:
            self.restore(rng.choice(list(self.backups)))
        await sleep(HOUR_S * rng.choice((1, 10, 20, 30)))

    async def resign(self, founder):
        """Her device is then out, and no longer part of the life."""
        with suppress(LastCopy, NotPermitted):
            if founder.laptop.sidecar:
                await founder.call("group.remove", endpoint_id=founder.laptop.id)
                await sleep(5)
                self.devices, self.readers = self.devices[1:], self.readers[1:]

    async def back_up(self, device):
        self.backups[device] = self.town.new_folder() / "backup"
        await device.laptop.call("profile.backup", path=str(self.backups[device]), unencrypted=True)

    def restore(self, device):
        """A restored profile is judged from what it then holds."""
        device.laptop.wipe()
        restore(self.backups.pop(device), device.laptop._profile, None, lambda *_: None)
        self.held[device] = set()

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
        await sleep(CHECK_S)
        listed = [(await one.call("group.members"))["people"] for one in self.devices]
        owners = [sorted(one["person"] for one in people if one["role"] == "owner") for people in listed]
        assert owners[0]
        assert owners == owners[:1] * len(owners)
        await self.admins[1].call("group.set_expiry", hours=24, discard=True)
        await sleep(CHECK_S)
        assert {(await one.call("group.members"))["expiry_hours"] for one in self.readers} == {24}
        assert self.written
        for days in (25 / 24, 365):  # What a fast clock has dated lives a year longer.
            await off(*self.devices)
            self.town.skip_days(days)
            await on(*self.devices)
            await sleep(CHECK_S)
            due = {it for it, at in self.written.items() if at + 24 * HOUR_S < self.town.unix_s - CHECK_S}
            for one in self.devices:
                assert (due.intersection(stored(one)), files_with(one, *due)) == (set(), [])
        assert due == set(self.written)


@pytest.mark.long
@pytest.mark.parametrize("number", [*range(4), *slow(*range(4, 12))])
def test_no_message_goes_before_its_time_and_afterwards_none_is_left(seed, number):
    async def live(town):
        ada, ben, cem = await group(town, 2, hours=None)
        await ada.call("group.set_role", endpoint_id=ben.laptop.id, role="admin")
        await cem.laptop.call("account.create")
        phone = await start(town)
        await phone.laptop.call("account.join", secret=(await cem.laptop.call("account.link"))["link"])
        phone.topic_id = ada.topic_id
        await sleep(60)
        keeper = await keeper_of(town, ada)
        await keeper.call("topic.join", remember=True)
        life = Life(town, (ada, ben), (cem, phone, keeper))
        await off(*life.devices)
        for _ in range(12):
            await life.turn()
        await life.end()

    run(live, seed + number)
