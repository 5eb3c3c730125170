"""What a history needs of its topic's state: keys of the sidecar's own, which no host sees."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from kukuri_sidecar.node.topics.topic import Handle, Place


class Writing(Protocol):
    """A write on its way to the disk."""

    @property
    def has_ended(self) -> bool:
        """Whether ``result`` may be called."""

    def result(self) -> object:
        """Raise the error, if there was one."""


class HiddenState(Protocol):
    """``on_hidden`` is called when a neighbour has brought hidden keys of our person."""

    on_hidden: Callable[[], None] | None

    @property
    def is_whole(self) -> bool:
        """Whether reads find all that is stored."""

    @property
    def is_caught_up(self) -> bool:
        """Whether we have a neighbour, and all that it has."""

    @property
    def owner(self) -> bytes:
        """Whose own keys this node writes."""

    def hidden(self, owner: bytes, key: bytes) -> bytes | None:
        """Return a value."""

    def write(self, changes: Mapping[bytes, bytes | None]) -> Writing:
        """Commit and push a write. Raises why it cannot even wait."""


hidden_state_of: Handle[HiddenState] = Handle(Place.STATE)
