"""A group's requests to join on the disk. docs/reference/profile.md has the format. Everything blocks."""

from __future__ import annotations

import logging
from collections.abc import Sequence

import msgspec

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.trouble import Trouble, trouble_of
from kukuri_sidecar.wire.group_log import Application
from kukuri_sidecar.wire.hashes import content_hash

HEADER = b"kukuri-sidecar join requests 1\n"
_CHECK_BYTES = 32

_log = logging.getLogger(__name__)


def read(profile: Profile, name: str) -> list[tuple[Application, int]]:
    """Return the saved requests. Those of a damaged file come again from applicants and other members."""
    try:
        if (data := profile.read(name)) is None:
            return []
        body = data[len(HEADER) + _CHECK_BYTES :]
        if data.startswith(HEADER + content_hash(body)):
            return msgspec.msgpack.decode(body, type=list[tuple[Application, int]])
        why = "the file is damaged, or of a later version"
    except (StorageError, msgspec.MsgspecError, RecursionError, UnicodeError) as exc:
        why = str(exc)
    _log.warning("a group's saved requests to join are not used: %s", why)
    return []


def write(profile: Profile, name: str, entries: Sequence[tuple[Application, int]]) -> Trouble | None:
    """Replace the file, or delete it if there is no request; return why that has failed."""
    trouble = None
    try:
        if entries:
            body = msgspec.msgpack.encode(entries, enc_hook=bytes)
            profile.write(name, HEADER + content_hash(body) + body)
        else:
            profile.remove(name)
    except StorageError as exc:
        trouble = trouble_of(exc)
    profile.report(name, trouble)
    return trouble
