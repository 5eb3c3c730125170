"""What the hosts have asked for, and so may expect. It knows the documents, and nothing of the processes."""

from dataclasses import dataclass, field
from math import inf

from peers.sidecar import Json

ROOMS = {"staff": "private", "vault": "private", "lobby": "public", "staff without password": "public"}
SECRETS = {"staff": {"password": "correct horse"}, "vault": {"key": bytes(range(1, 33)).hex()}}
RANK = {"public": 0, "keeper": 1, "private": 2}

DEFAULT_LIMITS = {"hours": 24, "max_messages": 1_000}
LIMITS = [
    {"hours": 8_760, "max_messages": 5_000},
    {"hours": 8_760, "max_messages": 3},
    {"hours": 1, "max_messages": 1_000},
]
FOREVER = {"hours": inf, "max_messages": inf}
LOWEST_LIMITS = {"hours": 1, "max_messages": 3}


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

    def apply(self, options: Json, invited_limits: Json | None, now: float, *, persists: bool) -> None:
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
        elif self.remember and persists:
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
    persists: bool = True  # `persist_peers`: without it, a run neither restores nor saves rooms
    seats: dict[str, Seat] = field(default_factory=dict)  # by room

    @property
    def open_seats(self) -> dict[str, Seat]:
        return {room: seat for room, seat in self.seats.items() if seat.is_open and self.is_online}

    def come_online(self, *, persists: bool) -> None:
        self.is_online, self.persists = True, persists
        for seat in self.seats.values():
            seat.is_open = seat.remember = persists and seat.saved is not None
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
class Model:
    people: dict[str, Person]
    ids: dict[str, str] = field(default_factory=dict)  # room -> topic id
    invitations: dict[tuple[str, str], tuple[str, Json | None]] = field(default_factory=dict)
    """By room and access: the latest invitation, and the limits of its history."""
    retracted: set[str] = field(default_factory=set)
    writes: list[tuple[str, dict[str, str | None]]] = field(default_factory=list)
    """The room and the values, None for a deletion. All share one clock, so the later in this list wins."""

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
