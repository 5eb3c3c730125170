"""Opens what can be opened in a stopped profile, with every key in it (docs/wire/groups.md).

It calls libsodium itself, so no check of the sidecar's about who may read stands in its way.
"""

import hmac
import re
import sqlite3
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from itertools import product
from pathlib import Path

from nacl import bindings as sodium
from nacl.exceptions import CryptoError

from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.rooms.groups.log_file import NOTE, RECEIPT, SEEN, VERSION, LogFile
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.group_log import Epoch, Share, decode_record
from kukuri_sidecar.wire.hashes import message_id

_NONCE = bytes(24)
_USES = (b"read", b"private", b"state", b"files", b"tags", b"chain")
_decrypt = sodium.crypto_aead_xchacha20poly1305_ietf_decrypt


def search(folder: Path, topic_id: str) -> dict[str, list[bytes]]:
    """Return, for each stored message, the content of every layer that has come off."""
    secrets = _secrets(folder, topic_id)
    keys = secrets | {_derive(one, b"group/1/" + use) for one in secrets for use in _USES}
    scalars, found = _scalars(keys), {}
    (path,) = folder.glob(f"history-{topic_id}*.sqlite2")
    with closing(sqlite3.connect(path)) as sql:
        contents = [content for (content,) in sql.execute("SELECT envelope FROM entries")]
        has_saved = sql.execute("SELECT 1 FROM sqlite_master WHERE name = 'secrets'").fetchall()
        saved = sql.execute("SELECT * FROM secrets").fetchall() if has_saved else []
    given = {_xor(one, _derive(key, b"saved-secret/1/" + number)) for number, one in saved for key in secrets}
    outer = {}
    for content in contents:
        envelope = parse_envelope(content)
        head, nonce, text = envelope.payload[:56], envelope.payload[56:80], envelope.payload[80:]
        binding = bytes.fromhex(topic_id) + envelope.author + head
        layers = [*_tried(_decrypt, [text], [binding], [nonce], keys)] if len(text) >= 16 else []
        outer[message_id(content).hex()] = layers, binding
        for one in layers:
            for handover in _open_inner(one, binding + b"/handover", keys, scalars):
                given.update(entry[40:] for entry in _cut(handover[32:], 72))
    for name, (layers, binding) in outer.items():
        found[name] = layers + [
            plain for one in layers for plain in _open_inner(one, binding, keys | given, scalars)
        ]
    return found


def open_file(folder: Path, topic_id: str, encrypted: bytes) -> bytes | None:
    """Return the content of a private file's blob, if the profile has its key (docs/wire/blobs.md)."""
    secrets = _secrets(folder, topic_id)
    texts = [layer for layers in search(folder, topic_id).values() for layer in layers]
    texts += [path.read_bytes() for path in folder.rglob("*") if path.is_file()]
    keys = secrets | {_derive(one, b"group/1/" + use) for one in secrets for use in _USES}
    keys |= {bytes.fromhex(one.decode()) for text in texts for one in re.findall(b"(?=([0-9a-f]{64}))", text)}

    def pull(key: bytes) -> bytes:
        state = sodium.crypto_secretstream_xchacha20poly1305_state()
        sodium.crypto_secretstream_xchacha20poly1305_init_pull(state, encrypted[:24], key)
        pieces = _cut(encrypted[24:], 65_536 + 17)
        return b"".join(sodium.crypto_secretstream_xchacha20poly1305_pull(state, one)[0] for one in pieces)

    return next(_tried(pull, (key for key in keys if len(key) == 32)), None)


def _xor(data: bytes, mask: bytes) -> bytes:
    return bytes(one ^ other for one, other in zip(data, mask, strict=False))


def _open_inner(inner: bytes, binding: bytes, keys: set[bytes], scalars: set[bytes]) -> Iterator[bytes]:
    end = 66 + 48 * int.from_bytes(inner[64:66])
    if len(inner) >= end + 16:
        # The message itself might give its secret away.
        secrets = keys | {inner[at : at + 32] for at in range(end - 31)}
        secrets |= _open_boxes(inner[:32], _cut(inner[66:end], 48), scalars)
        derived = {_derive(one, b"private-message/1/text" + binding) for one in secrets}
        yield from _tried(
            _decrypt, [inner[end:]], [b""], [_NONCE], (one for one in secrets | derived if len(one) == 32)
        )


def _secrets(folder: Path, topic_id: str) -> set[bytes]:
    """Return all that looks like a key in the JSON files, and all that those open in the group's log."""
    text = "".join(path.read_text() for path in folder.glob("*.json"))
    fresh = {bytes.fromhex(one) for one in re.findall("[0-9a-f]{64}", text)}
    fresh |= {b64decode(one) for one in re.findall('"([A-Za-z0-9+/]{43}=)"', text)}
    with closing(Profile.open(folder)) as profile:
        entries = list(LogFile(profile, f"group-{topic_id}.log").read())
    bodies = [
        decode_record(one).body
        for one in entries
        if one and not one.startswith((NOTE, RECEIPT, SEEN, VERSION))
    ]
    secrets: set[bytes] = set()
    while fresh := fresh - secrets:
        secrets |= fresh
        scalars, chain_keys = _scalars(fresh), [_derive(one, b"group/1/chain") for one in fresh]
        for body in bodies:
            if isinstance(body, Epoch | Share):
                fresh |= _open_boxes(body.sender, [one[8:] for one in _cut(body.boxes, 56)], scalars)
            if isinstance(body, Epoch):
                fresh.update(_cut(b"".join(_tried(_decrypt, [body.chain], [b""], [_NONCE], chain_keys)), 32))
    return secrets


def _scalars(keys: set[bytes]) -> set[bytes]:
    """Take each key both as an X25519 key and as an Ed25519 seed."""
    pairs = map(sodium.crypto_sign_seed_keypair, keys)
    return keys | {sodium.crypto_sign_ed25519_sk_to_curve25519(secret) for _, secret in pairs}


def _open_boxes(sender: bytes, boxes: list[bytes], scalars: set[bytes]) -> set[bytes]:
    shared = _tried(sodium.crypto_box_beforenm, [sender], scalars)
    return {*_tried(sodium.crypto_box_open_afternm, boxes, [_NONCE], shared)}


def _tried(function: Callable[..., bytes], *choices) -> Iterator[bytes]:
    for arguments in product(*choices):
        with suppress(CryptoError):
            yield function(*arguments)


def _derive(secret: bytes, label: bytes) -> bytes:
    return hmac.digest(secret, b"kukuri-sidecar/" + label, "sha256")


def _cut(data: bytes, size: int) -> list[bytes]:
    return [data[at : at + size] for at in range(0, len(data), size)]
