"""Refusing and favouring an author of public rooms."""

from __future__ import annotations

from dataclasses import dataclass

from kukuri_client.rooms.steps import Call, Steps
from kukuri_client.session import LONGEST_S


@dataclass(frozen=True)
class Authors:
    """The ids of those who are refused, and of those who are favoured."""

    refused: list[str]
    favoured: list[str]


def list_authors() -> Steps[Authors]:
    """Read all pages of the peers."""
    found, cursor = Authors([], []), None
    while True:
        page = yield Call("peer.list", {"cursor": cursor})
        found.refused.extend(one["endpoint_id"] for one in page["peers"] if one["refused"])
        found.favoured.extend(one["endpoint_id"] for one in page["peers"] if one["favoured"])
        if not (cursor := page["cursor"]):
            return found


def set_author(author: str, **setting: bool) -> Steps[None]:
    """Pass a setting on. Erasing takes as long as the flood is large."""
    if not isinstance(author, str):
        raise TypeError("an author is an id, such as `message.author`")
    yield Call("peer.set", {"endpoint_id": author, "timeout_s": LONGEST_S, **setting})
