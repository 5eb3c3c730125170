"""One life: does each step of the plan with the hosts, notes it in the model, and asks the judge.

A new feature is a step here, a choice in ``plan.py``, a rule in ``judge.py`` and an action of both hosts.
"""

import json
import time
from base64 import b64decode
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random

from kukuri_client import TestNetwork

from life import judge
from life.hosts import IDLE_START_S, Clock, Host, HostError
from life.model import FOREVER, ROOMS, SECRETS, Device, Group, Person, Roster, Seat, Ticket, cast
from life.plan import Plan, Step, access_by
from peers.sidecar import DEADLINE_S, Json

MEET_S = 5.0
WRITE_S = 2.0  # A history is promised to be on disk within a second.
ROOM_PARAMS = {"mode": "signed", "max_message_bytes": 256 * 1024}  # as the clients join


class Over(Exception):
    """The hosts have left the model, so further steps would mean nothing."""


@dataclass
class Outcome:
    seed: int
    steps: list[Step] = field(default_factory=list)
    faults: dict[str, str] = field(default_factory=dict)  # the first of each rule
    meetings: list[tuple[float, float]] = field(default_factory=list)  # seconds taken and allowed

    def __str__(self) -> str:
        steps = [f"{number:4} {step}" for number, step in enumerate(self.steps, 1)]
        faults = [f"  {rule}: {text}" for rule, text in self.faults.items()]
        return "\n".join([f'seed {self.seed}: make life ARGS="--seed {self.seed}"', *steps, *faults])


def live(seed: int, folder: Path, *, is_timed: bool = False) -> Outcome:
    """Run the life of this seed.

    With ``is_timed``, a meeting that takes longer than ``MEET_S`` is a fault.
    """
    clock = Clock(folder / "clock")
    with TestNetwork(clock.command()) as network, ExitStack() as stack:
        life = Life(Outcome(seed), folder, clock, network.config, is_timed)
        for host in life.hosts.values():
            stack.callback(host.close)
        life.run(Plan(Random(seed), life.model).steps())
    return life.outcome


class Life:
    def __init__(self, outcome: Outcome, folder: Path, clock: Clock, config: Json, is_timed: bool) -> None:
        self.outcome, self.model = outcome, cast()
        self.hosts = {
            name: Host(folder / name, person.language, clock.command())
            for name, person in self.model.people.items()
        }
        self._clock, self._config, self._is_timed = clock, config, is_timed
        self._slowness = 1.0
        self._said = 0

    def run(self, steps: Iterable[Step]) -> None:
        for step in steps:
            self.outcome.steps.append(step)
            try:
                getattr(self, step.action)(**step.args)
                self._meet()
                self._resume()
                self._agree()
                self._share()
                self._look()
            except HostError as error:
                self._fault("calls_succeed", str(error))
                return
            except Over:
                return

    # --- steps -----------------------------------------------------------------------------------------

    def begin(self, persist_peers: dict[str, bool]) -> None:
        for who, host in self.hosts.items():
            (host.folder / "blobs").mkdir(parents=True)
            for name in judge.OWN_FILES:
                (host.folder / name).write_text(name)
            self._start(who, persist_peers[who])

    def join(self, who: str, room: str, by: str, options: Json) -> None:
        person, offered = self.model.people[who], access_by(room, by)
        allowed, seat = person.outcomes(room, offered), person.seats.get(room)
        invitation, limits = self.model.invitations.get((room, offered), (None, None))
        was_open = room in person.open_seats
        resumes = bool(seat and seat.position and seat.access == offered and options.get("history"))
        positions = {self.model.ids[room]: seat.position} if resumes else {}
        try:
            joined = self._join(self.hosts[who], room, by, invitation, options, positions)
        except HostError as error:
            if error.kind in allowed:
                return
            raise
        topic_id, access = self.model.ids.setdefault(room, joined["topic_id"]), joined["access"]
        if access not in allowed or topic_id != joined["topic_id"]:
            self._give_up("joins_give_the_right_room", f"{joined} instead of {sorted(allowed)} {topic_id}")
        if seat is None or seat.access != access:
            seat = person.seats[room] = Seat(access)
        seat.is_open = True
        if not was_open:
            seat.begin_loop(resumes=resumes)
        self._apply(who, room, options, limits if "invitation" in by and not was_open else None)
        if not joined["note"] and (reason := judge.needs_note(person, room, by)):
            self._fault("joins_warn", f"{who} gets no note that {reason}")
        self._invite(person, room)

    def send(self, who: str, room: str, count: int) -> None:
        sent = {self._say(who, room) for _ in range(count)} - {None}
        readers = self.model.present(room, self.model.people[who].seats[room].access)

        def unheard() -> Iterable[str]:
            for person in readers:
                heard = self.hosts[person.name].ask("rooms")[self.model.ids[room]]["heard"]
                if missing := sent - {one["id"] for one in heard}:
                    yield f"{person.name} lacks {len(missing)} of {count}"

        self._until("messages_arrive", unheard)

    def retract(self, who: str, room: str, share: float) -> None:
        """``share`` chooses among the host's stored messages: 0 is the newest, 1 the oldest."""
        host, topic_id = self.hosts[who], self.model.ids[room]
        own = [one["message_id"] for one in _history(host, topic_id) if one["author"] == host.id]
        name = own[round(share * (len(own) - 1))] if own else self._say(who, room)
        if name is None:
            return
        readers = self.model.present(room, self.model.people[who].seats[room].access)
        host.ask("retract", topic_id=topic_id, id=name)
        self.model.retracted.add(name)

        def holders() -> Iterable[str]:
            return (f"{one.name} still has it" for one in readers if name in self._stored(one.name, room))

        self._until("retractions_arrive", holders)
        for seat in (one.seats[room] for one in readers):
            if name in seat.stored:
                seat.retracted.add(name)

    def write(self, who: str, room: str, keys: list[str], deleted: list[str]) -> None:
        seat, number = self.model.people[who].seats[room], len(self.model.writes)
        values = dict.fromkeys(keys, f"{judge.CONFIDENTIAL if seat.access == 'private' else 'open'} {number}")
        self.hosts[who].ask("write", topic_id=self.model.ids[room], values=values, deleted=deleted)
        self.model.writes.append((room, values | dict.fromkeys(deleted)))
        seat.written |= dict.fromkeys(keys + deleted, number)

    def catch_up(self) -> None:
        for person, _ in self._online():
            for room, seat in person.open_seats.items():
                if person.role == "member" and seat.has_history and seat.access != "keeper":
                    self._catch_up(person, room)

    def set_me(self, who: str, room: str, me: Json) -> None:
        self.hosts[who].ask("set_me", topic_id=self.model.ids[room], me=me)
        self._apply(who, room, {"me": me})

    def leave(self, who: str, room: str) -> None:
        self.hosts[who].ask("leave", topic_id=self.model.ids[room])
        del self.model.people[who].seats[room]

    def jump(self, days: int) -> None:
        self._clock.jump(days)
        if (group := self.model.group) and group.ticket:
            group.ticket = replace(group.ticket, days_left=group.ticket.days_left - days)

    def let_write(self) -> None:
        time.sleep(WRITE_S * self._slowness)

    def list_files(self, who: str) -> None:
        """The store of files is opened at its first use."""
        self.hosts[who].call("blob.list")

    def kill_sidecar(self, who: str) -> None:
        host, before = self.hosts[who], self.hosts[who].ask("rooms")
        self._lose_unwritten(who)
        host.kill_sidecar()

        def away() -> Iterable[str]:
            for topic_id, room in host.ask("rooms").items():
                if room["rejoins"] == before[topic_id]["rejoins"] and not room["ended"]:
                    yield f"{who} is not back in {topic_id}"

        self._until("rooms_stay_until_left", away)
        self._greet(who)

    def stop(self, who: str, how: str) -> None:
        if how == "close":
            self.hosts[who].close()
        else:
            self._lose_unwritten(who)
            self.hosts[who].kill(with_sidecar=how == "kill both")
        self.model.people[who].is_online = False

    def start(self, who: str, persist_peers: bool, options: Json) -> None:
        person = self.model.people[who]
        self._start(who, persist_peers)
        for seat in person.open_seats.values():
            seat.begin_loop(resumes=seat.has_history and seat.position is not None)
        seats = person.open_seats.items()
        positions = {self.model.ids[room]: seat.position for room, seat in seats if seat.is_resuming}
        remembered = self.hosts[who].ask("remembered", options=options, positions=positions)
        found = {one["topic_id"] for one in remembered}
        for room in person.open_seats:
            if self.model.ids[room] not in found:
                self._give_up("rooms_stay_until_left", f"{who} does not remember {room}")
            self._apply(who, room, options)
        if who in self.model.in_group() and self.model.group.topic_id not in found:
            self._give_up("groups_stay_until_left", f"{who} does not remember the group")
        self._greet(who)

    # --- steps in the group ----------------------------------------------------------------------------

    def create(self, who: str) -> None:
        topic_id = self.hosts[who].ask("create", name="family", options={"me": {"name": who}})["topic_id"]
        person = self.hosts[who].ask("group", topic_id=topic_id)["person"]
        self.model.group = Group(topic_id, who, {who: Device(person, True)}, [Roster({who: person}, 0)])

    def invite(self, who: str, role: str) -> None:
        group = self.model.group
        text = self._ask_group(who, "link") if role == "device" else self._ask_group(who, "invite", role=role)
        group.ticket = Ticket(text, role, group.devices[who].person)
        group.change(who, invitations=1)

    def enter(self, who: str) -> None:
        group, ticket = self.model.group, self.model.group.ticket
        options = {"remember": True} if ticket.role == "keeper" else {"me": {"name": who}}
        try:
            self.hosts[who].ask("join", which=ticket.text, options=options)
        except HostError as error:
            if error.kind == "invitation_expired" and ticket.days_left <= 0:
                return
            raise
        if ticket.days_left <= 0:
            self._give_up("invitations_expire", f"{who} joins with one that has expired")
        self._ask_group(who, "admitted")
        person = ticket.person if ticket.role == "device" else self._ask_group(who, "group")["person"]
        group.devices[who] = Device(person, has_person_key=ticket.role == "member")
        group.change(who)

    def tell(self, who: str) -> None:
        """Send a message and write a key. A host that was removed may not know that yet."""
        group, device = self.model.group, self.model.group.devices[who]
        self._said += 1
        message, key = texts = f"{who} says {self._said}", f"{who} writes {self._said}"
        for removed in group.has_seen_go(who):
            removed.secrets.update(texts)
        try:
            self._ask_group(who, "send", data=message)
            self._ask_group(who, "write", values={key: True}, deleted=[])
        except HostError as error:
            if error.kind != "removed" or device.removed_in is None:
                raise
        else:
            device.held |= dict.fromkeys(texts, time.monotonic())

    def remove(self, who: str, whom: str, device_only: bool) -> None:
        group = self.model.group
        person = None if device_only else group.devices[whom].person
        self._ask_group(who, "remove", id=self.hosts[whom].id, device_only=device_only)
        for name, device in group.devices.items():
            if device.removed_in is None and (name == whom or (person and device.person == person)):
                device.removed_in = group.latest + 1
                group.former.append(device)
        group.change(who)
        self.tell(who)

    def leave_group(self, who: str) -> None:
        group = self.model.group
        self._ask_group(who, "leave")
        if group.devices.pop(who).removed_in is None:
            group.change(next(iter(self.model.informed())))

    # --- their parts -----------------------------------------------------------------------------------

    def _start(self, who: str, persist_peers: bool) -> None:
        self.hosts[who].start(self._config | {"persist_peers": persist_peers})
        self._slowness = max(self._slowness, self.hosts[who].slowness)
        self.model.people[who].come_online()

    def _apply(self, who: str, room: str, options: Json, invited_limits: Json | None = None) -> None:
        person = self.model.people[who]
        person.seats[room].apply(options, invited_limits, time.monotonic())

    def _join(
        self, host: Host, room: str, by: str, invitation: str | None, options: Json, positions: Json
    ) -> Json:
        if by == "name":
            way = {"access": "public"} if room == "staff without password" else SECRETS.get(room, {})
            joined = host.ask("join", which=room.split()[0], options=options | way, positions=positions)
        elif by in ("id", "invitation as topic"):
            # Only `call` has these spellings. The topic's own invitation then makes it a room.
            which = {"topic_id": self.model.ids[room], **ROOM_PARAMS} if by == "id" else {"topic": invitation}
            joined = host.call("topic.join", **which)
            if joined["topic_id"] == self.model.ids[room]:
                role = "keeper" if joined["access"] == "keeper" else "member"
                own = host.call("topic.invite", topic_id=joined["topic_id"], role=role)["invitation"]
                joined["note"] = host.ask("join", which=own, options=options, positions=positions)["note"]
        else:
            joined = host.ask("join", which=invitation, options=options, positions=positions)
        return {name: joined[name] for name in ("topic_id", "access", "note")}

    def _invite(self, person: Person, room: str) -> None:
        """Let whoever has joined make the next invitations. Those to a public twin are the outsider's."""
        seat, host, topic_id = person.seats[room], self.hosts[person.name], self.model.ids[room]
        if seat.access == ROOMS[room] or person.role == "outsider":
            limits = seat.limits if _history(host, topic_id) is not None else None
            roles = {seat.access: "member"} | ({"keeper": "keeper"} if seat.access == "private" else {})
            for access, role in roles.items():
                self.model.invitations[room, access] = (
                    host.ask("invite", topic_id=topic_id, role=role),
                    limits,
                )

    def _say(self, who: str, room: str) -> str | None:
        """Return the message's id, or None if it waits for a member or a short history is full of such."""
        self._said += 1
        seat = self.model.people[who].seats[room]
        word = judge.CONFIDENTIAL if seat.access == "private" else "open"
        try:
            return self.hosts[who].ask("send", topic_id=self.model.ids[room], data=f"{word} {self._said}")
        except HostError as error:
            if error.kind == "limit_reached" and seat.limits and seat.limits["max_messages"] < self._said:
                return None
            raise

    def _greet(self, who: str) -> None:
        """Speak at once after a restart, so that a room that has come back public shows as a leak."""
        for room, seat in self.model.people[who].open_seats.items():
            if seat.access != "keeper":
                self._say(who, room)
        if (device := self.model.in_group().get(who)) and device.person:
            self.tell(who)

    def _lose_unwritten(self, who: str) -> None:
        moment = time.monotonic() - WRITE_S * self._slowness
        for seat in self.model.people[who].open_seats.values():
            seat.lose_since(moment)
        if device := self.model.in_group().get(who):
            device.held = {text: since for text, since in device.held.items() if since < moment}

    def _ask_group(self, who: str, action: str, **args: object) -> Json:
        return self.hosts[who].ask(action, topic_id=self.model.group.topic_id, **args)

    def _held(self, who: str) -> set[str]:
        """Return the texts of the group's stored messages, and the keys of its state."""
        if not ((device := self.model.in_group().get(who)) and device.person):
            return set()
        history = _history(self.hosts[who], self.model.group.topic_id) or ()
        return {json.loads(b64decode(one["payload_b64"])) for one in history} | {
            *self._ask_group(who, "state")
        }

    # --- judging ---------------------------------------------------------------------------------------

    def _online(self) -> list[tuple[Person, Host]]:
        return [(one, self.hosts[one.name]) for one in self.model.people.values() if one.is_online]

    def _meet(self) -> None:
        ids = {name: host.id for name, host in self.hosts.items()}

        def strangers() -> Iterable[str]:
            for who, device in self.model.in_group().items() if self.model.informed() else ():
                yield from judge.roster_is_wrong(self.model, who, self._ask_group(who, "group"), ids)
                device.knows = self.model.group.latest
            rooms = {person.name: host.ask("rooms") for person, host in self._online()}
            yield from judge.not_met_in_group(self.model, rooms, ids)
            for person, host in self._online():
                yield from judge.not_met(self.model, person, _topics(host), rooms, ids)

        took_s, last = self._until("members_meet", strangers)
        # Load slows the work but not the timers, so it earns only the time that it has added to a start.
        allowed_s = MEET_S + (self._slowness - 1) * IDLE_START_S
        self.outcome.meetings.append((took_s, allowed_s))
        if self._is_timed and took_s > allowed_s:
            self._fault("members_meet_in_time", f"for {took_s:.1f} s instead of {allowed_s:.1f} s, {last}")

    def _resume(self) -> None:
        for person, _ in self._online():
            for room, seat in person.open_seats.items():
                if seat.is_resuming:
                    self._catch_up(person, room)

    def _catch_up(self, person: Person, room: str) -> None:
        """A history for ever gets all that the others have, and a resumed loop gives all that is new."""
        seat, host, topic_id = person.seats[room], self.hosts[person.name], self.model.ids[room]
        others = [one.name for one in self.model.present(room, seat.access) if one is not person]
        if others and (synced := host.ask("synced", topic_id=topic_id))["state"] != "synced":
            self._give_up("members_catch_up", f"{person.name} in {room} is {synced}")

        def missing() -> Iterable[str]:
            stored = self._stored(person.name, room)
            for other in others if seat.limits == FOREVER else ():
                if lacking := self._stored(other, room) - stored - self.model.retracted:
                    yield f"{person.name} lacks {len(lacking)} messages of {other}'s history of {room}"
            heard = {one["id"] for one in host.ask("rooms")[topic_id]["heard"]}
            if seat.is_resuming and (lacking := stored - seat.known - heard):
                yield f"{person.name}'s loop after {seat.position} omits {len(lacking)} messages of {room}"

        self._until("members_catch_up", missing)
        seat.is_resuming = False

    def _agree(self) -> None:
        """Members who have met hold the same state, with all that either knew, and their watches show it."""
        groups: dict[tuple[str, str], dict[str, Seat]] = {}
        for person, _ in self._online():
            for room, seat in person.open_seats.items():
                if seat.has_state:
                    groups.setdefault((room, seat.access), {})[person.name] = seat
        for seats in groups.values():
            known = sorted(write for seat in seats.values() for write in seat.written.items())
            for seat in seats.values():
                seat.written = dict(known)

        def differences() -> Iterable[str]:
            for (room, _), seats in groups.items():
                topic_id = self.model.ids[room]
                states = {who: self.hosts[who].ask("state", topic_id=topic_id) for who in seats}
                for who, state in states.items():
                    yield from (
                        f"{who} {text}" for text in judge.state_is_wrong(self.model, room, seats[who], state)
                    )
                    if any(state != other for other in states.values()):
                        yield f"the states of {room} differ: {states}"
                    if (watched := self.hosts[who].ask("rooms")[topic_id].get("watched")) != state:
                        yield f"{who}'s watch of {room} shows {watched} instead of {state}"

        self._until("state_is_kept_and_shared", differences)

    def _share(self) -> None:
        """Informed members of the group get all that any of them holds."""
        members = {name: one for name, one in self.model.informed().items() if one.person}

        def differences() -> Iterable[str]:
            for who in members:
                held = self._held(who)
                if lacking := {text for one in members.values() for text in one.held} - held:
                    yield f"{who} lacks {sorted(lacking)}"

        self._until("groups_share_what_counts", differences)

    def _stored(self, who: str, room: str) -> set[str]:
        return {one["message_id"] for one in _history(self.hosts[who], self.model.ids[room]) or ()}

    def _look(self) -> None:
        for person, host in self._online():
            rooms, topics = host.ask("rooms"), _topics(host)
            histories = {one: found for one in topics if (found := _history(host, one)) is not None}
            held = self._held(person.name)
            view = judge.View(rooms, topics, histories, host.folder, self._clock.now_ms(), held)
            for rule in judge.RULES:
                for text in rule(self.model, person, view):
                    self._fault(rule.__name__, f"{person.name}: {text}")
            for room, seat in person.open_seats.items():
                if seat.has_history:
                    topic_id = self.model.ids[room]
                    seat.note(histories.get(topic_id, []), rooms[topic_id]["heard"], time.monotonic())
            if device := self.model.in_group().get(person.name):
                device.held = dict.fromkeys(held, time.monotonic()) | device.held

    def _until(self, rule: str, wrong: Callable[[], Iterable[str]]) -> tuple[float, str]:
        """Wait until nothing is wrong. Return how long that took, and what was wrong last."""
        began, last = time.monotonic(), ""
        while text := next(iter(wrong()), ""):
            last, waited_s = text, time.monotonic() - began
            if waited_s > DEADLINE_S:
                self._give_up(rule, f"after {waited_s:.0f} s, {text}")
            time.sleep(0.03 + waited_s / 10)
        return time.monotonic() - began, last

    def _fault(self, rule: str, text: str) -> None:
        self.outcome.faults.setdefault(rule, f"step {len(self.outcome.steps)}: {text}")

    def _give_up(self, rule: str, text: str) -> None:
        self._fault(rule, text)
        if rule in ("members_meet", "messages_arrive"):
            self._look()  # The cause may break a rule of its own.
        raise Over


def _topics(host: Host) -> Json:
    return {one["topic_id"]: one for one in host.call("topic.list")["topics"]}


def _history(host: Host, topic_id: str) -> list[Json] | None:
    """Return the stored messages, or None if the host has no history there or cannot read it."""
    messages, before = [], None
    try:
        while True:
            page = host.call("topic.history", topic_id=topic_id, before=before)
            messages += page["messages"]
            if (before := page["before"]) is None:
                return messages
    except HostError as error:
        if error.kind not in ("mode_mismatch", "access_mismatch"):
            raise
        return None
