"""A room in which each kind of pin has a holder, seen only through JSON-RPC and the disks.

The holders are devices of one person, Ada, and hear of everything through the room's owner alone. So none of
them asks another for a spare copy, which would give one file two pins, and none catches up with another.
"""

import os
from asyncio import sleep
from base64 import b64encode
from itertools import combinations
from typing import NamedTuple

from e2e.hosts import until
from kukuri_sidecar.errors import UnknownBlob
from sim.family import send
from sim.safe_files import add, spare_bytes
from sim.timeline import Device
from sim.town.host import NO_SERVERS
from sim.town.keeper import serve

POLICIES = {"unset": None, "false": False, "true": True, "expired": "expired"}
# A fixed port lets the devices find each other after a restart, and the owner has all as neighbours.
CONFIG = NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}, "gossip": {"active_view": 12}}
UNIT_BYTES = 16  # The files' sizes are this times a power of two, so a sum tells which files are in it.
SETTLE_S = 6


class Pin(NamedTuple):
    """What one device holds for one cause. ``paths`` has the data of ``files`` with its size on that disk."""

    kind: str
    cause: str
    files: list
    paths: dict


def text(*files):
    return " ".join(one["ticket"] for one in files).encode()


def address(device):
    return f"{device.laptop.id}@{device.laptop.ip}:4433"


async def write(device, key, value):
    await device.call("state.set", key=key, value_b64=b64encode(value).decode())


async def pause(*devices):
    for one in devices:
        await one.call("topic.leave", forget=False)


async def block(device, other, *, blocked=True):
    for one, peer in ((device, other), (other, device)):
        # With `refused`, the call also takes a peer that the node has not met.
        await one.laptop.call("peer.set", endpoint_id=peer.laptop.id, blocked=blocked, refused=False)


async def start(town, **limits):
    return Device(await town.laptop(CONFIG | {"limits": {"spare_bytes": 0} | limits}, router="none").start())


async def nap(town, hours):
    """Let time pass without its traffic. The timers that are due by then fire."""
    awake = [one for one in town.laptops if one.is_awake]
    for one in awake:
        one.sleep()
    await sleep(3_600 * hours)
    for one in awake:
        one.wake(has_clock_stopped=False)


async def downloads(device, file):
    """Return whether anybody gives a device a file that it lacks, and leave it lacking."""
    try:
        await device.call("blob.get", ticket=file["ticket"])
    except UnknownBlob:
        return False
    await device.call("blob.remove", hash=file["hash"])
    return True


class Stage:
    """``room`` is "group", "private" or "public". ``seen`` gets each outcome by row, cause, kind and policy.

    There is a host, with added and fetched files, and a mirror for each policy in ``hosts`` and ``mirrors``.
    """

    def __init__(self, town, room):
        self.town, self.room = town, room
        self.seen, self.pins, self.files, self.causes, self.holders = {}, {}, {}, (), []
        self._messages, self._earlier = {}, set()

    @property
    def members(self):
        """The holders that can read the room."""
        return [one for one in self.holders if one is not self.keeper]

    @property
    def all_files(self):
        return [one for pair in self.files.values() for one in pair]

    # --- setting up ----------------------------------------------------------------------------------------

    async def gather(self, hosts, mirrors, spare):
        self.owner = owner = await start(self.town)
        if self.room == "group":
            owner.topic_id = (await owner.laptop.call("group.create", name="family"))["topic_id"]
            self.phone = await self.guest()
            self.ada = (await self.phone.call("group.members"))["person"]
        else:
            key = self.town.new_room() if self.room == "private" else {}
            owner.topic_id = await owner.laptop.join(
                topic="album", history={"hours": 20}, presence=None, **key
            )
        self.hosts = [await self._holder(None, policy) for policy in hosts]
        for policy in mirrors:
            await self._holder("mirrored", policy, mirror={})
        self.spare = await self._holder("spare", spare) if self.room != "public" else None
        self.keeper = await self._holder("kept", "unset", mirror={})
        await owner.call("topic.join", state={})  # It comes last, so that the invitations have no state.
        for one in self.holders if self.room == "group" else ():
            await block(one, self.phone)
        await self.resume(*self.holders)
        await sleep(1)
        return self

    async def guest(self):
        """Return another person in the group."""
        device = await start(self.town)
        for one in self.holders:
            await block(one, device)
        device.topic_id = await device.laptop.join(**await self.owner.laptop.invite(self.owner.topic_id))
        await sleep(1)
        return device

    async def _holder(self, kind, policy, **options):
        if kind == "kept" and self.room == "public":
            await self.owner.call("topic.join", state={})
            invitation = (await self.owner.call("topic.invite"))["invitation"]
            served = await serve(self.town.laptop(CONFIG, router="none"), invitation, files_bytes=1 << 30)
            device = Device(served.laptop)
        else:
            device = await start(self.town, spare_bytes=1 << 30 if kind == "spare" else 0)
            role = "keeper" if kind == "kept" else "device" if self.room == "group" else "member"
            invited = await (self.phone if role == "device" else self.owner).call("topic.invite", role=role)
            device.options = options | {"invitation": invited["invitation"], "free_files": POLICIES[policy]}
        for one in self.holders:
            await block(one, device)
        if kind != "kept" or self.room != "public":
            await device.laptop.join(**device.options, presence=None, state={})
        device.topic_id, device.kind, device.policy = self.owner.topic_id, kind, policy
        self.holders.append(device)
        await sleep(0.5)
        return device

    async def deal(self, causes):
        """Clear the stores, and give each holder new files for each cause. "named" and "newest" never end."""
        for one in self.holders if self.files else ():
            await one.call("blob.clear", trash=one is self.keeper)
        self._earlier = set(self.keeper.laptop._profile.glob("sealed-files/*/*"))
        self.causes, self.files = causes, {}
        for number, cause in enumerate(causes):
            sizes = (UNIT_BYTES << number, UNIT_BYTES << (number + len(causes)))
            self.files[cause] = [await add(self.owner, size) for size in sizes]
        # The owner must have its receipts before a host has the files, or it would get them from that host.
        await write(self.owner, "staging", text(*self.all_files))
        await until(self._has_spare_copies, "the spare copies")
        await sleep(0.5)
        await self.add_at_hosts()
        for host in self.hosts:
            for _, fetched in self.files.values():
                await host.call("blob.get", ticket=fetched["ticket"])
        await self.name()
        await self.owner.call("state.delete", key="staging")
        await sleep(2)
        await self.owner.call("blob.clear")
        self._find_pins()
        for holder in self.holders:
            assert set((await self._outcomes(holder)).values()) == {"served"}

    async def _has_spare_copies(self):
        return not self.spare or await spare_bytes(self.spare) == sum(one["size"] for one in self.all_files)

    def _find_pins(self):
        for holder in self.holders:
            profile = holder.laptop._profile
            paths = {one["hash"]: profile / "blobs" / f"{one['hash']}.data" for one in self.all_files}
            if holder is self.keeper and self.room != "public":  # It knows no hashes.
                sealed = sorted({*profile.glob("sealed-files/*/*")} - self._earlier, key=os.path.getsize)
                hashes = [one["hash"] for one in sorted(self.all_files, key=lambda one: one["size"])]
                paths = dict(zip(hashes, sealed, strict=True))
            kind = holder.kind
            self.pins[holder] = [
                Pin(name, cause, files, {paths[x["hash"]]: paths[x["hash"]].stat().st_size for x in files})
                for cause, pair in self.files.items()
                for name, files in (
                    {kind: pair} if kind else {"added": pair[:1], "fetched": pair[1:]}
                ).items()
            ]

    # --- what happens --------------------------------------------------------------------------------------

    async def add_at_hosts(self):
        for host in self.hosts:
            for added, _ in self.files.values():
                await host.call("blob.add", data_b64=b64encode(added["data"]).decode())

    async def name(self):
        """Give each pair of files its only reference."""
        for cause in sorted(self.causes, key=lambda one: one != "expired"):
            if cause == "replaced":
                await write(self.owner, "cover", text(*self.files[cause]))
            else:
                author = self.phone if cause in ("by us", "by admin") else self.owner
                self._messages[cause] = await send(author, text(*self.files[cause]))
            await sleep(0.2)
            if cause == "expired":
                await nap(self.town, 18)
                await sleep(SETTLE_S)

    async def unname(self):
        """Let each cause happen, and return when a holder that is online has just heard of it."""
        if "expired" in self.causes:
            await nap(self.town, 3)
            await sleep(SETTLE_S)
            await nap(self.town, 1)  # Nothing announces an expiry, so a device may look only once an hour.
        for cause in self.causes:
            if cause == "replaced":
                await write(self.owner, "cover", b"none")
            elif cause.startswith("by "):
                device = self.phone if cause == "by us" else self.owner
                await device.call("topic.retract", message_id=self._messages[cause])
        await sleep(1.5)

    async def resume(self, *devices, **options):
        for one in devices:
            await one.call("topic.join", bootstrap=[address(self.owner)], **options)

    # --- what is seen --------------------------------------------------------------------------------------

    async def look(self, row, *, after_s=SETTLE_S, only=None):
        """Note the outcome of each pin, or ``only`` of those of one kind or cause."""
        await sleep(after_s)
        for holder in self.holders:
            for (kind, cause), outcome in (await self._outcomes(holder)).items():
                if only in (None, kind, cause):
                    self.seen[row, cause, kind, holder.policy] = outcome

    async def look_after(self, doubt, *, is_announced=True, only=None):
        """Note the outcomes once a doubt has ended. What nothing announces may take an hour."""
        if not is_announced or "expired" in self.causes:
            await sleep(SETTLE_S)
            await nap(self.town, 1)
        await self.look(f"after: {doubt}", after_s=2 * SETTLE_S, only=only)

    async def _outcomes(self, holder):
        pins, usage = self.pins[holder], await holder.call("blob.usage")
        there = [pin for pin in pins if any(path.exists() for path in pin.paths)]
        assert all(path.exists() for pin in there for path in pin.paths), "two files with one fate differ"
        (trash,) = (
            some
            for count in range(len(there) + 1)
            for some in combinations(there, count)
            if sum(size for pin in some for size in pin.paths.values()) == usage["trash_bytes"]
        )
        found = {pin[:2]: "trash" if pin in trash else "served" if pin in there else "gone" for pin in pins}
        served = [one for pin in pins if found[pin[:2]] == "served" for one in pin.files]
        if holder is self.spare:
            assert usage["spare_bytes"] == sum(one["size"] for one in served)
        elif holder is not self.keeper or self.room == "public":
            listed = {one["hash"] for one in (await holder.call("blob.list"))["blobs"]}
            assert listed & {one["hash"] for one in self.all_files} == {one["hash"] for one in served}
        return found

    async def check_by_downloading(self):
        """Let the owner reach one holder of each kind at a time, which must give just what is served."""
        for holder in self.holders:
            await block(holder, self.owner)
        for holder in [one for one in self.holders if one.policy == "unset"]:
            await block(holder, self.owner, blocked=False)
            await self.resume(holder)
            await sleep(2)
            outcomes = await self._outcomes(holder)
            for pin in self.pins[holder]:
                assert await downloads(self.owner, pin.files[0]) == (outcomes[pin[:2]] == "served"), pin[:2]
            await block(holder, self.owner)
