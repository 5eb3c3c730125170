"""Stateless helpers that parse and classify JSON-RPC 2.0 messages and encode responses."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, Any, Literal

import msgspec
from msgspec import UNSET, Meta, Raw, Struct, UnsetType

from kukuri_sidecar.errors import ParseError, SidecarError
from kukuri_sidecar.rpc.call import Id
from kukuri_sidecar.rpc.framing import MAX_FRAME_BYTES, Frame, FramingFault, OversizeFrame

MAX_DEPTH = 32
MIN_INTEGER, MAX_INTEGER = -(1 << 63), (1 << 64) - 1  # accepted integers fit into int64 or uint64

# The valid types of a request id. Check with type(), because isinstance() would accept a bool as an int.
_IDS = (int, str, float, type(None))
_PARAMS = (dict, list, type(None))
_encoder = msgspec.json.Encoder()
_ONE_REQUEST = (
    "each line, or each Content-Length in bytes, must hold one whole request, as JSON in UTF-8 without a "
    "byte order mark"
)
_OFFSET = re.compile(r"\(byte (\d+)\)")
# These patterns find the request id in the first or last bytes of an oversized frame. To avoid matching a
# nested "id", they allow only scalar members between the id and the outer brace.
_SCALAR = rb'\s*(?:"(?:[^"\\]|\\.)*"|[-+.\w]+)\s*'
_ID_IN_HEAD = rb'\A\s*\{(?:%b:%b,)*?\s*"id"\s*:(%b)[,}]' % (_SCALAR, _SCALAR, _SCALAR)
_ID_IN_TAIL = rb',\s*"id"\s*:(%b)(?:,%b:%b)*\}\s*\Z' % (_SCALAR, _SCALAR, _SCALAR)


class RpcRequest(Struct, forbid_unknown_fields=True):
    """A JSON-RPC 2.0 request. A request without an ``id`` is a notification."""

    jsonrpc: Literal["2.0"]
    method: str
    params: dict[str, object] | list[object] = {}
    id: Annotated[int, Meta(ge=MIN_INTEGER, le=(1 << 63) - 1)] | str | float | UnsetType | None = UNSET


_decode_request = msgspec.json.Decoder(RpcRequest).decode


def parse_request(frame: bytes) -> RpcRequest | None:
    """Parse and validate a single request in one pass, which is faster than ``parse`` and ``classify``.

    Return None for anything unusual, such as a batch, an unknown member or invalid JSON.
    """
    try:
        request = _decode_request(frame)
        if request.params:
            _check((request.params,), 1)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError, ParseError):
        return None
    return request


def parse(frame: Frame) -> object:
    """Parse a frame. Raises ParseError with the byte offset of the error."""
    if isinstance(frame, OversizeFrame):
        text = (
            f"a frame may have at most {MAX_FRAME_BYTES} bytes: share larger data as a file, with `blob.add`"
        )
        raise ParseError(text, offset=MAX_FRAME_BYTES)
    if isinstance(frame, FramingFault):
        raise ParseError(frame.value, offset=0)
    try:
        value: object = msgspec.json.decode(frame)
    except RecursionError:
        raise ParseError(f"nested deeper than {MAX_DEPTH}", offset=0) from None
    except (msgspec.DecodeError, UnicodeDecodeError) as exc:
        text = f"{exc}; {_ONE_REQUEST}"
        # The error text has no byte offset if the frame is truncated or is not UTF-8.
        found = _OFFSET.search(str(exc))
        raise ParseError(text, offset=int(found[1]) if found else _end_of_utf8(frame)) from None
    _check((value,), 0)
    return value


def lacks_only_newline(line: bytes) -> bool:
    """Return whether ``line`` ends like a request, and no further text can belong to it."""
    if not line.rstrip().endswith((b"}", b"]")):
        return False
    try:
        msgspec.json.decode(line)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as exc:
        return "trailing characters" in str(exc)
    return True


def classify(message: object) -> Literal["request", "notification", "answer", "invalid"]:
    """Classify a message. Unknown JSON keys are ignored; an id may be a string, a number or null."""
    if not isinstance(message, dict) or message.get("jsonrpc") != "2.0":
        return "invalid"
    if "method" not in message:
        return "answer" if "result" in message or "error" in message else "invalid"
    if type(message["method"]) is not str or ("params" in message and type(message["params"]) not in _PARAMS):
        return "invalid"
    if "id" not in message:
        return "notification"
    return "request" if type(message["id"]) in _IDS else "invalid"


def why_invalid(message: object) -> str:
    """Say how to correct a message that ``classify`` calls invalid."""
    if isinstance(message, str) and message.startswith("{"):
        return "it was encoded as JSON twice"
    if not isinstance(message, dict):
        return 'send an object such as {"jsonrpc":"2.0","id":1,"method":"ping"}'
    if message.get("jsonrpc") != "2.0":
        return 'it needs the member "jsonrpc":"2.0"'
    if type(message.get("method")) is not str:
        return 'it needs a string in "method"'
    if type(message.get("params")) not in _PARAMS:
        return '"params" must be an object'
    return '"id" must be a string or a number'


def id_of(message: object) -> Id:
    """Return the id of an invalid message, for the error response; None if it has no valid id."""
    found = message.get("id") if isinstance(message, dict) else None
    return found if type(found) in _IDS else None


def recover_ids(frame: Frame) -> Id | list[Id]:
    """Recover the request id from a malformed frame. Return a list for a batch, or None on failure."""
    # Retry with the json module, which accepts lone surrogates and NaN where msgspec does not. The import is
    # local to keep start-up fast.
    import json

    if isinstance(frame, FramingFault):
        return None
    if isinstance(frame, OversizeFrame):
        found = re.search(_ID_IN_HEAD, frame.head) or re.search(_ID_IN_TAIL, frame.tail)
        return _parse_id(found[1]) if found else None
    try:
        message = json.loads(frame.decode(errors="surrogateescape"))
    except json.JSONDecodeError:
        return None
    except (RecursionError, ValueError):
        # The frame is nested too deeply or contains a huge integer. Treat it like an oversized frame: search
        # its first and last bytes for the id.
        return recover_ids(OversizeFrame().extended(frame))
    if not isinstance(message, list):
        return _parse_id(json.dumps(id_of(message)).encode())
    return [_parse_id(json.dumps(one).encode()) for one in map(id_of, message) if one is not None]


def _parse_id(text: bytes) -> Id:
    try:
        return id_of({"id": parse(text)})
    except ParseError:
        return None


def answer(request_id: Id, result: Raw) -> bytes:
    """Encode a JSON-RPC success response."""
    return b'{"jsonrpc":"2.0","id":%b,"result":%b}' % (_encoder.encode(request_id), result)


def failure(request_id: Id, error: SidecarError) -> bytes:
    """Encode a JSON-RPC error response, whose `data` holds `kind`, `retryable` and `details`."""
    body = {
        "code": error.code,
        "message": error.message,
        "data": {"kind": error.kind, "retryable": error.retryable, "details": _plain(error.details)},
    }
    return b'{"jsonrpc":"2.0","id":%b,"error":%b}' % (_encoder.encode(request_id), _encoder.encode(body))


def _plain(value: object) -> object:
    """Recursively convert the ids and addresses in error details to strings.

    An encoder hook cannot do this: addresses are named tuples, which msgspec would encode as arrays.
    """
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, dict):
        return {str(key): _plain(member) for key, member in value.items()}
    if isinstance(value, list) or type(value) is tuple:
        return [_plain(member) for member in value]
    return value.hex() if isinstance(value, bytes) else str(value)


# ``members`` is typed Any because it holds arbitrary JSON values.
def _check(members: Iterable[Any], depth: int) -> None:
    """Reject deep nesting and huge integers, because msgspec accepts both.

    This runs on every message and takes 0.2 us for a flat one. It compares types with ``is``, which is faster
    than isinstance. That is safe because msgspec never returns subclasses.
    """
    if depth > MAX_DEPTH:
        raise ParseError(f"nested deeper than {MAX_DEPTH}", offset=0)
    for member in members:
        kind = type(member)
        if kind is str:
            continue
        if kind is dict:
            _check(member.values(), depth + 1)
        elif kind is list:
            _check(member, depth + 1)
        elif kind is int and not MIN_INTEGER <= member <= MAX_INTEGER:
            raise ParseError("integer beyond 64 bits", offset=0)


def _end_of_utf8(frame: bytes) -> int:
    try:
        frame.decode()
    except UnicodeDecodeError as exc:
        return exc.start
    return len(frame)
