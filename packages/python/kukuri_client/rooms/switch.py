"""The offline switch of one node and its listeners."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.room import Listener
from kukuri_client.rooms.steps import Call, Steps, Turn


class Switch:
    """``tell`` calls a listener soon."""

    def __init__(self, tell: Callable[[Listener, object], None]) -> None:
        self.is_offline = False
        self._tell = tell
        self._listeners: list[Listener] = []
        self._turn = Turn()

    def on(self, name: str, listener: Listener) -> Callable[[], None]:
        """Add a listener, and return a function that removes it."""
        if name != "offline":
            raise ValueError(f"a node has no event {name!r}: use offline, account or room")
        self._listeners = [*self._listeners, listener]
        self._tell(listener, self.is_offline)

        def remove() -> None:
            self._listeners = [one for one in self._listeners if one is not listener]

        return remove

    def set(self, offline: bool) -> Steps[None]:
        """Move the switch."""

        def work() -> Steps[None]:
            yield Call("node.set_offline", {"offline": offline})
            self._show(offline)

        if not isinstance(offline, bool):
            raise TypeError("set_offline takes True or False")
        yield from self._turn.take(work())

    def read(self) -> Steps[None]:
        """Ask the sidecar, whose configuration or a ``call`` may have moved the switch."""

        def work() -> Steps[None]:
            self._show((yield Call("node.info", {}))["working_offline"])

        with suppress(RpcError, RuntimeError, SidecarExit, TimeoutError):  # The next process sends an event.
            yield from self._turn.take(work())

    def _show(self, offline: bool) -> None:
        if offline != self.is_offline:
            self.is_offline = offline
            for listener in self._listeners:
                self._tell(listener, offline)
