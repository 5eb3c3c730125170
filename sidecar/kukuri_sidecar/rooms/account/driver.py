"""Shows the node's groups to the account's rules, and carries out their plans."""

from __future__ import annotations

import logging
import os
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import get_args

from msgspec.structs import replace

from kukuri_sidecar.common_types import Scheme
from kukuri_sidecar.errors import DecodeError, ModeMismatch, SidecarError, StorageError
from kukuri_sidecar.node.topics.invitation import hints_of
from kukuri_sidecar.node.topics.inviting import group_request, members_to_dial
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.group.account.core import first_ledger
from kukuri_sidecar.proto.group.account.driver import Join, Plan
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.rooms.account.store import entries_under
from kukuri_sidecar.rooms.groups.membership import Membership
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.rooms.groups.service import Groups, group_of
from kukuri_sidecar.rooms.shared_state.service import state_of
from kukuri_sidecar.wire.account import Directions, Ledger, SealedKey, decode_ledger, encode_ledger
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.state import MAX_VALUES_BYTES, own_prefix

WRITE_ENTRIES = 128  # So many of the longest keys fit into one write.
NAME_CHARS = 256

_log = logging.getLogger(__name__)


class NodeDriver:
    """Implements ``proto.group.account.driver.Driver``."""

    def __init__(self, service: Groups, home: TopicId, own_ticket: Callable[[], str]) -> None:
        topic = service.topics.get(home)
        self.home, self.state = group_of.require(topic), state_of.require(topic)
        self.dropping: bytes | None = None  # The group that we leave only to join it with other keys.
        self._service, self._own_ticket = service, own_ticket
        self._entries: dict[bytes, tuple[object, list[tuple[bytes, bytes]]]] = {}
        self.ledger = self._read_ledger()
        self._read_sealed_keys()
        self._note_left_groups()

    # --- reading -------------------------------------------------------------------------------------------

    def groups(self) -> Mapping[bytes, Group]:
        """Return the joined and paused groups, without the home."""
        return {room: one.group for room, one in self._service.open.items() if one is not self.home}

    def find(self, room: bytes) -> Membership | None:
        """Return the membership of a joined or paused group."""
        return group_of(self._service.topics.get(room))

    def of(self, room: bytes) -> Membership:
        """Return the membership of the home, or of one of ``groups()``."""
        return group_of.require(self._service.topics.get(room))

    def entries(self, person: bytes) -> Iterable[tuple[bytes, bytes]]:
        """Return a person's entries; while the disk fails, those that were read last."""
        now, prefix = (self.state.store.version, len(self.home.group.keyring.secrets)), own_prefix(person)
        then, found = self._entries.get(person, (None, []))
        if then != now:
            with suppress(StorageError):
                found = [(key[len(prefix) :], value) for key, value, _ in entries_under(self.state, prefix)]
                self._entries[person] = now, found
        return found

    def written_by(self, device: bytes) -> dict[bytes, bytes]:
        """Return the entries of a device, also of one that has gone."""
        home = self.home.group
        grants = (
            [home.roster.active[device]] if device in home.roster.active else home.log.devices_with(device)
        )
        return dict(entry for one in grants if one.kind == "device" for entry in self.entries(one.person.key))

    def directions(self, room: bytes) -> Directions:
        """Return what an invitation to a group would say."""
        topic = self.of(room).topic
        members, plan = (
            members_to_dial(topic, self._own_ticket(), self._service.peers),
            topic.settings.rendezvous,
        )
        return Directions(topic.settings.name, tuple(members), plan.schemes if plan else None)

    def has_contact(self, room: bytes) -> bool:
        """Return whether a peer with the group's access key is connected."""
        return bool((membership := self.find(room)) and membership.has_contact)

    def has_caught_up(self, room: bytes) -> bool:
        """Return whether a group has a neighbour's messages, or the home its state."""
        if (membership := self.of(room)) is not self.home:
            return membership.has_caught_up
        synced = self.state.catch_up.synced
        return bool(self.state.is_caught_up and synced and (synced.complete or self.state.is_full))

    def is_heard(self, room: bytes, record: bytes) -> bool:
        """Return whether another device or a keeper is known to hold an End."""
        return self.of(room).is_heard(record)

    def was_removed(self, room: bytes) -> bool:
        """Return whether a restored device knows that a group which it is not in has removed its key."""
        shared_key, membership = self._service.shared_key, self.find(room)
        if shared_key and membership:
            return shared_key.was_removed(membership.group)
        return bool(shared_key and shared_key.has_left(self.home.group.device, room))

    # --- writing -------------------------------------------------------------------------------------------

    async def save_ledger(self) -> None:
        """Put the ledger on the disk, if it has changed. Raises StorageError."""
        topic, notes = self.home.topic, b64encode(encode_ledger(self.ledger)).decode()
        if notes != topic.settings.account or topic.unsaved:
            topic.amend(account=notes)
            await _save(topic)

    async def carry_out(self, plan: Plan, obstacles: dict[bytes, str]) -> None:
        """Do each step durably before the next. Only a failed join does not raise, but is an obstacle."""
        changed = self._copy_sealed_keys()  # They share a file with the ledger, so one write saves all.
        await self.save_ledger()
        for topic in changed:
            if not topic.is_left:
                await _save(topic)
        for one in list(self._service.open.values()):
            if not (one.is_log_saved or one.topic.is_left):
                await one.commit(is_chore=True)
            one.conversations.update()  # A key may have been lent, or a device released.
        for room, link in plan.promises:
            if membership := self.find(room):
                await membership.conversations.promise(link)
        await self._write(plan.entries)
        for join in plan.joins:
            try:
                await self._join(join)
                obstacles.pop(join.keys.topic_id, None)
            except SidecarError as error:
                obstacles[join.keys.topic_id] = error.message
        for room, seed in plan.keys.items():
            if membership := self.find(room):
                if not seed:
                    await membership.conversations.secure()
                membership.use_keys(membership.group.keys.with_person(seed))
                await _save(membership.topic)
        for room in plan.asks:
            if membership := self.find(room):
                self._service.ask_now(TopicId(room))
                await _save(membership.topic)

    async def use_lent_keys(self) -> None:
        """Wait until the private messages that the secret opens are readable without it."""
        for one in list(self._service.open.values()):
            if one.group.lent_key:
                with suppress(StorageError):  # The next unlocking opens them.
                    await one.conversations.secure()

    def _copy_sealed_keys(self) -> list[Topic]:
        """Put each key into its group's entry, which outlasts the home. Return the topics to save."""
        changed: dict[bytes, Topic] = {}
        for key in self.ledger.keys.values():
            one, value = self.find(key.room), self.home.topic.topic_id + key.value
            if one and value not in one.group.sealed_keys:
                one.group.sealed_keys += (value,)
                one.topic.amend(sealed_keys=one.group.sealed_keys)
                changed[key.room] = one.topic
            elif one and one.topic.unsaved:
                changed[key.room] = one.topic
        return list(changed.values())

    async def _write(self, entries: Mapping[bytes, bytes | None]) -> None:
        prefix, batches, size = own_prefix(self.state.owner), list[dict[bytes, bytes | None]](), 0
        for name, value in entries.items():
            size += len(value or b"")
            if not batches or len(batches[-1]) == WRITE_ENTRIES or size > MAX_VALUES_BYTES:
                batches.append({})
                size = len(value or b"")
            batches[-1][prefix + name] = value
        for batch in batches:
            await (call := self.state.write(batch)).wait()
            call.result()

    async def _join(self, join: Join) -> None:
        (keys, directions), topics = join, self._service.topics
        room = keys.topic_id
        if (report := self.ledger.rooms.get(room)) and report.state == "left":  # The host has been quicker.
            return
        if (topic := topics.find(room)) and not topic.is_open:
            raise ModeMismatch("the group is paused on this device: resume it with topic.join")
        if (known := self.find(room)) and known.group.keys.secret != keys.secret:
            if known.group.log.entries:  # It has been let in since the plan was made.
                return
            self.dropping = room
            try:
                await topics.leave(room)
            finally:
                self.dropping = None
        # The directions may come from a stolen device, or from a newer version.
        hints: tuple[PeerHint, ...] = ()
        for member in directions.members:
            with suppress(DecodeError):
                hints += hints_of([member])
        named, name = directions.schemes, (directions.name or "")[:NAME_CHARS] or None
        schemes = None if named is None else [one for one in get_args(Scheme) if one in named]
        await topics.join(group_request(keys, name, schemes, hints, self._service.context.config))

    def _read_sealed_keys(self) -> None:
        """Take back the keys from an earlier time in this account."""
        home, own_id = self.home.topic.topic_id, bytes(self.home.group.device.endpoint_id)
        for room, group in self.groups().items():
            for value in (one[len(home) :] for one in group.sealed_keys if one.startswith(home)):
                key = SealedKey(bytes(room), value, own_id, True)
                self.ledger.keys.setdefault(content_hash(room + value), key)

    def _note_left_groups(self) -> None:
        """A version without accounts leaves a group without telling us. Unlike damage, it erases the log."""
        profile = self._service.history.disk.profile
        for room, report in self.ledger.rooms.items():
            is_missing = report.state == "in" and not self.find(room)
            if is_missing and profile and not os.path.lexists(profile.path / log_name(TopicId(room))):
                self.ledger.rooms[room] = replace(report, state="left")

    def _read_ledger(self) -> Ledger:
        try:
            return decode_ledger(b64decode(self.home.topic.settings.account or ""))
        except ValueError:
            _log.warning("the account's notes are damaged: check account.get for groups that are now local")
            return first_ledger("link", self.groups(), private_messages=False)


async def _save(topic: Topic) -> None:
    await topic.save()
    if topic.unsaved:
        raise StorageError(f"the account is not saved, as {topic.unsaved}", operation="write")
