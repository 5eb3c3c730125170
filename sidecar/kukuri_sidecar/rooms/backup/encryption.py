"""Wraps an archive in libsodium's secretstream, under a key that Argon2id makes of a password."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from threading import Lock
from typing import BinaryIO

from kukuri_sidecar.errors import BackupDamaged, BackupTooNew, InvalidParams, WrongPassword
from kukuri_sidecar.net.memory_trimmer import trim
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.keys import STREAM_HEADER_BYTES, STREAM_TAG_BYTES, SecretStream, stretch
from kukuri_sidecar.wire.secret_checks import hard_to_type
from kukuri_sidecar.wire.topic_names import nfc

MAGIC, VERSION = b"kukuri-sidecar encrypted backup\n", 1
SALT_BYTES, CHECK_BYTES, PIECE_BYTES = 16, 8, 64 << 10
DAMAGED = "the backup is damaged or cut short: copy it again, or use an earlier one"
TOO_NEW = "a newer sidecar has written this backup: update to restore it"

_stretching = Lock()  # Two at once would exceed the memory budget.


def require_typable(password: str) -> None:
    """Raise InvalidParams if a user who types this password could not open the backup."""
    if flaw := hard_to_type(password):
        reason = f"{flaw}, so the typed password would not open the backup: remove or replace that"
        advice = "to keep it, pass `check_secret: false`"
        raise InvalidParams(f"password: {reason}; {advice}", path="password", reason=reason)


def encrypted(chunks: Iterable[bytes], password: str) -> Iterator[bytes]:
    """Yield the encrypted file for the chunks of an archive."""
    salt = os.urandom(SALT_BYTES)
    stream = SecretStream(_key(password, salt))
    # An empty message under a checksum tells a wrong password from damage.
    head = MAGIC + bytes([VERSION]) + salt + stream.header + stream.push(b"")
    yield head + content_hash(head)[:CHECK_BYTES]
    rest = b""
    for chunk in chunks:
        rest += chunk
        while len(rest) >= PIECE_BYTES:
            yield stream.push(rest[:PIECE_BYTES])
            rest = rest[PIECE_BYTES:]
    yield stream.push(rest, is_last=True)


def decrypted(file: BinaryIO, password: str | None) -> Iterator[bytes]:
    """Yield the chunks of the archive in a file that may be encrypted."""
    if (chunk := file.read(len(MAGIC))) != MAGIC:
        if password:  # Otherwise anybody could swap a backup for a plain one of their own.
            raise WrongPassword("this file is not an encrypted backup: if you trust it, give no password")
        while chunk:
            yield chunk
            chunk = file.read(PIECE_BYTES)
        return
    version, salt, header, proof = map(file.read, (1, SALT_BYTES, STREAM_HEADER_BYTES, STREAM_TAG_BYTES))
    if int.from_bytes(version) > VERSION:
        raise BackupTooNew(TOO_NEW)
    if file.read(CHECK_BYTES) != content_hash(MAGIC + version + salt + header + proof)[:CHECK_BYTES]:
        raise BackupDamaged(DAMAGED)
    if not password:
        raise WrongPassword("the backup is encrypted: give its password")
    stream = SecretStream(_key(password, salt), header)
    if stream.pull(proof) is None:
        raise WrongPassword("this is not the backup's password")
    while not stream.has_ended:
        if (plain := stream.pull(file.read(PIECE_BYTES + STREAM_TAG_BYTES))) is None:
            raise BackupDamaged(DAMAGED)
        yield plain


def _key(password: str, salt: bytes) -> bytes:
    with _stretching:
        trim()  # Argon2 maps memory of its own, so it would come on top of what the heap has free.
        return stretch(nfc(password).encode(), salt)
