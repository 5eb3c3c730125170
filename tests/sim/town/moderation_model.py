"""What a device must show of a moderated group, worked out from the acts that it has heard of.

The model shares no code with the product, and reads no record. It knows what each admin has asked for, and
which earlier acts that admin had heard of. The rules have their numbers from docs/wire/rulings.md.
"""

from dataclasses import dataclass

ADMISSIONS, EXITS = ("invite", "approve"), ("remove", "leave")


@dataclass(eq=False, frozen=True)
class Act:
    kind: str
    by: str  # a person
    subject: str | None  # a person; a device for "decline", and an invitation for "door"
    is_on: bool
    record: bytes  # Whoever stores the record with this id has heard of the act.
    past: frozenset


class View:
    """``earlier`` has, for a person who has returned, the person to whom its device last belonged."""

    def __init__(self, acts, owner, earlier):
        self._acts, self._owner, self._earlier = acts, owner, earlier

    def of(self, subject, *kinds):
        return [one for one in self._acts if one.subject == subject and one.kind in kinds]

    def counts(self, act):
        """Rule 1: whatever has ended the admin's office since must have known the act."""
        if act.by == self._owner or act.kind == "leave":
            return True
        ends = (self._ends_of(one) for one in self.of(act.by, "promote") if one in act.past)
        return any(all(act in end.past for end in its) for its in ends)

    def was_let_in(self, person):
        return person == self._owner or any(map(self.counts, self.of(person, *ADMISSIONS)))

    def is_in(self, person):
        return self.was_let_in(person) and not self.of(person, *EXITS)

    def role(self, person):
        if person == self._owner:
            return "owner"
        return "member" if all(map(self._ends_of, self.of(person, "promote"))) else "admin"

    @property
    def admins_only(self):
        return _is_on(self._rulings(None, "admins_only"))

    @property
    def hidden(self):
        return {one.subject for one in self._acts if one.kind == "hide" and self._is_hidden(one.subject)}

    def is_read_only(self, person):
        selves = self._selves(person)
        found = [
            ruling
            for at, one in enumerate(selves)
            for ruling in self._rulings(one, "read_only")
            if all(self._outlasts_offices(ruling, heir) for heir in selves[: at + 1])
        ]
        return _is_on(found)

    def is_open(self, door):
        found = self._rulings(door, "door")
        return bool(found) and all(one.is_on for one in found)

    def is_declined(self, device, persons):
        """Rule 5, for a device that has never been in. Admins have approved it as ``persons``, in vain."""
        if any(self.counts(one) for person in persons for one in self.of(person, "remove")):
            return True
        doors = [one for one in self._acts if one.kind == "door" and self.is_open(one.subject)]
        binds = any(one.past.intersection(doors) for one in self._rulings(device, "decline"))
        return binds and not any(map(self.was_let_in, persons))

    def forbids(self, person, kind, receiver=None):
        """Return the ruling that forbids a write, or None."""
        if self.is_read_only(person):
            is_free = kind == "letter" and (receiver == person or self.role(receiver) != "member")
            return None if is_free else "read_only"
        is_bound = self.admins_only and self.role(person) == "member"
        return "admins_only" if is_bound and kind in ("post", "shared key") else None

    def _selves(self, person):
        return [person, *self._selves(self._earlier[person])] if person in self._earlier else [person]

    def _ends_of(self, promotion):
        demotions = [one for one in self.of(promotion.subject, "demote") if promotion in one.past]
        return demotions + self.of(promotion.subject, *EXITS)

    def _rulings(self, subject, kind):
        return list(filter(self.counts, self.of(subject, kind)))

    def _outlasts_offices(self, ruling, person):
        """Rule 2."""
        return all(ruling.past.intersection(self._ends_of(one)) for one in self.of(person, "promote"))

    def _is_hidden(self, person):
        """Rule 3."""
        exits = set(filter(self.counts, self.of(person, *EXITS)))
        found = self._rulings(person, "hide")
        return _is_on([one for one in found if one.past & exits and self._outlasts_offices(one, person)])


def _is_on(rulings):
    """Rule 4."""
    return any(one.is_on and not any(one in other.past for other in rulings) for one in rulings)
