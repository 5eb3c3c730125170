"""JSON-RPC with one sidecar process, for both clients. It is thread-safe, does no I/O and never waits."""

from __future__ import annotations

import itertools
import json
import logging
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, NoReturn

from kukuri_client.errors import RpcError, SidecarClosed, SidecarExit, SidecarTooOld, explained, refusal
from kukuri_client.feed import Feed
from kukuri_client.patches import Patch, Patches
from kukuri_client.version import VERSION, require_version

TIMEOUT_S = 30.0
ENDING_S = 35.0  # A sidecar ends by itself within this time, of which a slow disk may take 30 s.
LONGEST_S = 2e6  # Windows cannot wait much longer

Json = dict[str, Any]  # any JSON object; rpc-schema/README.md has every field


@dataclass
class Request:
    """One call and its outcome. ``wake`` is called when the outcome is known."""

    method: str
    params: Mapping[str, Any]
    wake: Callable[[], None] = lambda: None
    feed: Feed | None = None  # receives the events if the call is `events.subscribe`
    patch: Patch | None = None  # what the call changes in the configuration of a kept sidecar
    unanswered: Sequence[Patch] = ()  # the patches that a kept sidecar's `initialize` has to judge
    is_done: bool = False
    result: Any = None
    error: Exception | None = None

    def finish(self, result: Any, error: Exception | None) -> None:
        """Store the outcome and wake the caller."""
        self.result, self.error, self.is_done = result, error, True
        self.wake()

    def outcome(self, timeout_s: float) -> Any:
        """Return the result or raise the error, after the caller has waited for up to ``timeout_s``."""
        if not self.is_done:
            raise TimeoutError(f"{self.method}: no answer within {timeout_s} s")
        if self.error:
            raise self.error
        return self.result


class Session:
    """Routes responses to requests and events to feeds. ``write`` queues a line and must not block."""

    def __init__(self, write: Callable[[bytes], None]) -> None:
        self.exit: SidecarExit | None = None
        self.storage_error: str | None = None  # what `close` has learnt from `shutdown`
        self.is_closing = False
        self.patches: Patches | None = None  # Only the processes of a kept sidecar have them.
        # Each process counts subscriptions from 1. With this added, a number also tells the process.
        self.offset = 0
        self._write = write
        self._ids = itertools.count(1)
        self._requests: dict[int, Request] = {}
        # Both tables are keyed by subscription number. A subscription made with `call` has no feed.
        self._filters: dict[int, Mapping[str, Any]] = {}
        self._feeds: dict[int, Feed] = {}
        self._lock = threading.RLock()

    def send(self, request: Request) -> int:
        """Send a request and return its id. If the process has exited, the request fails at once."""
        with self._lock:
            number = next(self._ids)
            if self.patches:
                _keep_settings(self.patches, request)
            if self.exit:
                request.finish(None, self.exit)
            elif error := self._renumber(request):
                if request.feed:
                    request.feed.end(error)
                request.finish(None, error)
            else:
                self._send({"id": number, "method": request.method, "params": self._params(request)})
                self._requests[number] = request
            return number

    @contextmanager
    def calling(self, request: Request) -> Iterator[None]:
        """Send a request, and cancel it if the block raises (on a time-out, Ctrl-C or task cancellation)."""
        number = self.send(request)
        try:
            yield
        except BaseException:
            with self._lock:
                if request.feed:
                    # The request stays pending, because only its response has the number to unsubscribe.
                    request.feed.close()
                elif number in self._requests:
                    if not (
                        request.patch or request.unanswered
                    ):  # Their answers say what the next start gets.
                        del self._requests[number]
                    self._send({"method": "$/cancelRequest", "params": {"id": number}})
            raise

    def receive(self, line: bytes) -> None:
        """Handle a line of the sidecar's stdout."""
        message = json_object(line)
        with self._lock:
            if message.get("method") == "event":
                message["params"]["subscription"] += self.offset
                if feed := self._feeds.get(message["params"]["subscription"]):
                    feed.push(message["params"])
            elif message.get("id") is None and "error" in message:
                # The sidecar could not read a request and cannot say which, so all pending requests fail.
                # Only patches go on waiting: the sidecar finds their ids, and the next start needs the truth.
                for number in reversed([key for key, one in self._requests.items() if not one.patch]):
                    self._answer(self._requests.pop(number), message)
            elif request := self._requests.pop(message.get("id", 0), None):
                self._answer(request, message)

    def end(self, code: int) -> None:
        """Report the exit of the process to all requests and feeds."""
        with self._lock:
            self.exit = self.exit or (SidecarClosed if self.is_closing else SidecarExit)(code)
            while self._requests:
                self._requests.popitem()[1].finish(None, self.exit)
            for feed in self._feeds.values():
                if not feed.is_kept:
                    feed.end(None if self.is_closing else self.exit)

    def resume_from_dead(self, previous: Feed, feed: Feed, position: tuple[int, int]) -> None:
        """Give ``feed`` the place of the kept feed ``previous``, from a position in a process that has died.

        This process, if it runs, then sends all its events again.
        """
        with self._lock:
            is_attached = self._feeds.get(previous.id) is previous
            if is_attached:
                del self._feeds[previous.id]  # The subscription must outlive that feed.
            feed.take_over(previous, position, previous.id if self.exit else self.offset)
            for request in self._requests.values():
                if request.feed is previous:
                    request.feed = feed
            if is_attached:
                self.send(Request("events.subscribe", {"subscription": feed.id}, feed=feed))

    def resume_after_exit(self, feed: Feed) -> None:
        """If ``feed`` still waits to resume a subscription of this dead process, resume it locally.

        The feed inherits the subscription's filter and unread events.
        """
        with self._lock:
            number = feed.params.get("subscription", 0)
            if number in self._filters:
                if previous := self._feeds.pop(number, None):
                    feed.inherit(previous.close())
                self._attach(feed, number)

    def _renumber(self, request: Request) -> RpcError | None:
        """Replace a dead process's subscription, which must not hit whatever feed has its number here."""
        number = request.params.get("subscription") if request.method.startswith("events.") else None
        if not isinstance(number, int) or not 0 < number <= self.offset:
            return None
        feed = next((one for one in self._feeds.values() if number in one.last_seqs), None)
        if not feed or request.method == "events.subscribe":
            text = f"no subscription {number}: it has ended with an earlier process, so subscribe anew"
            return refusal(request.method, "unknown_subscription", text)
        request.params = {**request.params, "subscription": feed.id}
        return None

    def _params(self, request: Request) -> Mapping[str, Any]:
        """Return the params to send; a feed asks for flow control."""
        if not request.feed:
            return request.params
        return {**request.params, "credit": request.feed.first_credit()}

    def _grant(self, number: int, credit: int) -> None:
        # This takes no lock, because the caller holds the feed's.
        self._send({"method": "events.grant", "params": {"subscription": number, "credit": credit}})

    def _send(self, message: Json) -> None:
        number = message["params"].get("subscription") if message["method"].startswith("events.") else None
        if isinstance(number, int) and number > self.offset:
            message["params"] = {**message["params"], "subscription": number - self.offset}
        self._write(_ENCODER.encode({"jsonrpc": "2.0", **message}).encode() + b"\n")

    def _answer(self, request: Request, response: Json) -> None:
        told = response.get("error")
        error = RpcError(request.method, explained(told, request.method, request.params)) if told else None
        if self.patches and request.patch:
            self.patches.on_answer(request.patch, is_accepted=not error)
        elif self.patches and request.method == "initialize":
            try:
                _note_start(self.patches, request, response, error)
            except SidecarTooOld as too_old:
                request.finish(None, too_old)
                return
        if error:
            if request.feed:
                request.feed.end(error)
        elif request.method == "events.subscribe":
            number = response["result"]["subscription"] = response["result"]["subscription"] + self.offset
            self._filters.setdefault(number, request.params)
            if request.feed:
                if request.feed.tells_restarts and not request.feed.id:
                    for warning in response["result"]["warnings"]:
                        logging.getLogger("kukuri").warning("%s", warning)
                self._attach(request.feed, number)
                request.feed.grant_through(partial(self._grant, number))
        elif request.method == "events.unsubscribe":
            self._filters.pop(request.params["subscription"], None)
            if feed := self._feeds.pop(request.params["subscription"], None):
                feed.end()
        request.finish(response.get("result"), error)

    def _attach(self, feed: Feed, number: int) -> None:
        if previous := self._feeds.pop(number, None):
            previous.close()
            feed.last_seqs = dict(previous.last_seqs)
        self._feeds[number] = feed
        feed.last_seqs.setdefault(number, 0)
        feed.position = feed.position or (number, 0)
        # A restarted sidecar knows neither `subscription` nor `after_seq`, so the feed keeps only the filter.
        feed.id, feed.params = number, self._filters.get(number, {})
        feed.unsubscribe = lambda: self._unsubscribe(feed, number)
        if feed.has_ended:
            feed.unsubscribe()

    def _unsubscribe(self, feed: Feed, number: int) -> None:
        with self._lock:
            if self._feeds.get(number) is feed:
                del self._feeds[number]
                self.send(Request("events.unsubscribe", {"subscription": number}))


def _keep_settings(patches: Patches, request: Request) -> None:
    if request.method == "initialize":
        request.params, request.unanswered = patches.for_start(request.params)
    elif patch := request.patch:  # The calls of `prepare` have none, as it makes them again at each start.
        request.params = json.loads(patch.params_json)
        patches.on_send(patch)


def _note_start(patches: Patches, request: Request, response: Json, error: RpcError | None) -> None:
    """Take the answer to a kept sidecar's ``initialize``. Raises SidecarTooOld."""
    if error is None:
        require_version(response["result"]["version"])
        if request.unanswered:
            patches.on_start(request.unanswered, response["result"]["applied"])
    elif error.kind == "invalid_params" and error.details.get("path") == "unanswered":
        raise SidecarTooOld("before 0.12.0", VERSION)  # It does not start, and so does not tell its version.


def timeout_of(method: str, given_s: float | None) -> float:
    """Return a call's time-out. Two calls take as long as their file, and end by themselves if it stalls."""
    default_s = (
        LONGEST_S
        if method
        in (
            "account.fetch",
            "account.finish_move",
            "blob.add",
            "blob.get",
            "profile.backup",
            "profile.restore",
        )
        else TIMEOUT_S + ENDING_S * (method in ("initialize", "shutdown"))
    )
    return default_s if given_s is None else given_s


def json_object(line: bytes) -> Json:
    """Parse a line. Anything but a JSON object, such as a wrapper script's output, gives an empty dict."""
    try:
        value = json.loads(line)
    except ValueError:
        return {}
    return value if isinstance(value, dict) else {}


def _not_json(value: object) -> NoReturn:
    is_binary = isinstance(value, (bytes, bytearray, memoryview))
    advice = "pass base64.b64encode(data).decode(), or use a room" if is_binary else "pass a JSON value"
    raise TypeError(f"params cannot hold {type(value).__name__}: {advice}")


_ENCODER = json.JSONEncoder(default=_not_json)  # With an option, `json.dumps` makes one for each call.
