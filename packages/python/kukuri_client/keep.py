"""The blocking client's supervisor, which restarts a dead sidecar with exponential backoff."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any, Protocol

from kukuri_client.forks import Owner
from kukuri_client.option_types import require_types
from kukuri_client.patches import Patch
from kukuri_client.provide import Provider, start_answer
from kukuri_client.providers import Providers, Registration
from kukuri_client.restarts import OnDown, Restarts
from kukuri_client.session import TIMEOUT_S, Request, Session, timeout_of
from kukuri_client.subscription import NodeSubscription, Subscription
from kukuri_client.waiting import Waiters

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from kukuri_client.schema import Call, EventsSubscribeParams


class _Process(Protocol):
    """The part of ``Sidecar`` that the supervisor uses."""

    _session: Session

    @property
    def pid(self) -> int: ...
    def wait(self) -> Exception: ...
    def close(self) -> int: ...
    def _request(
        self, method: str, params: Mapping[str, object], timeout_s: float, *, patch: Patch | None
    ) -> Any: ...


class KeptSidecar:
    """Calls wait for the next process; subscriptions go on with its events. ``Sidecar.keep`` makes one."""

    def __init__(
        self,
        spawn: Callable[[], _Process],
        prepare: Callable[[Any], object],  # it takes what `spawn` returns
        on_down: OnDown,
        first_pause_s: float,
    ) -> None:
        require_types(on_down=on_down, first_pause_s=first_pause_s)
        self._spawn, self._prepare, self._on_down = spawn, prepare, on_down
        self._owner = Owner()
        self._waiters = Waiters()
        self._restarts: Restarts[_Process] = Restarts(first_pause_s, self._waiters.wake)
        self._providers = Providers(self._restarts, self._waiters.wake, start_answer)
        self._keeper = threading.Thread(target=self._keep, name="kukuri-sidecar-keeper", daemon=True)

    @property
    def pid(self) -> int | None:
        """The id of the latest process."""
        return self._restarts.latest.pid if self._restarts.latest else None

    def __enter__(self) -> KeptSidecar:
        if self._restarts.latest is None:
            self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> None:
        """Start the first process, as ``with`` does.

        A failure is raised and not retried, because its usual cause is a wrong configuration.
        """
        self._owner.claim()
        try:
            self._launch()
        except BaseException:
            self.close()
            raise
        self._keeper.start()

    @property
    def call(self) -> Call:
        """As ``Sidecar.call``; the time-out includes the wait for a process."""
        return self._call

    def _call(self, method: str, /, *, timeout_s: float | None = None, **params: Any) -> Any:
        self._owner.require()
        timeout_s = timeout_of(method, timeout_s)
        deadline = time.monotonic() + timeout_s
        with self._restarts.patches.waiting(method, params) as patch:
            if process := self._waiters.until(self._restarts.ready, timeout_s):
                left_s = max(0.0, deadline - time.monotonic())
                return process._request(method, params, left_s, patch=patch)
        cause = "" if self._restarts.latest else ", because it was not started: use `with` or start()"
        raise TimeoutError(f"{method}: no sidecar runs, within {timeout_s} s{cause}")

    def _call_all(self, requests: list[Request]) -> list[Request]:
        if not (process := self._waiters.until(self._restarts.ready, TIMEOUT_S)):
            raise TimeoutError(f"{requests[0].method}: no sidecar runs, within {TIMEOUT_S} s")
        waiters = Waiters()
        with ExitStack() as calls:
            for request in requests:
                request.wake = waiters.wake
                calls.enter_context(process._session.calling(request))
            if not waiters.until(lambda: all(request.is_done for request in requests), TIMEOUT_S):
                raise TimeoutError(f"{requests[0].method}: no answer within {TIMEOUT_S} s")
        return requests

    def subscribe(self, **params: Unpack[EventsSubscribeParams]) -> Subscription:
        """Subscribe to events of this process and every later one. Subscribe before the start to miss none.

        If the sidecar refuses the subscription, reading from it raises the RpcError. Each process counts
        ``seq`` from 1 under a new ``subscription``, so resume with both numbers of an event. Of a dead
        process only unread events are replayed, and ``lagged`` counts the others.
        """
        events = Subscription(params, self._owner, is_kept=True)
        self._waiters.until(self._restarts.add(events._feed), TIMEOUT_S)
        return events

    def _follow(self, params: Mapping[str, object], timeout_s: float) -> NodeSubscription:
        events = NodeSubscription(params, self._owner)
        with ExitStack() as if_failed:
            if_failed.callback(events._feed.close)
            self._restarts.add(events._feed)
            if not self._waiters.until(lambda: self._restarts.has_subscribed(events._feed), timeout_s):
                raise TimeoutError(f"events.subscribe: no answer within {timeout_s} s")
            if_failed.pop_all()
        return events

    def _provide(self, provider: Registration) -> Provider:
        self._owner.require()
        with self._providers.adding(provider) as is_accepted:
            if not self._waiters.until(is_accepted, TIMEOUT_S):
                raise TimeoutError(f"provider.register: no answer within {TIMEOUT_S} s")
        return Provider(lambda: self._stop(provider))

    def _stop(self, provider: Registration) -> None:
        if not self._owner.is_elsewhere:
            self._waiters.until(self._providers.remove(provider), TIMEOUT_S)

    def close(self) -> None:
        """Stop the sidecar for good, as ``Sidecar.close`` does. Loops over events end.

        Later calls raise RuntimeError.
        """
        if self._owner.is_elsewhere:
            return
        if process := self._restarts.close():
            process.close()
        if self._keeper.is_alive() and threading.current_thread() is not self._keeper:
            self._keeper.join()
        self._restarts.end_feeds()

    def _launch(self) -> None:
        process = self._spawn()
        try:
            self._waiters.until(self._restarts.on_spawned(process), TIMEOUT_S)
            self._waiters.until(self._providers.on_spawned(), TIMEOUT_S)
            self._providers.require_registered()
            self._prepare(process)
        except BaseException:
            process.close()
            raise
        self._restarts.on_prepared()

    def _wait(self) -> Exception:
        process = self._restarts.latest
        assert process is not None
        with closing(process):
            return process.wait()

    def _keep(self) -> None:
        reason = self._wait()
        while not self._restarts.is_closed:
            pause_s = self._restarts.pause_after_s(reason)
            self._on_down(reason, pause_s)
            if self._waiters.until(lambda: self._restarts.is_closed, pause_s):
                return
            try:
                self._launch()
                reason = self._wait()
            except Exception as exc:  # `prepare` may raise anything; `on_down` reports it before the retry
                reason = exc
