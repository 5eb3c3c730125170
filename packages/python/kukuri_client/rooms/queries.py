"""Turns the options of ``history``, ``messages`` and ``count`` into calls. The sidecar does the matching."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, Union

from kukuri_client.errors import RpcError
from kukuri_client.rooms.json_faults import require_json
from kukuri_client.rooms.steps import Steps, T
from kukuri_client.rooms.values import Page
from kukuri_client.session import Json

PAGE_MESSAGES = 64  # as many as `topic.history` gives
SCAN_S = 600.0  # A scan of a full history can outlast the usual time-out.
NEW_PARAMS = ("where", "search", "search_fields", "with_person", "around", "after")
OLDER = (
    "the sidecar is older than this client, and has no filters, jumps, counts or private messages: update it"
)
NOT_PRIVATE: Any = ...  # With None as the default, a missing id would show the ordinary messages.

Where = Mapping[str, Any]
WithPerson = Union[str, Literal[True]]  # noqa: UP007 - Python 3.9 evaluates this line


def filters_of(
    where: Where | None, search: str | None, search_fields: Sequence[str] | None, with_person: WithPerson
) -> Json:
    """Return a copy of the filters that are given, as params."""
    params: Json = {}
    if where is not None and not isinstance(where, Mapping):
        raise TypeError('where must be a mapping, such as {"channel": "dogs"}')
    if where:
        lists = (list, tuple, set, frozenset)
        params["where"] = {name: [*one] if isinstance(one, lists) else one for name, one in where.items()}
        require_json(params["where"], "where")
    if search is not None and not isinstance(search, str):
        raise TypeError("search must be text")
    if isinstance(search_fields, str):
        raise TypeError('search_fields must be a list, such as ["text"]')
    if search and search.strip():
        params["search"] = search
        if search_fields is not None:
            params["search_fields"] = [*search_fields]
    if with_person is not NOT_PRIVATE:
        if not with_person or not isinstance(with_person, (str, bool)):
            raise TypeError(
                "with_person must be a person's id, or True for all: leave it out to read ordinary messages"
            )
        params["with_person"] = with_person
    return params


def explaining_older(steps: Steps[T]) -> Steps[T]:
    """Run ``steps``, and say what to do if the sidecar lacks their method or params."""
    try:
        return (yield from steps)
    except RpcError as error:
        is_unknown = error.details.get("path") in NEW_PARAMS and "unknown" in error.details["reason"].lower()
        if is_unknown or error.kind == "method_not_found":
            error.args = (OLDER,)
        raise


def read_pages(read: Callable[..., Steps[Page]], limit: int, starts: Mapping[str, str | None]) -> Steps[Page]:
    """Join the sidecar's pages into one of ``limit`` messages."""
    if limit < 1:
        raise ValueError("limit must be a number of messages, at least 1")
    start = {name: value for name, value in starts.items() if value is not None}
    if len(start) > 1:
        raise TypeError("history takes only one of before, after and around")
    first = yield from read(**start, limit=min(PAGE_MESSAGES, limit))
    messages, ends = first.messages, {"before": first.before, "after": first.after}
    sides = [("after" if "after" in start else "before", limit)]
    if "around" in start:
        sides = [("after", (limit + len(messages)) // 2), ("before", limit), ("after", limit)]
    for side, size in sides:
        while ends[side] is not None and len(messages) < size:
            page = yield from read(**{side: ends[side]}, limit=min(PAGE_MESSAGES, size - len(messages)))
            at = len(messages) if side == "before" else 0
            messages[at:at], ends[side] = page.messages, getattr(page, side)
    return Page(messages, **ends)
