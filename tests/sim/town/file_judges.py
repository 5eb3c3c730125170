"""The two judges of ``file_lives``: a named file stays, and the others give their space back.

They look at the disks, so they also see spare copies, a keeper's files and computers that are off.
"""

import json
from base64 import b64decode
from dataclasses import dataclass, field

from kukuri_sidecar.rooms.room_files.constants import SEALED_FOLDER
from sim.town.expectations import Broken, attempt, until_none
from sim.town.power import STORES

SEAL_BYTES = 100  # A keeper's copy is larger by less than this, and the lives' files differ by more.


@dataclass(eq=False)
class File:
    data: bytes
    number: int
    hash: str = "not added"
    tickets: dict = field(default_factory=dict)  # by the room in which it was added

    def __repr__(self):
        return f"file {self.number}"


@dataclass(eq=False)
class Reference:
    """A message, or with ``key`` a value, that names a file."""

    number: int
    room: str
    file: File
    ticket: str
    author: object
    key: str | None

    def __repr__(self):
        return f"{self.file} by {self.key or 'message'} {self.number}"


def pinned_in(device, file, lists=("topics", "cached_in", "spare_in")):
    """Return the rooms for which a device has the whole file on its disk, in the trash or not."""
    sealed = (one for one in device._profile.glob(f"{SEALED_FOLDER}/*/*") if not one.suffix)
    rooms = [one.parent.name for one in sealed if 0 <= one.stat().st_size - len(file.data) < SEAL_BYTES]
    record, data = (device._profile / "blobs" / f"{file.hash}.{kind}" for kind in ("json", "data"))
    if record.exists() and data.exists():
        stored = json.loads(record.read_bytes())
        rooms += [room for name in lists for room in stored.get(name, ())]
    return list(dict.fromkeys(rooms))


class Keeping:
    """A device keeps a file for as long as a reference lasts that it knew of while it had the file.

    That asks more than one last holder, as a second copy would hide the fault of the first. It asks nothing
    for a reference that a device hears of too late, such as one that was written after the deletion.
    """

    def __init__(self, counts):
        self._counts = counts
        self._expected = {}  # By device and reference: whether it is served in the room of that reference.

    def expect(self, device, reference, *, is_served=True):
        self._expected[device, reference] = is_served

    def ended(self, reference):
        self._expected = {pair: value for pair, value in self._expected.items() if pair[1] is not reference}

    def excuse_unflushed(self, device):
        """Call it between a power cut and the next start. ``lives`` judges what must be flushed."""
        for pair in [one for one in self._expected if one[0] is device]:
            rooms = pinned_in(device, pair[1].file)
            if not rooms or (self._expected[pair] and pair[1].room not in rooms):
                del self._expected[pair]

    def judge(self):
        for device, reference in self._expected:
            if not pinned_in(device, reference.file):
                raise Broken(f"{device.name} has lost {reference}")
        self._counts["looks at named copies"] += len(self._expected)

    async def judge_serving(self, reader):
        """No such file is in the trash, and a member who lacks it gets it."""
        served = [pair for pair, is_served in self._expected.items() if is_served]

        async def complaints():
            for device, reference in served:
                if reference.room in pinned_in(device, reference.file, ("topics", "cached_in")):
                    listed = (await device.call("blob.list", topic_id=reference.room))["blobs"]
                    if device.name != "Keeper" and reference.file.hash not in [one["hash"] for one in listed]:
                        yield f"{device.name} does not list {reference}"
            for reference in {(one.room, one.file): one for _, one in served}.values():
                got = await attempt(reader, "blob.get", topic_id=reference.room, ticket=reference.ticket)
                await reader.call("blob.remove", hash=reference.file.hash)
                self._counts["downloads by the reader"] += 1
                if not got or b64decode(got["data_b64"]) != reference.file.data:
                    yield f"nobody serves {reference}"

        await until_none(complaints, (0, 15))


class Shrinking:
    """Once nothing names a file and the trash is empty, a device has only what its `free_files` keeps."""

    def __init__(self, devices, counts):
        self._counts = counts
        self._sizes = {one: _size(one) for one in devices}
        self._in_values, self._recent = set(), set()
        self._never_named, self._forgotten = ({one: set() for one in devices} for _ in range(2))

    def named(self, reference):
        self._recent.add(reference.file)
        if reference.key:
            self._in_values.add(reference.file)

    def is_unnamed(self, device, file, is_so=True):
        """A file stays that the host adds and then fails to name."""
        unnamed = self._never_named[device]
        if is_so:
            self._was_unnamed = file in unnamed
            unnamed.add(file)
        elif not self._was_unnamed:
            unnamed.discard(file)

    def settle(self):
        self._recent.clear()

    def crashed(self, device):
        """It never learns of a reference that it had not saved, if that has ended before its next start."""
        self._forgotten[device] |= self._recent

    async def judge_without_need(self, device, files):
        """Call it with the trash emptied. It removes what the manual leaves to the host."""
        for file in files:
            if pinned_in(device, file, ("cached_in", "spare_in")):
                raise Broken(f"{device.name} still has {file}, which its host has not asked for")
            if device.policy is False or not any(device._profile.glob(f"blobs/{file.hash}*")):
                continue
            if file in self._never_named[device] | self._forgotten[device]:
                self._counts["files left to the host"] += 1
                await device.call("blob.remove", hash=file.hash)
            elif file not in self._in_values:
                raise Broken(f"{device.name} still has {file}, whose messages were all retracted")

    def judge_sizes(self):
        """Call it after the members have needed all their space."""
        for device, before in self._sizes.items():
            if device.policy or device.name == "Keeper":
                self._counts["stores that were measured"] += 1
                if _size(device) != before:
                    left = {one.name: one.stat().st_size for one in _files(device)}
                    raise Broken(f"{device.name}'s store had {before} bytes, and now has {left}")


def _files(device):
    return [one for store in STORES for one in (device._profile / store).rglob("*") if one.is_file()]


def _size(device):
    """An empty list of partial files, and the store's version, are there from its first use."""
    return sum(size for one in _files(device) if (size := one.stat().st_size) > len("{}"))
