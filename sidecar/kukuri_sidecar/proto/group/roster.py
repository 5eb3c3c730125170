"""Works out from a log who is in the group. The result depends only on the set of records.

An end is a cut: of the records made under what it ends, only those in its past count. That defeats
backdating, as a removed device can go on signing.
"""

from __future__ import annotations

from kukuri_sidecar.common_types import GroupRole
from kukuri_sidecar.proto.group.log import Entry, Grant, Log, terms_of
from kukuri_sidecar.wire.group_log import Admit, Confirm, Create, End, Epoch, Marks, Retract


class Roster:
    """The state of a group at one size of its log."""

    def __init__(self, log: Log) -> None:
        self.log = log
        self.size = len(log.entries)
        self.counted: set[Entry] = set()
        self.confirmed: set[bytes] = set()  # The admissions that no longer depend on who has signed them.
        rest = log.entries
        # A later confirmation or admission can let earlier records count.
        while len(rest) > len(rest := self._count(rest)):
            pass
        # The grant of each device and keeper that is in, by endpoint id.
        self.active: dict[bytes, Grant] = {}
        for grant in log.grants.values():
            if grant.kind in ("device", "keeper") and self.is_active(grant):
                self.active[grant.key] = min(grant, self.active.get(grant.key, grant), key=lambda one: one.id)
        ends = sum(
            1 << one.index for one in log.entries if isinstance(body := one.record.body, End) and body.grants
        )
        # Only an end takes a device out, so no device that is out has the secret of an epoch after all ends.
        self.usable = [
            one
            for one in log.entries[ends.bit_length() :]
            if isinstance(one.record.body, Epoch) and not one.unseen & ends and one in self.counted
        ]

    def counts(self, grant: Grant) -> bool:
        """Return whether a record that counts has made the grant."""
        return any(entry in self.counted for entry in grant.made)

    def is_active(self, grant: Grant) -> bool:
        """Return whether a grant counts and has not ended."""
        return not grant.is_ended and self.counts(grant)

    def persons(self) -> list[Grant]:
        """Return the persons who are in."""
        return [one for one in self.log.grants.values() if one.kind == "person" and self.is_active(one)]

    def office_of(self, person: Grant) -> Grant | None:
        """Return the grant under which a person acts as an admin."""
        return next(filter(self.is_active, self.log.offices(person)), None)

    def role_of(self, person: Grant) -> GroupRole:
        """Return a person's role."""
        return "owner" if person is self.log.owner else "admin" if self.office_of(person) else "member"

    def users_of(self, invitation: Grant) -> list[Grant]:
        """Return the devices that have come by an invitation or a link, also those that have gone."""
        return list(filter(self.counts, invitation.below)) if terms_of(invitation) else []

    def is_excess(self, device: Grant) -> bool:
        """Return whether a device has come by an invitation that was used more often than it allows."""
        body = device.made[0].record.body
        via = self.log.grants[body.via] if isinstance(body, Admit) else device
        return (terms := terms_of(via)) is not None and len(self.users_of(via)) > terms.uses

    def marks_of(self, device: Grant) -> list[tuple[End, Marks]]:
        """Return what the ends of a device leave valid. An ended admin's say nothing, or it could erase."""
        return [
            (body, next((one for one in body.marks if one.grant == device.id), _nothing(device)))
            for grant in device.chain
            for end in grant.ends
            if end in self.counted and isinstance(body := end.record.body, End)
        ]

    def exit_of(self, grant: Grant) -> Entry | None:
        """Return the first end that has taken a device out, or has voided its admission."""
        return next(iter(self.exits_of(grant)), None)

    def exits_of(self, grant: Grant) -> list[Entry]:
        """Return the ends that show a device that it is out, the oldest first."""
        if grant.is_ended:
            return [min((end for one in grant.chain for end in one.ends), key=lambda end: end.index)]
        ends, seen, todo = list[Entry](), {grant}, [grant]
        while todo:  # An admission is also void if that of its signer is.
            void = todo.pop()
            for entry in () if self.counts(void) else void.made:
                body = entry.record.body
                cut = (*entry.chain, *(self.log.grants[body.via].chain if isinstance(body, Admit) else ()))
                ends += [end for one in cut for end in one.ends if not end.sees(entry)]
                todo += [one for one in dict.fromkeys(cut) if one not in seen]
                seen.update(cut)
        return sorted(ends, key=lambda end: end.index)

    def is_marked(self, device: Grant) -> bool:
        """Return whether a device has an exact end. Who leaves sets its own marks, so they are not final."""
        return any(
            end in self.counted and not (end.chain[0].is_ended and end.chain[0].person is device.person)
            for grant in device.chain
            for end in grant.ends
            if isinstance(body := end.record.body, End) and body.is_exact
        )

    def retractions(self) -> list[Retract]:
        """Return the retractions that count."""
        bodies = ((entry, entry.record.body) for entry in self.log.entries)
        return [body for entry, body in bodies if isinstance(body, Retract) and entry in self.counted]

    def _count(self, entries: list[Entry]) -> list[Entry]:
        """Add the records that count; return the others."""
        for entry in entries:
            if self._does_count(entry):
                self.counted.add(entry)
                if isinstance(body := entry.record.body, Confirm):
                    self.confirmed.update(body.admissions)
        return [entry for entry in entries if entry not in self.counted]

    def _does_count(self, entry: Entry) -> bool:
        body = entry.record.body
        if isinstance(body, Create):
            return True
        is_sound = entry.is_within(entry.chain) and all(map(self.counts, entry.chain))
        if not isinstance(body, Admit):
            return is_sound
        via = self.log.grants[body.via]
        return (is_sound or entry.id in self.confirmed) and self.counts(via) and entry.is_within(via.chain)


def _nothing(device: Grant) -> Marks:
    return Marks(device.id, 0, 0, b"", 0, b"")
