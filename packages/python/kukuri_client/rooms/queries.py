"""Turns the options of ``history``, ``messages`` and ``count`` into calls. The sidecar does the matching."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Literal, Union

from kukuri_client.rooms.json_faults import require_json
from kukuri_client.rooms.steps import Steps
from kukuri_client.rooms.values import Page
from kukuri_client.session import Json

PAGE_MESSAGES = 64  # as many as `topic.history` gives
MAX_VALUES = 256  # as many as `where` takes for one field
SCAN_S = 600.0  # A scan of a full history can outlast the usual time-out.
NOT_PRIVATE: Any = ...  # With None as the default, a missing id would show the ordinary messages.
LEFT_OUT: Any = ...  # Likewise, a missing value would widen a filter or a mark.
_LISTS = (list, tuple, set, frozenset)

Where = Mapping[str, Any]
Senders = Collection[str]
WithPerson = Union[str, Literal[True]]  # noqa: UP007 - Python 3.9 evaluates this line


def filters_of(
    where: Where | None,
    search: str | None,
    search_fields: Sequence[str] | None,
    with_person: WithPerson,
    from_: Senders = LEFT_OUT,
    not_from: Senders = LEFT_OUT,
    folded: bool = False,
    unread: str | bool = False,
    muted: Senders = LEFT_OUT,
) -> Json:
    """Return a copy of the filters that are given, as params."""
    params: Json = {}
    if where is not None and not isinstance(where, Mapping):
        raise TypeError('where must be a mapping, such as {"channel": "dogs"}')
    if where:
        params["where"] = {name: _condition(name, one) for name, one in where.items()}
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
    for name, ids in (("from_", from_), ("not_from", not_from), ("muted", muted)):
        if ids is not LEFT_OUT:
            if not isinstance(ids, Collection) or not all(isinstance(one, str) for one in ids):
                raise TypeError(f"{name} must be a list of the ids of devices or persons")
            params[name.rstrip("_")] = [ids] if isinstance(ids, str) else [*ids]
    if not isinstance(folded, bool):
        raise TypeError("folded must be True or False")
    if folded:
        params["folded"] = True
    if not isinstance(unread, (str, bool)):
        raise TypeError("unread must be the name of a mark, or True")
    if unread is not False:
        params["unread"] = unread
    require_well_formed(params)
    return params


def _condition(name: str, value: object) -> object:
    if not isinstance(value, Mapping):
        return [*value] if isinstance(value, _LISTS) else value
    if [*value] != ["contains"] or isinstance(value["contains"], Mapping):
        raise TypeError(f'where[{name!r}] must be a value, a list of values, or {{"contains": …}}')
    return {"contains": _condition(name, value["contains"])}


def span_of(since_ms: int, until_ms: int) -> Json:
    """Return the filters by time that are given, as params."""
    params: Json = {}
    for name, time_ms in (("since_ms", since_ms), ("until_ms", until_ms)):
        if time_ms is not LEFT_OUT:
            if isinstance(time_ms, bool) or not isinstance(time_ms, int) or time_ms < 0:
                example = "int(date.timestamp() * 1000)"
                raise TypeError(f"{name} must be a Unix time in whole milliseconds, such as {example}")
            params[name] = time_ms
    return params


def flag(name: str, value: bool) -> Json:
    """Return the param only if it is set. Raises TypeError."""
    if not isinstance(value, bool):
        raise TypeError(f"{name} must be True or False")
    return {name: True} if value else {}


def mark_of(mark: str) -> str:
    """Return the name of a mark. Raises TypeError."""
    if not isinstance(mark, str):
        raise TypeError('the name of a mark is text, such as "" or that of a channel')
    return mark


def mark_params_of(mark: str, up_to: str, with_person: WithPerson) -> Json:
    """Return the params of ``topic.mark_read``."""
    params = {"mark": mark_of(mark), **filters_of(None, None, None, with_person)}
    if up_to is not LEFT_OUT:
        if not isinstance(up_to, str):
            raise TypeError("up_to must be a message's id: leave it out to mark all that is stored")
        params["up_to"] = up_to
    return require_well_formed(params)


def require_well_formed(params: Json) -> Json:
    """Return params that the sidecar can read. One that it cannot would fail the other open calls too."""
    if re.search("[\ud800-\udfff]", json.dumps(params, ensure_ascii=False)):
        raise ValueError("a text has half of a character, such as an emoji that was cut")
    return params


def read_counts(read: Callable[..., Steps[Json]], where: Json, by: str) -> Steps[dict[str, int]]:
    """Join as many counts with ``by`` as its values need."""
    if not isinstance(by, str) or isinstance(values := where.get(by, {}), dict):
        raise TypeError("by must name a field whose values `where` lists")
    # True equals 1 in Python, but not in JSON.
    distinct = {
        (one, isinstance(one, bool)): one for one in (values if isinstance(values, list) else [values])
    }
    listed, counts = [*distinct.values()], Counter[str]()
    for at in range(0, max(1, len(listed)), MAX_VALUES):
        counts.update((yield from read(where={**where, by: listed[at : at + MAX_VALUES]}, by=by))["counts"])
    return dict(counts)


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
