"""The discovery providers of a kept sidecar, for both clients. It is thread-safe and never waits."""

from __future__ import annotations

import logging
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from kukuri_client.errors import RpcError
from kukuri_client.feed import Feed
from kukuri_client.session import Json, Request, Session

if TYPE_CHECKING:
    from kukuri_client.schema import ProviderRequestEvent

MAX_RUNNING = 256  # calls of one handler at a time, as many as the sidecar has open questions
MAX_ERROR_CHARS = 256  # what `provider.respond` takes
ADMISSION_SHARE = 0.8  # of a question's time; the rest is for the refusal to arrive

LOG = logging.getLogger("kukuri")

Handler = Callable[["ProviderRequestEvent"], object]
OnError = Callable[[Exception, "ProviderRequestEvent"], object]


class Registration:
    """One provider's handlers, and what the sidecar has said to them."""

    def __init__(self, name: str, handlers: Mapping[str, Handler | None], on_error: OnError | None) -> None:
        self.name, self.on_error = name, on_error or _log
        self.handlers = {kind: handler for kind, handler in handlers.items() if handler is not None}
        if not isinstance(name, str) or not self.handlers or not all(map(callable, self.handlers.values())):
            raise TypeError(f"provide needs a name, and a function for one of {', '.join(handlers)}")
        self.request: Request | None = None  # the latest `provider.register`
        self.was_accepted = False
        self.running: Counter[str] = Counter()

    @property
    def refusal(self) -> RpcError | None:
        """The error of the latest registration."""
        error = self.request.error if self.request else None
        return error if isinstance(error, RpcError) else None


class Question:
    """One ``provider.request``, with the process that has asked. The client must call ``end``."""

    def __init__(
        self, event: ProviderRequestEvent, provider: Registration, process: Any, release: Callable[[], None]
    ) -> None:
        self.event, self.process, self.end = event, process, release
        self.handler, self.on_error = provider.handlers[event["kind"]], provider.on_error
        self.is_admission = event["kind"] == "admission"
        self.finds_peers = event["kind"] in ("resolve", "rendezvous")
        self._id = event["request_id"]
        limit_s = event["timeout_ms"] / 1000 * (ADMISSION_SHARE if self.is_admission else 1)
        self._deadline = time.monotonic() + limit_s - max(0.0, time.time() - event["ts_ms"] / 1000)

    @property
    def left_s(self) -> float:
        """How long the handler may still take."""
        return max(0.0, self._deadline - time.monotonic())

    def answer(self, found: object) -> Json:
        """Return the params of ``provider.respond`` for the result of a handler that finds no peers."""
        if self.is_admission and found is not True:
            return {"request_id": self._id, "error": "not admitted"}
        return {"request_id": self._id}

    def refuse(self, error: BaseException) -> None:
        """Answer with an error, without waiting."""
        text = (str(error) or type(error).__name__)[:MAX_ERROR_CHARS].encode(errors="replace").decode()
        self.process._session.send(Request("provider.respond", {"request_id": self._id, "error": text}))

    def late(self) -> TimeoutError:
        """Return the error of a handler that has taken too long."""
        return TimeoutError(f"the handler for {self.event['kind']} has not answered in time")


class Providers:
    """Registers the providers at each process. They share one subscription, which exists while they do.

    ``restarts`` is the kept sidecar's ``Restarts``, and ``start`` runs a handler beside the caller.
    """

    def __init__(self, restarts: Any, wake: Callable[[], None], start: Callable[[Question], object]) -> None:
        self._restarts, self._wake, self._start = restarts, wake, start
        self._all: list[Registration] = []  # Of those with one name, the last counts.
        self._feed: Feed | None = None
        self._counting = threading.Lock()

    @contextmanager
    def adding(self, provider: Registration) -> Iterator[Callable[[], bool]]:
        """Add a provider, unless the block raises. Give a predicate: has the sidecar accepted it?"""

        def is_accepted() -> bool:
            self._restarts.ready()  # It raises after `close`.
            if error := (feed.error or provider.refusal):
                raise error
            return provider.was_accepted

        with self._restarts.lock:
            self._all = [*self._all, provider]
            feed = self._subscribe()
            self._register(provider)
        try:
            yield is_accepted
        except BaseException:
            self.remove(provider)
            raise
        with self._restarts.lock:
            earlier = self._all[: self._all.index(provider)] if provider in self._all else []
            self._all = [one for one in self._all if one.name != provider.name or one not in earlier]

    def remove(self, provider: Registration) -> Callable[[], bool]:
        """Remove a provider for good. Return a predicate: has the sidecar answered?"""
        with self._restarts.lock:
            was_current = self._current().get(provider.name) is provider
            self._all = [one for one in self._all if one is not provider]
            request = Request("provider.unregister", {"name": provider.name}, self._wake)
            if was_current and (replaced := self._current().get(provider.name)):
                self._register(replaced)
            elif was_current:
                self._session().send(request)
                if not self._all and self._feed:
                    self._feed.close()
                return lambda: request.is_done
        return lambda: True

    def on_spawned(self) -> Callable[[], bool]:
        """Register all at a new process. Return a predicate: have they been answered?"""
        with self._restarts.lock:
            return self._register_all(list(self._current().values()))

    def require_registered(self) -> None:
        """Raise if the process lacks a provider that the application relies on, so that it does not run."""
        for provider in self._current().values():
            if provider.was_accepted and provider.request and self._feed:
                if error := (self._feed.error or provider.refusal):
                    raise error
                if not provider.request.is_done:
                    raise TimeoutError("provider.register: no answer")

    def _current(self) -> dict[str, Registration]:
        return {one.name: one for one in self._all}

    def _session(self) -> Session:
        session: Session = self._restarts.latest._session
        return session

    def _subscribe(self) -> Feed:
        if self._feed is None or self._feed.has_ended:
            feed = self._feed = Feed({"types": ["provider.request"]}, lambda: self._read(feed), is_kept=True)
            self._restarts.add(feed)
        return self._feed

    def _register_all(self, providers: list[Registration]) -> Callable[[], bool]:
        if providers:
            self._subscribe()
        requests = [self._register(one) for one in providers]
        return lambda: all(request.is_done for request in requests)

    def _register(self, provider: Registration) -> Request:
        def on_answer() -> None:
            provider.was_accepted |= request.error is None
            self._wake()

        params = {"name": provider.name, "kinds": list(provider.handlers)}
        request = provider.request = Request("provider.register", params, on_answer)
        self._session().send(request)
        return request

    def _read(self, feed: Feed) -> None:
        """Start the handlers as the questions arrive, so the process that asks is always the latest."""
        with suppress(StopIteration, RpcError):  # `require_registered` and `adding` report the error.
            while event := feed.take(StopIteration):
                if event["type"] == "provider.request":
                    provider = self._current().get(event["provider"])
                    if provider and event["kind"] in provider.handlers:
                        self._ask(provider, event)

    def _ask(self, provider: Registration, event: ProviderRequestEvent) -> None:
        kind = event["kind"]

        def count(change: int) -> int:
            with self._counting:
                provider.running[kind] += change
                return provider.running[kind]

        def release() -> None:
            count(-1)

        question = Question(event, provider, self._restarts.latest, release)
        try:
            if count(1) > MAX_RUNNING:
                raise RuntimeError(f"{MAX_RUNNING} calls of the handler for {kind} are still running")
            self._start(question)
        except RuntimeError as error:  # The system may have no thread left, too.
            question.refuse(error)
            release()


def entries_of(found: Any) -> Iterable[object]:
    """Return the entries in a handler's result, which may also be one peer or None."""
    return () if found is None else [found] if isinstance(found, str) else found


def _log(error: Exception, event: ProviderRequestEvent) -> None:
    LOG.warning("provider %r has failed at %s: %r", event["provider"], event["kind"], error)
