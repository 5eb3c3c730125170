"""Makes and opens the secrets of a group's epochs."""

from __future__ import annotations

import hmac
from collections.abc import Iterable, Mapping, Sequence

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.group.log import Entry, Grant, Log, terms_of
from kukuri_sidecar.wire.group_log import BOX_BYTES, PREFIX_BYTES, Create, Epoch, Share
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey, decrypt, encrypt, seal_boxes
from kukuri_sidecar.wire.private_topic import KEY_BYTES, NONCE_BYTES

EPOCH_BYTES = 16  # An envelope names its epoch by this much of the record's id.
MAX_EARLIER = 64  # An epoch holds at most this many secrets, so that it fits into a record.


def derive(secret: bytes, label: bytes) -> bytes:
    """Return the key for one use of a secret."""
    return hmac.digest(secret, b"kukuri-sidecar/group/1/" + label, "sha256")


def commitment(secret: bytes, parents: Iterable[bytes]) -> bytes:
    """Bind a secret to its epoch's past, or a copy in an older past would get it shared with the removed."""
    return derive(secret, b"commitment" + b"".join(parents))


def random_bytes(rng: Rng, count: int = KEY_BYTES) -> bytes:
    """Return random bytes."""
    return rng.getrandbits(8 * count).to_bytes(count)


class Keyring:
    """The secrets that one device can get out of a log. The first record counts as an epoch here."""

    def __init__(self, log: Log, device: SecretKey) -> None:
        self.secrets: dict[bytes, bytes] = {}  # By the id of the epoch's record.
        self.epochs: dict[bytes, bytes] = {}  # The id of every epoch, by its first ``EPOCH_BYTES``.
        self.holders: dict[bytes, bytes] = {}  # For a secret, an epoch in whose chain we have found it.
        self.tickets: dict[Grant, bytes] = {}  # The seeds of the invitations that the log has brought us.
        self.former: Sequence[SecretKey] = ()  # The keys of the devices that this one was restored from.
        self._boxes: dict[bytes, list[bytes]] = {}  # By epoch.
        self._log = log
        self._device = device
        self._read = 0

    @property
    def newest(self) -> list[bytes]:
        """The epochs whose secrets open all that we have."""
        return [name for name in self.secrets if name not in self.holders]

    def update(self) -> None:
        """Open what the log has gained."""
        if self._read == len(self._log.entries):
            return
        fresh, self._read = self._log.entries[self._read :], len(self._log.entries)
        for entry in fresh:
            self._note(entry)
        for entry in reversed(fresh):  # One box of the newest epoch opens all before it.
            if isinstance(body := entry.record.body, Epoch | Share):
                name = body.epoch if isinstance(body, Share) else entry.id
                for device in (self._device, *self.former):
                    if name not in self.secrets:
                        self._open(name, body, device)

    def lacking(self) -> list[bytes]:
        """Return the epochs whose secrets we lack, the newest first."""
        if len(self.secrets) == len(self.epochs):
            return []
        return [name for name in reversed(self.epochs.values()) if name not in self.secrets]

    def door_secret(self, salt: bytes) -> SecretKey:
        """Return the key that opens applicants' greetings. They and keepers have only its public half."""
        return SecretKey(derive(self.secrets[self._log.group_id], b"door" + salt))

    def uncovered(self, epoch: bytes, devices: Iterable[bytes]) -> list[bytes]:
        """Return the devices for which the log has no box of an epoch."""
        named = {
            boxes[at : at + PREFIX_BYTES]
            for boxes in self._boxes.get(epoch, ())
            for at in range(0, len(boxes), BOX_BYTES)
        }
        return [device for device in devices if device[:PREFIX_BYTES] not in named]

    def new_epoch(self, devices: Iterable[bytes], rng: Rng) -> Epoch:
        """Return an epoch after the log's heads for these devices. It opens the newest ones that we have."""
        secret, earlier = random_bytes(rng), self.newest[:MAX_EARLIER]
        opened = {name: self.secrets[name] for name in earlier}
        return epoch_of(secret, self._log.heads, opened, devices, random_bytes(rng))

    def share(self, epoch: bytes, devices: Iterable[bytes], rng: Rng) -> Share:
        """Return boxes with the secret of an epoch that we have."""
        return Share(epoch, *_boxes(self.secrets[epoch], devices, random_bytes(rng)))

    def learn(self, name: bytes, secret: bytes) -> None:
        """Take a secret if its epoch has committed to it, and those of the epochs before it."""
        todo = [(name, secret, b"")]
        while todo:
            name, secret, holder = todo.pop()
            entry = self._log.by_id.get(name)
            if entry is None or not isinstance(body := entry.record.body, Create | Epoch):
                continue
            if body.commitment != commitment(secret, entry.record.parents):
                continue
            if holder:
                self.holders[name] = holder
            if name not in self.secrets and isinstance(body, Epoch):
                plain = _open_chain(secret, body.chain)
                for at, earlier in zip(range(0, len(plain), KEY_BYTES), body.earlier, strict=False):
                    todo.append((earlier, plain[at : at + KEY_BYTES], name))
            self.secrets[name] = secret

    def _note(self, entry: Entry) -> None:
        body = entry.record.body
        if isinstance(body, Create | Epoch):
            self.epochs[entry.id[:EPOCH_BYTES]] = entry.id
        if isinstance(body, Epoch | Share):
            self._boxes.setdefault(body.epoch if isinstance(body, Share) else entry.id, []).append(body.boxes)

    def _open(self, name: bytes, body: Epoch | Share, device: SecretKey) -> None:
        ours = device.endpoint_id[:PREFIX_BYTES]
        for at in range(0, len(body.boxes), BOX_BYTES):
            if body.boxes.startswith(ours, at):
                secret = device.open_box(body.sender, body.boxes[at + PREFIX_BYTES : at + BOX_BYTES])
                if secret and len(secret) == KEY_BYTES:
                    self.learn(name, secret)
                    via = self._log.grants.get(name) if device is self._device else None
                    if via and terms_of(via) and SecretKey(secret).endpoint_id == via.key:
                        self.tickets[via] = secret
                return


def epoch_of(
    secret: bytes,
    parents: Iterable[bytes],
    earlier: Mapping[bytes, bytes],
    devices: Iterable[bytes],
    box_key: bytes,
) -> Epoch:
    """Return the epoch with this secret, which opens the ``earlier`` ones. Use a ``box_key`` only once."""
    chain = encrypt(derive(secret, b"chain"), bytes(NONCE_BYTES), b"".join(earlier.values()), b"")
    return Epoch(commitment(secret, parents), *_boxes(secret, devices, box_key), tuple(earlier), chain)


def boxed_ticket(invitation: bytes, seed: bytes, devices: Iterable[bytes], rng: Rng) -> Share:
    """Return boxes with the seed of an invitation or a link."""
    return Share(invitation, *_boxes(seed, devices, random_bytes(rng)))


def _open_chain(secret: bytes, chain: bytes) -> bytes:
    plain = decrypt(derive(secret, b"chain"), bytes(NONCE_BYTES), chain, b"") if len(chain) >= 16 else None
    return plain if plain and not len(plain) % KEY_BYTES else b""


def _boxes(secret: bytes, devices: Iterable[bytes], box_key: bytes) -> tuple[bytes, bytes]:
    sender, boxes = seal_boxes(secret, map(EndpointId, devices), box_key)
    return sender, b"".join(device[:PREFIX_BYTES] + box for device, box in boxes.items())
