"""The invariants of docs/wire/rulings.md. Each complaint begins with the number of the one that is broken.

The life itself checks 7, and the answer to each write for 6.
"""

from collections import Counter

from sim.family import count, listed
from sim.hiding import CURSORS, tally


def session(message):
    return message["author"], message["author_session"]


async def stored(device):
    """Return the public and private messages by id."""
    pages = [
        await listed(device, limit=64, with_person=private, with_hidden=True) for private in (None, True)
    ]
    return {one["message_id"]: one for page in pages for one in page}


async def of_rulings(life, device):
    """These hold at any moment."""
    view, shown = life.view(device), await device.call("group.members")  # No record comes between the two.
    people = {one["person"]: one for one in shown["people"]}
    if shown["standing"] != "active":
        return
    for person, one in people.items():
        if not view.was_let_in(person):
            yield f"2: {device} lists {life.name(person)}, whom nobody has invited or approved"
        if one.get("read_only") and one["role"] != "member":
            yield f"3: at {device}, the admin {life.name(person)} is read-only"
        if person in shown.get("hidden", ()):
            yield f"3: at {device}, {life.name(person)} is hidden and in the group"
    members = set(filter(view.is_in, life.persons))
    if wrong := members ^ people.keys():
        yield f"1: {device} is wrong on whether {[*map(life.name, wrong)]} are in"
    wanted = {one: (view.role(one), view.is_read_only(one)) for one in people}
    for person, one in people.items():
        if (one["role"], one["read_only"]) != wanted[person]:
            yield f"1: {device} shows {life.name(person)} as {one}, and not as {wanted[person]}"
    if (shown["admins_only"], set(shown["hidden"])) != (view.admins_only, view.hidden):
        yield f"1: {device} shows admins_only {shown['admins_only']} and hides {shown['hidden']}"


async def of_records(life):
    everything = set().union(*(one.log.by_id for one in life.everybody))
    for device in life.everybody:
        if lacking := everything - device.log.by_id.keys():
            yield f"8: {device} lacks {len(lacking)} records"
    for device in life.devices:
        if (standing := (await device.call("group.members"))["standing"]) != "active":
            yield f"1: {device} is {standing}"


async def of_storage(life, device, messages):
    """What a removed person wrote last may have reached nobody, but nobody may lose what one has had."""
    view = life.view(device)
    for name, one in life.sent.items():
        is_due = view.is_in(one.person) or (name in life.held and not one.readers)
        if name not in messages and (name in device.held or (is_due and device in (one.readers or [device]))):
            yield f"5: {device} lacks {one.data} of {life.name(one.person)}"
    if unknown := messages.keys() - life.sent.keys():
        yield f"6: {device} stores {len(unknown)} messages that no call has returned"
    stored = await device.call("state.list", partial=True)
    if keys := {one["key"] for one in stored["entries"]} & life.refused_keys:
        yield f"6: {device} stores the refused keys {keys}"
    blobs = (await device.laptop.call("blob.list"))["blobs"] if device.files else []
    if lost := device.files - {one["hash"] for one in blobs if one["state"] == "complete"}:
        yield f"5: {device} has lost {len(lost)} files"


async def of_pages(life, device, messages):
    hidden = life.view(device).hidden
    sent = {name: life.sent[name] for name in messages if name in life.sent}
    for name, one in sent.items():
        if bool(messages[name].get("hidden")) != (one.person in hidden):
            yield f"4: {device} marks {one.data} wrongly"
    device.reader.listen()
    for name, rows in _rows({key: one for key, one in sent.items() if one.person not in hidden}).items():
        filters = CURSORS[name]
        page = {one["message_id"]: tally(one) for one in await listed(device, limit=64, **filters)}
        for what, found in {
            "page": page,
            "cursor": device.reader.sums[name],
        }.items():
            if wrong := [one for one in found | rows if found.get(one) != rows.get(one)]:
                yield f"4: {device}'s {what} '{name}' is wrong on {[life.sent[one].data for one in wrong]}"
        if (number := await count(device, **filters)) != len(rows):
            yield f"4: {device} counts {number} for '{name}', and not {len(rows)}"
        marks = Counter() if name == "private" else life.marks[device.who]
        others = (
            messages[one] for one in rows if life.persons[sent[one].person] is not life.persons[device.who]
        )
        unread = sum(one["author_seq"] > marks[session(one)] for one in others)
        if (number := await count(device, unread=True, **filters)) != unread:
            yield f"5: {device} has {number} unread for '{name}', and not {unread}"


def _rows(shown):
    """Return the tally of each message that each of ``CURSORS`` must list."""
    public = {name: one for name, one in shown.items() if not one.readers}
    votes = {
        (one.data["target"], one.data["emoji"], one.person) for one in public.values() if "emoji" in one.data
    }
    return {
        "plain": {name: {} for name in public},
        "dogs": {name: {} for name, one in public.items() if one.data.get("channel") == "dogs"},
        "private": {name: {} for name in shown if name not in public},
        "folded": {
            name: dict(Counter(emoji for target, emoji, _ in votes if target == name))
            for name, one in public.items()
            if "kind" not in one.data
        },
    }


async def at_rest(life):
    """Return the complaints. Messages are worth comparing only when all have the same records."""
    if found := [one async for one in of_records(life)]:
        return found
    copies = {device: await stored(device) for device in life.devices}
    life.held.update(*copies.values())
    for device, messages in copies.items():
        for check in (of_rulings(life, device), of_storage(life, device, messages)):
            found += [one async for one in check]
    for device, messages in () if found else copies.items():
        found += [one async for one in of_pages(life, device, messages)]
        device.held = set(messages)
    return found
