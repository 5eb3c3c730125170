"""Chooses the steps of a life. Each is a method of ``Life`` with its arguments."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from random import Random

from life.model import LIMITS, ROOMS, SECRETS, Model, Person
from peers.sidecar import Json

STEPS = 22
GROUP_SHARE = 0.25  # So many steps are followed by one in the group.
RESTARTS = 3  # Starts are most of what a life costs.
ENDS = ["close", "kill host", "kill both"]
KEYS = ["milk", "tea", "rice"]
JUMPS_DAYS = [2, 2, 30, 400]


@dataclass(frozen=True)
class Step:
    action: str
    args: Json

    def __str__(self) -> str:
        return f"{self.action}({', '.join(f'{name}={value!r}' for name, value in self.args.items())})"


def step(action: str, **args: object) -> Step:
    return Step(action, args)


class Plan:
    """Reads the model after each step, so it only chooses what is possible."""

    def __init__(self, rng: Random, model: Model) -> None:
        self._rng, self._model = rng, model
        self._restarts = RESTARTS
        private = rng.choice(list(SECRETS))
        # Most steps concern one room, because faults need several steps in the same.
        self._rooms = [private] * 5 + ["lobby", "staff without password", *SECRETS]
        # Some lives go without these, so that a fault of theirs does not end every life early.
        self._persist_share = rng.choice([1.0, 1.0, 0.4])
        self._has_invitations_as_topics = rng.random() < 0.4
        self._state = {"state": True} if rng.random() < 0.7 else {}

    def steps(self) -> Iterator[Step]:
        rng, people, room = self._rng, self._model.people, self._rooms[0]
        yield step("begin", persist_peers={name: rng.random() < self._persist_share for name in people})
        yield step("join", who=rng.choice(["ada", "ben"]), room=room, by="name", options=self._options())
        storing = {"history": True} | self._state
        yield step("join", who="eve", room=room, by="id", options=storing)
        yield step("join", who="eve", room="staff without password", by="name", options=storing)
        yield step("join", who="kim", room=room, by="keeper invitation", options={"history": True})
        yield step("create", who=rng.choice(["ada", "ben"]))
        for _ in range(2):
            yield from self._bring()
        choices: dict[Callable[[Person], Iterator[Step]], int] = {
            self._join: 8,
            self._send: 6,
            self._write: 6 if self._state else 0,
            self._restart: 4,
            self._leave: 2,
            self._retract: 3,
            self._set_me: 1,
            self._jump: 1,
        }
        for _ in range(STEPS):
            person = people[rng.choices(["ada", "ben", "kim"], [5, 5, 1])[0]]
            (choose,) = rng.choices(list(choices), list(choices.values()))
            yield from (choose if person.is_online else self._start)(person)
            yield from self._in_group() if self._model.group else ()
        for person in people.values():
            if not person.is_online:
                yield from self._start(person)
        yield step("catch_up")
        yield step("list_files", who=rng.choice(["ada", "ben"]))

    def _join(self, person: Person, room: str | None = None) -> Iterator[Step]:
        room = room or self._rng.choice(self._rooms)
        if spellings := self._spellings(person, room):
            by = self._rng.choice(spellings)
            # No document says which options a join with another access than the room's may change.
            seat, offered = person.seats.get(room), access_by(room, by)
            options = self._options() if seat is None or seat.access == offered else self._state
            yield step("join", who=person.name, room=room, by=by, options=options)
            seat = person.open_seats.get(room)
            if person.role == "member" and seat and seat.access != ROOMS[room]:
                yield from self._join(person, room) if self._rng.random() < 0.3 else ()
                yield from self._leave(person, room)
            elif seat and seat.access != offered and self._rng.random() < 0.5:
                yield from self._restart(person, sidecar_share=0.8)  # The client then repeats its joins.

    def _spellings(self, person: Person, room: str) -> list[str]:
        invited = [access for one, access in self._model.invitations if one == room]
        if person.role == "keeper":
            return [f"{access} invitation" for access in invited if access == "keeper"]
        if room in person.seats and room not in person.open_seats:
            # No document says what becomes of the history that a member has stored if it returns as a keeper.
            invited = [access for access in invited if access != "keeper"]
        found = ["name", "name", *(f"{access} invitation" for access in invited)]
        found += ["public invitation"] if "public" in invited and room in person.seats else []
        found += ["invitation as topic"] if ROOMS[room] in invited and self._has_invitations_as_topics else []
        return found + (["id"] if room in self._model.ids else [])

    def _options(self) -> Json:
        rng, forever = self._rng, ["forever"] * 3
        options = {
            "history": rng.choice([None, True, True, True, LIMITS[0], LIMITS[0], *LIMITS, *forever]),
            "remember": rng.choice([None, None, None, True, True, False]),
            "me": rng.choice([None, self._me()]),
        }
        options["discard"] = isinstance(options["history"], dict) or None
        return {name: value for name, value in options.items() if value is not None} | self._state

    def _me(self) -> Json:
        return {"name": f"name {self._rng.randrange(1000)}"}

    def _room_of(self, person: Person) -> str | None:
        rooms = [room for room in self._rooms if room in person.open_seats]
        return self._rng.choice(rooms) if rooms else None

    def _send(self, person: Person) -> Iterator[Step]:
        if person.role == "member" and (room := self._room_of(person)):
            yield step("send", who=person.name, room=room, count=self._rng.choice([1, 1, 4]))
        else:
            yield from self._join(person)

    def _write(self, person: Person) -> Iterator[Step]:
        if person.role == "member" and (room := self._room_of(person)):
            keys, count = self._rng.sample(KEYS, self._rng.choice([1, 2, 3])), self._rng.choice([0, 0, 1])
            yield step("write", who=person.name, room=room, keys=keys[count:], deleted=keys[:count])
            if self._rng.random() < 0.3:
                yield from self._restart(person)
        else:
            yield from self._join(person)

    def _retract(self, person: Person) -> Iterator[Step]:
        room = self._room_of(person)
        if person.role == "member" and room and person.seats[room].has_history:
            yield step("retract", who=person.name, room=room, share=self._rng.choice([0, 0.5, 1]))
        else:
            yield from self._send(person)

    def _set_me(self, person: Person) -> Iterator[Step]:
        if person.role == "member" and (room := self._room_of(person)):
            yield step("set_me", who=person.name, room=room, me=self._me())

    def _leave(self, person: Person, room: str | None = None) -> Iterator[Step]:
        if (room := room or self._room_of(person)) in person.open_seats:
            yield step("leave", who=person.name, room=room)
            if self._rng.random() < 0.2:
                yield from self._restart(person)

    def _restart(self, person: Person, sidecar_share: float = 0.4) -> Iterator[Step]:
        if self._restarts:
            self._restarts -= 1
            if self._rng.random() < 0.5:
                yield step("let_write")
            if self._rng.random() < sidecar_share:
                yield step("kill_sidecar", who=person.name)
                return
            yield step("stop", who=person.name, how=self._rng.choice(ENDS))
            if self._rng.random() < 0.3:
                yield from self._jump(person)
            if self._rng.random() < 0.5:
                yield from self._start(person)

    def _start(self, person: Person) -> Iterator[Step]:
        rng = self._rng
        options = rng.choice([{}, {"history": True}, {"me": self._me()}])
        yield step(
            "start", who=person.name, persist_peers=rng.random() < self._persist_share, options=options
        )
        for room in [room for room, seat in person.seats.items() if not seat.is_open]:
            yield from self._join(person, room)

    def _jump(self, _: Person) -> Iterator[Step]:
        yield step("jump", days=self._rng.choice(JUMPS_DAYS))

    # --- the group, in which the keeper keeps and all others are members -------------------------------

    def _in_group(self) -> Iterator[Step]:
        rng, model, group = self._rng, self._model, self._model.group
        # A removal that somebody misses is the hard case, and restarts are too few to wait for one by chance.
        away = [one for name, one in group.devices.items() if not model.people[name].is_online]
        if any(one.knows == group.latest for one in away) and group.founder in model.informed():
            yield from self._remove()
        elif rng.random() < GROUP_SHARE:
            (change,) = rng.choices([self._bring, self._tell, self._remove, self._leave_group], [6, 3, 3, 1])
            yield from change()

    def _bring(self) -> Iterator[Step]:
        rng, model, group = self._rng, self._model, self._model.group
        owner = group.devices[group.founder].person
        absent = [one for one in model.people.values() if one.is_online and one.name not in group.devices]
        newcomer = rng.choice(absent) if absent else None
        role = (
            "keeper" if newcomer and newcomer.role == "keeper" else rng.choice(["member", "member", "device"])
        )
        devices = model.informed().items()
        makers = [
            name for name, one in devices if (one.has_person_key if role == "device" else one.person == owner)
        ]
        if not newcomer or not makers:
            yield from self._leave_group()
            return
        yield step("invite", who=(maker := rng.choice(makers)), role=role)
        if rng.random() < 0.15:
            yield from self._jump(newcomer)
        elif rng.random() < 0.2:
            yield from self._upset(maker)
        if any(one.person for one in model.informed().values()):
            yield step("enter", who=newcomer.name)

    def _tell(self) -> Iterator[Step]:
        if members := [name for name, one in self._model.in_group().items() if one.person]:
            yield step("tell", who=self._rng.choice(members))

    def _remove(self) -> Iterator[Step]:
        rng, group = self._rng, self._model.group
        others = [name for name in group.rosters[-1].persons if name != group.founder]
        if not others or group.founder not in self._model.informed():
            yield from self._bring()
            return
        if rng.random() < 0.4:  # It then learns of the removal only later, perhaps of its own.
            yield from self._upset(rng.choice(others))
        whom = rng.choice(others)
        is_owner = group.devices[whom].person == group.devices[group.founder].person
        yield step("remove", who=group.founder, whom=whom, device_only=is_owner or rng.random() < 0.3)
        if rng.random() < 0.3:
            yield from self._upset(rng.choice([group.founder, whom]))
        yield from self._tell()

    def _leave_group(self) -> Iterator[Step]:
        """Nobody learns of a leave that no other host has heard, so that is left out."""
        devices, informed = self._model.in_group(), self._model.informed()
        free = [name for name, one in devices.items() if one.removed_in is not None]
        free = free or [name for name in informed if name != self._model.group.founder and len(informed) > 1]
        if free:
            yield step("leave_group", who=self._rng.choice(free))

    def _upset(self, who: str) -> Iterator[Step]:
        """The outsider stays online, because after a start it would join by the rooms' secrets."""
        if (person := self._model.people[who]).is_online and person.role != "outsider":
            yield from self._restart(person)


def access_by(room: str, by: str) -> str:
    """Return the access that a spelling offers. A private room's name comes with its password or key."""
    return {"id": "public", "name": ROOMS[room], "invitation as topic": ROOMS[room]}.get(by) or by.split()[0]
