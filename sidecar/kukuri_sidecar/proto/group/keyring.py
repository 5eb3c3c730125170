"""Makes and opens the secrets of a group's epochs."""

from __future__ import annotations

import hmac
from collections.abc import Iterable

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.group.log import Entry, Log
from kukuri_sidecar.wire.group_log import BOX_BYTES, MAX_NAMED, PREFIX_BYTES, Create, Epoch, Share
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey, decrypt, encrypt, seal_boxes
from kukuri_sidecar.wire.private_topic import KEY_BYTES, NONCE_BYTES

EPOCH_BYTES = 16  # An envelope names its epoch by this much of the record's id.


def derive(secret: bytes, label: bytes) -> bytes:
    """Return the key for one use of a secret."""
    return hmac.digest(secret, b"kukuri-sidecar/group/1/" + label, "sha256")


def random_bytes(rng: Rng, count: int = KEY_BYTES) -> bytes:
    """Return random bytes."""
    return rng.getrandbits(8 * count).to_bytes(count)


class Keyring:
    """The secrets that one device can get out of a log. The first record counts as an epoch here."""

    def __init__(self, log: Log, device: SecretKey) -> None:
        self.secrets: dict[bytes, bytes] = {}  # By the id of the epoch's record.
        self.epochs: dict[bytes, bytes] = {}  # The id of every epoch, by its first ``EPOCH_BYTES``.
        # The epochs whose secrets no later one holds, with the records that have boxes of each.
        self.newest: dict[bytes, list[Epoch | Share]] = {}
        self._log = log
        self._device = device
        self._read = 0

    def update(self) -> None:
        """Open what the log has gained."""
        fresh, self._read = self._log.entries[self._read :], len(self._log.entries)
        for entry in fresh:
            self._note(entry)
        for entry in reversed(fresh):  # One box of the newest epoch opens all before it.
            if isinstance(body := entry.record.body, Epoch | Share):
                name = body.epoch if isinstance(body, Share) else entry.id
                if name not in self.secrets:
                    self._open(name, body)

    def lacking(self) -> list[bytes]:
        """Return the epochs whose secrets we lack, the newest first."""
        if len(self.secrets) == len(self.epochs):
            return []
        return [name for name in reversed(self.epochs.values()) if name not in self.secrets]

    def uncovered(self, epoch: bytes, devices: Iterable[bytes]) -> list[bytes]:
        """Return the devices for which the log has no box of one of the ``newest`` epochs."""
        named = {
            one.boxes[at : at + PREFIX_BYTES]
            for one in self.newest[epoch]
            for at in range(0, len(one.boxes), BOX_BYTES)
        }
        return [device for device in devices if device[:PREFIX_BYTES] not in named]

    def new_epoch(self, devices: Iterable[bytes], rng: Rng) -> Epoch:
        """Return an epoch for these devices, which also opens the newest ones that we have."""
        secret, earlier = (
            random_bytes(rng),
            [name for name in self.newest if name in self.secrets][:MAX_NAMED],
        )
        plain = b"".join(self.secrets[name] for name in earlier)
        chain = encrypt(derive(secret, b"chain"), bytes(NONCE_BYTES), plain, b"")
        return Epoch(derive(secret, b"commitment"), *_boxes(secret, devices, rng), tuple(earlier), chain)

    def share(self, epoch: bytes, devices: Iterable[bytes], rng: Rng) -> Share:
        """Return boxes with the secret of an epoch that we have."""
        return Share(epoch, *_boxes(self.secrets[epoch], devices, rng))

    def learn(self, name: bytes, secret: bytes) -> None:
        """Take a secret if its epoch has committed to it, and those of the epochs before it."""
        todo = [(name, secret)]
        while todo:
            name, secret = todo.pop()
            entry = self._log.by_id.get(name)
            body = entry.record.body if entry and name not in self.secrets else None
            if isinstance(body, Create | Epoch) and body.commitment == derive(secret, b"commitment"):
                self.secrets[name] = secret
                if isinstance(body, Epoch):
                    plain = decrypt(derive(secret, b"chain"), bytes(NONCE_BYTES), body.chain, b"") or b""
                    secrets = (plain[at : at + KEY_BYTES] for at in range(0, len(plain), KEY_BYTES))
                    todo += zip(body.earlier, secrets, strict=False)

    def _note(self, entry: Entry) -> None:
        body = entry.record.body
        if isinstance(body, Create | Epoch):
            self.epochs[entry.id[:EPOCH_BYTES]] = entry.id
            self.newest[entry.id] = [body] if isinstance(body, Epoch) else []
            for name in body.earlier if isinstance(body, Epoch) else ():
                self.newest.pop(name, None)
        elif isinstance(body, Share) and body.epoch in self.newest:
            self.newest[body.epoch].append(body)

    def _open(self, name: bytes, body: Epoch | Share) -> None:
        ours = self._device.endpoint_id[:PREFIX_BYTES]
        for at in range(0, len(body.boxes), BOX_BYTES):
            if body.boxes.startswith(ours, at):
                secret = self._device.open_box(body.sender, body.boxes[at + PREFIX_BYTES : at + BOX_BYTES])
                self.learn(name, secret or b"")
                if name in self.secrets:
                    return


def _boxes(secret: bytes, devices: Iterable[bytes], rng: Rng) -> tuple[bytes, bytes]:
    sender, boxes = seal_boxes(secret, map(EndpointId, devices), random_bytes(rng))
    return sender, b"".join(device[:PREFIX_BYTES] + box for device, box in boxes.items())
