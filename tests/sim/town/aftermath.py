"""What would be left if one device were destroyed, and every other one lost its power at that instant.

The others' profiles are copied at the instant. After the life, they are started in a town of their own.
"""

from asyncio import gather, sleep
from base64 import b64decode
from dataclasses import dataclass
from pathlib import Path
from tempfile import mkdtemp

from sim.town.expectations import Room, attempt, read, some
from sim.town.town import run

PAUSES_S = (0, 1, 2, 4, 8, 15, 30)  # The survivors may have to meet, as a keeper cannot read what it holds.


@dataclass
class Survivor:
    laptop: object
    profile: Path
    options: dict


@dataclass
class Aftermath:
    claim: str
    unix_s: float
    room: Room
    written: set
    retracted: set
    files: set
    survivors: list

    @classmethod
    def of(cls, device, room, claim, files, power, folder, gone=()):
        """This does not yield, so no process can commit anything meanwhile."""
        survivors = [
            Survivor(one, Path(mkdtemp(dir=folder)) / "profile", dict(one.options))
            for one in (*room.devices, *room.guests, room.keeper)
            if one and one is not device and one not in gone
        ]
        for one in survivors:
            power.copy(one.laptop._profile, one.profile)
        writes, claim = room.writes[device], f"at {device.town.now:.2f} s {device.name} {claim}"
        written, retracted = writes - room.retracted, writes & room.retracted
        return cls(claim, device.town.unix_s, room, written, retracted, files - room.retracted, survivors)

    def loss(self, seed):
        """Return what the survivors lack, or None."""
        return run(self._revive, seed)

    async def _revive(self, town):
        town.skip_days((self.unix_s - town.unix_s) / 86_400)
        members = await gather(*(self._start(town, one) for one in self.survivors))
        members = [
            new
            for new, one in zip(members, self.survivors, strict=True)
            if one.laptop is not self.room.keeper
        ]
        for pause_s in PAUSES_S:
            await sleep(pause_s)
            shown = set().union(*[await read(one, self.room) for one in members])
            # A member that cannot read the room at all must not pass for one that has erased a message.
            can_read = all([await attempt(one, "topic.count", topic_id=self.room.id) for one in members])
            lost, back = self.written - shown, self.retracted & shown
            lost |= {
                f"the file of {one}" for one in sorted(self.files) if not await self._opens(members, one)
            }
            if can_read and not lost and not back:
                return None
        faults = [f"lose {some(lost)}"] * bool(lost) + [f"still show {some(back)}"] * bool(back)
        return f"{self.claim}, but without it the others {' and '.join(faults) or 'fail'} in {self.room.name}"

    async def _opens(self, members, text):
        for one in members:
            params = {"topic_id": self.room.id, "ticket": self.room.tickets[text], "timeout_ms": 1_000}
            if file := await attempt(one, "blob.get", **params):
                return b64decode(file["data_b64"]).decode() == text
        return False

    @staticmethod
    async def _start(town, survivor):
        laptop = town.laptop(survivor.laptop.config, router="none", program=survivor.laptop.program)
        laptop._profile, laptop._seed, laptop.options = survivor.profile, None, survivor.options
        return await laptop.start()
