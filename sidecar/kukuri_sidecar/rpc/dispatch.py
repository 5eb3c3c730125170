"""JSON-RPC 2.0 dispatcher: splits batches, limits and cancels requests, and answers each exactly once.

The jsonrpcserver library only invokes the handlers of async and queued requests. We implement the rest
ourselves, because the library fails 7 of our 22 conformance tests and takes 83 ms to import.

The networking code uses anyio, but this module uses plain asyncio. jsonrpcserver needs asyncio, and the first
response should not wait for anyio to be imported.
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

from msgspec import UNSET, Raw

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
from kukuri_sidecar.rpc.messages import (
    RpcRequest,
    answer,
    classify,
    failure,
    id_of,
    parse,
    parse_request,
    recover_ids,
)
from kukuri_sidecar.rpc.registry import Params

MAX_BATCH = 50
MAX_EXECUTING = 32
MAX_WAITING = 256
# Reading from stdin pauses when pending requests reach this total size. Otherwise, MAX_EXECUTING +
# MAX_WAITING requests of 1 MiB each could take 300 MB.
MAX_HELD_BYTES = 8 << 20

# LSP and MCP each define a notification that cancels a request. Key: the notification's method name. Value:
# the param that holds the request id.
_CANCEL = {"$/cancelRequest": "id", "notifications/cancelled": "requestId"}

_log = logging.getLogger(__name__)


class Handler(Protocol):
    """The implementation of one RPC method. It may be synchronous or async, and returns encoded JSON."""

    @property
    def early(self) -> bool:
        """Whether the method may be called before ``initialize``. Such calls bypass the request queue."""
        ...

    @property
    def is_plain(self) -> bool:
        """Whether the method does its work at once.

        If it returns an awaitable all the same, it only waits in a line that has its own bound, so the
        request does not count as executing.
        """
        ...

    def __call__(self, call: Call, params: Params) -> Raw | Awaitable[Raw]:
        """Execute one request. A SidecarError becomes the error response; any other exception is a bug."""
        ...


class Dispatcher:
    """Executes incoming JSON-RPC frames and sends the responses.

    The constructor takes these callbacks:

    - ``send`` writes a response.
    - ``wake`` is called when a pending request ends, so that the caller can resume reading requests.
    - ``may_start`` returns whether another request may start now.
    - ``refuse`` returns an error if a method is currently unavailable, otherwise None.
    - ``on_error`` receives the method name and the error of each failed request.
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
        self._requests: set[_Request] = set()  # all requests that are executing or waiting to start
        self._not_begun: set[_Request] = set()  # those whose method has not started to run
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
        """Return whether pending requests use little enough memory for another frame to be read."""
        return self._held_bytes < MAX_HELD_BYTES

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each request limit, keyed by the limit's name."""
        return {
            "requests_executing": (self._executing, MAX_EXECUTING),
            "requests_waiting": (len(self._waiting), MAX_WAITING),
            "request_bytes": (self._held_bytes, MAX_HELD_BYTES),
        }

    async def idle(self) -> None:
        """Wait until no request is running or queued."""
        await self._idle.wait()

    def receive(self, frame: Frame) -> None:
        """Process one frame. Requests that complete synchronously are answered before this returns."""
        if isinstance(frame, bytes) and (request := parse_request(frame)):
            return self._dispatch(request, self._reply, len(frame))
        try:
            message = parse(frame)
        except ParseError as exc:
            return self._reject(frame, exc)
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
        """Start as many waiting requests as the limits allow. Call this whenever capacity frees up."""
        if self._is_pumping or not self._waiting:
            # The loop below re-enters pump() whenever it refuses a request. Checking `_is_pumping` prevents
            # deep recursion.
            return
        self._is_pumping = True
        while self._waiting and self._executing < MAX_EXECUTING and self._may_start():
            self._start(self._waiting.popleft())
        self._is_pumping = False

    def cancel_all(self, but: Call | None = None) -> None:
        """Cancel all pending requests, except the one passed as ``but``. Each still gets a response."""
        for request in tuple(self._requests):
            if request.call is not but:
                self._cancel(request)

    # --- Validating and admitting incoming messages

    def _reject(self, frame: Frame, error: ParseError) -> None:
        """Send a parse error for ``frame``. A batch gets one error per request, if we can recover the ids."""
        ids = recover_ids(frame)
        if not isinstance(ids, list):
            self._send(self._failure(ids, error))
        elif 1 <= len(ids) <= MAX_BATCH:
            self._send(b"[%b]" % b",".join(self._failure(one, error) for one in ids))
        else:
            self._send(self._failure(None, error))

    def _one(self, message: object, reply: _Reply, size: int) -> None:
        kind = classify(message)
        if kind == "answer":
            return reply(None, ())  # ignore responses, because the sidecar never sends requests
        if kind == "invalid" or not isinstance(message, dict):
            reason = "not a JSON-RPC 2.0 request"
            return reply(self._failure(id_of(message), InvalidRequest(reason, reason=reason)), ())
        request = RpcRequest("2.0", message["method"], message.get("params", {}), message.get("id", UNSET))
        self._dispatch(request, reply, size)

    def _dispatch(self, message: RpcRequest, reply: _Reply, size: int) -> None:
        self.requests += 1
        name, params, request_id = message.method, message.params, message.id
        if request_id is UNSET:
            if name in _CANCEL:
                self._cancel_by_id(params, _CANCEL[name])
                return reply(None, ())
            request_id, reply = None, partial(_discard_response, reply)
        call = self._make_call(request_id)
        handler = self._methods.get(name)
        if handler is None:
            return self._answer(name, call, reply, MethodNotFound(f"no method {name[:64]!r}"))
        if self._by_id and _key(call) in self._by_id:
            reason = "a request with this id is in flight"
            return self._answer(name, call, reply, InvalidRequest(reason, reason=reason))
        error = self._refuse(handler)
        if error is not None:
            return self._answer(name, call, reply, error)
        if not (handler.early or (handler.is_plain and self._can_run_inline())):
            return self._admit(_Request(name, handler, params, call, reply, size))
        try:
            outcome = handler(call, params)
        except Exception as exc:  # whatever the handler raises must become an error response
            return self._answer(name, call, reply, _as_error(exc, name))
        if isinstance(outcome, Raw):
            return reply(answer(request_id, outcome), (call,))
        request = _Request(name, handler, params, call, reply, size)
        self._track(request)
        if handler.is_plain:
            self._begin(request)
        self._run(request, self._await(request, outcome))

    def _can_run_inline(self) -> bool:
        """Return whether a new request can run inline now without overtaking an earlier request."""
        return self._may_start() and not self._not_begun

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

    # --- Running requests and sending their responses

    def _track(self, request: _Request) -> None:
        """Register a request as pending until ``_finish`` sends its response."""
        self._requests.add(request)
        self._not_begun.add(request)
        self._idle.clear()
        self._held_bytes += request.size
        if request.key is not None:
            self._by_id[request.key] = request

    def _start(self, request: _Request) -> None:
        # The server may have begun to shut down while the request was queued, so check again.
        error = self._refuse(request.handler)
        if error is not None:
            return self._finish(request, error)
        self._executing += 1
        request.is_executing = True
        self._run(request, _through_library(request, self._begin))

    def _begin(self, request: _Request) -> None:
        """Note that a request's method runs, so that later requests cannot overtake it any more."""
        self._not_begun.discard(request)
        if request.is_executing and request.handler.is_plain:
            request.is_executing = False
            self._executing -= 1
            asyncio.get_running_loop().call_soon(self.pump)

    async def _await(self, request: _Request, outcome: Awaitable[Raw]) -> Raw | SidecarError:
        self._begin(request)
        try:
            return _encoded(await outcome, request.name)
        except Exception as exc:  # every exception of a method must become an error response
            return _as_error(exc, request.name)

    def _run(self, request: _Request, work: Coroutine[Any, Any, Raw | SidecarError]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        task.add_done_callback(lambda task: self._ended(request, task))
        request.task = task

    def _ended(self, request: _Request, task: asyncio.Task[Raw | SidecarError]) -> None:
        # Handle cancellation in this done callback, not in the task's coroutine. The coroutine never runs if
        # the task is cancelled before it starts.
        if task.cancelled():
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
        self._not_begun.discard(request)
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
    """A callback that sends ``body`` as the response to ``calls``. If ``body`` is None, nothing is sent."""

    def __call__(self, body: bytes | None, calls: Sequence[Call], /) -> None: ...


def _discard_response(reply: _Reply, _body: bytes | None, calls: Sequence[Call]) -> None:
    """Complete a JSON-RPC notification without sending a response."""
    reply(None, calls)


def _key(call: Call) -> tuple[type, Id] | None:
    """Return a dict key for the request id, or None for a null id. Ids 1 and 1.0 get different keys."""
    return None if call.request_id is None else (type(call.request_id), call.request_id)


class _Request:
    """A pending JSON-RPC request or notification: it is queued, or running in a task."""

    # The task that runs this request, kept for cancellation. None while the request is queued.
    # The result type is Any because the jsonrpcserver library may create the task.
    task: asyncio.Task[Any] | None = None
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
    """Collects a batch's responses and sends them as one array, in request order.

    Nothing is sent if the batch produces no response.
    """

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


async def _through_library(request: _Request, begin: Callable[[_Request], None]) -> Raw | SidecarError:
    """Call the method through jsonrpcserver, and return the encoded result or the error."""
    library = load_library()

    # This returns a jsonrpcserver.Result. It is annotated as Any because the library is imported lazily.
    async def method(call: Call, /, *args: object, **kwargs: object) -> Any:
        # jsonrpcserver runs this function in a new task. Record that task, so that cancelling the request
        # raises CancelledError inside the RPC handler. The handler can then decide how to respond.
        request.task = asyncio.current_task()
        begin(request)
        try:
            outcome = request.handler(call, list(args) if args else kwargs)
            result = _encoded(await outcome if inspect.isawaitable(outcome) else outcome, request.name)
        except Exception as exc:  # every exception of a method must become an error response
            error = _as_error(exc, request.name)
            return library.Error(error.code, error.message, error)
        return library.Success(result)

    method.__signature__ = _ANY_PARAMS  # type: ignore[attr-defined]  # inspect.signature reads this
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


# jsonrpcserver inspects the method's signature on every call. Precomputing the signature cuts the time of a
# `topic.publish` request by about 14%.
_ANY_PARAMS = inspect.signature(lambda call, /, *args, **kwargs: None)


def _encoded(result: object, name: str) -> Raw:
    if not isinstance(result, Raw):
        raise TypeError(f"{name} returned {type(result).__name__}")
    return result


def _unchanged(value: Any) -> Any:  # uses Any to match the hook signatures of jsonrpcserver
    return value


def _as_error(exc: BaseException, name: str) -> SidecarError:
    """Convert an exception to an RPC error. The text of an unexpected exception goes only to the log."""
    if isinstance(exc, SidecarError):
        return exc
    error_id = os.urandom(4).hex()
    _log.error("internal error %s in %s", error_id, name, exc_info=exc)
    return InternalError("internal error", error_id=error_id)
