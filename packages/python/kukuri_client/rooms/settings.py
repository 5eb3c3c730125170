"""A room's settings, in the form in which ``join`` takes them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from kukuri_client.rooms.options import StateOptions
from kukuri_client.session import Json

if TYPE_CHECKING:
    from kukuri_client.schema import HistoryParams


@dataclass(frozen=True)
class Settings:
    """What this node has set for a room. The other members have their own."""

    history: Literal[False] | HistoryParams
    state: Literal[False] | StateOptions
    mirror: Literal[False] | StateOptions
    free_files: bool | Literal["expired"]
    remember: bool
    max_message_bytes: int


def settings_of(topic: Json) -> Settings:
    """Read a row of ``topic.list``."""
    return Settings(
        history=topic["history"] or False,
        state=topic["shared_state"] or False,
        mirror=topic["mirror"] or False,
        free_files=topic["free_files"],
        remember=topic["remember"],
        max_message_bytes=topic["max_message_bytes"],
    )
