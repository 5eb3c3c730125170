"""What an account reads from its node, and what it asks the node to do."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple, Protocol

from msgspec import Struct, field

from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.account import Directions
from kukuri_sidecar.wire.group_keys import GroupKeys


class Driver(Protocol):
    """Every method only reads, and returns at once."""

    def groups(self) -> Mapping[bytes, Group]:
        """Return the joined and paused groups by id, without the home."""

    def entries(self, person: bytes) -> Iterable[tuple[bytes, bytes]]:
        """Return the names and values of the personal keys of one person of the home."""

    def directions(self, room: bytes) -> Directions:
        """Return what an invitation to one of ``groups`` would say."""

    def has_contact(self, room: bytes) -> bool:
        """Return whether a peer with the group's access key is connected, even if we are not let in."""

    def has_caught_up(self, room: bytes) -> bool:
        """Return whether a group, or the home, has a neighbour and all that this holds."""

    def is_heard(self, room: bytes, record: bytes) -> bool:
        """Return whether another active device or keeper is known to hold an End."""


class Join(NamedTuple):
    """Join a group as with an invitation. If it waits under another access key, drop it first."""

    keys: GroupKeys
    directions: Directions


class Plan(Struct):
    """Save the ledger and the logs. Then do these in their order, each durably before the next."""

    promises: list[tuple[bytes, bytes]] = field(default_factory=list)  # A room, and a link with a handover.
    entries: dict[bytes, bytes | None] = field(default_factory=dict)  # Our personal keys; None deletes.
    joins: list[Join] = field(default_factory=list)
    keys: dict[bytes, bytes] = field(default_factory=dict)  # By room: a person's key to store; empty: erase.
    asks: list[bytes] = field(default_factory=list)  # The rooms whose deferred request is to go out.
    is_waiting: bool = False  # Whether time, a contact or catching up can bring more work.
