"""Random days of a few friends. After each event, those who are online must soon hear each other."""

from asyncio import sleep
from dataclasses import dataclass, field
from itertools import combinations

from sim.town.expectations import expect_rest
from sim.town.streams import Streams
from sim.town.system import OURS, released_program
from sim.town.town import run

WITH_RELEASE_EVERY = 5  # In every fifth story, one of the friends runs the last release.
WITH_STREAMS_EVERY = 3  # The others have none, as a stream's probes also help its friends to meet.
STORY_S = 1_200.0
SOON_S, AT_ONCE_S = 30.0, 10.0
SETTLED_S, REST_S = 60.0, 10.0  # A pause that is long enough for both ends with a check of rest.
SAVED_S = 120.0  # A kill does not undo a meeting that is this old.
WAYS = {
    "defaults": {},
    "no DHT": {"enable_dht": False},
    "no DHT, rosters at pkarr": {"enable_dht": False, "rendezvous": {"pkarr": True}},
    "no pkarr": {"enable_pkarr": False},
    "no relay": {"relay": {"mode": "disabled"}},
    "relay only": {"relay": {"mode": "only"}},
}
WITHOUT_NAMES = ("no DHT", "relay only")  # Here members find only those whom they know.
ROOM_COUNTS = {
    1: 20,
    2: 9,
    3: 5,
    5: 3,
    10: 1,
    20: 1,
    30: 1,
}  # by weight, as each room costs as much as a story
# Around these hours after a change of keys, one of two clocks passes a change or the end of an overlap.
HOURS = (5.8, 5.9, 0.9, 4.9, 1.9, 3.0)


@dataclass
class Room:
    members: list  # The first one founds it.
    is_group: bool
    is_by_invitation: bool
    topic_id: str = ""
    ways_in: dict = field(default_factory=dict)  # the params of each member's join
    inside: set = field(default_factory=set)  # those who have joined it with their present profile
    admitted: set = field(default_factory=set)


@dataclass
class Meeting:
    event: str
    took_s: float
    limit_s: float


class Story:
    def __init__(self, town, with_release, with_streams):
        self.town, rng = town, town.rng
        self.ways = rng.choice(["defaults", *WAYS])
        self.meetings = []
        self._known = {}  # Since when a laptop knows of another one, by their pair.
        town.set_time(hour := rng.choice(HOURS))
        if has_churn := rng.random() < 0.5:
            town.dht.start_churn()
        spread_s = rng.choice((0, 60, 3_600))
        for number in range(rng.choice((2, 3, 3, 4))):
            program = released_program() if with_release and number == 1 else OURS
            ahead_s = spread_s * (rng.uniform(-1, 1) if number > 1 else (-1) ** number)
            town.laptop(WAYS[self.ways], router=self._router(), ahead_s=ahead_s, program=program)
        (count,) = rng.choices([*ROOM_COUNTS], [*ROOM_COUNTS.values()])
        self.rooms = [self._room(number) for number in range(count)]
        self._streams = Streams(town, self.rooms[0], self.ways != "no relay") if with_streams else None
        routers = ", ".join(one.router.kind for one in town.laptops)
        self.title = (
            f"{self.ways}; {len(self.rooms)} rooms; {routers}; hour {hour}, clocks ±{spread_s} s"
            f"{'; churn' * has_churn}{'; with the release' * with_release}{'; with streams' * with_streams}"
        )

    def __str__(self):
        lines = (f"  {one.event}: {one.took_s:.1f} s{' LATE' * (one in self.late)}" for one in self.meetings)
        return "\n".join([self.title, *lines])

    @property
    def late(self):
        return [one for one in self.meetings if one.took_s > one.limit_s]

    def _router(self):
        kinds = ["cone"] * 5 + ["open"]
        if self.ways != "no relay":
            kinds += ["symmetric"] if self.ways == "no pkarr" else ["symmetric", "no UDP"]
        return self.town.rng.choice(kinds)

    def _room(self, number):
        """All share the oldest room. With three laptops or more, the last is in no other."""
        rng, laptops = self.town.rng, self.town.laptops
        choice = laptops[:-1] if number and len(laptops) > 2 else laptops
        members = rng.sample(choice, rng.randint(2, len(choice)) if number else len(choice))
        is_group = number < 3 and rng.random() < 0.2
        return Room(members, is_group, is_group or self.ways in WITHOUT_NAMES or rng.random() < 0.5)

    # --- what happens ------------------------------------------------------------------------------------

    async def tell(self):
        town, rng = self.town, self.town.rng
        await self._found_rooms()
        while town.now < STORY_S and not self.late:
            away = [one for one in town.laptops if not one.is_online]
            laptop = rng.choice(away if away and rng.random() < 0.6 else town.laptops)
            event = rng.choice(self._events_of(laptop))
            name = f"{town.now:4.0f} s: {town.laptops.index(laptop)} {event}"
            await self._happen(laptop, event)
            if self._streams:
                self._streams.happened(laptop, event)
            parties = [party for room in self.rooms for party in self._parties(room)]
            self.meetings.append(Meeting(name, await town.talk(parties), self._limit_s(event)))
            self._note_meetings(parties)
            if self._streams:
                self.meetings += [Meeting(*one) for one in await self._streams.check()]
            await self._pause(rng.choice((rng.uniform(0, 20), rng.uniform(20, 90), rng.uniform(90, 330))))
        if self._streams:
            self.meetings += [Meeting(*one) for one in await self._streams.finish()]
        return self

    async def _pause(self, seconds):
        if seconds < SETTLED_S + REST_S:
            await sleep(seconds)
        else:
            await sleep(seconds - REST_S)
            await expect_rest(self.town.laptops, REST_S)

    async def _found_rooms(self):
        """Each founder makes the invitations and quits, so that guests may come first."""
        town = self.town
        for room in self.rooms:
            room.ways_in = dict.fromkeys(room.members, town.new_room())
        for founder in town.laptops:
            if founded := [one for one in self.rooms if one.members[0] is founder and one.is_by_invitation]:
                await founder.start()
                await sleep(2)
                for room in founded:
                    if room.is_group:
                        group = await founder.call("group.create", name="friends")
                        room.ways_in[founder] = {"topic_id": group["topic_id"]}
                    await self._enter(founder, room)
                    room.admitted.add(founder)
                    for guest in room.members[1:]:
                        room.ways_in[guest] = await founder.invite(room.topic_id)
                await founder.quit()

    def _events_of(self, laptop):
        if laptop.sidecar is None:
            has_group = any(room.is_group and laptop in room.members for room in self.rooms)
            return ["starts"] * 3 + ["starts elsewhere"] + ["starts wiped"] * (not has_group)
        if not laptop.is_awake:
            return ["wakes", "wakes", "wakes elsewhere"]
        if not laptop.router.is_up:
            return ["is back online", "is back with a new address"]
        return ["quits", "is killed", "sleeps", "sleeps", "loses its line", "gets a new address", "moves"]

    async def _happen(self, laptop, event):
        if event.endswith("elsewhere") or event == "moves":
            laptop.move()
        if event == "starts wiped":
            laptop.wipe()
            self._known = {pair: at for pair, at in self._known.items() if pair[0] is not laptop}
            for room in self.rooms:
                room.inside.discard(laptop)
        if event.startswith("starts"):
            await laptop.start()
            for room in self.rooms:
                if laptop in room.members and laptop not in room.inside:
                    await self._enter(laptop, room)
        elif event.startswith("wakes"):
            laptop.wake(has_clock_stopped=self.town.rng.random() < 0.5)
        elif event == "quits":
            await laptop.quit()
        elif event == "is killed":
            recent_at = self.town.now - SAVED_S
            self._known = {
                pair: at for pair, at in self._known.items() if pair[0] is not laptop or at < recent_at
            }
            await laptop.kill()
        elif event == "sleeps":
            laptop.sleep()
        elif event.endswith("a new address"):
            laptop.router.restart()
            laptop.router.is_up = True
        elif event in ("loses its line", "is back online"):
            laptop.router.is_up = event == "is back online"

    async def _enter(self, laptop, room):
        room.topic_id = await laptop.join(**room.ways_in[laptop])
        room.inside.add(laptop)

    # --- what must follow --------------------------------------------------------------------------------

    def _parties(self, room):
        """Return the sets of a room's members that some enabled way can join now."""
        parties = []
        for laptop in (one for one in room.members if one.is_online):
            near = [party for party in parties if any(self._can_find(room, laptop, one) for one in party)]
            parties = [party for party in parties if party not in near]
            parties.append([laptop, *(one for party in near for one in party)])
        return [(room.topic_id, one) for one in parties if not room.is_group or room.admitted & {*one}]

    def _can_find(self, room, one, other):
        if self.ways not in WITHOUT_NAMES or room.members[0] in (one, other):
            return True
        return (one, other, room.topic_id) in self._known or (other, one, room.topic_id) in self._known

    def _note_meetings(self, parties):
        for topic_id, party in parties:
            next(room for room in self.rooms if room.topic_id == topic_id).admitted.update(party)
            for one, other in combinations(party, 2):
                if other.id in one.neighbors(topic_id):
                    self._known.setdefault((one, other, topic_id), self.town.now)
                    self._known.setdefault((other, one, topic_id), self.town.now)

    def _limit_s(self, event):
        # Without UDP only the rosters at the pkarr relay help, and it lets a node write few of them.
        waits_for_roster = len(self.rooms) > 10 and any(
            one.router.kind == "no UDP" for one in self.town.laptops
        )
        is_quick = self.ways == "defaults" and event.startswith(("starts", "wakes")) and not waits_for_roster
        return AT_ONCE_S if is_quick else SOON_S


def tell(seed):
    """Run the story of this seed, and return it."""
    return run(
        lambda town: Story(town, seed % WITH_RELEASE_EVERY == 0, seed % WITH_STREAMS_EVERY == 1).tell(), seed
    )
