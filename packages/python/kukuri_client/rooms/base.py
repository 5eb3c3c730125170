"""The attributes of a room, which are the same in both clients."""

from __future__ import annotations

from kukuri_client.rooms.room import RoomState
from kukuri_client.rooms.values import Member
from kukuri_client.session import Json


class RoomBase:
    """Read-only views of a room's state."""

    _state: RoomState

    @property
    def id(self) -> str:
        """The topic id, for ``call``."""
        return self._state.id

    @property
    def name(self) -> str | None:
        """The room's name, also if it was joined by an invitation."""
        return self._state.name

    @property
    def access(self) -> str:
        """``public``, ``private`` or ``keeper``."""
        return self._state.access

    @property
    def me(self) -> Json:
        """What the others see of this node."""
        return self._state.me

    @property
    def note(self) -> str | None:
        """What the sidecar has warned of at the last join, in English. The logger ``kukuri`` gets it once."""
        return self._state.note

    @property
    def members(self) -> list[Member]:
        """Everybody who is here, this node first."""
        return self._state.members
