"""Who is in the topic of ``chat``, by name."""

from __future__ import annotations

import threading
from collections.abc import Callable

from kukuri_sidecar.terminal.host import Json

SHORT = 10
NAME_CHARS = 48  # This many fit into a member's state, even with four bytes each.
NAMELESS_S = 1.0  # A neighbour that has not named itself by then has no presence, like a Rust peer.
HELP = (
    "/who lists who is here, /more shows older messages, /undo takes back your last one, /help shows this, "
    "Ctrl-D ends. Other lines are sent; put a space before one that looks like a command."
)


class People:
    """Follows members and neighbours, and calls ``say`` when one comes, goes or takes another name."""

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        self._names: dict[str, str] = {}
        self._members: set[str] = set()
        self._neighbors: set[str] = set()
        self._lock = threading.Lock()

    def name(self, endpoint_id: str) -> str:
        """Return the name that a member has chosen, or the beginning of its id."""
        return self._names.get(endpoint_id, endpoint_id[:SHORT])

    def who(self) -> str:
        """Return the answer to /who. Names are not unique, so it has the ids too."""
        with self._lock:
            people = sorted((name, key[:SHORT]) for key, name in self._names.items())
        names = [name if name == short else f"{name} ({short})" for name, short in people]
        return f"here: {', '.join(['you', *names])}" if names else "nobody else is here"

    def on_event(self, event: Json) -> None:
        """Take an event of the topic."""
        key = event.get("endpoint_id", "")
        with self._lock:
            if event["type"] == "topic.neighbor_up":
                self._neighbors.add(key)
                timer = threading.Timer(NAMELESS_S, self._show_nameless, (key,))
                timer.daemon = True
                timer.start()
            elif event["type"] == "topic.neighbor_down":
                self._neighbors.discard(key)
            elif event["type"] != "topic.member":
                return
            elif event["change"] in ("joined", "changed"):
                self._members.add(key)
                name = event["state"].get("name")
                self._show(key, name if isinstance(name, str) and name.strip() else key[:SHORT])
            else:
                self._members.discard(key)
                self._neighbors.discard(key)
            if key in self._names and key not in self._members and key not in self._neighbors:
                self._say(f"- {self._names.pop(key)}")

    def _show_nameless(self, key: str) -> None:
        with self._lock:
            if key in self._neighbors and key not in self._names:
                self._show(key, key[:SHORT])

    def _show(self, key: str, name: str) -> None:
        before, self._names[key] = self._names.get(key), name
        if before != name:
            self._say(f"+ {name}" if before is None else f"{before} is now {name}")
