"""The calls behind a room's files."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from kukuri_client.errors import RpcError
from kukuri_client.rooms.steps import Steps
from kukuri_client.session import Json

InTopic = Callable[..., Steps[Json]]

_IS_PATH = re.compile(r"[/\\]|\A\.\.?\Z|\A[A-Za-z]:")  # The last is a drive of Windows.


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


def require_plain_name(name: object) -> None:
    """Raise RpcError if the sender's name for a file is a path on any system, as apps join it to a folder."""
    if _IS_PATH.search(str(name)):
        message = (
            "the sender's name for this file is a path, which could lead out of your folder: "
            'pass {**file, "name": name} with a name of your own'
        )
        details = {"operation": "write", "reason": "the name is a path", "name": str(name)}
        data = {"kind": "file_error", "details": details}
        raise RpcError("blob.get", {"code": 1506, "message": message, "data": data})


def get_file(call: InTopic, params: Json, name: object, wait: bool) -> Steps[Json]:
    """Fetch a file, into the store with the extension of ``name`` if the sidecar finds that safe."""
    if not params["path"] and isinstance(name, str) and (found := re.search(r"\.(\w{1,16})\Z", name)):
        params = {**params, "extension": found[1]}
    return call("blob.get", **params, wait=bool(wait))
