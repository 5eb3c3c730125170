"""What the hosts have asked for, and so may expect. It knows the documents, and nothing of the processes."""

from dataclasses import dataclass, field
from math import inf

from kits.room_secrets import PASSWORD
from peers.sidecar import Json

ROOMS = {"staff": "private", "vault": "private", "lobby": "public", "staff without password": "public"}
SECRETS = {"staff": {"password": PASSWORD}, "vault": {"key": bytes(range(1, 33)).hex()}}
RANK = {"public": 0, "keeper": 1, "private": 2}

DEFAULT_LIMITS = {"hours": 24, "max_messages": 1_000}
LIMITS = [
    {"hours": 8_760, "max_messages": 5_000},
    {"hours": 8_760, "max_messages": 3},
    {"hours": 1, "max_messages": 1_000},
]
FOREVER = {"hours": inf, "max_messages": inf}
LOWEST_LIMITS = {"hours": 1, "max_messages": 3}
INVITATION_DAYS = 7


@dataclass
class Seat:
    """One host's place in one room, from its join to its leave. It outlasts the host's runs."""

    access: str
    is_open: bool = True  # False: an earlier run has joined it, and this one has not
    remember: bool = False
    me: Json = field(default_factory=dict)
    has_history: bool = False
    saved: tuple[Json, bool] | None = None  # `me` and `has_history` of the room that the profile remembers
    limits: Json | None = None  # The real ones may be higher.
    limits_at: float = 0.0
    stored: dict[str, tuple[int, float]] = field(default_factory=dict)  # id -> author's ms, when first seen
    retracted: set[str] = field(default_factory=set)  # what the host has stored, and has seen taken back
    position: str | None = None  # of the last message that its loop gave in a room with history
    read: int = 0  # how many messages of this run's loop are noted
    handled: set[str] = field(default_factory=set)  # given by its loops, and stored ever since
    known: set[str] = field(default_factory=set)  # given or stored at any time
    is_resuming: bool = False  # its loop has just gone on from `position`
    has_state: bool = False
    written: dict[str, int] = field(default_factory=dict)  # key -> the latest write that it must know

    def apply(self, options: Json, invited_limits: Json | None, now: float) -> None:
        """Take over the options of a join. What they leave out stays."""
        self.remember = options.get("remember", self.remember)
        if self.access != "keeper":
            self.has_state = options.get("state", self.has_state)
            self.me = options.get("me", self.me)
        history, before = options.get("history"), self.limits
        if history == "forever":
            self.limits = FOREVER
        elif isinstance(history, dict):
            self.limits = history
        elif history or invited_limits:
            self.limits = self.limits or invited_limits or DEFAULT_LIMITS
        self.has_history = self.has_history or bool(history or invited_limits)
        if self.limits != before:
            self.limits_at = now
            self.retracted = set()  # A retraction may have grown too old, and its message now fits again.
        if options.get("remember") is False:
            self.saved = None
        elif self.remember:
            self.saved = self.me, self.has_history

    def begin_loop(self, *, resumes: bool) -> None:
        self.read, self.is_resuming = 0, resumes
        if not resumes:
            self.position, self.handled = None, set()

    def note(self, history: list[Json], heard: list[Json], now: float) -> None:
        """What the host has read in its history must stay there, and its loops must not give it again."""
        self.stored = {
            one["message_id"]: self.stored.get(one["message_id"], (one["author_time_ms"], now))
            for one in history
        }
        given = {one["id"] for one in heard[self.read :]}
        self.handled = (self.handled | given) & self.stored.keys()
        self.known |= given | self.stored.keys()
        self.read, self.position = len(heard), heard[-1]["position"] if heard else self.position

    def lose_since(self, moment: float) -> None:
        """A killed sidecar may not have written the latest changes of a history."""
        self.stored = {name: times for name, times in self.stored.items() if times[1] < moment}
        if self.limits and self.limits_at >= moment and not self.saved:
            self.limits = LOWEST_LIMITS


@dataclass
class Person:
    """A member has all secrets, a keeper gets keepers' invitations, an outsider knows names and ids."""

    name: str
    role: str
    language: str
    is_online: bool = False
    seats: dict[str, Seat] = field(default_factory=dict)  # by room

    @property
    def open_seats(self) -> dict[str, Seat]:
        return {room: seat for room, seat in self.seats.items() if seat.is_open and self.is_online}

    def come_online(self) -> None:
        self.is_online = True
        for seat in self.seats.values():
            seat.is_open = seat.remember = seat.saved is not None
            seat.me, seat.has_history = seat.saved if seat.is_open else ({}, False)

    def outcomes(self, room: str, offered: str) -> set[str]:
        """Return what a join that offers this access may result in: an access, or the kind of an error."""
        seat = self.seats.get(room)
        if seat is None or seat.access == offered:
            return {offered}
        if seat.is_open:
            is_more = RANK[offered] > RANK[seat.access]
            return {"access_mismatch", "mode_mismatch"} if is_more else {seat.access}
        return {"access_mismatch" if offered == "public" else offered}


@dataclass
class Device:
    """One host's place in the group, from its admission to its leave or its next admission."""

    person: str | None  # None for a keeper
    has_person_key: bool
    knows: int = 0  # It must know the group's rosters up to this one.
    removed_in: int | None = None  # the first roster without it
    held: dict[str, float] = field(default_factory=dict)  # text of a message or key -> when first seen
    secrets: set[str] = field(default_factory=set)  # written by hosts that had seen its removal


@dataclass(frozen=True)
class Roster:
    """The group after one change."""

    persons: dict[str, str | None]  # by host
    invitations: int


@dataclass(frozen=True)
class Ticket:
    """The invitation or link that was made last."""

    text: str
    role: str
    person: str  # its maker's
    days_left: int = INVITATION_DAYS


@dataclass
class Group:
    """Only a host that knows the latest roster makes the next, so their list says all."""

    topic_id: str
    founder: str
    devices: dict[str, Device]  # by host
    rosters: list[Roster]
    ticket: Ticket | None = None
    former: list[Device] = field(default_factory=list)  # those that were removed

    @property
    def latest(self) -> int:
        return len(self.rosters) - 1

    def change(self, by: str, *, invitations: int = 0) -> None:
        """Note the present devices as the next roster."""
        persons = {name: one.person for name, one in self.devices.items() if one.removed_in is None}
        self.rosters.append(Roster(persons, self.rosters[-1].invitations + invitations))
        self.devices[by].knows = self.latest

    def has_seen_go(self, who: str) -> list[Device]:
        """Return the devices of whose removal a host that is in must know."""
        device = self.devices[who]
        return [one for one in self.former if device.removed_in is None and one.removed_in <= device.knows]


@dataclass
class Model:
    people: dict[str, Person]
    group: Group | None = None
    ids: dict[str, str] = field(default_factory=dict)  # room -> topic id
    invitations: dict[tuple[str, str], tuple[str, Json | None]] = field(default_factory=dict)
    """By room and access: the latest invitation, and the limits of its history."""
    retracted: set[str] = field(default_factory=set)
    writes: list[tuple[str, dict[str, str | None]]] = field(default_factory=list)
    """The room and the values, None for a deletion. All share one clock, so the later in this list wins."""

    def in_group(self) -> dict[str, Device]:
        """Return the hosts that are online and have the group, also the removed ones."""
        devices = self.group.devices if self.group else {}
        return {name: one for name, one in devices.items() if self.people[name].is_online}

    def informed(self) -> dict[str, Device]:
        """Return those of ``in_group`` that are in, and know the latest roster."""
        devices = self.in_group().items()
        return {
            name: one for name, one in devices if one.removed_in is None and one.knows == self.group.latest
        }

    def present(self, room: str, access: str | None) -> list[Person]:
        """Return who is online in a room. Its public twin, with the same id, is another room."""
        return [
            person
            for person in self.people.values()
            if (seat := person.open_seats.get(room)) and seat.access == access
        ]


def cast() -> Model:
    people = [
        Person("ada", "member", "node"),
        Person("ben", "member", "python"),
        Person("kim", "keeper", "python"),
        Person("eve", "outsider", "node"),
    ]
    return Model({person.name: person for person in people})
