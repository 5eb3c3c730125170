"""What calls and loops raise."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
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
    """The sidecar answered with an error. Switch on ``kind``; the text is for humans."""

    def __init__(self, method: str, error: dict[str, Any]) -> None:
        super().__init__(f"{method}: {error['message']}")
        data = error.get("data") or {}
        self.code: int = error["code"]
        self.kind: ErrorKind = data.get("kind", "internal_error")
        self.retryable: bool = data.get("retryable", False)
        self.details: dict[str, Any] = data.get("details", {})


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


def refusal(
    method: str,
    kind: Literal["invalid_params", "invalid_peer", "unknown_subscription"],
    text: str,
    **details: object,
) -> RpcError:
    """Return an error like the sidecar's, for what only the client can judge."""
    code = {"invalid_params": -32602, "invalid_peer": 1100, "unknown_subscription": 1010}[kind]
    return RpcError(method, {"code": code, "message": text, "data": {"kind": kind, "details": details}})


def is_unknown(error: RpcError, param: str) -> bool:
    """Whether an older sidecar has refused a call for ``param``, or for the operators of ``where``.

    tests/rpc/test_contract.py pins the words that are read here.
    """
    path, reason = (str(error.details.get(name)) for name in ("path", "reason"))
    if param == "where" and path.startswith("where") and re.search("got `?object", reason):
        return True
    return path == param and "unknown" in reason.lower()


@contextmanager
def needs_dry_run() -> Iterator[None]:
    """Add what to do to the error of a sidecar without dry runs. Without the field, it would act."""
    try:
        yield
    except RpcError as error:
        if is_unknown(error, "dry_run"):
            error.args = (
                f"{error}; this sidecar is older than previews, and has changed nothing: update it",
            )
        raise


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
