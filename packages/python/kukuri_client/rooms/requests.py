"""A room's requests and messages to one member. The rules are the sidecar's (docs/reference/requests.md)."""

from __future__ import annotations

import inspect
import logging
import math
import secrets
import threading
from base64 import b64decode, b64encode
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol
from weakref import WeakValueDictionary

from kukuri_client.errors import HandlerError, RpcError, SidecarExit
from kukuri_client.rooms.steps import Call, Start, Steps, Tell, Turn, Until
from kukuri_client.rooms.values import Sent, decode, encode
from kukuri_client.session import TIMEOUT_S, Json

REQUEST_TYPES = ("topic.request", "topic.request_ended", "topic.direct")
LONGEST_REQUEST_S = 300.0  # what `topic.request` takes
REQUEST_S = 20.0
MAX_ERROR_CHARS = 256  # what the member gets
SIGNAL_POLL_S = 0.02  # Nothing wakes a waiter when the application sets its event, so it looks this often.
# The default of `to`. It is not None, so that a member that was looked up and not found is an error.
EVERYBODY = "everybody in the room"
_ACCIDENT = 'the handler of %r has failed, and its caller gets only "failed"'
_CANCELLED = {
    "code": 1003,
    "message": "the request was cancelled",
    "data": {"kind": "cancelled", "retryable": True},
}

LOG = logging.getLogger("kukuri")

Handler = Callable[..., object]  # takes the data and the member's id, and perhaps `signal` and `person`


class Signal(Protocol):
    """What cancels a request, such as a ``threading.Event``."""

    def is_set(self) -> bool:
        """Return whether the answer is no longer wanted."""


class Requests:
    """Holds a room's handlers. ``call`` calls a method for its topic; ``take`` gives its loops a message."""

    def __init__(self, call: Callable[..., Steps[Any]], take: Callable[[Json], bool], joined: Json) -> None:
        self._call, self._take = call, take
        self._topic_id: str = joined["topic_id"]
        self._max_payload_bytes: int = joined["max_payload_bytes"]
        self._handlers: dict[str, Handler] = {}
        self._running: dict[str, threading.Event] = {}  # the signals of handlers, by request id
        self._has_ended = self._listens = False
        self._declaring = Turn()
        self._sending: WeakValueDictionary[str, Turn] = WeakValueDictionary()  # by member

    def handle(self, name: str, handler: Handler | None) -> Steps[None]:
        """Set or remove a handler."""
        if handler is not None and not callable(handler):
            raise TypeError("handle needs a name and a function, or None to remove it")

        def declare() -> Steps[None]:
            before, self._handlers = self._handlers, {**self._handlers}
            if handler is None:
                self._handlers.pop(name, None)
            else:
                self._handlers[name] = handler
            try:
                yield from self._call("topic.handle", **self._declaration())
            except (SidecarExit, TimeoutError):
                return  # The next process gets it with the room.
            except BaseException:
                self._handlers = before
                raise

        yield from self._declaring.take(declare())

    def listen(self, listens: bool) -> Steps[None]:
        """Ask for signals, or for no more."""

        def declare() -> Steps[None]:
            self._listens = listens
            try:
                yield from self._call("topic.handle", **self._declaration())
            except RpcError:
                self._listens = False
                raise
            except (SidecarExit, TimeoutError):
                return  # The next process gets it with the room.

        yield from self._declaring.take(declare())

    def restore(self) -> Steps[None]:
        """Tell the sidecar of the handlers after a join. The room also works where it cannot have any."""
        try:
            yield Call("topic.handle", {"topic_id": self._topic_id, **self._declaration()})
        except RpcError as error:
            if self._handlers:
                LOG.warning("the room's handlers get no requests: %s", error)

    def request(
        self, member_id: str, name: str, data: object, timeout_s: float, signal: Signal | None
    ) -> Steps[Any]:
        """Ask a member, and return its answer."""
        label, is_done = secrets.token_hex(16) if signal else None, False

        def watch(signal: Signal) -> Steps[None]:
            while not is_done:
                if signal.is_set():  # Repeated, because it can come before the request.
                    with suppress(RpcError, SidecarExit, TimeoutError):
                        yield Call("topic.cancel", {"topic_id": self._topic_id, "label": label})
                yield Until(lambda: is_done, SIGNAL_POLL_S)

        if signal and signal.is_set():
            raise RpcError("topic.request", _CANCELLED)
        try:
            if signal:
                yield Start(watch(signal), lambda: is_done)
            answer = yield from self._ask(
                "topic.request",
                member_id,
                encode(data, "a request"),
                LONGEST_REQUEST_S if timeout_s == math.inf else timeout_s,
                name=name,
                label=label,
            )
        finally:
            is_done = True
        return decode(b64decode(answer["payload_b64"]))

    def send(self, to: str, payload: bytes) -> Steps[Sent]:
        """Send a member one message at a time, which keeps their order and holds up no other member."""
        if not isinstance(to, str):
            raise TypeError("`to` must be a member's id: leave it out to send to everybody")
        turn = self._sending.setdefault(to, Turn())
        sent = yield from turn.take(self._ask("topic.send", to, payload, REQUEST_S))
        return Sent(sent["message_id"], "delivered")

    def hear(self, event: Json) -> Steps[bool]:
        """Take one of ``REQUEST_TYPES``. Return whether the loops have got a message."""
        request_id = event["request_id"]
        if event["type"] == "topic.request_ended":
            if signal := self._running.get(request_id):
                signal.set()
        elif "" not in event["owners"]:  # The application has called `topic.handle` itself.
            pass
        elif event["type"] == "topic.request":
            signal = self._running[request_id] = threading.Event()
            yield Start(self._serve(event, signal), signal.is_set)
        else:
            is_taken = self._take(event)
            yield from _respond(request_id, declined=not is_taken)
            return is_taken
        return False

    def abort_all(self) -> None:
        """Abort the running handlers, when the event that would do so may never come."""
        for signal in self._running.values():
            signal.set()

    def end(self) -> None:
        """Abort the handlers and drop their unfinished answers, which could overtake the leave."""
        self._has_ended = True
        self.abort_all()

    def _declaration(self) -> Json:
        return {"names": list(self._handlers), "messages": True, "signals": self._listens}

    def _ask(
        self, method: str, member_id: str, payload: bytes, timeout_s: float, **params: object
    ) -> Steps[Any]:
        params.update(endpoint_id=member_id, payload_b64=b64encode(payload).decode())
        try:
            return (
                yield from self._call(
                    method, timeout_ms=math.ceil(1000 * timeout_s), timeout_s=timeout_s + TIMEOUT_S, **params
                )
            )
        except RpcError as error:
            if error.kind == "message_too_large":  # An unreadable request gets the limit of all topics.
                error.details["limit"] = min(error.details["limit"], self._max_payload_bytes)
            raise

    def _serve(self, event: Json, signal: threading.Event) -> Steps[None]:
        request_id, handler = event["request_id"], self._handlers.get(event["name"])
        try:
            if handler is None:
                yield from _respond(request_id, declined=True)
                return
            more = _taken(handler, signal=signal, person=event.get("person"))
            asked = decode(b64decode(event["payload_b64"]))
            answer = yield Tell(lambda data: handler(data, event["endpoint_id"], **more), asked)
            if self._has_ended:
                return
            payload_b64 = b64encode(encode(answer)).decode()
            with suppress(RuntimeError, SidecarExit, TimeoutError):  # The request has ended with its process.
                yield Call("topic.respond", {"request_id": request_id, "payload_b64": payload_b64})
        except Exception as error:  # The member must not wait in vain, whatever the handler raises.
            text = "failed"
            if isinstance(error, HandlerError):
                text = str(error)[:MAX_ERROR_CHARS] or text
            else:  # An accidental error can name local paths or quote secrets, so only the host sees it.
                LOG.warning(_ACCIDENT, event["name"], exc_info=True)
            if not self._has_ended:
                yield from _respond(request_id, error=text.encode(errors="replace").decode())
        finally:
            del self._running[request_id]


def _respond(request_id: str, **outcome: object) -> Steps[None]:
    with suppress(
        RpcError, RuntimeError, SidecarExit, TimeoutError
    ):  # The request has ended with its process.
        yield Call("topic.respond", {"request_id": request_id, **outcome})


def _taken(handler: Handler, *, signal: threading.Event, person: str | None) -> dict[str, object]:
    """Return the further arguments that the handler has parameters for."""
    try:
        parameters = inspect.signature(handler).parameters
    except ValueError:  # Some built-in functions have no signature.
        return {}
    more: dict[str, object] = {"signal": signal} if "signal" in parameters else {}
    # A handler may call its data or its sender `person`, and outside groups its own default stays.
    if "person" in list(parameters)[2:] and (
        person or parameters["person"].default is inspect.Parameter.empty
    ):
        more["person"] = person
    return more
