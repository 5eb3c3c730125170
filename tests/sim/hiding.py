"""A group with a spammer, and a plain model of what its members must see."""

from asyncio import sleep
from collections import Counter

import msgspec

from sim.family import count, founder, guest, listed, send

CURSORS = {
    "plain": {},
    "dogs": {"where": {"channel": "dogs"}},
    "private": {"with_person": True},
    "folded": {"folded": True},
}


class Reader:
    """The sums of one device's cursors, which go on from their positions after a restart."""

    def __init__(self, device):
        self.device, self.heard = device, 0
        self.sums, self.positions = {name: {} for name in CURSORS}, {}

    async def follow(self):
        self.listen()
        for name, filters in CURSORS.items():
            await self.device.call(
                "topic.follow", name=name, past=True, after=self.positions.get(name), **filters
            )
        return self

    def listen(self):
        events = self.device.laptop.events
        for event in map(msgspec.to_builtins, events[self.heard :]):
            if event["type"] == "topic.entry":
                rows = self.sums[event["cursor_name"]]
                self.positions[event["cursor_name"]] = event["position"]
                rows.pop(event["message_id"], None)
                if event["kind"] == "message":
                    rows[event["message_id"]] = tally(event)
        self.heard = len(events)


def tally(message):
    return {one["emoji"]: one["count"] for one in message.get("reactions", ())}


def told(device, type_):
    events = map(msgspec.to_builtins, device.laptop.events)
    return [one["message_id"] for one in events if one["type"] == type_]


class Scene:
    """Ada is the admin, Ben a member, and Sam the spammer. ``sent`` has author, receiver and data by id."""

    async def begin(self, town, *, reader="ben"):
        self.ada = await founder(town)
        self.ben = await guest(town, self.ada)
        self.sam = await guest(town, self.ada)
        for one in (self.ben, self.sam):
            one.who = (await one.call("group.members"))["person"]
        self.device, self.sent = getattr(self, reader), {}
        await self.device.call("topic.join", index=["channel"])
        self.reader = await Reader(self.device).follow()
        self.post = await self.say(self.ada, channel="dogs", text="rose")
        self.spam = await self.say(self.sam, channel="dogs", text="rose pills")
        await self.device.call("topic.mark_read")
        self.read = set(self.sent)
        await self.say(self.sam, channel="cats", text="pills")
        await self.say(self.sam, kind="edit", target=self.spam, edit_number=1, text="more rose pills")
        for who, target, emoji in [
            ("sam", self.post, "+"),
            ("sam", self.post, "-"),
            ("ben", self.post, "+"),
            ("ada", self.spam, "-"),
        ]:
            await self.say(getattr(self, who), kind="reaction", target=target, emoji=emoji)
        self.letter = await self.say(self.sam, self.device, text="psst")
        await self.say(self.device, self.sam, text="go away")
        await self.say(self.ben, channel="cats", text="tulip")
        await self.check(is_hidden=False)
        return self

    async def say(self, author, receiver=None, **data):
        name = await send(author, data, **({"person": receiver.who} if receiver else {}))
        self.sent[name] = author, receiver, data
        await sleep(0.5)
        return name

    async def hide(self, by=None):
        await (by or self.ada).call("group.remove", endpoint_id=self.sam.who, hide_messages=True)

    async def unhide(self, by=None):
        await (by or self.ada).call("group.unhide", endpoint_id=self.sam.who)

    def by_sam(self):
        return {name for name, (author, to, _) in self.sent.items() if author is self.sam and not to}

    async def check(self, *, is_hidden, reader=None):
        """Compare pages, counts, badges, tallies and each cursor's sum with the model."""
        await sleep(3)
        reader = reader or self.reader
        reader.listen()
        for name, rows in (await self.check_queries(reader.device, is_hidden=is_hidden)).items():
            assert reader.sums[name] == rows, name

    async def check_queries(self, device, *, is_hidden):
        seen = {name: one for name, one in self.sent.items() if not (is_hidden and one[0] is self.sam)}
        public = {name: data for name, (_, to, data) in seen.items() if not to}
        wanted = {
            "plain": {name: {} for name in public},
            "dogs": {name: {} for name, data in public.items() if data.get("channel") == "dogs"},
            "private": {name: {} for name in seen if name not in public},
            "folded": {
                name: Counter(
                    one["emoji"] for one in public.values() if one.get("target") == name and "emoji" in one
                )
                for name, data in public.items()
                if "kind" not in data
            },
        }
        for name, filters in CURSORS.items():
            rows = wanted[name]
            assert {one["message_id"]: tally(one) for one in await listed(device, **filters)} == rows, name
            assert await count(device, **filters) == len(rows), name
            unread = [one for one in rows if one not in self.read and seen[one][0] is not self.device]
            assert await count(device, unread=True, **filters) == len(unread), name
        found = {one["message_id"] for one in await listed(device, search="rose")}
        assert found == {name for name, data in public.items() if "rose" in data.get("text", "")}
        return wanted
