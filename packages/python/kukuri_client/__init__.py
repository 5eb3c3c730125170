"""A client for kukuri-sidecar: standard library only, safe to call from several threads.

with Sidecar() as sidecar:
    events = sidecar.subscribe(types=["topic.*"])
    sidecar.call("initialize", api_version=1)
    for event in events:
        print(event["type"])
"""

from __future__ import annotations

import itertools
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeoutError  # another class before Python 3.11
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Protocol

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.find import find_sidecar
from kukuri_client.keep import FIRST_PAUSE_S, KeptSidecar
from kukuri_client.names import tidy_name
from kukuri_client.subscription import MAX_WAITING_EVENTS, Subscription

if TYPE_CHECKING:  # every method, event and field, for your editor: a stub, nothing to import
    from kukuri_client.schema import AnyEvent, Call

__all__ = [
    "MAX_WAITING_EVENTS",
    "KeptSidecar",
    "RpcError",
    "Sidecar",
    "SidecarExit",
    "Subscription",
    "find_sidecar",
    "tidy_name",
]

TIMEOUT_S = 30.0
GRACE_S = 2.0  # for each step of `close`

Json = dict[str, Any]  # what JSON holds; rpc-schema/README.md has every field


class Reader(Protocol):
    """Who takes the events of a subscription, in the thread that reads."""

    def _push(self, event: AnyEvent) -> None: ...
    def _stop(self, reason: Exception) -> None: ...


class Sidecar:
    """One running sidecar process; it ends with this object's ``with`` block, or with this program."""

    def __init__(self, command: Sequence[str] | None = None, *, env: dict[str, str] | None = None) -> None:
        """Start ``command``, or the program that ``find_sidecar`` finds; its log goes to our stderr."""
        self._process = subprocess.Popen(
            command or [find_sidecar()],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=env,
            start_new_session=True,  # Ctrl-C is for this program, which then closes
            creationflags=getattr(subprocess, "CREATE_NO_WINDOW", 0),
        )
        self._ids = itertools.count(1)
        self._writing = threading.Lock()
        self._state = threading.Lock()
        self._calls: dict[int, tuple[Future[Any], Callable[[Any], Any]]] = {}
        self._subscriptions: dict[int, Reader] = {}
        self.exit: SidecarExit | None = None  # how it ended
        self._closing = False
        self._reader = threading.Thread(target=self._read, name="kukuri-sidecar", daemon=True)
        self._reader.start()

    @classmethod
    def keep(
        cls,
        prepare: Callable[[Sidecar], object],
        command: Sequence[str] | None = None,
        *,
        env: dict[str, str] | None = None,
        on_down: Callable[[Exception, float], object] = lambda reason, pause_s: None,
        first_pause_s: float = FIRST_PAUSE_S,
    ) -> KeptSidecar:
        """Return one that is started again whenever it dies.

        ``prepare`` brings every process to where you need it: ``initialize``, topics. ``on_down`` hears why
        one ended and after how many seconds the next begins, in a thread of ours.
        """
        return KeptSidecar(lambda: cls(command, env=env), prepare, on_down, first_pause_s)

    @property
    def pid(self) -> int:
        """The process id."""
        return self._process.pid

    def __enter__(self) -> Sidecar:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def call(self) -> Call:
        """Call a method, as in ``call("topic.list", limit=10, timeout_s=5)``; return its result.

        Raises RpcError, SidecarExit or, by default after 30 s, TimeoutError.
        """
        return self._call

    def _call(self, method: str, /, *, timeout_s: float = TIMEOUT_S, **params: Any) -> Any:
        return self._request(method, params, timeout_s, lambda result: result)

    def subscribe(self, *, timeout_s: float = TIMEOUT_S, **params: Any) -> Subscription:
        """Subscribe to events (``types``, ``topic_ids``). Before ``initialize``, none is missed."""
        subscription: Subscription = self._request("events.subscribe", params, timeout_s, self._subscribed)
        return subscription

    def wait(self) -> SidecarExit:
        """Return how it ended, when it has."""
        self._reader.join()
        assert self.exit is not None
        return self.exit

    def close(self) -> int:
        """End it: ``shutdown``, end of stdin, 2 s, SIGTERM, 2 s, SIGKILL to the group. Give the exit code."""
        self._closing = True
        with suppress(RpcError, SidecarExit, TimeoutError):  # one that cannot answer gets the next steps
            self.call("shutdown", timeout_s=GRACE_S)
        assert self._process.stdin is not None
        with suppress(OSError):  # it has gone with our last words unread
            self._process.stdin.close()
        for end in (self._process.terminate, self._kill):
            try:
                self._process.wait(GRACE_S)
                break
            except subprocess.TimeoutExpired:
                end()
        code = self._process.wait()
        self._reader.join(GRACE_S)
        return code

    def _kill(self) -> None:
        if sys.platform == "win32":
            self._process.kill()
        else:
            os.killpg(self._process.pid, signal.SIGKILL)

    def _request(self, method: str, params: Json, timeout_s: float, take: Callable[[Any], Any]) -> Any:
        number = next(self._ids)
        answer: Future[Any] = Future()
        with self._state:
            if self.exit:
                raise self.exit
            self._calls[number] = answer, take
        self._send({"id": number, "method": method, "params": params})
        try:
            result = answer.result(timeout_s)
        except FutureTimeoutError:
            self._send({"method": "$/cancelRequest", "params": {"id": number}})
            raise TimeoutError(f"{method}: no answer within {timeout_s} s") from None
        finally:
            self._calls.pop(number, None)
        if isinstance(result, _Refusal):
            raise RpcError(method, result.error)
        return result

    def _send(self, message: Json) -> None:
        assert self._process.stdin is not None
        try:
            with self._writing:
                self._process.stdin.write(json.dumps({"jsonrpc": "2.0", **message}).encode() + b"\n")
                self._process.stdin.flush()
        except (OSError, ValueError):
            pass  # a broken or closed pipe: the reader tells every call of the exit

    def _subscribed(self, result: Json) -> Subscription:
        """In the reader's thread, so that the events behind the answer find their subscription."""
        subscription = Subscription(result["subscription"])
        self._subscriptions[subscription.id] = subscription
        return subscription

    def _follow(self, reader: Reader, params: Json) -> None:
        """Subscribe for a reader that outlives this process."""

        def take(result: Json) -> None:
            self._subscriptions[result["subscription"]] = reader

        self._request("events.subscribe", params, TIMEOUT_S, take)

    def _read(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as lines:
            for line in lines:
                self._receive(json.loads(line))
        with self._state:
            self.exit = SidecarExit(self._process.wait())
        for answer, _ in list(self._calls.values()):
            if not answer.done():
                answer.set_exception(self.exit)
        for subscription in self._subscriptions.values():
            subscription._stop(StopIteration() if self._closing else self.exit)

    def _receive(self, message: Json) -> None:
        if message.get("method") == "event":
            event = message["params"]
            self._subscriptions[event["subscription"]]._push(event)
        elif message.get("id") is None and "error" in message:
            # The sidecar could not read a request and cannot say which: any open call may never be answered.
            for number in list(self._calls):
                self._receive({**message, "id": number})
        elif call := self._calls.pop(message.get("id", 0), None):  # None: given up by its time-out
            answer, take = call
            error = message.get("error")
            answer.set_result(_Refusal(error) if error else take(message["result"]))


class _Refusal:
    def __init__(self, error: Json) -> None:
        self.error = error
