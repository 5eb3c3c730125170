"""The calls behind a room's files."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from kukuri_client.errors import RpcError
from kukuri_client.rooms.state import LOG
from kukuri_client.rooms.steps import Steps
from kukuri_client.session import Json

InTopic = Callable[..., Steps[Json]]


def add_copy(call: InTopic, path: str, is_required: bool) -> Steps[Json]:
    """Add a copy of the file. If it has no room and is not required, add the file where it lies."""
    try:
        return (yield from call("blob.add", path=path, copy=True))
    except RpcError as error:
        is_full = error.kind == "disk_full" or error.details.get("limit") == "blob_store_bytes"
        if is_required or not is_full:
            raise
        cause = str(error)
    added = yield from call("blob.add", path=path)
    LOG.warning("the file was not copied, so it must stay where it is: %s", cause)
    return {**added, "copied": False}


def remove_file(call: InTopic, file: Mapping[str, Any]) -> Steps[bool]:
    """Return whether the room had the file."""
    if not (isinstance(file, Mapping) and isinstance(file.get("hash"), str)):
        raise TypeError('not a file: pass message.data["file"], or the result of share')
    try:
        yield from call("blob.remove", hash=file["hash"])
    except RpcError as error:
        if error.kind != "unknown_blob":
            raise
        return False
    return True


def get_file(call: InTopic, params: Json, name: object, wait: bool) -> Steps[Json]:
    """Fetch a file, into the store with the extension of ``name`` if the sidecar finds that safe."""
    if not params["path"] and isinstance(name, str) and (found := re.search(r"\.(\w{1,16})\Z", name)):
        params = {**params, "extension": found[1]}
    return call("blob.get", **params, wait=bool(wait))
