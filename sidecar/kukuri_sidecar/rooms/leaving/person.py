"""Finds what only this device has of its person: her key, and the private messages that it can read.

A box does not show whom it is for, so another device counts only where the log or a handover proves it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import anyio

from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.bound_links import is_bound
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import Entry, Grant
from kukuri_sidecar.proto.group.private import is_first_device, removals_of
from kukuri_sidecar.rooms.account.keys import Keys
from kukuri_sidecar.rooms.groups.conversations import Conversations
from kukuri_sidecar.rooms.groups.opener import use_saved_secrets
from kukuri_sidecar.rooms.history.steps import PAUSE_S
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.rooms.leaving import losses
from kukuri_sidecar.rooms.leaving.losses import Loss
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.reconcile import Kind

LOOK_S = 5.0  # Ours: with the 20 s of a handover, a leave stays within the 30 s that clients give it.
STEP_ROWS = 64


class Person:
    """This device's person in one group. ``is_exported`` says that the host has saved her key."""

    def __init__(
        self, group: Group, conversations: Conversations, account: Keys | None, *, is_exported: bool
    ) -> None:
        self._group, self._conversations, self._account = group, conversations, account
        self._is_exported = is_exported

    async def losses(self, store: HistoryStore | None, going: Collection[bytes]) -> list[Loss]:
        """Return what she loses with this device and those that are ``going`` too."""
        group = self._group
        if (readers := losses.readers_of(group)) is None or (own := group.own) is None:
            return []
        siblings = losses.siblings_of(*readers, going)
        if not losses.stays(readers[0], siblings, going, has_open_link=bool(group.open_links(own.person))):
            return []
        is_key_safe = losses.is_key_safe(
            siblings,
            is_exported=self._is_exported,
            came_by_key=group.log.via_of(own.made[0]) is own.person,
            is_in_account=bool(self._account and self._account.has(group.keys.topic_id, own.person.key)),
        )
        staying = [group.roster.active[one.key] for one in siblings]
        has_messages = (
            store is not None
            and not any(map(self._reads_all, staying))
            and await _Messages(group, own, staying, store, is_key_safe=is_key_safe).are_last()
        )
        return losses.of_person(readers[0], is_key_safe=is_key_safe, has_last_messages=has_messages)

    def _reads_all(self, device: Grant) -> bool:
        via = self._group.log.via_of(device.made[0])
        came_by_account = via is not None and (via is device.person or is_bound(via))
        return losses.reads_all(
            is_first=is_first_device(device),
            has_handover=device.id in self._conversations.notes,
            account_hands_over=came_by_account and bool(self._account and self._account.hands_to(device.key)),
            awaits_handover=device in self._conversations.heirs(),
        )


class _Messages:
    """One look through a history."""

    def __init__(
        self, group: Group, own: Grant, staying: Sequence[Grant], store: HistoryStore, *, is_key_safe: bool
    ) -> None:
        self._group, self._own, self._staying, self._store = group, own, staying, store
        self._is_key_safe, self._removals = is_key_safe, removals_of(group, own.person.key)
        self._access = GroupAccess(group)
        use_saved_secrets(store, group, self._access)

    async def are_last(self) -> bool:
        """Return whether a private message may have no other reader, as when the time does not suffice."""
        access, store, device = self._access, self._store, self._group.device
        if self._is_key_safe and not self._removals and len(access.own_persons) == 1:
            return False
        givers = {one.key for one in self._staying}
        after, last, handed = 0, set[bytes](), set[bytes]()
        with anyio.move_on_after(LOOK_S):
            while rows := store.arrived(after, store.last, STEP_ROWS):
                for row in rows:
                    after, envelope = row.arrival, parse_envelope(row.content)
                    if envelope and row.kind == Kind.MESSAGE and (layer := access.layer_of(envelope)):
                        handed.update(layer.handed_over(device) if envelope.author in givers else ())
                        if self._is_last(envelope, is_for_us=layer.secret_for(device) is not None):
                            last.add(row.position[TIME_BYTES:])
                if last and is_first_device(self._own):  # Nobody has handed anything to it.
                    break
                await anyio.sleep(PAUSE_S)
            return bool(last - handed)
        return True

    def _is_last(self, envelope: Envelope, *, is_for_us: bool) -> bool:
        if self._access.hides(envelope) or (opened := self._access.open_private(envelope)) is None:
            return False
        epoch = self._access.epoch_of(envelope)
        return not losses.has_other_reader(
            is_of_person=self._own.person.key in (opened.to_person, envelope.person),
            knew_sibling=self._sees_sibling(epoch)
            or (is_for_us and all(map(self._sees_sibling, self._own.made))),
            is_key_safe=self._is_key_safe,
            knew_removal=any(map(epoch.sees, self._removals)),
        )

    def _sees_sibling(self, record: Entry) -> bool:
        """Whoever has a record has its past too."""
        return any(record.sees(admission) for one in self._staying for admission in one.made)
