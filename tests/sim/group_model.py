"""The rules of docs/wire/groups.md once more, on plain sets, to judge the production core by."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

from kukuri_sidecar.wire import group_log as wire


@dataclass(frozen=True)
class Right:
    """What the core calls a grant. ``under`` has its own id and those of the grants that end it too."""

    kind: str
    key: bytes
    person: bytes
    under: tuple[bytes, ...]
    terms: wire.Invite | None = None
    via: bytes = b""


class Model:
    """Every record that anybody has made, each after its parents."""

    def __init__(self) -> None:
        self.contents: dict[bytes, bytes] = {}
        self.records: dict[bytes, wire.Record] = {}
        self.past: dict[bytes, frozenset[bytes]] = {}  # with the record itself
        self.valid: set[bytes] = set()
        self.rights: dict[bytes, Right] = {}
        self.makes: dict[bytes, tuple[bytes, ...]] = {}
        self.owner = b""
        self.owners: list[bytes] = []
        self._views: dict[frozenset[bytes], View] = {}

    def add(self, content: bytes, *, is_forged: bool = False) -> bytes:
        name = wire.record_id(content)
        if name not in self.records:
            record = self.records[name] = wire.decode_record(content)
            before = frozenset().union(*(self.past[one] for one in record.parents))
            self.contents[name], self.past[name] = content, before | {name}
            if not is_forged and before <= self.valid and self._is_allowed(record, self.view(before)):
                self.valid.add(name)
                rights = self._rights(name, record)
                self.rights |= rights
                self.makes[name] = tuple(rights)
        return name

    def view(self, names: frozenset[bytes]) -> View:
        if names not in self._views:
            self._views[names] = View(self, names)
        return self._views[names]

    def under(self, record: wire.Record) -> tuple[bytes, ...]:
        """Return the grants under which a record was made."""
        return (*self.rights[record.by].under, *filter(None, [record.office]))

    def repeats(self, end: bytes) -> bool:
        """Return whether an End is one that 0.2.0 writes by itself for a device that has ended."""
        body = self.records[end].body
        if len(body.grants) != 1 or body.marks == (wire.open_marks(body.grants[0]),):
            return False
        (grant,) = body.grants
        return self.rights[grant].kind == "device" and grant not in self.view(self.past[end] - {end}).live

    def admits(self, via: bytes) -> str:
        return terms.invited_as if (terms := self.rights[via].terms) else "device"

    def _is_allowed(self, record: wire.Record, past: View) -> bool:
        body, rights = record.body, self.rights
        if isinstance(body, wire.Create):
            return not self.owner
        if record.by not in past.live:
            return False
        signer = rights[record.by]
        if record.office and record.office not in past.offices(signer.person):
            return False
        is_device = signer.kind == "device"
        is_admin = is_device and bool(record.office)
        match body:
            case wire.Invite():
                return signer.kind == "person" if body.invited_as == "device" else is_admin
            case wire.Admit():
                fits = body.via in past.live and rights[body.via].kind in ("invitation", "link", "person")
                fits = fits and rights[body.via].key == body.request.key
                return is_device and fits and bool(body.request.person) == (self.admits(body.via) == "member")
            case wire.Confirm():
                return is_admin and past.names.issuperset(body.admissions)
            case wire.Appoint() | wire.Promote():
                is_person = body.person in past.live and rights[body.person].kind == "person"
                return record.by in self.owners and is_person
            case wire.End():
                return all(one in past.made and self._may_end(record, one, past) for one in body.grants)
            case wire.Retract():
                is_known = body.grant in past.made and rights[body.grant].kind == "device"
                return is_device and is_known and (is_admin or rights[body.grant].person == signer.person)
        return is_device

    def _may_end(self, record: wire.Record, target: bytes, past: View) -> bool:
        person = self.rights[target].person
        is_above = bool(record.office) and not past.offices(person)
        if target not in self.owners or target not in past.live:
            return is_above or record.by in (target, person, *self.owners)
        if record.by == target:
            return len(past.live.intersection(self.owners)) > 1
        return target != self.owner and (
            record.by == self.owner or (record.by in self.owners and record.by in self.past[target])
        )

    def _rights(self, name: bytes, record: wire.Record) -> dict[bytes, Right]:
        def of(person, grant, kind, key, terms=None, via=b""):
            return {grant: Right(kind, key, person, tuple(dict.fromkeys([grant, person])), terms, via)}

        match body := record.body:
            case wire.Create():
                owner = self.owner = wire.person_grant(name)
                self.owners.append(owner)
                return of(owner, owner, "person", body.owner) | of(owner, name, "device", body.device)
            case wire.Invite() if body.invited_as == "device":
                return of(record.by, name, "link", body.key, body)
            case wire.Invite():
                return {name: Right("invitation", body.key, name, (name, *self.under(record)), body)}
            case wire.Appoint():
                return of(body.person, name, "office", b"")
            case wire.Promote():
                self.owners.append(name)
                return of(name, name, "person", self.rights[body.person].key)
            case wire.Admit(via=via, request=request):
                grant = wire.record_id(via + request.id)
                if self.admits(via) == "keeper":
                    return of(grant, grant, "keeper", request.device, via=via)
                person = wire.person_grant(grant) if request.person else self.rights[via].person
                new = of(person, person, "person", request.person) if request.person else {}
                return new | of(person, grant, "device", request.device, via=via)
        return {}


class View:
    """What follows from one set of valid records."""

    def __init__(self, model: Model, names: frozenset[bytes]) -> None:
        self.model, self.names = model, names
        self.records = {name: one for name, one in model.records.items() if name in names}
        self.made = dict.fromkeys(grant for name in self.records for grant in model.makes.get(name, ()))
        self.ends: dict[bytes, list[bytes]] = {}
        for name, record in self.records.items():
            for grant in record.body.grants if isinstance(record.body, wire.End) else ():
                if not model.repeats(name):
                    self.ends.setdefault(grant, []).append(name)
        self.live = {one for one in self.made if self.ends.keys().isdisjoint(model.rights[one].under)}
        self.all_ends = frozenset().union(*self.ends.values())

    def offices(self, person: bytes) -> list[bytes]:
        rights = self.model.rights
        held = [one for one in self.made if rights[one].kind == "office" and rights[one].person == person]
        return [one for one in ([person] if person in self.model.owners else held) if one in self.live]

    @cached_property
    def owners(self) -> set[bytes]:
        """The keys of the persons who are owners."""
        return {self.model.rights[one].key for one in self.model.owners if self.is_active(one)}

    def has_resigned(self, grant: bytes) -> bool:
        return grant in self.model.owners and any(
            self.records[x].by == grant for x in self.ends.get(grant, ())
        )

    @cached_property
    def counted(self) -> set[bytes]:
        """The records that count, and the grants that they make (with a prefix, as ids can be both)."""
        model, found, size = self.model, set[bytes](), -1

        def is_sound(name, grants):
            ends = (end for one in grants for end in self.ends.get(one, ()))
            return all(b"+" + one in found for one in grants) and all(name in model.past[end] for end in ends)

        while size != (size := len(found)):
            for name, record in self.records.items():
                if name in found:
                    continue
                body = record.body
                counts = isinstance(body, wire.Create) or is_sound(name, model.under(record))
                if isinstance(body, wire.Admit):
                    counts = (counts or b"!" + name in found) and is_sound(name, model.rights[body.via].under)
                    via = model.rights[body.via]
                    counts |= b"?" + name in found and (
                        via.kind == "invitation" or b"+" + via.person in found
                    )
                    if missed := self.missed(name):
                        counts &= any(
                            one in found and not self.unheard(missed, model.past[one])
                            for one in self.decisions(name)
                        )
                if counts:
                    found.update([name], (b"+" + one for one in model.makes[name]))
                    found.update(b"!" + one for one in getattr(body, "admissions", ()))
                    if next(iter(model.records)) in getattr(body, "admissions", ()):
                        found.update(b"?" + one for one in body.admissions)
        return found

    def decisions(self, admission: bytes) -> list[bytes]:
        both = {next(iter(self.records)), admission}
        return [
            name for name, one in self.records.items() if both <= set(getattr(one.body, "admissions", ()))
        ]

    def unheard(self, ends: set[bytes], past: frozenset[bytes]) -> set[bytes]:
        """Return those of the Ends that a past lacks, and whose signers it has not ended."""
        ended = self.model.view(past).ends.keys()
        return {end for end in ends - past if ended.isdisjoint(self.model.under(self.records[end]))}

    def missed(self, admission: bytes) -> set[bytes]:
        return self.missed_by(self.records[admission].body, self.model.past[admission])

    def missed_by(self, body: wire.Admit, past: frozenset[bytes]) -> set[bytes]:
        """Return the removals of its keys that an admission with this past would undo unknowingly."""
        model, rights, request, found = self.model, self.model.rights, body.request, set()
        for old in self.made.keys() - self.live:
            if rights[old].key not in (request.device, request.person or None):
                continue
            grant = wire.record_id(body.via + request.id)
            if old in (grant, wire.person_grant(grant)):
                continue
            permits = (
                [body.via]
                if rights[body.via].terms
                else [one for one in past if one[:8] == request.nonce[:8]]
            )
            permits += list(self.records)[:1] if request.nonce[8:] == b"recall" else []
            for end in self.unheard(set(self.removals(old)), model.past[permits[0]] if permits else past):
                seen = model.view(model.past[end]).made
                is_by_owner = rights[self.records[end].by].person in model.owners
                is_upwards = rights[body.via].person in model.owners and not is_by_owner
                if grant not in seen and not is_upwards and (old in seen or old in model.view(past).made):
                    found.add(end)
        return found

    def counts(self, grant: bytes) -> bool:
        return b"+" + grant in self.counted

    def is_active(self, grant: bytes) -> bool:
        return grant in self.live and self.counts(grant)

    @cached_property
    def active(self) -> dict[bytes, bytes]:
        """The lowest grant of each device and keeper that is in."""
        rights = self.model.rights
        grants = [one for one in self.live if rights[one].kind in ("device", "keeper") and self.counts(one)]
        return {rights[one].key: one for one in sorted(grants, reverse=True)}

    def users(self, via: bytes) -> int:
        return sum(self.model.rights[one].via == via and self.counts(one) for one in self.made)

    def is_decided(self, grant: bytes) -> bool:
        """Return whether an admin has decided for the admission of a device."""
        return any(b"?" + name in self.counted for name in self.records if grant in self.model.makes[name])

    def removals(self, grant: bytes) -> list[bytes]:
        under = self.model.rights[grant].under
        return [end for one in under for end in self.ends.get(one, ()) if self.records[end].by != one]

    def is_settled(self, grant: bytes) -> bool:
        """Return whether its holder or somebody in power has ended a grant."""
        under = self.model.rights[grant].under
        return any(end in self.counted or self.records[end].by in under for end in self.ends_of(grant))

    def ends_of(self, grant: bytes) -> set[bytes]:
        return {end for one in self.model.rights[grant].under for end in self.ends.get(one, ())}

    @cached_property
    def doubted(self) -> list[bytes]:
        """The grants of the devices and keepers that are in doubt."""
        model, rights, found = self.model, self.model.rights, []
        for grant in self.made:
            right, ends = rights[grant], self.ends_of(grant)
            if right.kind not in ("device", "keeper") or right.key in self.active or self.is_settled(grant):
                continue
            later = {one for name in self.records if ends & model.past[name] for one in model.makes[name]}
            has_returned = any(rights[one].key == right.key for one in later - {grant})
            persons = (one for one in later if rights[one].key == rights[right.person].key)
            if not has_returned and not any(map(self.is_settled, persons)):
                found.append(grant)
        return found

    @cached_property
    def recalled(self) -> set[bytes]:
        """The ended devices for which an admin has decided, knowing all their Ends."""
        model, first = self.model, next(iter(self.records), None)
        return {
            model.rights[grant].key
            for name, record in self.records.items()
            if name in self.counted and first in getattr(record.body, "admissions", ())
            for admission in record.body.admissions
            for grant in model.makes[admission]
            if grant in self.doubted and grant not in self.live and self.ends_of(grant) <= model.past[name]
        }

    def is_for(self, via: bytes, device: bytes) -> bool:
        """An invitation that its maker has sent through the log is only for its recalled addressees."""
        rights = self.model.rights
        boxes = [
            one.body.boxes
            for one in self.records.values()
            if isinstance(one.body, wire.Share) and one.body.epoch == via
            if self.records[via].by in rights[one.by].under
        ]
        return not boxes or (device in self.recalled and any(device[:8] in one for one in boxes))

    def is_excess(self, grant: bytes) -> bool:
        rights = self.model.rights
        via = rights[grant].via
        if not via or not rights[via].terms or self.is_decided(grant):
            return False
        users = [one for one in self.made if rights[one].via == via and self.counts(one)]
        users = users if rights[via].kind == "link" else [rights[one].person for one in users]
        return sum(not self.removals(one) for one in users) > rights[via].terms.uses

    def is_retired(self, key: bytes) -> bool:
        rights = self.model.rights
        persons = [one for one in self.ends if rights[one].key == key and rights[one].kind == "person"]
        persons = [one for one in persons if one not in self.model.owners[1:] and key not in self.owners]
        return any(
            end in self.counted or self.records[end].by == one for one in persons for end in self.ends[one]
        )

    def is_open(self, via: bytes, device: bytes, now_ms: int) -> bool:
        terms = self.model.rights[via].terms
        return (
            self.is_active(via)
            and self.is_for(via, device)
            and (device in self.recalled or not self.is_retired(self.model.rights[via].key))
            and (not terms or (self.users(via) < terms.uses and now_ms <= terms.expires_ms))
        )

    def is_outdated(self, via: bytes, device: bytes) -> bool:
        """Return whether others have removed a device after an invitation was made."""
        model = self.model
        ends = (end for one in self.made if model.rights[one].key == device for end in self.removals(one))
        return model.rights[via].terms is not None and any(via in model.past[end] for end in ends)
