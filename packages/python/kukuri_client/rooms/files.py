"""The calls behind a room's files, also at an older sidecar, which refuses params that it does not know."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from kukuri_client.errors import RpcError, is_unknown
from kukuri_client.rooms.state import LOG
from kukuri_client.rooms.steps import Steps, Until
from kukuri_client.session import Json

FIRST_PAUSE_S, LONGEST_PAUSE_S = 1.0, 30.0
NOBODY_HAS_IT = (
    "unknown_blob",
    "source_changed",
    "transfer_stalled",
    "dial_timeout",
    "no_addresses",
    "refused",
    "offline",
)

InTopic = Callable[..., Steps[Json]]


def add_copy(call: InTopic, path: str, is_required: bool) -> Steps[Json]:
    """Add a copy of the file. If it has no room and is not required, add the file where it lies."""
    try:
        return (yield from call("blob.add", path=path, copy=True))
    except RpcError as error:
        is_full = error.kind == "disk_full" or error.details.get("limit") == "blob_store_bytes"
        if is_required or not (is_full or is_unknown(error, "copy")):
            raise
        cause = str(error) if is_full else "the sidecar is older than this client"
    added = yield from call("blob.add", path=path)
    LOG.warning("the file was not copied, so it must stay where it is: %s", cause)
    return {**added, "copied": False}


def add_private(call: InTopic, person: str, content: Json) -> Steps[Json]:
    """Add a file that is encrypted for one person. An older sidecar refuses the call."""
    try:
        return (yield from call("blob.add", **content, for_person=person))
    except RpcError as error:
        if is_unknown(error, "for_person"):
            error.args = ("the sidecar is older than this client, and has no private files: update it",)
        raise


def remove_file(call: InTopic, file: Mapping[str, Any]) -> Steps[bool]:
    """Return whether the room had the file. An older sidecar could only remove it from all rooms."""
    if not (isinstance(file, Mapping) and isinstance(file.get("hash"), str)):
        raise TypeError('not a file: pass message.data["file"], or the result of share')
    try:
        yield from call("blob.remove", hash=file["hash"])
    except RpcError as error:
        if is_unknown(error, "topic_id"):
            LOG.warning("the sidecar is older than this client, so the file stays: update it")
        elif error.kind != "unknown_blob":
            raise
        return False
    return True


def get_file(
    call: InTopic, params: Json, name: object, wait: bool, is_over: Callable[[], object]
) -> Steps[Json]:
    """Fetch a file, into the store with the extension of ``name`` if the sidecar finds that safe."""

    def get(asked: Json) -> Steps[Json]:
        return _get_waiting(call, asked, is_over) if wait else call("blob.get", **asked)

    if not params["path"] and isinstance(name, str) and (found := re.search(r"\.(\w{1,16})\Z", name)):
        try:
            return (yield from get({**params, "extension": found[1]}))
        except RpcError as error:
            if not is_unknown(error, "extension"):
                raise
    return (yield from get(params))


def _get_waiting(call: InTopic, params: Json, is_over: Callable[[], object]) -> Steps[Json]:
    """Fetch as soon as somebody who has the file is online. An older sidecar is asked again and again."""
    try:
        return (yield from call("blob.get", **params, wait=True))
    except RpcError as error:
        if not is_unknown(error, "wait"):
            raise
    pause_s = FIRST_PAUSE_S
    while True:
        try:
            return (yield from call("blob.get", **params))
        except RpcError as error:
            if error.kind not in NOBODY_HAS_IT:
                raise
        yield Until(is_over, pause_s)
        pause_s = min(2 * pause_s, LONGEST_PAUSE_S)
