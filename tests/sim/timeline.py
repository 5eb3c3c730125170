"""Random lives of edits, reactions and read marks in the town, and a model that shares no code with them."""

import json
from asyncio import sleep
from base64 import b64decode, b64encode
from collections import Counter, defaultdict
from contextlib import suppress

import msgspec

from kukuri_sidecar.errors import NotPermitted, UnknownMessage
from kukuri_sidecar.wire.envelope import parse_envelope
from sim.town.stories import WAYS

CHANNELS, EMOJIS, WORDS = ["dogs", "cats", "fish"], ["👍", "🎉"], ["rose", "tulip", "fern"]
SETTLE_S = 40
PAST_STARTS = 66  # For each of four devices, which makes more sessions than a mark lists.


def order(message):
    return tuple(message[key] for key in ("author_time_ms", "author", "author_session", "author_seq"))


def place(message):
    """A public topic sorts a post that is dated ahead at its arrival."""
    return message.get("sort_time_ms", message["author_time_ms"]), *order(message)


def writer(message):
    return message["person"] or message["author"]


def data_of(message):
    return json.loads(b64decode(message["payload_b64"]))


def shown(message):
    """Return what a list shows of a folded message."""
    return data_of(message), message["edited"], message["reactions"]


def fold(stored, own, present=None):
    """Return each post with what a list shows of it, newest first. ``present`` has the edited ones."""
    attached, rows = defaultdict(list), []
    for one in stored:
        if (data := data_of(one)).get("kind") in ("edit", "reaction"):
            attached[data["target"], one["other_person"]].append((data, one))
    for post in sorted(stored, key=place, reverse=True):
        if (content := data_of(post)).get("kind") in ("edit", "reaction"):
            continue
        its, people = attached[post["message_id"], post["other_person"]], defaultdict(set)
        content, edited = (present or {}).get(post["message_id"], (content, None))
        for data, one in its:
            if data["kind"] == "reaction":
                people[data["emoji"]].add(writer(one))
        reactions = [{"emoji": emoji, "count": len(who), "own": own in who} for emoji, who in people.items()]
        rows.append(
            (post, (content, edited, sorted(reactions, key=lambda one: (-one["count"], one["emoji"]))))
        )
    return rows


class Device:
    """A laptop with one live list, which it fills from a cursor alone."""

    def __init__(self, laptop):
        self.laptop, self.who = laptop, laptop.id
        self.read = defaultdict(Counter)  # By mark and then by session, the highest number that it has read.
        self.rows, self.position, self._heard = {}, None, 0

    async def call(self, method, **params):
        return await self.laptop.call(method, topic_id=self.topic_id, **params)

    async def follow(self):
        self.listen()
        await self.call("topic.follow", folded=True, past=True, after=self.position)

    def listen(self):
        for event in map(msgspec.to_builtins, self.laptop.events[self._heard :]):
            if event["type"] == "topic.entry":
                self.position = event["position"]
                self.rows.pop(event["message_id"], None)
                if event["kind"] == "message":
                    self.rows[event["message_id"]] = shown(event)
        self._heard = len(self.laptop.events)

    async def pages(self, limit=9, **filters):
        page = {"before": None}
        while True:
            page = await self.call("topic.history", before=page["before"], limit=limit, **filters)
            for message in page["messages"]:
                yield message
            if page["before"] is None:
                return

    async def present(self):
        pages = (self.pages(64, folded=True, with_person=private) for private in (None, True))
        return {one["message_id"]: shown(one)[:2] for some in pages async for one in some}

    async def stored(self):
        return [one for private in (None, True) async for one in self.pages(64, with_person=private)]


class TimelineLife:
    """``seen`` counts what has really happened."""

    def __init__(self, town, *, is_group, index, has_lists=True):
        self.town, self.rng, self.seen = town, town.rng, Counter()
        self._is_group, self._index, self._has_lists = is_group, index, has_lists
        self.devices = [Device(town.laptop(WAYS["no DHT"])) for _ in range(4)]
        self._retracted, self._wished = set(), {}
        self._edits = {}  # By id and in true order: what the user changed, and which edits the device had.
        self._are_clocks_right = True

    async def live(self, steps, *, is_aged=False):
        await self._found()
        if is_aged:
            await self._age()
        await self._edit_apart()
        acts = [self._post] * 4 + [self._edit, self._react, self._mark] * 3
        acts += [self._retract, self._by_recipe, self._switch, self._kill, self._set_clock, self._compare]
        for _ in range(steps):
            device = self.rng.choice(self.devices)
            posts = [post for post, _ in fold(await device.stored(), device.who)][:6]
            with suppress(UnknownMessage):  # A retraction has just come.
                await (self.rng.choice(acts) if posts else self._post)(
                    device, posts and self.rng.choice(posts)
                )
            await sleep(self.rng.choice([0, 0.01, 0.3, 3]))
        for device in self.devices:
            device.laptop.router.is_up = True
        await sleep(SETTLE_S)
        for device in self.devices:
            await self._compare(device, None, is_settled=True)
        return self

    async def _found(self):
        first, *others = self.devices
        for device in self.devices:
            await device.laptop.start()
        await sleep(2)
        options = {"history": {"forever": True}, "index": self._index}
        if self._is_group:
            first.topic_id = (await first.laptop.call("group.create", name="life", index=self._index))[
                "topic_id"
            ]
        else:
            first.topic_id = await first.laptop.join(topic="life", **options)
        for device in others:
            role = "device" if self._is_group and device is others[0] else "member"
            invitation = (await first.call("topic.invite", role=role))["invitation"]
            device.topic_id = await device.laptop.join(invitation=invitation, **options)
        await sleep(10)
        for device in self.devices:
            device.who = (await device.call("group.members"))["person"] if self._is_group else device.who
            await device.follow()

    async def _age(self):
        """Store one message for each past start, which is far cheaper than starting."""
        payload = json.dumps({"kind": "reaction", "target": "0" * 64, "emoji": "👍"}).encode()
        for device in self.devices:
            with device.laptop._running():
                history = device.laptop.sidecar.node.history.of(bytes.fromhex(device.topic_id))
                access, context = history.topic.access, history.topic.context
                for start in range(1, PAST_STARTS + 1):
                    place = {"ts_ms": context.wall_ms() - start * 3_600_000, "session": start, "seq": 1}
                    content = access.seal(context.secret, payload, self.rng.getrandbits, **place)
                    history.record_alone(content, parse_envelope(content))
        await sleep(SETTLE_S)
        assert len(await self.devices[0].stored()) == PAST_STARTS * len(self.devices)

    # --- living --------------------------------------------------------------------------------------------

    async def _send(self, device, data, person=None):
        payload = b64encode(json.dumps(data).encode()).decode()
        if person:
            return await device.call("group.send_private", person=person, payload_b64=payload)
        return await device.call("topic.publish", payload_b64=payload, if_isolated="queue", if_busy="wait")

    def _some_person(self):
        return self.rng.choice(self.devices).who if self._is_group and self.rng.random() < 0.3 else None

    async def _post(self, device, _):
        data = {"channel": self.rng.choice(CHANNELS), "text": self.rng.choice(WORDS), "n": self.rng.random()}
        await self._send(device, data, self._some_person())

    async def _edit_apart(self):
        """In a group, the first two devices are one person's."""
        pair = self.devices[:2]
        await self._send(pair[0], {"channel": "dogs", "text": "first"})
        await sleep(1)
        ((post, _),) = fold(await pair[0].stored(), None)
        for is_up in (True, False, False, False, False, False, False):
            pair[1].laptop.router.is_up = is_up
            with suppress(UnknownMessage):
                await self._edit(self.rng.choice(pair), post)
            await sleep(1)
        pair[1].laptop.router.is_up = True
        await sleep(SETTLE_S)
        await self._compare(pair[1], None)

    async def _edit(self, device, post):
        fields = {self.rng.choice(["text", "channel", "note"]): self.rng.choice(WORDS)}
        await sleep(1)  # Nothing is on its way, so the device knows what the model reads.
        had = {
            one["message_id"]
            for one in await device.stored()
            if data_of(one).get("target") == post["message_id"]
        }
        before = (await device.present()).get(post["message_id"], [{}])[0]
        try:
            sent = await device.call("topic.edit", message_id=post["message_id"], fields=fields)
            self._edits[sent["message_id"]] = dict(fields.items() - before.items()), had & self._edits.keys()
        except NotPermitted:
            assert writer(post) != device.who
        else:
            page = await device.call(
                "topic.history",
                around=post["message_id"],
                limit=1,
                folded=True,
                with_person=post["other_person"],
            )
            assert data_of(page["messages"][0]).items() >= fields.items()
            self.seen["edits"] += 1

    async def _react(self, device, post):
        emoji, is_on = self.rng.choice(EMOJIS), self.rng.random() < 0.7
        await device.call("topic.react", message_id=post["message_id"], emoji=emoji, on=is_on)
        if [one.who for one in self.devices].count(device.who) == 1:
            self._wished[device.who, post["message_id"], emoji] = is_on

    async def _by_recipe(self, device, post):
        """Anybody sends what older apps send, into any conversation."""
        data = self.rng.choice([{"kind": "edit", "text": "old"}, {"kind": "reaction", "emoji": "😢"}])
        await self._send(device, data | {"target": post["message_id"]}, self._some_person())

    async def _retract(self, device, post):
        if writer(post) == device.who or (self._is_group and device.who == self.devices[0].who):
            await device.call("topic.retract", message_id=post["message_id"])
            self._retracted.add(post["message_id"])

    async def _mark(self, device, post):
        name, person = self.rng.choice(CHANNELS), post["other_person"]
        up_to = post["message_id"] if self.rng.random() < 0.5 else None
        await sleep(1)  # Nothing is on its way, so the mark covers what the model reads.
        stored = await device.stored()
        await device.call("topic.mark_read", mark=name, up_to=up_to, with_person=person)
        read = device.read[name, person]
        for one in stored:
            if not up_to or place(one) <= place(post):
                read[order(one)[1:3]] = max(read[order(one)[1:3]], one["author_seq"])

    async def _switch(self, device, _):
        device.laptop.router.is_up ^= True

    async def _kill(self, device, _):
        await device.laptop.kill()
        await device.laptop.start()
        await device.follow()
        self.seen["kills"] += 1

    async def _set_clock(self, device, _):
        device.laptop.ahead_s = self.rng.choice([0, 0, -20, 3 * 3_600])
        self._are_clocks_right &= not device.laptop.ahead_s

    # --- judging -------------------------------------------------------------------------------------------

    async def _compare(self, device, _, *, is_settled=False):
        was_up, device.laptop.router.is_up = device.laptop.router.is_up, False
        await sleep(3)
        stored = await device.stored()
        rows = fold(stored, device.who, await device.present())
        for post, (content, edited, _) in rows:
            self._compare_edits(post, content, edited, stored)
        for person in (None, True) if self._is_group else (None,):
            await self._compare_pages(
                device, [one for one in rows if bool(one[0]["other_person"]) == bool(person)], person
            )
        await self._compare_badges(device, [post for post, _ in rows], is_settled)
        device.listen()
        if self._has_lists:
            assert device.rows == {post["message_id"]: row for post, row in rows if not post["other_person"]}
        if is_settled:
            self._compare_wishes(device, stored, rows)
        device.laptop.router.is_up = was_up

    def _compare_edits(self, post, content, edited, stored):
        """A field has what the user last put there. Wrong clocks excuse only changes that were made apart."""
        held = {
            one["message_id"]
            for one in stored
            if (writer(one), one["other_person"]) == (writer(post), post["other_person"])
            and data_of(one).items() >= {"kind": "edit", "target": post["message_id"]}.items()
        }
        assert edited in (held or {None})
        edits = [(name, *one) for name, one in self._edits.items() if name in held]
        if any(had - held for _, _, had in edits):
            return  # Some are still on their way.
        for field in {*content, *data_of(post), "note"}:
            changes = [(name, fields[field], had) for name, fields, had in edits if field in fields]
            due = [value for name, value, _ in changes if not any(name in had for _, _, had in changes)]
            due = (due[-1:] if self._are_clocks_right else due) or [data_of(post).get(field)]
            if field == "text" and not changes and len(held) > len(edits):  # An older app has edited it.
                due = ["old", *due] if edits else ["old"]
            assert content.get(field) in due, field

    async def _compare_pages(self, device, rows, person):
        channel, word, other = (
            self.rng.choice(CHANNELS),
            self.rng.choice(WORDS),
            self.rng.choice(self.devices),
        )
        for filters, passes in (
            ({}, lambda post, now: True),
            ({"where": {"channel": channel}}, lambda post, now: data_of(post)["channel"] == channel),
            ({"search": word, "search_fields": ["text"]}, lambda post, now: now["text"] == word),
            ({"from": [other.who]}, lambda post, now: writer(post) == other.who),
            ({"not_from": [other.laptop.id]}, lambda post, now: post["author"] != other.laptop.id),
        ):
            asked = {"folded": True, "with_person": person, **filters}
            due = [(post["message_id"], row) for post, row in rows if passes(post, row[0])]
            assert [(one["message_id"], shown(one)) async for one in device.pages(**asked)] == due, asked
            assert await device.call("topic.count", **asked) == {"count": len(due)}, asked
        self.seen.update("edited" if edited else "reacted" for _, (_, edited, some) in rows if edited or some)

    async def _compare_badges(self, device, posts, is_settled):
        def unread(devices):
            """A private mark stays on its device."""
            return {
                post["message_id"]
                for post in posts
                if writer(post) != device.who
                and all(
                    post["author_seq"]
                    > one.read[data_of(post)["channel"], post["other_person"]][order(post)[1:3]]
                    for one in ([device] if post["other_person"] else devices)
                )
            }

        least, most = unread([one for one in self.devices if one.who == device.who]), unread([device])
        for person in (None, True):
            asked, found = {"folded": True, "with_person": person}, {}
            for name in CHANNELS:
                pages = device.pages(where={"channel": name}, unread=name, **asked)
                found[name] = {one["message_id"] async for one in pages}
            badges = await device.call(
                "topic.count", where={"channel": CHANNELS}, by="channel", unread=True, **asked
            )
            assert badges["counts"] == {name: len(some) for name, some in found.items()}
            these = {post["message_id"] for post in posts if bool(post["other_person"]) == bool(person)}
            assert least & these <= set().union(*found.values()) <= (least if is_settled else most) & these
        self.seen["unread"] += len(least)

    def _compare_wishes(self, device, stored, rows):
        for data in map(data_of, stored):
            assert not (data.get("edit_number") and data["target"] in self._retracted)
        for post, (_, _, reactions) in rows:
            assert post["message_id"] not in self._retracted
            for emoji in EMOJIS:
                is_on = any(one["emoji"] == emoji and one["own"] for one in reactions)
                assert self._wished.get((device.who, post["message_id"], emoji), is_on) == is_on
