"""Refusing and favouring an author of public rooms."""

from __future__ import annotations

from kukuri_client.rooms.steps import Call, Steps
from kukuri_client.session import LONGEST_S


def set_author(author: str, **setting: bool) -> Steps[None]:
    """Pass a setting on. Erasing takes as long as the flood is large."""
    if not isinstance(author, str):
        raise TypeError("an author is an id, such as `message.author`")
    yield Call("peer.set", {"endpoint_id": author, "timeout_s": LONGEST_S, **setting})
