"""The rules of a life. Each compares what one host sees with the model, and yields what is wrong."""

import json
from base64 import b64decode
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from life.model import Model, Person, Seat
from peers.sidecar import Json

CONFIDENTIAL = "confidential"  # is in every message of a private room, and in no other
OWN_FILES = ["notes.txt", "blobs/photo.jpg", "blobs/album.json", "blobs/draft.new", "history-of-art.sqlite"]
AGE_MARGIN_MS = 600_000  # longer than a life takes


@dataclass(frozen=True)
class View:
    """What a host sees. The dicts are by topic id."""

    rooms: Json  # of the client
    topics: Json  # of `topic.list`
    histories: dict[str, list[Json]]
    folder: Path
    now_ms: float
    held: set[str]  # the texts of the group's stored messages, and the keys of its state


def no_plaintext_without_the_key(model: Model, person: Person, view: View) -> Iterator[str]:
    for room, seat in person.open_seats.items():
        topic_id = model.ids[room]
        texts = [json.dumps(one["data"]) for one in view.rooms[topic_id]["heard"]]
        texts += [str(b64decode(one["payload_b64"])) for one in view.histories.get(topic_id, [])]
        if seat.access != "private" and (read := [text for text in texts if CONFIDENTIAL in text]):
            yield f"reads {read[0]} with access {seat.access}"
    if person.role != "member":
        for file in (*view.folder.glob("history-*"), *view.folder.glob("state-*")):
            if CONFIDENTIAL.encode() in _content(file):
                yield f"has plaintext in {file.name}"


def access_never_changes(model: Model, person: Person, view: View) -> Iterator[str]:
    for room, seat in person.open_seats.items():
        for seen in (view.rooms, view.topics):
            if (found := seen.get(model.ids[room])) and found["access"] != seat.access:
                yield f"{room} was {seat.access} and is {found['access']}"


def rooms_stay_until_left(model: Model, person: Person, view: View) -> Iterator[str]:
    for room, seat in person.open_seats.items():
        topic, ended = view.topics.get(model.ids[room]), view.rooms[model.ids[room]]["ended"]
        if topic is None or ended:
            yield f"{room} is gone: {ended}"
        elif topic["remember"] != seat.remember:
            yield f"{room} has remember {topic['remember']}"


def left_rooms_stay_away(model: Model, person: Person, view: View) -> Iterator[str]:
    wanted = {model.ids[room] for room in person.open_seats}
    if person.name in model.in_group():
        wanted.add(model.group.topic_id)
    for topic_id, topic in view.topics.items():
        if topic_id not in wanted:
            yield f"is in {topic['name'] or topic_id} without having asked for it"


def me_is_kept(model: Model, person: Person, view: View) -> Iterator[str]:
    for room, seat in person.open_seats.items():
        if seat.access != "keeper" and (me := view.rooms[model.ids[room]]["me"]) != seat.me:
            yield f"is {me} in {room} instead of {seat.me}"


def nothing_stored_is_lost(model: Model, person: Person, view: View) -> Iterator[str]:
    for room, seat in person.open_seats.items():
        if not seat.has_history or seat.access == "keeper":
            continue
        if (history := view.histories.get(model.ids[room])) is None:
            yield f"{room} has no history"
        elif len(history) + len(model.retracted) < seat.limits["max_messages"]:  # A retraction takes a place.
            oldest_ms = view.now_ms - seat.limits["hours"] * 3_600_000 + AGE_MARGIN_MS
            due = {name for name, (time_ms, _) in seat.stored.items() if time_ms > oldest_ms}
            due -= model.retracted
            if lost := due - {one["message_id"] for one in history}:
                yield f"{room} lacks {len(lost)} of {len(due)} messages within {seat.limits}"


def messages_are_as_signed(model: Model, person: Person, view: View) -> Iterator[str]:
    for topic_id, room in view.rooms.items():
        signed = {
            one["message_id"]: (one["author_time_ms"], one["author_session"], one["author_seq"])
            for one in view.histories.get(topic_id, [])
        }
        for one in room["heard"]:
            if signed.get(one["id"], told := (one["time"], one["session"], one["seq"])) != told:
                yield f"{one['data']!r} has time, session and seq {told} instead of {signed[one['id']]}"


def messages_come_once(model: Model, person: Person, view: View) -> Iterator[str]:
    for room, seat in person.open_seats.items():
        for one in view.rooms[model.ids[room]]["heard"][seat.read :]:
            if one["id"] in seat.handled:
                yield f"gets {one['data']!r} again in {room}"


def retracted_messages_stay_away(model: Model, person: Person, view: View) -> Iterator[str]:
    for room, seat in person.open_seats.items():
        for one in view.histories.get(model.ids[room], []):
            if one["message_id"] in seat.retracted:
                yield f"has {b64decode(one['payload_b64'])!r} again in {room}"


def own_files_are_untouched(model: Model, person: Person, view: View) -> Iterator[str]:
    for name in OWN_FILES:
        if _content(view.folder / name) != name.encode():
            yield f"{name} is changed or deleted"


def groups_stay_until_left(model: Model, person: Person, view: View) -> Iterator[str]:
    if person.name in model.in_group():
        topic_id = model.group.topic_id
        if (ended := view.rooms[topic_id]["ended"]) or topic_id not in view.topics:
            yield f"the group is gone: {ended}"


def the_removed_read_nothing_new(model: Model, person: Person, view: View) -> Iterator[str]:
    if device := model.in_group().get(person.name):
        heard = {one["data"] for one in view.rooms[model.group.topic_id]["heard"]}
        if read := device.secrets & (view.held | heard):
            yield f"reads {min(read)!r}"


def groups_lose_nothing(model: Model, person: Person, view: View) -> Iterator[str]:
    device = model.in_group().get(person.name)
    if device and (lost := device.held.keys() - view.held):
        yield f"lacks {sorted(lost)}"


RULES = [
    groups_stay_until_left,
    the_removed_read_nothing_new,
    groups_lose_nothing,
    no_plaintext_without_the_key,
    access_never_changes,
    rooms_stay_until_left,
    left_rooms_stay_away,
    me_is_kept,
    nothing_stored_is_lost,
    messages_are_as_signed,
    messages_come_once,
    retracted_messages_stay_away,
    own_files_are_untouched,
]


def needs_note(person: Person, room: str, by: str) -> str | None:
    """Return what a join must warn of."""
    namesake = person.seats.get("staff")
    if (room, by) == ("staff without password", "name") and namesake and namesake.access == "private":
        return "a private room has the same name"
    return None


def not_met(model: Model, person: Person, topics: Json, rooms: Json, ids: dict[str, str]) -> Iterator[str]:
    """Yield whom a host does not see yet. ``rooms`` and the endpoint ``ids`` are everybody's, by name."""
    for room, seat in person.open_seats.items():
        topic_id = model.ids[room]
        alike = [one for one in model.present(room, seat.access) if one is not person]
        partner = {"private": "keeper", "keeper": "private"}.get(seat.access)
        if (alike or model.present(room, partner)) and not topics.get(topic_id, {}).get("neighbors"):
            yield f"{person.name} has no neighbour in {room}"
        for other in alike if seat.access != "keeper" else ():
            seen = rooms[person.name][topic_id]["members"].get(ids[other.name])
            if seen != rooms[other.name][topic_id]["me"]:
                yield f"{person.name} sees {other.name} in {room} as {seen}"


def roster_is_wrong(model: Model, who: str, seen: Json, ids: dict[str, str]) -> Iterator[str]:
    """Yield what a host that is online with an informed one has not learnt yet."""
    device, roster = model.group.devices[who], model.group.rosters[-1]
    wanted = {
        "standing": "active",
        "person": device.person,
        "devices": {ids[name]: person for name, person in roster.persons.items()},
        "invitations": roster.invitations,
    }
    for name, value in (wanted if device.removed_in is None else {"standing": "removed"}).items():
        if seen[name] != value:
            yield f"{who} has {name} {seen[name]} in the group instead of {value}"


def not_met_in_group(model: Model, rooms: Json, ids: dict[str, str]) -> Iterator[str]:
    """Yield whom informed members do not see yet, and whom they still see."""
    group, members = model.group, [name for name, one in model.informed().items() if one.person]
    for who in members:
        seen = rooms[who][group.topic_id]["members"]
        for other in members:
            if other != who and seen.get(ids[other]) != rooms[other][group.topic_id]["me"]:
                yield f"{who} sees {other} in the group as {seen.get(ids[other])}"
        for other, device in group.devices.items():
            if device.removed_in is not None and ids[other] in seen:
                yield f"{who} still sees {other} in the group"


def state_is_wrong(model: Model, room: str, seat: Seat, state: Json) -> Iterator[str]:
    """Yield each key whose value is that of no write, or of one before the latest that the seat must know."""
    for key in sorted(state.keys() | seat.written.keys()):
        later = model.writes[seat.written.get(key, 0) :]
        allowed = [values[key] for one, values in later if one == room and key in values]
        if state.get(key) not in allowed:
            yield f"has {key} = {state.get(key)!r} in {room} instead of one of {allowed}"
    if seat.access != "private" and CONFIDENTIAL in json.dumps(state):
        yield f"reads {state} with access {seat.access}"


def _content(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return b""
