"""Lists those who are out although nobody in power has named them, and those whom an admin has recalled."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from kukuri_sidecar.common_types import DoubtReason
from kukuri_sidecar.proto.group.log import Entry, Grant
from kukuri_sidecar.proto.group.returns import knows_removals
from kukuri_sidecar.proto.group.roster import Roster


class Doubt(Struct, frozen=True):
    """A person with its devices, one device of a person who is in, or a keeper."""

    devices: tuple[bytes, ...]
    person: bytes | None
    reason: DoubtReason
    device_only: bool
    is_recalled: bool


class Claim(Struct, frozen=True):
    """A doubt that only a stranger's own records show, which our log has not taken."""

    doubt: Doubt
    contents: tuple[bytes, ...]  # What we lack of the past of its admission.
    exits: tuple[bytes, ...]  # The ids of the Ends that put it in doubt.
    admission: bytes
    is_referred: bool  # A member or keeper has passed it on to us.


class Doubts:
    """The doubts of one roster."""

    def __init__(self, roster: Roster) -> None:
        self.roster = roster
        # By endpoint id. Of several grants, one that has not ended comes last, and so wins.
        found = sorted(filter(self._is_in_doubt, roster.log.devices), key=lambda g: (not g.is_ended, g.id))
        self.grants = {grant.key: grant for grant in found}
        # The decision by which an ended device may come back, by endpoint id.
        self.recalls = {key: one for key, grant in self.grants.items() if (one := self._recall(grant))}

    def listed(self) -> list[Doubt]:
        """Return the doubts, with the devices of a person who is out as one."""
        doubts: dict[bytes, Doubt] = {}
        for key in sorted(self.grants):
            doubt = self.of(key)
            name = key if doubt.device_only else doubt.person or key
            if first := doubts.get(name):
                is_recalled = first.is_recalled and doubt.is_recalled
                doubt = replace(first, devices=(*first.devices, key), is_recalled=is_recalled)
            doubts[name] = doubt
        return list(doubts.values())

    def of(self, device: bytes) -> Doubt:
        """Return the doubt about one device of ``grants``."""
        grant = self.grants[device]
        person = grant.person.key if grant.kind == "device" else None
        is_person_in = person is not None and self.roster.has_person(person)
        return Doubt((device,), person, self._reason(grant), is_person_in, device in self.recalls)

    def _is_in_doubt(self, grant: Grant) -> bool:
        roster = self.roster
        if grant.key in roster.active:
            return False
        if not grant.is_ended:
            return True
        if roster.is_out_for_good(grant) or self._has_returned(grant):
            return False
        persons = roster.log.by_key[grant.person.key]
        # Its person may have come back without this device, and have been removed again.
        later = [one for one in persons if any(_is_after(one, end) for end in grant.all_ends)]
        return not any(map(roster.is_out_for_good, later))

    def _has_returned(self, ended: Grant) -> bool:
        grants = self.roster.log.devices_with(ended.key)
        return any(_is_after(one, end) for one in grants if one is not ended for end in ended.all_ends)

    def _recall(self, grant: Grant) -> Entry | None:
        if not grant.is_ended:
            return None
        decisions = (one for entry in grant.made for one in self.roster.decisions.get(entry.id, ()))
        informed = (one for one in decisions if all(map(one.sees, grant.all_ends)))
        informed = (one for one in informed if knows_removals(self.roster.log, one, grant))
        return min(informed, key=lambda one: one.id, default=None)

    def _reason(self, grant: Grant) -> DoubtReason:
        roster = self.roster
        if grant.is_ended:
            return "remover_removed"
        first = grant if roster.counts(grant.person) else grant.person
        admission = min(first.made, key=lambda one: one.id)
        if any(map(roster.is_overtaken, (*first.made, *grant.made))):
            return "removed_meanwhile"
        via = roster.log.via_of(admission)
        if via and not (roster.counts(via) and admission.is_within(via.above)):
            return "inviter_removed"
        return "invitation_withdrawn" if via and not admission.is_within([via]) else "admitter_removed"


def _is_after(grant: Grant, end: Entry) -> bool:
    return any(entry.sees(end) for entry in grant.made)
