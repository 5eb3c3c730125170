"""Holds the requests to join that await an admin's decision, and passes them on to the other members.

Invariants:

1. A request that is held leaves only by a record of the log, or for a later one of its own device.
2. A device with a profile answers ``held`` only for a request that is on its disk.
3. No request takes a place of an invited guest, or one of another group's ``OWN_PLACES``.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Literal

from msgspec import Struct, field

from kukuri_sidecar.proto.group.applications import is_true
from kukuri_sidecar.proto.group.asking import came_by
from kukuri_sidecar.wire.group_log import Answer, Application
from kukuri_sidecar.wire.ids import EndpointId

if TYPE_CHECKING:
    from kukuri_sidecar.proto.group.group import Group

# All of these are ours.
MAX_APPLICATIONS = 256  # One call declines them all.
MAX_VERSIONS = 8  # of one device's request, as each is passed to everybody and makes an event
# A group always has its own places. Its further requests take those that all groups of the node share.
OWN_PLACES = 8
MAX_SHARED_PLACES = 8_192


class SharedPlaces(Struct):
    """How many of them the groups of one node have taken."""

    taken: int = 0
    by_group: dict[bytes, int] = field(default_factory=dict)

    def note(self, group_id: bytes, count: int) -> None:
        """Replace a group's count, so that a join that fails after loading it does not count twice."""
        self.taken += count - self.by_group.pop(group_id, 0)
        if count:
            self.by_group[group_id] = count


class _Passed(Struct):
    """What we know of one member on its present connection."""

    has: dict[bytes, Application] = field(default_factory=dict)
    level_at: int = -1  # The count of ``changes`` at which it had all.


class Holder:
    """The requests of one group at this device. Whoever sets ``has_disk`` keeps ``saved`` up to date."""

    def __init__(self, group: Group, shared: SharedPlaces | None = None) -> None:
        self.changes = 0  # Grows whenever ``held`` changes.
        self.has_disk = self.is_disk_failing = False
        self.saved: dict[bytes, Application] = {}
        self._group, self._shared = group, shared or SharedPlaces()
        self._held: dict[bytes, Application] = {}
        self._versions: dict[bytes, int] = {}
        self._passed: dict[EndpointId, _Passed] = {}
        self._size = 0  # The size of the log by which ``_held`` was last judged.

    @property
    def held(self) -> dict[bytes, Application]:
        """Those on which no admin has decided, by device, the earliest first."""
        if self._held and self._size != len(self._group.log.entries):
            self._size = len(self._group.log.entries)
            self._drop([key for key, one in self._held.items() if self._verdict(one) != "open"])
        return self._held

    @property
    def is_full(self) -> bool:
        """Whether a further device gets ``busy``."""
        count = len(self.held)
        return count >= MAX_APPLICATIONS or (count >= OWN_PLACES and self._shared.taken >= MAX_SHARED_PLACES)

    @property
    def has_much_room(self) -> bool:
        """Whether missed requests are worth asking for, which can cost a whole list's bytes."""
        return not self.is_full and len(self.held) <= MAX_APPLICATIONS // 2

    def entries(self) -> list[tuple[Application, int]]:
        """Return what to save: each request, and how many versions its device has used."""
        return [(one, self._versions[key]) for key, one in self.held.items()]

    def restore(self, entries: Iterable[tuple[Application, int]]) -> None:
        """Take what ``entries`` returned in an earlier run, without checking its signatures again."""
        for one, versions in entries:
            self.saved[one.request.device] = one
            # Another group may have taken shared places while this one was loading, and must not evict it.
            if self._verdict(one) == "open" and len(self._held) < MAX_APPLICATIONS:
                self._put(one, versions)

    def clear(self) -> None:
        """Give back the shared places, as the group is left."""
        self._drop(list(self._held))

    def answer(self, one: Application) -> Answer | None:
        """Take an applicant's own request. There is no answer to a false one, and none during its save."""
        answer = self._take(one)
        if answer == "held" and self.has_disk:
            device = one.request.device
            if self.saved.get(device) is not self._held[device]:
                return "busy" if self.is_disk_failing else None
        return answer

    # --- passing on ----------------------------------------------------------------------------------------

    def take_from(self, member: EndpointId, one: Application) -> bool:
        """Take a request that an active device has passed on; return False if there is no place for it."""
        answer, passed = self._take(one), self._passed.setdefault(member, _Passed())
        if answer == "held":
            passed.has[one.request.device] = self._held[one.request.device]
        return answer != "busy" or one.request.device in self._held

    def next_for(self, member: EndpointId) -> Application | None:
        """Return a request that the member has not had from us. Call ``sent`` once it is on its way."""
        if not (held := self.held):
            return None
        passed = self._passed.setdefault(member, _Passed())
        if passed.level_at != self.changes:
            for key, one in held.items():
                if passed.has.get(key) is not one:
                    return one
            passed.level_at = self.changes
        return None

    def sent(self, member: EndpointId, one: Application) -> None:
        """Note that the member has a request that ``next_for`` has returned."""
        self._passed[member].has[one.request.device] = one

    def forget(self, member: EndpointId) -> None:
        """Pass everything to the member again, as its connection has ended or it has asked for that."""
        self._passed.pop(member, None)

    # --- private methods -----------------------------------------------------------------------------------

    def _take(self, one: Application) -> Answer | None:
        if (verdict := self._verdict(one)) != "open":
            return verdict
        device = one.request.device
        old, versions = self.held.get(device), self._versions.get(device, 0)
        # Each Hello boxes the greeting anew, so the date tells whether this is the same version.
        if old and (old.asked_ms, old.door, old.request) == (one.asked_ms, one.door, one.request):
            return "held"
        if (old.asked_ms >= one.asked_ms or versions >= MAX_VERSIONS) if old else self.is_full:
            return "busy"
        if not is_true(one, self._group.log.group_id):
            return None
        self._put(one, versions + 1)
        return "held"

    def _verdict(self, one: Application) -> Literal["open", "withdrawn", "declined"] | None:
        """None is for an unknown invitation, and for a device that will find its answer in the log."""
        group, request, rulings = self._group, one.request, self._group.rulings
        if one.door not in rulings.doors or request.device in group.roster.active:
            return None
        if any(
            came_by(grant, request.key, request.nonce) for grant in group.log.devices_with(request.device)
        ):
            return None
        if one.door not in rulings.open_doors:
            return "withdrawn"
        is_declined = rulings.is_declined(request.device) or group.roster.is_retired(request.person)
        return "declined" if is_declined else "open"

    def _put(self, one: Application, versions: int) -> None:
        self._held[one.request.device], self._versions[one.request.device] = one, versions
        self._changed()

    def _drop(self, devices: list[bytes]) -> None:
        for device in devices:
            del self._held[device], self._versions[device]
            for passed in self._passed.values():
                passed.has.pop(device, None)
        if devices:
            self._changed()

    def _changed(self) -> None:
        self._shared.note(self._group.log.group_id, max(0, len(self._held) - OWN_PLACES))
        self.changes += 1
