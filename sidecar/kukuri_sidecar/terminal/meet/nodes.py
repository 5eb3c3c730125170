"""Temporary nodes, which remember their events and all end together."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import TypeVar

from kukuri_sidecar.node.config.layers import Layer
from kukuri_sidecar.node.config.sources import ENV_PREFIX
from kukuri_sidecar.terminal.host import Host, Json
from kukuri_sidecar.terminal.session import initialize

T = TypeVar("T")
EVENTS = ("discovery.published", "discovery.peer_found", "topic.neighbor_up", "node.changed", "peer.message")
POLL_S = 0.25


class Node:
    """One sidecar process without a profile. It sends nothing before ``start``."""

    def __init__(self, config: Layer, news: threading.Condition) -> None:
        self.id = ""
        self._config = config
        self._news = news
        self.events: list[Json] = []
        # ``config`` has the values of these variables, which would override its free ports and single source.
        environment = {k: v for k, v in os.environ.items() if not k.strip().upper().startswith(ENV_PREFIX)}
        self.host = Host(on_event=self._note, environment=environment)

    def start(self) -> None:
        """Start the node with a new identity. Raises RpcError and SidecarGone."""
        self.host.call("events.subscribe", types=EVENTS)
        self.id = initialize(self.host, {"ephemeral": True, "config": self._config})["endpoint_id"]

    def seen(self, type_: str, **fields: object) -> list[Json]:
        """Return the events so far that have this type and these values."""
        wanted = {"type": type_, **fields}.items()
        return [event for event in self.events.copy() if wanted <= event.items()]

    def _note(self, event: Json) -> None:
        with self._news:
            self.events.append(event)
            self._news.notify_all()


class Pair:
    """The node that is sought, and the one that seeks or dials it."""

    def __init__(self, sought: Node, seeker: Node, news: threading.Condition, patience_s: float) -> None:
        self.sought, self.seeker = sought, seeker
        self.patience_s = patience_s
        self._news = news

    def until(self, look: Callable[[], T | None], pause_s: float = POLL_S) -> tuple[T | None, int]:
        """Wait until ``look`` has a result, or our patience ends; return it with the milliseconds it took.

        Raises SidecarGone as soon as one of the two has ended.
        """
        began = time.monotonic()
        while True:
            count = self._count()
            if (found := look()) or time.monotonic() >= began + self.patience_s:
                return found, since_ms(began)
            for node in (self.sought, self.seeker):
                node.host.call("ping")
            with self._news:
                if count == self._count():
                    self._news.wait(pause_s)

    def _count(self) -> int:
        return len(self.sought.events) + len(self.seeker.events)


def since_ms(began: float) -> int:
    """Return the milliseconds since a reading of ``time.monotonic``."""
    return round(1000 * (time.monotonic() - began))


@contextmanager
def processes() -> Iterator[Callable[[Layer, threading.Condition], Node]]:
    """Yield a function that makes nodes. All of them have ended when the block is left."""
    with ExitStack() as waits, ExitStack() as hang_ups:

        def make(config: Layer, news: threading.Condition) -> Node:
            node = Node(config, news)
            waits.enter_context(node.host)
            hang_ups.callback(node.host.hang_up)  # All are told before the first is waited for.
            return node

        yield make
