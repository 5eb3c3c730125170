"""What a room's devices held at one moment. Copies of their profiles are asked, in a town of their own.

Each copy is read while it is alone. Only then do they meet, as a keeper cannot read what it holds, nor a
member the private messages of others.
"""

import shutil
from asyncio import sleep
from base64 import b64decode
from dataclasses import dataclass, field
from pathlib import Path

from sim.town.expectations import attempt
from sim.town.host import NO_SERVERS
from sim.town.keeper import serve
from sim.town.town import run

PAUSES_S = (1, 2, 4, 8, 15, 30)


@dataclass(eq=False)
class Room:
    name: str
    id: str
    key_hex: str | None = None  # A group has none.
    owner: str | None = None
    removed: set = field(default_factory=set)  # the ids of devices and keepers
    exports: dict = field(default_factory=dict)  # recovery keys by person


@dataclass(eq=False)
class Item:
    """Something that a call has accepted: a message, private message, value, file or key."""

    kind: str
    room: Room
    name: str  # a message's id, a value's content, a file's ticket, or a key's person
    text: str
    author: object
    moment: int
    person: str | None = None  # If set, it is this person's, and needed only while the person stays.
    part_of: "Item | None" = None  # the message or value that names a file, or that an edit changes

    def __str__(self):
        return f"the {self.kind} '{self.text}'"


@dataclass(frozen=True)
class Copy:
    device: object
    id: str
    profile: Path
    secret: str | None  # of the account that it is or was in


@dataclass(frozen=True)
class Moment:
    unix_s: float
    copies: tuple
    removed: dict  # as in ``Room``, by room


async def start(laptop, invitation=None):
    """With an invitation, it runs `serve keeper`."""
    await (serve(laptop, invitation, files_bytes=1 << 20) if invitation else laptop.start())


def missing(moment, room, items, only=None):
    """Return the items that are needed and on no device, or those that the device ``only`` does not show."""
    return run(lambda town: _Census(town, room, items).take(moment, only), 0) if items else []


class _Census:
    def __init__(self, town, room, items):
        self.town, self.room, self.lacking = town, room, list(items)
        self.nodes, self.persons = {}, {}

    async def take(self, moment, only):
        self.town.skip_days((moment.unix_s - self.town.unix_s) / 86_400)
        for copy in moment.copies:
            is_asked = copy.device is only if only else copy.id not in moment.removed.get(self.room, ())
            if is_asked and self.lacking:
                self.nodes[node := await self._start(copy)] = copy
                if not copy.device.is_keeper:
                    await self._read(node)
        if only or not self._needed():
            return self.lacking if only else []
        await self._meet()
        for pause_s in PAUSES_S:
            await sleep(pause_s)
            for node, copy in self.nodes.items():
                if not (copy and copy.device.is_keeper):
                    await self._read(node)
            if not self._needed():
                break
        return self._needed()

    def _needed(self):
        staying = {person for node, person in self.persons.items() if person and self.nodes[node]}
        return [
            one
            for one in self.lacking
            if one.person is None
            or one.person in staying
            or (one.kind == "key" and one.person == self.room.owner and staying)
        ]

    async def _start(self, copy=None):
        node = self.town.laptop(NO_SERVERS, router="none")
        node.router.is_up = copy is None
        if copy:
            shutil.copytree(copy.profile, node._profile, dirs_exist_ok=True)
            node._seed = None
        await start(node, copy and copy.device.invitation)
        return node

    async def _meet(self):
        """Also use all that the users have kept: secrets, recovery keys and the key of a private room."""
        copies, room = dict(self.nodes), self.room
        addresses = {one: f"{copies[one].id}@{one.sidecar.node.local.addresses()[0]}" for one in copies}
        for node in copies:
            node.router.is_up = True
            await node.call("node.set_offline", offline=False)
        for node, copy in copies.items():
            others = [address for one, address in addresses.items() if one is not node]
            for address in others:
                await attempt(node, "peer.connect", peer=address, timeout_ms=500)
            if await self._has_room(node) and not copy.device.is_keeper:
                await attempt(node, "topic.join", topic_id=room.id, bootstrap=others)
            if copy.secret and not await attempt(node, "account.unlock", recovery=copy.secret):
                await attempt(node, "account.join", secret=copy.secret, bootstrap=others, same_device=True)
        needed = {one.person for one in self._needed()}
        joins = [{"invitation": key} for person, key in room.exports.items() if person in needed]
        if room.key_hex:
            joins.append({"key_hex": room.key_hex, "history": {}, "state": {}})
        for params in joins:
            self.nodes[node := await self._start()] = None
            await node.call("topic.join", **params, bootstrap=list(addresses.values()))

    async def _has_room(self, node):
        return (await node.call("topic.list", topic_ids=[self.room.id]))["topics"]

    async def _read(self, node):
        topic, shown, person = {"topic_id": self.room.id}, set(self.room.exports), None
        account = await node.call("account.get")
        shown |= {one["person"] for one in account["rooms"] if one["recoverable"]}
        members = await attempt(node, "group.members", **topic)
        is_member = await self._has_room(node) and not (members and members["standing"] == "removed")
        if members and is_member:
            person = members["person"]
            shown |= {person} if members["has_person_key"] else set()
        self.persons[node] = person
        if is_member:
            shown |= await _entries(node, topic)
        for item in list(self.lacking):
            if item.kind != "file":
                is_held = item.name in shown and (item.kind != "private message" or item.person == person)
            else:
                is_held = is_member and await _opens(node, topic, item)
            if is_held:
                self.lacking.remove(item)


async def _entries(node, topic):
    state = await attempt(node, "state.list", **topic, partial=True)
    found = {one["value_b64"] for one in state["entries"]} if state else set()
    for query in ({}, {"with_person": True}):
        while page := await attempt(node, "topic.history", **topic, **query):
            found |= {one["message_id"] for one in page["messages"]}
            if not page["before"]:
                break
            query["before"] = page["before"]
    return found


async def _opens(node, topic, item):
    file = await attempt(node, "blob.get", **topic, ticket=item.name, timeout_ms=500)
    return bool(file) and b64decode(file["data_b64"]).decode() == item.text
