"""What the people of a life expect of their computers. It is judged only by what the API shows them."""

import json
from asyncio import sleep
from base64 import b64decode
from collections import Counter, defaultdict
from dataclasses import dataclass, field

PAUSES_S = (1, 1, 2, 4, 4, 8, 10, 15, 15, 30, 30)  # between a user's looks at something that is not ready


class Broken(AssertionError):
    """The program has broken a promise."""


@dataclass(eq=False)
class Person:
    name: str
    devices: list = field(default_factory=list)
    secret: str = ""
    keeper: object = None


@dataclass(eq=False)
class Room:
    name: str
    id: str
    owner: Person
    ids: dict = field(default_factory=dict)  # the id of each person who is in it
    former_ids: dict = field(default_factory=dict)  # and of each who has left
    shared: set = field(default_factory=set)  # the messages and values that every device must show
    private: dict = field(default_factory=lambda: defaultdict(set))  # what some device of a person must show
    by_key: dict = field(default_factory=lambda: defaultdict(set))  # those of them that the secret opens
    has_removed: set = field(default_factory=set)  # the ids of those whose key opens no new private message
    seen: dict = field(default_factory=lambda: defaultdict(set))  # what each device must go on showing
    barred: dict = field(default_factory=lambda: defaultdict(set))  # what each device must never show
    tickets: dict = field(default_factory=dict)  # by the file's text
    parties: dict = field(default_factory=dict)  # the ids of a private file's two people, by its text
    own_files: set = field(default_factory=set)  # the hashes of the private files that one has sent oneself
    files: dict = field(default_factory=lambda: defaultdict(set))  # the texts of those that each device holds
    message_ids: dict = field(default_factory=dict)  # by the message's text
    retracted: set = field(default_factory=set)  # the messages that no device may go on showing
    writes: dict = field(
        default_factory=lambda: defaultdict(set)
    )  # what each device has just written or retracted
    new_files: dict = field(default_factory=dict)  # who has shared each file of this event, by its text
    keeper: object = None
    guests: list = field(default_factory=list)  # the devices that are members for one event

    @property
    def devices(self):
        return [one for person in self.ids for one in person.devices]

    def inherit(self, old, new):
        self.seen[new] |= self.seen[old]
        self.files[new] |= self.files[old]

    def retract(self, device, text):
        self.retracted.add(text)
        self.writes[device].add(text)
        for texts in (self.shared, *self.seen.values()):
            texts.discard(text)
        for other, texts in self.writes.items():
            if other is not device:
                texts.discard(text)

    def leave(self, person, device):
        """Give up no message or value, as a leave must have handed them over."""
        shared = set(self.shared)
        self.erase(person, device)
        self.shared = shared

    def erase(self, person, device):
        """Give up what only this device had, as its user knows that it is gone."""
        self.seen[device], self.files[device] = set(), set()
        self.private[person] &= self.by_key[person].union(*(self.seen[one] for one in person.devices))
        self.shared &= set().union(*(self.seen[one] for one in self.devices))


async def until_none(complaints, pauses_s=PAUSES_S):
    for pause_s in pauses_s:
        await sleep(pause_s)
        if not (found := [one async for one in complaints()]):
            return
    raise Broken("; ".join(found))


async def attempt(device, method, **params):
    """Return the result, or None if the call is refused."""
    try:
        return await device.call(method, **params)
    except device.program.module("errors").SidecarError:
        return None


async def read(device, room, **options):
    """Return the texts of all messages, private messages and values that a device shows."""
    state = await attempt(device, "state.list", topic_id=room.id, **options)
    found = [one["value_b64"] for one in state["entries"]] if state else []
    for query in ({}, {"with_person": True}):
        while page := await attempt(device, "topic.history", topic_id=room.id, **query):
            found += [one["payload_b64"] for one in page["messages"]]
            if not page["before"]:
                break
            query["before"] = page["before"]
    return {json.loads(b64decode(one))["text"] for one in found}


async def is_listed(room, person_id):
    """Return whether any of the owner's lists shows a person."""
    return person_id in json.dumps(await room.owner.devices[0].call("group.members", topic_id=room.id))


async def wrong_members(room):
    wanted = {room.ids[person]: sorted(one.id for one in person.devices) for person in room.ids}
    for device in room.devices:
        lists = await attempt(device, "group.members", topic_id=room.id)
        if not lists or lists["standing"] != "active" or lists["awaits_keys"]:
            yield f"{device.name} is not in {room.name}: {lists and lists['standing']}"
        elif (shown := {one["person"]: sorted(one["devices"]) for one in lists["people"]}) != wanted:
            names = {one.id: one.name for one in device.town.laptops}
            yield f"{device.name} lists {[[*map(names.get, one)] for one in shown.values()]} in {room.name}"


async def losses(room):
    for person in room.ids:
        lacking = set(room.private[person])
        for device in person.devices:
            shown = await read(device, room)
            if lost := (room.shared | room.seen[device]) - shown:
                yield f"{device.name} cannot read {some(lost)} in {room.name}"
            if back := shown & room.retracted:
                yield f"{device.name} still shows {some(back)} in {room.name}"
            room.seen[device] |= shown - room.retracted
            lacking -= shown
        if lacking:
            yield f"{person.name} cannot read {some(lacking)} in {room.name}"


async def open_files(person, room):
    """This leaves copies, which would hide a later loss, so a life does it rarely."""
    device, held = person.devices[0], set()
    for holder, name in room.ids.items():
        for text in set().union(*(room.files[one] for one in holder.devices)):
            # The guide on theft says that a friend under a new id is not asked for a private file.
            if holder is person or name in room.parties.get(text, [name]):
                held.add(text)
    for text in sorted(held & room.seen[device]):
        await open_file(device, room, text)


async def open_file(device, room, text):
    file = await attempt(device, "blob.get", topic_id=room.id, ticket=room.tickets[text])
    if not file or b64decode(file["data_b64"]).decode() != text:
        raise Broken(f"{device.name} cannot open {text} in {room.name}")
    room.files[device].add(text)


async def refuse_leaks(room):
    for device, barred in room.barred.items():
        if device.is_awake and (leaked := barred & await read(device, room)):
            raise Broken(
                f"{device.name} is not in the owner's lists of {room.name}, but reads {some(leaked)}"
            )


async def expect_rest(laptops, seconds):
    """Let a quiet time pass, in which nobody may gain the same neighbour again and again."""
    read = {one: len(one.events) for one in laptops}
    await sleep(seconds)
    for laptop, start in read.items():
        ups = [one for one in laptop.events[start:] if type(one).__name__ == "NeighborUpEvent"]
        if (times := max(Counter((one.topic_id, one.endpoint_id) for one in ups).values(), default=0)) > 2:
            raise Broken(f"{laptop.id[:8]} gained one neighbour {times} times in {seconds:g} quiet seconds")


async def notes(device):
    """Return the account's notes by the id of their group, and its own under None."""
    account = await device.call("account.get")
    return {one.get("topic_id"): one["note"] for one in (account, *account["rooms"]) if one["note"]}


def some(texts):
    return ", ".join(sorted(texts)[:4]) + (f" and {len(texts) - 4} more" if len(texts) > 4 else "")
