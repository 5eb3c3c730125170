"""Decides what a device tells the others: its groups, their sealed keys, and links."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from msgspec.structs import replace

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.proto.group import bound_links
from kukuri_sidecar.proto.group.account import applying
from kukuri_sidecar.proto.group.account.driver import Plan
from kukuri_sidecar.proto.group.account.home import paper_id
from kukuri_sidecar.proto.group.account.removing import cleared
from kukuri_sidecar.proto.group.account.survey import Survey, has_removed, has_unused_key
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Grant
from kukuri_sidecar.wire.account import (
    KNOWN_BYTES,
    Report,
    SealedKey,
    binding,
    encode_name,
    encode_report,
    seal,
)
from kukuri_sidecar.wire.group_log import Request
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import ID_BYTES
from kukuri_sidecar.wire.keys import SecretKey


def note_groups(survey: Survey, leaving: Collection[bytes], returning: Collection[bytes]) -> None:
    """Bring the ledger's reports and our own sealed keys up to date."""
    ledger = survey.ledger
    ledger.local.intersection_update(survey.groups)
    for room in survey.rooms:
        group = survey.groups.get(room)
        # After a restore, the home has our later reports.
        report = ledger.rooms.get(room) or survey.reports.get(room, {}).get(survey.own_id)
        if group and group.own and group.own.person.key in survey.other_persons(room):
            ledger.local.discard(room)
        if room in leaving or room in ledger.local:
            continue
        # A log comes in several frames, and the End of an earlier stay must not pass for a new leave.
        is_arriving = group and group.is_new and report and report.state == "waiting"
        if group and group.own and group.can_write and not is_arriving:
            report = _report(survey, room, group.own, report or Report("in"))
            _seal_key(survey, room, group)
        elif report and group and has_removed(group, survey.own_id):
            report = replace(report, state="waiting" if room in returning else "left")
        elif report and report.state == "in":
            report = replace(report, state="left" if group and group.is_removed else "waiting")
        if report:
            has_key = group and group.keys.person and not has_unused_key(group)
            ledger.rooms[room] = replace(report, has_key=True) if has_key else report
    for room, report in ledger.rooms.items():
        ledger.rooms[room] = replace(report, known=known(survey, room, report))


def publish(survey: Survey, plan: Plan) -> None:
    """Make the links that are due, and add to the plan the entries that differ from the home's."""
    ledger, entries = survey.ledger, dict[bytes, bytes | None]()
    for former in survey.home.keyring.former:
        proof = former.sign(binding(survey.home_id, "former", survey.own_id))
        entries[encode_name("former", former.endpoint_id)] = proof
    for name, key in ledger.keys.items():
        kind = "key" if key.author == survey.own_id and not key.is_copy else "copy"
        entries[encode_name(kind, key.room, name)] = key.value
    entries.update((encode_name("label", device), label) for device, label in ledger.labels.items())
    for device, releases in ledger.releases.items():
        entries.update((encode_name("release", device, cause), proof) for cause, proof in releases.items())
    for room, report in ledger.rooms.items():
        for device in survey.devices:
            if device != survey.own_id:
                name = encode_name("link", room, device)
                with suppress(LimitReached):  # The other device goes on showing that it has no link.
                    entries[name] = _link(survey, room, device, survey.written.get(name), plan)
        entries[encode_name("room", room)] = encode_report(report)
    entries.update(applying.entries(survey, plan))  # Last, so that a report of `in` is written before.
    plan.entries = {name: value for name, value in entries.items() if survey.written.get(name) != value}


def _report(survey: Survey, room: bytes, own: Grant, old: Report) -> Report:
    """Addresses change often, so they are renewed only with the members, or when more are known."""
    lineup = content_hash(b"".join(sorted(survey.groups[room].roster.active)))[:8]
    directions = survey.driver.directions(room)
    if lineup == old.lineup and len(directions.members) <= len(old.directions.members):
        directions = replace(directions, members=old.directions.members)
    return Report("in", own.person.key, old.has_key, directions, lineup, cleared=cleared(survey, room))


def known(survey: Survey, room: bytes, report: Report) -> bytes | None:
    """Return the devices that may have followed us into a group that we have left."""
    own = survey.groups[room].own if room in survey.groups else None
    if report.state != "left":
        return None
    if report.known is not None and not own:
        return report.known
    by_hand = [one.key for one in own.person.below if one.kind == "device"] if own else []
    return b"".join(sorted({one[:KNOWN_BYTES] for one in (*survey.devices, *by_hand)}))


def _seal_key(survey: Survey, room: bytes, group: Group) -> None:
    """Another device's entry may be a fake, so each holder seals the key itself."""
    if not group.own or survey.ledger.borrowed.get(room) == (person := group.own.person.key):
        return
    ours = (one for one in survey.keys.get(room, ()) if one.author == survey.own_id and not one.is_copy)
    if not any(one.value.startswith(person) for one in ours) and group.stored_key:
        plain, bound_to = (
            group.keys.secret[ID_BYTES:] + group.keys.person,
            binding(survey.home_id, "key", room),
        )
        value = seal(person, plain, paper_id(survey.home.log), bound_to, group.rng.getrandbits)
        survey.ledger.keys[content_hash(room + value)] = key = SealedKey(room, value, survey.own_id, False)
        survey.keys.setdefault(room, []).append(key)


def _link(survey: Survey, room: bytes, device: bytes, old: bytes | None, plan: Plan) -> bytes | None:
    """Return our entry for another device, and withdraw the links that it no longer needs."""
    group, state = survey.groups.get(room), survey.state_of(room, device)
    is_wanted = device in survey.present and state != "left"
    if not (group and group.own and group.can_write):
        return old if is_wanted and state != "in" else None
    person, is_in = group.own.person, device in group.roster.active
    links = [one for one in bound_links.links_for(person, device) if not group.obstacle(one)]
    ours = [one for one in links if old and old.startswith(one.key)]
    if (spare := links if is_in else [] if is_wanted else ours) and group.person_key:
        group.end(spare)
    if not is_wanted or has_removed(group, device) or survey.is_local(room) or (is_in and state == "in"):
        return None
    if survey.devices[device] == "held" or state == "in" or (old if is_in else ours):
        return old
    key, plain = bytes(ID_BYTES), group.keys.secret[ID_BYTES:]
    if not is_in:  # Otherwise it has lost the group without leaving it, and needs only the access key.
        if not group.person_key:
            return None
        name, seed = group.invite("device", 1, bound_links.expiry_for(person, device))
        key = group.log.grants[name].key
        plain += Request(key, device, b"", b"").signed(room, SecretKey(seed)).signatures[0]
        if survey.ledger.private_messages:
            plan.promises.append((room, name))
    return seal(key, plain, device, binding(survey.home_id, "link", room), group.rng.getrandbits)
