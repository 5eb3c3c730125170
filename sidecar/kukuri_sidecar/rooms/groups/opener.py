"""Opens the private messages that have no box for this device: by its person's key, or by a handover.

It saves each such message's secret, so the message stays readable without that key. The message then arrives
in the history a second time, which is how the index, the cursors and the scanner of files learn of it.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterator
from functools import partial

import anyio

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.private import has_no_device
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.steps import PAUSE_S, Background, Steps
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.rooms.replication.follower import Follower
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import TIME_BYTES, position_of
from kukuri_sidecar.wire.ids import ID_BYTES
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_message import EARLIER_PERSON, decode_handover, encode_handover
from kukuri_sidecar.wire.private_topic import KEY_BYTES
from kukuri_sidecar.wire.reconcile import Kind

STEP_MESSAGES = 32  # Trying the keys on so many takes about 5 ms.
LAG_ROWS = 256  # Fewer rows are read again at the next start, so that a message costs no writes of its own.
_PROGRESS = b""  # Under this key the secrets have how far we have read, and with which keys.
_EARLIER = b"earlier"  # Under this one they have the earlier persons, as a handover names them.


class Opener:
    """Works in steps on the event loop. Call ``committed`` also when the group's keys may have changed."""

    def __init__(self, history: TopicHistory, group: Group, access: GroupAccess) -> None:
        self._history, self._store, self._group, self._access = history, history.store, group, access
        self._rows: Follower[Row] | None = None
        self._view = b""
        self._done = self._unsaved_rows = 0
        self._work = Background(history)
        history.opener, access.saved_secrets = self, partial(_saved, history.store, group)

    def is_before(self, arrival: int) -> bool:
        """Return whether it is at work, and has not finished with the entries up to ``arrival``."""
        self.committed()
        return self._work.is_busy and self._work.can_work and self._done < arrival

    def committed(self) -> None:
        """Begin or go on, if there is something to read."""
        if not self._work.can_work:
            return
        if (view := self._present_view()) != self._view or self._rows is None:
            saved, store = self._store.secrets.get(_PROGRESS) or b"", self._store
            self._view = view
            use_saved_secrets(store, self._group, self._access)
            self._work.stop()
            self._done = int.from_bytes(saved[len(view) :]) if saved.startswith(view) else 0
            self._rows = Follower(
                self._history,
                lambda after, limit: [(one.arrival, one) for one in store.arrived(after, store.last, limit)],
                lambda: store.last,
                self._done,
            )
        if not self._work.is_busy and self._rows.is_behind:
            self._work.start(self._follow(self._rows))
        else:
            self._work.wake()

    async def secure(self) -> None:
        """Wait until the disk has the secrets of all stored messages. Raises StorageError."""
        if not self._work.can_work:  # A store that has failed may not know its last row.
            await self._flush()
        last = self._store.last
        while True:
            while self.is_before(last):  # noqa: ASYNC110 - the steps run on timers
                await anyio.sleep(PAUSE_S)
            await self._flush()
            if not self.is_before(last):  # The flush may have ended a failure that had stopped the steps.
                return

    async def _flush(self) -> None:
        await self._history.settle()
        await self._history.flush()
        if not self._work.can_work:
            raise StorageError(
                "the key was kept, as the private messages that it opens cannot be saved: try again later",
                operation="write",
            )

    def _present_view(self) -> bytes:
        """Return what changes whenever a message that we could not open may have become readable."""
        key, lacking = self._person_key(), self._group.keyring.lacking()
        keys = (*self._access.device_persons, key.endpoint_id if key else b"", *lacking)
        return content_hash(b"".join(keys))[:8]

    def _person_key(self) -> SecretKey | None:
        """A device that has left still reads with the key of its person."""
        group = self._group
        key = group.person_key or (SecretKey(group.keys.person) if group.keys.person else None)
        return key if key and key.endpoint_id in self._access.own_persons else None

    def _follow(self, rows: Follower[Row]) -> Steps[None]:
        store, key = self._store, self._person_key()
        while rows.is_behind:
            found = [row for _, row in rows.step() if row.kind == Kind.MESSAGE]
            tries = (one for row in found for one in self._secrets_from(row, key))
            for count, (number, secret) in enumerate(tries, 1):
                while secret and number in store.unsaved:  # Only a saved row can arrive again.
                    self._history.save()
                    yield 0
                if secret:
                    self._save(number, secret)
                if count % STEP_MESSAGES == 0:
                    yield 0
            self._unsaved_rows += len(found)
            if store.secrets.unsaved or self._unsaved_rows >= LAG_ROWS:
                self._unsaved_rows, store.secrets.unsaved[_PROGRESS] = 0, self._view + rows.cursor.to_bytes(8)
                while store.secrets.unsaved:
                    self._history.save()
                    yield 0
            self._done = rows.cursor
            if rows.is_behind:
                yield 0

    def _secrets_from(self, row: Row, key: SecretKey | None) -> Iterator[tuple[bytes, bytes | None]]:
        """Yield the secrets that a row gives us, with their messages' numbers; None for a vain attempt."""
        access, envelope = self._access, parse_envelope(row.content)
        is_own = envelope is not None and envelope.person in access.device_persons
        if not (envelope and (key or is_own) and (layer := access.layer_of(envelope))):
            return
        secret = layer.secret_for(key) if key else None
        yield row.position[TIME_BYTES:], secret if layer.read(secret, access.own_persons) else None
        for device in (self._group.device, *self._group.keyring.former) if is_own else ():
            for number, value in layer.handed_over(device).items():
                if number.endswith(EARLIER_PERSON):
                    self._save_person(number[:ID_BYTES], value)
                else:
                    yield number, value

    def _save(self, number: bytes, secret: bytes) -> None:
        """A secret may come before its message."""
        row = self._store.message(number)
        envelope = parse_envelope(row.content) if row else None
        if envelope and self._access.open_private(envelope):
            return
        self._store.secrets.unsaved[number] = _masked(secret, number, self._group.device)
        if row:
            self._history.arrive_again(row)

    def _save_person(self, earlier: bytes, later: bytes) -> None:
        """A stolen device could name a member, whose messages would then pass for ours."""
        if has_no_device(self._group, earlier):
            (persons := self._access.earlier_persons)[earlier] = later
            entries = {one + EARLIER_PERSON: ours for one, ours in persons.items()}
            self._store.secrets.unsaved[_EARLIER] = encode_handover(entries)


def use_saved_secrets(store: HistoryStore, group: Group, access: GroupAccess) -> None:
    """Let an access open the messages whose secrets a history has saved."""
    access.saved_secrets = partial(_saved, store, group)
    for number, later in decode_handover(store.secrets.get(_EARLIER) or b"").items():
        access.earlier_persons[number[:ID_BYTES]] = later


def _saved(store: HistoryStore, group: Group, envelope: Envelope) -> Iterator[bytes]:
    number = position_of(envelope)[TIME_BYTES:]
    if (masked := store.secrets.get(number)) and len(masked) == KEY_BYTES:
        for device in (group.device, *group.keyring.former):
            yield _masked(masked, number, device)


def _masked(secret: bytes, number: bytes, device: SecretKey) -> bytes:
    """Encrypt or decrypt, so that the history's file opens nothing without the device's key."""
    mask = hmac.digest(device.seed, b"kukuri-sidecar/saved-secret/1/" + number, "sha256")
    return (int.from_bytes(secret) ^ int.from_bytes(mask)).to_bytes(KEY_BYTES)
