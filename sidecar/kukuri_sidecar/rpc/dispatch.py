"""JSON-RPC 2.0 dispatcher: splits batches, limits and cancels requests, and answers each exactly once.

Only this module uses jsonrpcserver. The library alone fails 7 of our 22 conformance cases and takes 83 ms to
import, so it only calls the methods that wait, in ``_through_library``, where it can be replaced; early and
plain methods are answered as soon as they are read. This module uses asyncio instead of anyio because the
library does, and because the first answer is sent before anyio is imported.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
import os
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from functools import cache, partial
from types import ModuleType
from typing import Any, Protocol

from msgspec import Raw

from kukuri_sidecar.errors import (
    Cancelled,
    InternalError,
    InvalidRequest,
    LimitReached,
    MethodNotFound,
    ParseError,
    SidecarError,
)
from kukuri_sidecar.left_out import left_out
from kukuri_sidecar.rpc.call import Call, Id
from kukuri_sidecar.rpc.framing import Frame
from kukuri_sidecar.rpc.messages import answer, classify, failure, id_of, parse
from kukuri_sidecar.rpc.registry import Params

MAX_BATCH = 50
MAX_EXECUTING = 32
MAX_WAITING = 256
MAX_HELD_BYTES = 8 << 20  # 288 requests of 1 MiB would take 300 MB; above this limit stdin is not read

_CANCEL = {"$/cancelRequest": "id", "notifications/cancelled": "requestId"}  # of LSP and of MCP

_log = logging.getLogger(__name__)


class Handler(Protocol):
    """A method: checks the params and returns encoded JSON, or an awaitable of it."""

    @property
    def early(self) -> bool:
        """Return whether it is served in every state, immediately and without the library."""
        ...

    @property
    def is_plain(self) -> bool:
        """Return whether the call returns the result itself, never an awaitable."""
        ...

    def __call__(self, call: Call, params: Params) -> Raw | Awaitable[Raw]:
        """Execute one request. A SidecarError is an answer, any other exception a bug."""
        ...


class Dispatcher:
    """Turns frames into answers.

    ``send`` writes an answer. ``wake`` is called when a pending request has ended and there may be room for
    more. ``may_start`` returns whether more answers may be produced. ``refuse`` returns the error for a
    method that is not available at present. ``on_error`` is called with the method name and the error of each
    failed request.
    """

    def __init__(
        self,
        methods: Mapping[str, Handler],
        make_call: Callable[[Id], Call],
        send: Callable[[bytes], None],
        *,
        wake: Callable[[], None] = lambda: None,
        may_start: Callable[[], bool] = lambda: True,
        refuse: Callable[[Handler], SidecarError | None] = lambda _handler: None,
        on_error: Callable[[str, SidecarError], None] = lambda _name, _error: None,
    ) -> None:
        self._methods = methods
        self._make_call = make_call
        self._send = send
        self._wake = wake
        self._may_start = may_start
        self._refuse = refuse
        self._on_error = on_error
        self._requests: set[_Request] = set()  # executing and waiting ones
        self._by_id: dict[tuple[type, Id], _Request] = {}
        self._waiting: deque[_Request] = deque()
        self._executing = 0
        self._held_bytes = 0
        self._is_pumping = False
        self._idle = asyncio.Event()
        self._idle.set()
        self.requests = 0
        self.errors = 0

    @property
    def has_room(self) -> bool:
        """Return whether another frame may be received."""
        return self._held_bytes < MAX_HELD_BYTES

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of the bounds: name -> (used, limit)."""
        return {
            "requests_executing": (self._executing, MAX_EXECUTING),
            "requests_waiting": (len(self._waiting), MAX_WAITING),
            "request_bytes": (self._held_bytes, MAX_HELD_BYTES),
        }

    async def idle(self) -> None:
        """Wait until no request executes or waits."""
        await self._idle.wait()

    def receive(self, frame: Frame) -> None:
        """Process one frame. Answers that need no waiting are sent before this returns."""
        try:
            message = parse(frame)
        except ParseError as exc:
            return self._send(self._failure(None, exc))
        size = len(frame) if isinstance(frame, bytes) else 0
        if not isinstance(message, list):
            self._one(message, self._reply, size)
        elif 1 <= len(message) <= MAX_BATCH:
            batch = _Batch(len(message), self._reply)
            for index, member in enumerate(message):
                self._one(member, batch.slot(index), size // len(message))
        else:
            reason = f"a batch has 1 to {MAX_BATCH} requests, not {len(message)}"
            self._send(self._failure(None, InvalidRequest(reason, reason=reason)))

    def pump(self) -> None:
        """Start waiting requests; to be called when more answers may be produced."""
        if self._is_pumping or not self._waiting:
            return  # a refused request ends inside the loop below, which must not recurse 256 levels deep
        self._is_pumping = True
        while self._waiting and self._executing < MAX_EXECUTING and self._may_start():
            self._start(self._waiting.popleft())
        self._is_pumping = False

    def cancel_all(self, but: Call | None = None) -> None:
        """Cancel all executing and waiting requests except ``but``; each of them is still answered."""
        for request in tuple(self._requests):
            if request.call is not but:
                self._cancel(request)

    # --- From message to request

    def _one(self, message: object, reply: _Reply, size: int) -> None:
        kind = classify(message)
        if kind == "answer":
            return reply(None, ())  # the sidecar sends no requests that could be answered
        if kind == "invalid" or not isinstance(message, dict):
            reason = "not a JSON-RPC 2.0 request"
            return reply(self._failure(id_of(message), InvalidRequest(reason, reason=reason)), ())
        self.requests += 1
        name: str = message["method"]
        params: Params = message.get("params", {})
        if kind == "notification" and name in _CANCEL:
            self._cancel_by_id(params, _CANCEL[name])
            return reply(None, ())
        call = self._make_call(message.get("id"))
        if kind == "notification":
            reply = partial(_unheard, reply)
        handler = self._methods.get(name)
        if handler is None:
            return self._answer(name, call, reply, MethodNotFound(f"no method {name[:64]!r}"))
        if self._by_id and _key(call) in self._by_id:
            reason = "a request with this id is in flight"
            return self._answer(name, call, reply, InvalidRequest(reason, reason=reason))
        error = self._refuse(handler)
        if error is not None:
            return self._answer(name, call, reply, error)
        if not (handler.early or (handler.is_plain and self._is_next())):
            return self._admit(_Request(name, handler, params, call, reply, size))
        try:
            outcome = handler(call, params)
        except Exception as exc:  # the RPC boundary
            return self._answer(name, call, reply, _as_error(exc, name))
        if isinstance(outcome, Raw):
            return self._answer(name, call, reply, outcome)
        request = _Request(name, handler, params, call, reply, size)
        self._track(request)
        self._run(request, _await_early(request, outcome))

    def _is_next(self) -> bool:
        """Return whether all earlier requests have begun: only then a call without a task keeps the order."""
        return self._may_start() and (not self._requests or all(one.has_begun for one in self._requests))

    def _admit(self, request: _Request) -> None:
        if self._executing < MAX_EXECUTING and not self._waiting and self._may_start():
            self._track(request)
            self._start(request)
        elif len(self._waiting) < MAX_WAITING:
            self._track(request)
            self._waiting.append(request)
        else:
            message = f"{MAX_WAITING} requests wait already"
            error = LimitReached(message, limit="requests_waiting", max=MAX_WAITING, retry_at_ms=None)
            self._answer(request.name, request.call, request.reply, error)

    # --- From request to answer

    def _track(self, request: _Request) -> None:
        """Register a request that is not answered at once; ``_finish`` removes it."""
        self._requests.add(request)
        self._idle.clear()
        self._held_bytes += request.size
        if request.key is not None:
            self._by_id[request.key] = request

    def _start(self, request: _Request) -> None:
        error = self._refuse(request.handler)  # again, as the state may have changed while it waited
        if error is not None:
            return self._finish(request, error)
        self._executing += 1
        request.is_executing = True
        self._run(request, _through_library(request))

    def _run(self, request: _Request, work: Coroutine[Any, Any, Raw | SidecarError]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        task.add_done_callback(lambda task: self._ended(request, task))
        request.task = task

    def _ended(self, request: _Request, task: asyncio.Task[Raw | SidecarError]) -> None:
        if task.cancelled():  # possibly before its first step, so that no code inside could answer
            return self._finish(request, Cancelled("request was cancelled"))
        exc = task.exception()
        self._finish(request, task.result() if exc is None else _as_error(exc, request.name))

    def _cancel_by_id(self, params: Params, key: str) -> None:
        wanted = params.get(key) if isinstance(params, dict) else None
        if isinstance(wanted, str | int | float):
            request = self._by_id.get((type(wanted), wanted))
            if request is not None:
                self._cancel(request)

    def _cancel(self, request: _Request) -> None:
        if request.task is not None:
            request.task.cancel()
        else:
            self._waiting.remove(request)
            self._finish(request, Cancelled("request was cancelled"))

    def _finish(self, request: _Request, outcome: Raw | SidecarError) -> None:
        self._requests.remove(request)
        self._held_bytes -= request.size
        self._executing -= request.is_executing
        if request.key is not None:
            del self._by_id[request.key]
        if not self._requests:
            self._idle.set()
        self._answer(request.name, request.call, request.reply, outcome)
        self.pump()
        self._wake()

    def _answer(self, name: str, call: Call, reply: _Reply, outcome: Raw | SidecarError) -> None:
        if isinstance(outcome, SidecarError):
            self._on_error(name, outcome)
            reply(self._failure(call.request_id, outcome), (call,))
        else:
            reply(answer(call.request_id, outcome), (call,))

    def _reply(self, body: bytes | None, calls: Sequence[Call]) -> None:
        if body is not None:
            self._send(body)
        for call in calls:
            call.answered()

    def _failure(self, request_id: Id, error: SidecarError) -> bytes:
        self.errors += 1
        return failure(request_id, error)


class _Reply(Protocol):
    """Takes the answer of a request, or None, and the calls that it completes."""

    def __call__(self, body: bytes | None, calls: Sequence[Call], /) -> None: ...


def _unheard(reply: _Reply, _body: bytes | None, calls: Sequence[Call]) -> None:
    """Complete a notification, which gets no answer."""
    reply(None, calls)


def _key(call: Call) -> tuple[type, Id] | None:
    """Return the key of a request: 1 and 1.0 are equal in Python but different in JSON; null has no key."""
    return None if call.request_id is None else (type(call.request_id), call.request_id)


class _Request:
    """One request or notification that is not answered at once."""

    task: asyncio.Task[Any] | None = None  # Any: our task, later the library's
    has_begun = False  # the method was called, and has run until its first wait
    is_executing = False

    def __init__(
        self, name: str, handler: Handler, params: Params, call: Call, reply: _Reply, size: int
    ) -> None:
        self.name = name
        self.handler = handler
        self.params = params
        self.call = call
        self.reply = reply
        self.size = size
        self.key = _key(call)


class _Batch:
    """Collects the answers of a batch in the order of its requests, and sends one array or nothing."""

    def __init__(self, size: int, reply: _Reply) -> None:
        self._bodies: list[bytes | None] = [None] * size
        self._calls: list[Call] = []
        self._left = size
        self._reply = reply

    def slot(self, index: int) -> _Reply:
        def take(body: bytes | None, calls: Sequence[Call]) -> None:
            self._bodies[index] = body
            self._calls += calls
            self._left -= 1
            if not self._left:
                bodies = [body for body in self._bodies if body is not None]
                self._reply(b"[%b]" % b",".join(bodies) if bodies else None, self._calls)

        return take


@cache
def load_library() -> ModuleType:
    """Import jsonrpcserver without its unused parts: synchronous functions, HTTP server and jsonschema."""
    synchronous = (
        "default_deserializer default_validator dispatch dispatch_to_response dispatch_to_serializable"
    )
    unused: dict[str, dict[str, object]] = {
        "jsonrpcserver.main": dict.fromkeys(synchronous.split()),
        "jsonrpcserver.server": {"serve": None},
    }
    with left_out(unused):
        import jsonrpcserver
    return jsonrpcserver


async def _await_early(request: _Request, outcome: Awaitable[Raw]) -> Raw | SidecarError:
    request.has_begun = True
    try:
        return _encoded(await outcome, request.name)
    except Exception as exc:  # the RPC boundary
        return _as_error(exc, request.name)


async def _through_library(request: _Request) -> Raw | SidecarError:
    """Call the method by jsonrpcserver, which passes our params, result and error on unchanged."""
    library = load_library()

    async def method(call: Call, /, *args: object, **kwargs: object) -> Any:  # Any: the library's Result
        # The library runs this as a separate task. Cancelling that task, not the one around it, leaves the
        # decision to the method: it may still finish, or report outcome_unknown.
        request.task = asyncio.current_task()
        request.has_begun = True
        try:
            outcome = request.handler(call, list(args) if args else kwargs)
            result = _encoded(await outcome if inspect.isawaitable(outcome) else outcome, request.name)
        except Exception as exc:  # the RPC boundary
            error = _as_error(exc, request.name)
            return library.Error(error.code, error.message, error)
        return library.Success(result)

    method.__signature__ = _ANY_PARAMS  # type: ignore[attr-defined]  # known to inspect, not to mypy
    response = await library.async_dispatch_to_serializable(
        {"jsonrpc": "2.0", "method": request.name, "params": request.params, "id": 0},
        methods={request.name: method},
        context=request.call,
        deserializer=_unchanged,
        validator=_unchanged,
    )
    if not isinstance(response, dict):
        raise TypeError(f"jsonrpcserver returned {type(response).__name__}")
    outcome = response.get("result") or response["error"]["data"]
    if not isinstance(outcome, Raw | SidecarError):
        raise TypeError(f"jsonrpcserver answered {request.name} itself")
    return outcome


# The library asks for a method's signature at every call; computing it takes a seventh of a publish's time.
_ANY_PARAMS = inspect.signature(lambda call, /, *args, **kwargs: None)


def _encoded(result: object, name: str) -> Raw:
    if not isinstance(result, Raw):
        raise TypeError(f"{name} returned {type(result).__name__}")
    return result


def _unchanged(value: Any) -> Any:  # Any: the library's own signature
    return value


def _as_error(exc: BaseException, name: str) -> SidecarError:
    """Convert an exception for the answer; unknown ones are logged, and their text is not sent."""
    if isinstance(exc, SidecarError):
        return exc
    error_id = os.urandom(4).hex()
    _log.error("internal error %s in %s", error_id, name, exc_info=exc)
    return InternalError("internal error", error_id=error_id)
