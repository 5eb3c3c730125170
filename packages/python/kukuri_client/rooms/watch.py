"""One loop over a part of a room's shared state. It keeps the latest view only, so it holds nothing up."""

from __future__ import annotations

import math
import time
from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from kukuri_client.errors import RpcError, SidecarExit
from kukuri_client.rooms.copies import copy_of
from kukuri_client.rooms.steps import Bell, Steps, Until
from kukuri_client.rooms.values import Entry
from kukuri_client.session import Json

FEW_CHANGES = 256  # as many as one write has
RETRY_S = 0.1
REPAIR_TRIES = 600  # A damaged file cannot be read while it is repaired; a minute of that is an error.


class View:
    """One listing and the changes since it began. Its pages have different versions, and overtake events."""

    def __init__(self, run: int) -> None:
        self.run = run
        self.is_broken = False  # An event is missing, or the versions have begun anew.
        self._keys: list[str] = []  # in order: that of code points is that of UTF-8
        self._copies: list[Entry[Any]] = []  # what the reader has got for each key
        # The stored values and those of the copies are two lists, as one `==` is far faster than a loop.
        self._values: list[Any] = []
        self._copied: list[Any] = []
        self._changes: dict[str, Entry[Any]] = {}  # each key's latest entry, until `take`
        self._early: dict[str, tuple[int, Entry[Any]]] = {}  # each key's latest change, until `fill`
        self._listed: tuple[int, int] | None = None  # the versions of the first and the last page
        self._heard: tuple[int, int] | None = None  # and those of the first and the last event
        self._has_news = True

    @property
    def is_ready(self) -> bool:
        """Whether the entries are those of one version, and have changed since ``take``."""
        if self._listed is None or not self._has_news or self.is_broken:
            return False
        return max(self._listed[0], self._heard[1] if self._heard else 0) >= self._listed[1]

    def hear(self, version: int, entries: Sequence[Entry[Any]]) -> None:
        """Take the entries of a ``state.changed``."""
        if self._heard and version != self._heard[1] + 1:
            self.is_broken = True
        self._heard = (self._heard[0] if self._heard else version, version)
        for entry in entries:
            if self._listed is None:
                self._early[entry.key] = version, entry
            elif version > self._listed[0]:
                self._apply(entry)
        self._check_start()

    def fill(self, pages: Sequence[Json]) -> None:
        """Take the pages of ``state.list``, with decoded entries."""
        self._changes = {entry.key: entry for page in pages for entry in page["entries"]}
        self._listed = first, last = pages[0]["version"], pages[-1]["version"]
        for version, entry in self._early.values():
            if version > first:
                self._apply(entry)
        self._early.clear()
        self.is_broken |= last < first
        self._check_start()

    def take(self) -> list[Entry[Any]]:
        """Return the entries in key order."""
        self._has_news = False
        self._merge()
        self._renew_edited()
        return self._copies.copy()

    def undo_edits(self) -> None:
        """Be ready again if the reader has edited a value in place."""
        self._has_news = self._has_news or self._renew_edited()

    def _renew_edited(self) -> bool:
        if self._values == self._copied:
            return False
        for at, value in enumerate(self._values):
            if value != self._copied[at]:
                self._copied[at] = copy_of(value)
                self._copies[at] = replace(self._copies[at], value=self._copied[at])
        return True

    def _merge(self) -> None:
        """Insert a few changes in place, and make the lists anew for more, which would be quadratic."""
        changes, self._changes = self._changes, {}
        rows = {key: _row(entry) for key, entry in changes.items() if not entry.deleted}
        columns: list[list[Any]] = [self._keys, self._copies, self._values, self._copied]
        if len(changes) > FEW_CHANGES:
            rows.update((row[0], row) for row in zip(*columns) if row[0] not in changes)  # noqa: B905 - Python 3.9
            ordered = [rows[key] for key in sorted(rows)]
            for index, column in enumerate(columns):
                column[:] = [row[index] for row in ordered]
            return
        for key in changes:
            place = self._place_of(key)
            for index, column in enumerate(columns):
                column[place] = [rows[key][index]] if key in rows else []

    def _place_of(self, key: str) -> slice:
        at = bisect_left(self._keys, key)
        return slice(at, at + (key in self._keys[at : at + 1]))

    def _check_start(self) -> None:
        if self._listed and self._heard and self._heard[0] > self._listed[0] + 1:
            self.is_broken = True

    def _apply(self, entry: Entry[Any]) -> None:
        if not entry.deleted or self._keys[self._place_of(entry.key)]:
            self._changes[entry.key] = entry
        elif self._changes.pop(entry.key, None) is None:
            return
        self._has_news = True


def _row(entry: Entry[Any]) -> tuple[Any, ...]:
    copy = copy_of(entry)
    return entry.key, copy, entry.value, copy.value


class Watcher:
    """Lists when its reader first asks, and again after changes were lost."""

    def __init__(
        self, prefix: str, run: Callable[[], Steps[int]], page: Callable[[str | None], Steps[Json]]
    ) -> None:
        self._prefix, self._run, self._page = prefix, run, page
        self._view: View | None = None
        self._is_loading = self._has_ended = False
        self._bell = Bell()
        self._failures = 0
        self._error: Exception | None = None

    def hear(self, run: int, version: int, entries: Sequence[Entry[Any]]) -> None:
        """Take a ``state.changed`` of the process ``run``."""
        if self._view and self._view.run == run:
            self._view.hear(version, [entry for entry in entries if entry.key.startswith(self._prefix)])
            self._bell.ring()

    def undo_edits(self) -> None:
        """After a failed write, give a reader that has edited a value in place the stored one again."""
        if self._view:
            self._view.undo_edits()
            self._bell.ring()

    def reload(self) -> None:
        """Drop the view, because changes may be missing."""
        self._view = None
        self._bell.ring()

    def end(self, error: Exception | None = None) -> None:
        """End the loop after a view that is ready, with ``error`` if there is one."""
        if not self._has_ended:
            self._has_ended, self._error = True, error
            self._bell.ring()

    def close(self) -> None:
        """End the loop at once."""
        self._view = None
        self.end()

    def take(self, timeout_s: float | None) -> Steps[list[Entry[Any]] | None]:
        """Return the next view, or None at the end."""
        deadline = time.monotonic() + (math.inf if timeout_s is None else timeout_s)
        while True:
            left_s = None if timeout_s is None else max(0.0, deadline - time.monotonic())
            is_due = yield Until(
                lambda: self._is_ready or self._has_ended or self._must_load, left_s, self._bell
            )
            if self._view and self._is_ready:
                return self._view.take()
            if self._error:
                raise self._error
            if self._has_ended:
                return None
            if is_due:
                yield from self._load()
            if not (self._is_ready or self._has_ended) and (not is_due or time.monotonic() >= deadline):
                raise TimeoutError(f"no change within {timeout_s} s")

    @property
    def _is_ready(self) -> bool:
        return self._view is not None and self._view.is_ready

    @property
    def _must_load(self) -> bool:
        return not self._is_loading and (self._view is None or self._view.is_broken)

    def _load(self) -> Steps[None]:
        self._is_loading, self._view, is_filled = True, None, False
        try:
            run = yield from self._run()
            if self._has_ended:
                return
            self._view = view = View(run)
            pages = [(yield from self._page(None))]
            while pages[-1]["next"] is not None and self._view is view:
                pages.append((yield from self._page(pages[-1]["next"])))
            if run == (yield from self._run()) and self._view is view:  # Else the pages are of two processes.
                view.fill(pages)
                is_filled, self._failures = True, 0
        except (SidecarExit, TimeoutError):
            yield Until(lambda: self._has_ended, RETRY_S)
        except (RpcError, RuntimeError) as error:
            kind = getattr(error, "kind", None)  # A new key of the node cancels the open calls.
            self._failures += 1
            if kind not in ("cancelled", "storage_error") or self._failures >= REPAIR_TRIES:
                self.end(error)
            yield Until(lambda: self._has_ended, RETRY_S)
        finally:
            self._is_loading = False
            if not is_filled:
                self._view = None
            self._bell.ring()
