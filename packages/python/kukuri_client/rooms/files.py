"""The calls behind a room's files."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from kukuri_client.errors import RpcError
from kukuri_client.rooms.steps import Steps
from kukuri_client.session import Json

InTopic = Callable[..., Steps[Json]]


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
