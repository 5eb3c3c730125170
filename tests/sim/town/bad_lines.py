"""Random minutes of two or three friends on slow, full and narrow lines, with a relay.

They must meet in time and stay connected. Nobody may be penalised, and every message and file must arrive.
"""

from asyncio import sleep
from base64 import b64decode, b64encode

import anyio

from kukuri_sidecar.errors import SidecarError
from sim.town.internet import HOP_S, UNLIMITED, Line
from sim.town.stories import SOON_S, WAYS
from sim.town.town import LOOK_S, run

ROUND_TRIPS = 10  # Friends meet within SOON_S and so many round trips.
MOST_ROUND_TRIP_S, MOST_LOSS = 2.5, 0.05  # between any two friends
ACTS = 3
PATIENCE_S = 240.0  # for messages and files, of which only the arrival is promised
FILE_BYTES = 150_000
# The events that say that a friend is gone, or that something of theirs is.
PARTINGS = {
    "NeighborDownEvent": lambda event: True,
    "TopicGapEvent": lambda event: True,
    "PeerStateEvent": lambda event: event.state == "disconnected",
    "TopicMemberEvent": lambda event: event.change in ("left", "timed_out"),
}


class Broken(Exception):
    """A promise was not kept."""


def draw_line(rng, others):
    """Return a line that leaves the way to each of the ``others`` within what is promised."""
    if rng.random() < 0.2:
        return UNLIMITED
    up_kbit, jitter_s = rng.choice((64, 64, 128, 256, 1_000)), rng.choice((0, 0, 0.03, 0.1))
    left_s = MOST_ROUND_TRIP_S - max((one.round_trip_s for one in others), default=0)
    return Line(
        up_kbit=up_kbit,
        down_kbit=up_kbit * rng.choice((1, 1, 8)),
        buffer_s=rng.choice((max(0.02, 24 / up_kbit), 1.0, 4.0)),  # The smallest holds two packets.
        round_trip_s=min(left_s, rng.choice((0.03, 0.1, 0.3, 0.7, 1.2, 2.5))),
        jitter_s=jitter_s,
        loss=min(MOST_LOSS - max((one.loss for one in others), default=0), rng.choice((0, 0, 0.02, 0.05))),
        mtu_bytes=rng.choice((1_500, 1_500, 1_500, 1_400, 1_280, 1_200)),
    )


class Friends:
    """The town's laptops in one room. Each method raises ``Broken`` unless its promise is kept."""

    def __init__(self, town):
        self.town, self.laptops = town, town.laptops
        self.meetings_s = []
        self.topic_id = ""
        self._read = {}

    async def gather(self, *, is_group=False, lonely_rooms=0):
        """The first laptop invites the others. Each also searches rooms in which nobody else is."""
        founder, *guests = self.laptops
        await founder.start()
        room = self.town.new_room() | {"history": {}}
        if is_group:
            room = {"topic_id": (await founder.call("group.create", name="friends"))["topic_id"]}
        self.topic_id = await founder.join(**room)
        await self._until(lambda: founder.sidecar.node.home.url, "the founder has no relay")
        invitations = [await founder.invite(self.topic_id) for _ in guests]
        for guest in guests:
            await guest.start()
        for laptop in self.laptops:
            for _ in range(lonely_rooms):
                await laptop.join(**self.town.new_room())
        for guest, invitation in zip(guests, invitations, strict=True):
            await guest.join(**invitation)
        await self.meet()
        return self

    async def meet(self, round_trips=ROUND_TRIPS):
        *_, one, other = sorted(laptop.router.line.round_trip_s + HOP_S for laptop in self.laptops)
        limit_s = SOON_S + round_trips * (one + other)
        self.meetings_s.append(took_s := await self.town.talk([(self.topic_id, self.laptops)]))
        if took_s > limit_s:
            raise Broken(f"they meet after {took_s:.1f} s instead of {limit_s:.1f}")
        self._read = {laptop: len(laptop.events) for laptop in self.laptops}

    async def chat(self, count=6):
        """Return the seconds that each message takes to reach everybody."""
        rng, took_s = self.town.rng, []
        for _ in range(count):
            author, payload = rng.choice(self.laptops), rng.randbytes(rng.choice((40, 40, 300, 3_000)))
            began = self.town.now
            await author.say(self.topic_id, payload, if_busy="wait")
            await self.all_hear(author, payload)
            took_s.append(self.town.now - began)
            await sleep(rng.uniform(0, 6))
        return took_s

    async def share(self, owner, size_bytes=FILE_BYTES):
        """All others fetch a file at once."""
        data, folder = self.town.rng.randbytes(size_bytes), self.town.new_folder()
        (folder / "shared").write_bytes(data)
        ticket = (await owner.call("blob.add", path=str(folder / "shared"), topic_id=self.topic_id))["ticket"]

        async def fetch(laptop):
            with anyio.move_on_after(2 * PATIENCE_S):
                await laptop.call(
                    "blob.get", ticket=ticket, topic_id=self.topic_id, path=str(folder / laptop.id)
                )
                if (folder / laptop.id).read_bytes() == data:
                    return
            raise Broken(f"{self.laptops.index(laptop)} lacks the file")

        async with anyio.create_task_group() as tasks:
            for laptop in self.laptops:
                if laptop is not owner:
                    tasks.start_soon(fetch, laptop)

    async def miss_messages(self, laptop, count=40):
        """One quits, another writes, and the first comes back and catches up."""
        await laptop.quit()
        author = next(one for one in self.laptops if one is not laptop)
        missing = {b64encode(self.town.rng.randbytes(600)).decode(): None for _ in range(count)}
        for payload in missing:
            await sleep(1)
            await author.say(self.topic_id, b64decode(payload), if_busy="wait", if_isolated="queue")
        await laptop.start()
        await self.meet()
        before = None
        with anyio.move_on_after(PATIENCE_S):
            while missing:
                await sleep(2)
                page = await laptop.call("topic.history", topic_id=self.topic_id, before=before)
                before = page["before"]
                for one in page["messages"]:
                    missing.pop(one["payload_b64"], None)
        if missing:
            raise Broken(f"the history lacks {len(missing)} messages")

    async def judge(self):
        """Nobody has lost a friend since they met, and nobody has ever penalised one."""
        for number, laptop in enumerate(self.laptops):
            states = {}
            for index, event in enumerate(laptop.events):
                if (kind := type(event).__name__) == "PeerStateEvent":
                    before, states[event.endpoint_id] = states.get(event.endpoint_id), event.state
                    if before != "connected":  # A dial has failed.
                        continue
                if index >= self._read[laptop] and kind in PARTINGS and PARTINGS[kind](event):
                    raise Broken(f"{number} got {event}")
                if getattr(event, "udp_blocked", False) and laptop.router.kind != "no UDP":
                    raise Broken(f"{number} takes UDP for blocked")
            for peer in (await laptop.call("peer.list"))["peers"]:
                if peer["faults"]:
                    raise Broken(f"{number} has penalised a friend: {peer['faults']}")

    async def all_hear(self, author, payload):
        def has_heard(reader):
            return any(
                getattr(one, "payload_b64", None) == payload for one in reader.events[self._read[reader] :]
            )

        readers = [one for one in self.laptops if one is not author]
        await self._until(lambda: all(map(has_heard, readers)), "a message does not arrive")

    async def _until(self, is_true, complaint):
        began = self.town.now
        while not is_true():
            if self.town.now > began + PATIENCE_S:
                raise Broken(complaint)
            await sleep(LOOK_S)


class Story(Friends):
    def __init__(self, town):
        super().__init__(town)
        self.broken, self._told = None, []
        self._ways = town.rng.choice(["defaults"] * 4 + ["no DHT", "no pkarr", "relay only"])
        kinds = ["cone"] * 4 + ["open", "symmetric"] + ["no UDP"] * (self._ways != "no pkarr")
        for _ in range(town.rng.choice((2, 3))):
            town.laptop(WAYS[self._ways], router=town.rng.choice(kinds), line=self._another_line(None))

    def __str__(self):
        return "\n  ".join([self._ways, *self._told])

    async def tell(self):
        rng = self.town.rng
        is_group, lonely_rooms = rng.random() < 0.5, rng.choice((0, 0, 2, 10))
        for number, laptop in enumerate(self.laptops):
            self._note(f"{number} is {laptop.id[:6]}, {laptop.router.kind} {laptop.router.line}")
        self._note(f"they meet in a {'group' if is_group else 'room'}, and search {lonely_rooms} more")
        try:
            await self.gather(is_group=is_group, lonely_rooms=lonely_rooms)
            acts = (self._gets_another_line, self._shares_a_file, self._misses_messages, self._moves)
            for act in rng.choices(acts, (3, 3, 2, 1), k=ACTS):
                laptop = rng.choice(self.laptops)
                self._note(f"{self.laptops.index(laptop)}{act.__name__.replace('_', ' ')}")
                await act(laptop)
                await self.judge()
        except* (Broken, SidecarError) as errors:
            self.broken = repr(errors.exceptions[0])
            self._note(f"BROKEN: {self.broken}")
        return self

    async def _gets_another_line(self, laptop):
        laptop.router.set_line(self._another_line(laptop))
        self._told[-1] += f" {laptop.router.line}"
        await self.chat()

    async def _shares_a_file(self, laptop):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self.share, laptop)
            await self.chat()

    async def _misses_messages(self, laptop):
        await self.miss_messages(laptop)
        await self.chat(3)

    async def _moves(self, laptop):
        laptop.move()
        await self.meet(3 * ROUND_TRIPS)
        await sleep(SOON_S)  # The connections to its old address may end this late.
        await self.meet(3 * ROUND_TRIPS)
        await self.chat(3)

    def _another_line(self, laptop):
        return draw_line(self.town.rng, [one.router.line for one in self.laptops if one is not laptop])

    def _note(self, text):
        self._told.append(f"{self.town.now:4.0f} s: {text}")


def tell(seed):
    """Run the story of this seed, and return it."""
    return run(lambda town: Story(town).tell(), seed)
