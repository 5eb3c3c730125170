"""What calls and loops raise."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING:
    from kukuri_client.schema import ErrorKind

MAX_FRAME_BYTES = 1 << 20
_MESSAGE = ("payload_b64", 786_048, "message_too_large", 1301, "offer it with `share` or `blob.add`")
_BLOB = ("data_b64", 750 * 1024, "blob_too_large", 1501, "write it to a file and pass its path")
_SENDS = ("topic.publish", "group.send_private", "peer.send", "topic.request", "topic.respond", "topic.send")
_CARRIES = {**dict.fromkeys(_SENDS, _MESSAGE), "blob.add": _BLOB}
_CARRIES["state.set"] = ("value_b64", *_MESSAGE[1:])


class RpcError(Exception):
    """The sidecar answered with an error. Switch on ``kind``; the text is for humans.

    The kind ``invalid`` is the client's own, with the code 0: the room's schema refuses a stored value.
    """

    def __init__(self, method: str, error: dict[str, Any]) -> None:
        super().__init__(f"{method}: {error['message']}")
        data = error.get("data") or {}
        self.code: int = error["code"]
        self.kind: ErrorKind | Literal["invalid"] = data.get("kind", "internal_error")
        self.retryable: bool = data.get("retryable", False)
        self.details: dict[str, Any] = data.get("details", {})


class HandlerError(Exception):
    """Raise it in a request handler to tell the caller why. Of any other error, they get only "failed"."""


class SidecarExit(Exception):
    """The process is gone; calls in flight may or may not have taken effect."""

    def __init__(self, code: int) -> None:
        super().__init__(f"kukuri-sidecar ended with code {code}; its stderr says why")
        self.code = code


class SidecarClosed(SidecarExit):
    """The call came after ``close``, or was still open then. Nothing has crashed."""

    def __init__(self, code: int) -> None:
        super().__init__(code)
        self.args = ("this sidecar was closed",)


class SidecarTooOld(Exception):
    """``Kukuri.open`` or ``Sidecar.keep`` has refused an older sidecar. ``details`` has both versions."""

    kind = "sidecar_too_old"

    def __init__(self, sidecar: str, client: str) -> None:
        advice = f"update the program to {client} or later"
        super().__init__(f"kukuri-sidecar {sidecar} is older than its client {client}: {advice}")
        self.details = {"sidecar": sidecar, "client": client}


def refusal(
    method: str,
    kind: Literal["invalid_params", "invalid_peer", "unknown_subscription"],
    text: str,
    **details: object,
) -> RpcError:
    """Return an error like the sidecar's, for what only the client can judge."""
    code = {"invalid_params": -32602, "invalid_peer": 1100, "unknown_subscription": 1010}[kind]
    return RpcError(method, {"code": code, "message": text, "data": {"kind": kind, "details": details}})


def explained(error: dict[str, Any], method: str, params: Mapping[str, Any]) -> dict[str, Any]:
    """Say what was too large in a request above the frame limit, which the sidecar cannot read."""
    data = error.get("data") or {}
    if data.get("kind") != "parse_error" or data.get("details") != {"offset": MAX_FRAME_BYTES}:
        return error
    if method in _CARRIES:
        field, limit, kind, code, advice = _CARRIES[method]
        if (size := len(str(params.get(field)).rstrip("=")) * 3 // 4) > limit:
            data = {"kind": kind, "details": {"size": size, "limit": limit}}
            return {"code": code, "message": f"{size} bytes are too many: {advice}", "data": data}
    reason = "the request exceeds 1 MiB: split it, or offer the data with `blob.add`"
    data = {"kind": "invalid_params", "details": {"path": "", "reason": reason}}
    return {"code": -32602, "message": reason, "data": data}
