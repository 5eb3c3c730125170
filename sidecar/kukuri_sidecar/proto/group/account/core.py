"""One device's account: what the host can ask of it, and the work that it does by itself."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from copy import deepcopy
from typing import Literal

from msgspec.structs import replace

from kukuri_sidecar.errors import (
    DeviceKeyShared,
    LimitReached,
    ModeMismatch,
    NotAdmitted,
    NotPermitted,
    Removed,
    UnknownMember,
    UnknownTopic,
)
from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.group.account import applying, removing, sharing, status
from kukuri_sidecar.proto.group.account import home as homes
from kukuri_sidecar.proto.group.account.driver import Driver, Plan
from kukuri_sidecar.proto.group.account.entering import Entering
from kukuri_sidecar.proto.group.account.paper import Paper
from kukuri_sidecar.proto.group.account.status import Room
from kukuri_sidecar.proto.group.account.survey import Survey, has_removed
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Grant
from kukuri_sidecar.proto.group.rehearsal import copy_of
from kukuri_sidecar.wire.account import Ledger, binding
from kukuri_sidecar.wire.group_log import Request, encode_record
from kukuri_sidecar.wire.ids import ID_BYTES
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import KEY_BYTES

UNLOCKED_S = 600.0
KEY_SHARED = (
    "this device was removed from the group, and was restored with the key of its original, so entering "
    "would let that computer back in too: restore the backup into an empty folder as a new device "
    "(`new_device`, --new-device), or if the old computer is safe, add the group with `same_device`"
)


def found(secret: bytes, device: SecretKey, rng: Rng, wall_ms: Callable[[], int], *, is_new: bool) -> Group:
    """Return the home with this device in it, for a new account or for joining one by its secret."""
    home = homes.derive_home(secret, device, rng, wall_ms)
    Paper(home, homes.paper_key(secret)).admit_own_device(b"" if is_new else homes.RECOVERY)
    return home


def first_ledger(
    how: Literal["create", "link", "secret"], groups: Iterable[bytes], *, private_messages: bool
) -> Ledger:
    """Return the ledger of a device that has these groups when it gets its account."""
    return Ledger(private_messages, how == "secret", set() if how == "create" else set(map(bytes, groups)))


class Account:
    """After any call or change, run ``work`` and carry out its plan, one plan at a time."""

    def __init__(
        self, driver: Driver, home: Group, ledger: Ledger, was_removed: Callable[[bytes], bool] | None = None
    ) -> None:
        """Only a device that has kept its key in a restore has ``was_removed``, which takes a room."""
        self.home, self.ledger = home, ledger
        self.obstacles: dict[bytes, str] = {}  # Why the node could not carry out a join, by room.
        self._driver, self._was_removed = driver, was_removed
        self._paper: Paper | None = None
        self._entering = Entering(is_key_shared=was_removed is not None)
        self._leaving: dict[bytes, Group] = {}
        home.admit_to_home = self._admit

    @property
    def is_unlocked(self) -> bool:
        """Whether this device can sign as the paper device."""
        return self._paper is not None

    def rehearsal(self, driver: Driver) -> Account:
        """Return a copy for a dry run. ``driver`` must show copies of the groups."""
        copy = Account(driver, copy_of(self.home), deepcopy(self.ledger), self._was_removed)
        copy._paper = self._paper and self._paper.copy_for(copy.home)
        return copy

    def status(self) -> status.Status:
        """Return the devices and groups, with what is missing."""
        return status.status(self._survey(), self.obstacles)

    def work(self) -> Plan:
        """Write the records that are due, and return what else is."""
        plan, ledger = Plan(), self.ledger
        self._tidy()
        # Two devices that recover at once know no more together than each does alone.
        if ledger.is_recovering and not all(map(homes.is_recovery, homes.members(self.home.log))):
            ledger.is_recovering = not self._driver.has_caught_up(self.home.log.group_id)
        survey, plan.is_waiting = self._survey(), ledger.is_recovering
        applying.find_due(survey, plan)
        if survey.is_member and not ledger.is_recovering:
            removing.sweep(survey)
            self._follow_approved(survey)
            self._stay_out(survey)
            self._entering.work(survey, plan)
            sharing.publish(survey, plan)
        return plan

    def require_writer(self) -> None:
        """Raise Removed or NotAdmitted unless this device may write to the home."""
        standing = homes.standings(self.home).get(self.home.device.endpoint_id)
        if standing == "removed":
            raise Removed(status.REMOVED)
        if standing in (None, "left") or not self.home.is_in:
            raise NotAdmitted(status.OUTSIDE)
        if self.ledger.is_recovering:  # Removed devices know the first epoch.
            raise NotAdmitted(status.RECOVERING)

    def unlock(self, secret: bytes) -> None:
        """Act as the paper device until ``lock``, and join if need be. Raises NotPermitted or Removed."""
        home = self.home
        first = homes.derive_home(secret, home.device, home.rng, home.wall_ms).log
        if first.group_id != home.log.group_id:
            raise NotPermitted("this is the recovery secret of another account", needs="recovery")
        standing = homes.standings(home).get(home.device.endpoint_id)
        if standing == "removed":
            raise Removed(status.REMOVED)
        if standing in (None, "left"):
            self.ledger.is_recovering = len(home.log.entries) <= len(first.entries)
            # This admission follows the first two records, so that any peer can take it.
            for entry in found(secret, home.device, home.rng, home.wall_ms, is_new=False).log.entries:
                home.log.add(encode_record(entry.record), is_trusted=True)
            home.is_new = False  # It awaits nobody's log.
            home.wrote()
        self._paper = self._paper or Paper(home, homes.paper_key(secret), self.ledger.labels)
        if standing is None:
            self._paper.label(home.device.endpoint_id, "")
        self._tidy()

    def lock(self) -> None:
        """Withdraw unused links for devices, and forget all that the secret has opened."""
        if self._paper:
            self._tidy()
            with self._signing() as paper, suppress(LimitReached):
                paper.withdraw_links()
        self._paper = None
        self._entering.returning.clear()
        self._entering.trusted.clear()
        for group in self._driver.groups().values():
            group.lent_key = group.lent_request = None

    def link(self, role: Literal["device", "keeper"], expires_ms: int, name: str = "") -> tuple[bytes, bytes]:
        """Return the id and seed of an invitation to the home. Raises NotPermitted while locked."""
        with self._signing() as paper:
            self.require_writer()
            return paper.link(role, expires_ms, name)

    def remove(self, device: bytes) -> None:
        """Have ``work`` remove a device or a keeper. Raises NotPermitted or UnknownMember."""
        with self._signing() as paper:
            self.require_writer()
        survey = self._survey()
        if device == paper.device.endpoint_id:
            raise NotPermitted(
                "this id stands for the recovery secret, and cannot be removed", needs="nobody"
            )
        if device == survey.own_id:
            raise NotPermitted("a device cannot remove itself: use another, or account.leave", needs="nobody")
        if not self.home.log.devices_with(device):
            raise UnknownMember("the account has no device or keeper with this id: see account.get")
        if device in survey.devices:
            removing.withdraw_open_links(survey)
        self.ledger.removed.add(bytes(device))

    def removal(self, device: bytes) -> removing.Removal:
        """Return how far a removal has got."""
        return removing.outcome(self._survey(), device)

    def release(self, device: bytes) -> None:
        """Let a held device get links again. Raises NotPermitted or UnknownMember."""
        with self._signing() as paper:
            self.require_writer()
            survey = self._survey()
            if device not in survey.present:
                raise UnknownMember("the account has no active or held device with this id: see account.get")
            if homes.standings(self.home)[device] == "held":
                paper.vouch(device)
            for cause in sorted(survey.causes(device)):
                proof = paper.device.sign(binding(survey.home_id, "release", device, cause))
                self.ledger.releases.setdefault(bytes(device), {})[cause] = proof

    def add(self, room: bytes, *, same_device: bool = False) -> None:
        """Share a local group, or enter an offered one.

        Raises UnknownTopic, NotPermitted, Removed or DeviceKeyShared.
        """
        self.require_writer()
        survey, room = self._survey(), bytes(room)
        group = survey.groups.get(room)
        if room not in survey.rooms:
            raise UnknownTopic("neither the account nor this device has this group: see account.get")
        if survey.is_split(room):
            raise NotPermitted(status.SPLIT, needs="nobody")
        is_removed = group and has_removed(group, survey.own_id)
        if is_removed and not survey.later_keys(room):
            raise Removed(status.SHUT_OUT)
        if not same_device and self._was_removed and self._was_removed(room):
            raise DeviceKeyShared(KEY_SHARED)
        if group and is_removed:
            with self._signing():  # Only the secret proves that the user asks, and not a thief.
                self._entering.returning[room] = group.keys
        if same_device:
            self._entering.trusted.add(room)
        self.ledger.local.discard(room)
        self.ledger.forgotten.discard(room)
        self._leaving.pop(room, None)
        self._set_state(survey, room, "waiting")

    def forget(self, room: bytes) -> None:
        """Decline a group and hide it, but keep its sealed keys. Raises UnknownTopic or ModeMismatch."""
        survey, room = self._survey(), bytes(room)
        if room not in survey.rooms:
            raise UnknownTopic("neither the account nor this device has this group: see account.get")
        if room in survey.groups:
            raise ModeMismatch("this device still has the group: leave it first")
        self._set_state(survey, room, "left")
        self.obstacles.pop(room, None)
        self.ledger.forgotten.add(room)

    def is_forgotten(self, room: Room) -> bool:
        """Return whether the host need not see a group. It must see one in which a thief may still be."""
        return room.topic_id in self.ledger.forgotten and room.note is not status.UNREACHED

    def should_defer(self, room: bytes) -> bool:
        """Return whether a join by an invitation that needs approval should send no request."""
        return applying.should_defer(self._survey(), bytes(room))

    def awaited(self, room: bytes) -> bytes | None:
        """Return the device that asks for a group's approval in place of this one."""
        return applying.awaited(self._survey(), bytes(room))

    def awaited_note(self, room: bytes) -> Note | None:
        """Return the note that names ``awaited``."""
        return applying.note(self._survey(), bytes(room))

    def split_from(self, room: bytes) -> list[bytes]:
        """Return the devices that are another person than this one in a group."""
        return self._survey().split_from(bytes(room))

    def leaving(self, room: bytes) -> None:
        """Note that the host leaves a group. Save the ledger before the group is left."""
        survey, room = self._survey(), bytes(room)
        if room in survey.groups and (room in self.ledger.rooms or room in survey.reports):
            self._leaving[room] = survey.groups[room]
            self._entering.returning.pop(room, None)
            self._entering.trusted.discard(room)
            self._set_state(survey, room, "left")

    def decline(self, room: bytes) -> bool:
        """Stop waiting for a group that this device has not joined; return whether it was waiting."""
        survey, room = self._survey(), bytes(room)
        if is_waiting := room not in survey.groups and survey.is_wanted(room):
            self._set_state(survey, room, "left")
            self.obstacles.pop(room, None)
        return is_waiting

    def leave(self) -> tuple[Plan, list[bytes]]:
        """Return the last plan before the home is left, and the groups whose key this device will lack."""
        survey, plan, keyless = self._survey(), Plan(), []
        self.ledger.borrowed.clear()
        for room, group in survey.groups.items():
            if group.own and not group.stored_key:
                if key := group.person_key:
                    plan.keys[room] = key.seed
                    report = self.ledger.rooms.get(room) or survey.best_report(room)
                    self.ledger.rooms[room] = replace(report, has_key=True)
                else:
                    keyless.append(room)
        if survey.is_member and not self.ledger.is_recovering:
            sharing.publish(survey, plan)
        return plan, keyless

    def _survey(self) -> Survey:
        paper = self._paper
        survey = Survey(self._driver, self.home, self.ledger, paper)
        self._leaving = {room: one for room, one in self._leaving.items() if survey.groups.get(room) is one}
        self.ledger.forgotten.difference_update(survey.groups)
        if survey.is_member:
            sharing.note_groups(survey, self._leaving, self._entering.returning)
        active = {one for one, standing in survey.devices.items() if standing == "active"}
        for room, group in survey.groups.items():
            group.keeps_person = room in self.ledger.rooms and bool(survey.present - {survey.own_id})
            group.kin = active if self.ledger.private_messages and survey.is_member else set()
            persons = [key.value[:ID_BYTES] for key in survey.keys.get(room, ())]
            group.can_borrow_key = bool(survey.is_member and group.own and group.own.person.key in persons)
            for key in survey.keys.get(room, ()):
                if (
                    paper
                    and group.own
                    and key.value.startswith(group.own.person.key)
                    and not group.person_key
                ):
                    group.lent_key = SecretKey(paper.open(key)[KEY_BYTES:])
        return survey

    def _follow_approved(self, survey: Survey) -> None:
        """By opening the invitation, the host has taken back an earlier leave."""
        for room, group in survey.groups.items():
            is_due = group.defers and room not in self._leaving and applying.inside(survey, room)
            if is_due and survey.state_of(room, survey.own_id) == "left" and applying.awaited(survey, room):
                self._set_state(survey, room, "waiting")

    def _stay_out(self, survey: Survey) -> None:
        """A group that was left after it had removed a shared key is only offered, even if others are in."""
        if self._was_removed:
            for room in survey.rooms:
                is_unasked = room not in survey.groups and room not in self._entering.trusted
                if is_unasked and survey.is_wanted(room) and self._was_removed(room):
                    self._set_state(survey, room, "left")

    def _set_state(self, survey: Survey, room: bytes, state: Literal["waiting", "left"]) -> None:
        report = self.ledger.rooms.get(room) or replace(survey.best_report(room), has_key=False)
        report = replace(report, state=state, known=None)
        self.ledger.rooms[room] = replace(report, known=sharing.known(survey, room, report))

    @contextmanager
    def _signing(self) -> Iterator[Paper]:
        if self._paper is None:
            if self.home.device.endpoint_id in self.ledger.removed:
                raise Removed(status.REMOVED)
            raise NotPermitted(
                "the account is locked: call account.unlock first", needs="recovery", locked=True
            )
        size = len(self.home.log.entries)
        try:
            yield self._paper
        finally:
            if len(self.home.log.entries) > size:
                self.home.wrote()

    def _tidy(self) -> None:
        if self._paper:
            with self._signing() as paper, suppress(LimitReached):
                paper.tidy(self.ledger.removed)

    def _admit(self, via: Grant, request: Request) -> None:
        if self._paper:
            with self._signing() as paper, suppress(LimitReached):
                paper.let_in(via, request)
