"""Runs requests through jsonrpcserver, which looks up the method, calls it and checks its result.

Its ``dispatch`` functions also parse and encode, but then fail 7 of our 22 conformance cases and need
jsonschema, so we enter one step below them, at ``dispatch_request``.
"""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from typing import Any

from msgspec import UNSET

from kukuri_sidecar.errors import InternalError, SidecarError
from kukuri_sidecar.left_out import left_out
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.messages import RpcRequest
from kukuri_sidecar.rpc.registry import Handler

_MONADS = ("cont", "do", "identity", "ioaction", "list", "maybe", "reader", "state", "writer")
_UNUSED = (
    *(f"jsonrpcserver.{name}" for name in ("async_main", "main", "server")),
    *(f"oslash.{name}" for name in _MONADS),
)
with left_out({name: {"__getattr__": lambda _name: None} for name in _UNUSED}):
    from jsonrpcserver import Error, Result, Success, async_dispatcher, dispatcher
    from jsonrpcserver.request import Request
    from jsonrpcserver.sentinels import NOID
    from oslash.either import Left


class Library:
    """The method table in jsonrpcserver's form."""

    def __init__(self, handlers: Mapping[str, Handler]) -> None:
        self._methods = {name: _method(handler) for name, handler in handlers.items()}
        self._async = {name for name, method in self._methods.items() if inspect.iscoroutinefunction(method)}

    def call(self, message: RpcRequest, call: Call) -> object:
        """Return what the method returns or raises, or an awaitable of that."""
        request = Request(message.method, message.params, NOID if message.id is UNSET else message.id)
        if request.method in self._async:
            return self._call_async(request, call)
        return _outcome(dispatcher.dispatch_request(self._methods, call, request)[1])

    async def _call_async(self, request: Request, call: Call) -> object:
        return _outcome((await async_dispatcher.dispatch_request(self._methods, call, request))[1])


class _AnyParams(inspect.Signature):
    """Accepts all params at once. The method's struct checks them, and its errors name the field."""

    def bind(self, /, *args: object, **kwargs: object) -> Any:
        return None


def _method(handler: Handler) -> Any:  # Any: one of two function types, with a ``__signature__``
    def at_once(call: Call, /, *args: object, **kwargs: object) -> Result:
        try:
            return Success(handler(call, list(args) or kwargs))
        except Exception as exc:  # the library would put the text of a bug into its result
            return _error(exc)

    async def waiting(call: Call, /, *args: object, **kwargs: object) -> Result:
        try:
            outcome = handler(call, list(args) or kwargs)
            return Success(await outcome if inspect.isawaitable(outcome) else outcome)
        except Exception as exc:  # as above
            return _error(exc)

    method: Any = at_once if handler.is_plain or handler.early else waiting
    method.__signature__ = _AnyParams()  # otherwise the library computes and binds one for every request
    return method


def _error(exc: Exception) -> Result:
    return Error(exc.code if isinstance(exc, SidecarError) else InternalError.code, str(exc), exc)


def _outcome(result: Any) -> object:  # Any: the library's ``Either`` has no public accessors
    return result._error.data if isinstance(result, Left) else result._value.result
