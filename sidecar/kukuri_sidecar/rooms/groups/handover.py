"""Gives the secrets of our private messages to a device to which a link or an account has promised them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

from kukuri_sidecar.errors import RateLimited, SidecarError, StorageError
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.log import Grant
from kukuri_sidecar.rooms.history.ledger import AGAIN
from kukuri_sidecar.rooms.history.steps import PAUSE_S, Background, Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.private_message import EARLIER_PERSON, Heir, encode_handover
from kukuri_sidecar.wire.reconcile import Kind

STEP_ROWS = 64
MESSAGE_SECRETS = 1_024  # So many take 72 KiB of one message.
SYNC_POLL_S, RETRY_S = 0.05, 2.0


class Handover:
    """Works in steps on the event loop. Calls ``done`` with the grant of each device that has got all."""

    def __init__(
        self, history: TopicHistory, access: GroupAccess, topics: Topics, done: Callable[[bytes], None]
    ) -> None:
        self._history, self._access, self._topics, self._done = history, access, topics, done
        self._work = Background(history)
        self._device: bytes | None = None

    def start(self, device: Grant) -> None:
        """Begin, unless this device's handover is under way. Another's is given up, as it may be gone."""
        if device.id != self._device:
            self.stop()
        self._device = device.id
        self._work.start(self._attempt(device), lambda has_all: self._done(device.id) if has_all else None)

    def stop(self) -> None:
        """Give up."""
        self._work.stop()

    def _attempt(self, device: Grant) -> Steps[bool]:
        try:
            yield from self._hand_over(device)
        except SidecarError:  # The group's next frame starts anew.
            return False
        return True

    def _hand_over(self, device: Grant) -> Iterator[float]:
        history, store = self._history, self._history.store
        # What was written while we were away has no box for the new device either.
        while not (history.exchange.partners and history.catch_up.synced):
            yield SYNC_POLL_S if history.exchange.partners else RETRY_S
        while history.opener and history.opener.is_before(store.last):
            yield SYNC_POLL_S
        after, last, person = 0, store.last, device.person.key
        secrets = {one + EARLIER_PERSON: person for one in self._access.own_persons if one != person}
        while (rows := store.arrived(after, store.last, STEP_ROWS)) or not history.is_whole:
            for row in rows:
                after, envelope = row.arrival, parse_envelope(row.content)
                if after > last and not row.flags & AGAIN:  # Hiding may move a row while we read.
                    continue
                opened = envelope and row.kind == Kind.MESSAGE and self._access.open_with_secret(envelope)
                # A friend chooses his message's number and secret, which must not pass for a person.
                if opened and not row.position.endswith(EARLIER_PERSON):
                    secrets[row.position[TIME_BYTES:]] = opened[1]
                if len(secrets) == MESSAGE_SECRETS:
                    yield from self._send(device, secrets)
            yield PAUSE_S
        yield from self._send(device, secrets)
        while store.unsaved:
            history.save()
            yield PAUSE_S

    def _send(self, device: Grant, secrets: dict[bytes, bytes]) -> Iterator[float]:
        while secrets:
            # Behind other messages it would wait in line, where its failure would go unseen.
            while self._history.is_writing:
                yield SYNC_POLL_S
            with suppress(RateLimited, StorageError):
                outcome = self._topics.publish(
                    *(self._history.topic.topic_id, encode_handover(secrets)),
                    neighbors_only=False,
                    queue=True,
                    queue_ttl_s=None,
                    confirm=False,
                    to_person=Heir(device.key),
                )
                saving = None if outcome.state == "waiting" else outcome.saving
                while saving and not saving.has_ended:
                    yield SYNC_POLL_S
                if not (saving and saving.error):
                    secrets.clear()
                    return
            yield SYNC_POLL_S
