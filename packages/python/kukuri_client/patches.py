"""The changes of the configuration that a kept sidecar puts into each ``initialize``. It never waits."""

from __future__ import annotations

import json
import threading
from collections.abc import Generator, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from kukuri_client.errors import RpcError

Changes = dict[tuple[str, ...], Any]  # by (field,), (section,) or (section, field); None deletes
Attempts = Generator[Mapping[str, Any], "RpcError | None", None]

_INVALID = ("invalid_config", "invalid_params", "parse_error")


@dataclass(eq=False)
class Patch:
    """One call that changes the configuration. ``params`` is a copy of the caller's."""

    params: Mapping[str, Any]
    changes: Changes
    is_waiting: bool = True  # The call still waits for a process.
    is_accepted: bool = False
    is_merged: bool = False  # The latest process has started with it.


class Patches:
    """Keeps the patches in the order in which the sidecar applies them. It is thread-safe."""

    def __init__(self) -> None:
        self._given: Mapping[str, Any] = {}  # the params of the latest `initialize`, without patches
        self._settled: Changes = {}
        self._patches: list[Patch] = []  # These follow `_settled`, and the first may still be refused.
        self._lock = threading.RLock()

    @contextmanager
    def waiting(self, method: str, params: Mapping[str, Any]) -> Iterator[Patch | None]:
        """Count a call's patch already while the call waits for a process, which must start with it."""
        patch = patch_of(method, params)
        if patch is None:
            yield None
            return
        with self._lock:
            self._patches.append(patch)
        try:
            yield patch
        finally:
            with self._lock:
                if patch.is_waiting:
                    patch.is_waiting = False
                    if not patch.is_merged:
                        self._patches = [one for one in self._patches if one is not patch]
                    self._settle()

    def on_send(self, patch: Patch) -> None:
        """Put a patch behind those that were sent earlier."""
        with self._lock:
            patch.is_waiting = patch.is_accepted = False
            self._patches = [*(one for one in self._patches if one is not patch), patch]

    def on_answer(self, patch: Patch, *, is_accepted: bool) -> None:
        """Keep a patch for good, or forget it."""
        with self._lock:
            patch.is_accepted = is_accepted
            self._patches = [one for one in self._patches if is_accepted or one is not patch]
            self._settle()

    def attempts(self, params: Mapping[str, Any]) -> Attempts:
        """Yield the params to try for ``initialize``, and take the error of each, or None.

        A wrong patch whose refusal never came would spoil every start, so later attempts leave out unanswered
        patches. They are dropped only if that has helped.
        """
        with self._lock:
            settled, patches = dict(self._settled), list(self._patches)
        suspects = [one for one in reversed(patches) if not one.is_accepted]
        # First each is left out alone. If several are wrong, a last full attempt begins to name them.
        trials = [*([one] for one in suspects), []] if len(suspects) > 1 else []
        left_out: list[Patch] = []
        while error := (yield _merged(params, [settled, *(p.changes for p in patches if p not in left_out)])):
            if error.kind not in _INVALID or not suspects:
                return
            if trials:
                left_out = trials.pop(0)
            else:
                suspect = max(suspects, key=partial(_nearness, str(error.details.get("field"))))
                suspects.remove(suspect)
                left_out.append(suspect)
        with self._lock:
            # The process has these now, even those whose callers have given up meanwhile.
            for one in patches:
                one.is_merged = one not in left_out
            used = [one for one in patches if one.is_merged]
            self._patches = [*used, *(one for one in self._patches if one not in patches)]
            self._given = params

    def checks(self) -> Attempts:
        """Yield the params of the calls of ``config.set`` that follow a start, and take the error of each.

        ``initialize`` lets a locked field pass, so a dry run has to judge each unanswered patch.
        """
        with self._lock:
            unanswered = [one for one in self._patches if one.is_merged and not one.is_accepted]
        for patch in unanswered:
            error = yield {"patch": _nested(patch.changes), "dry_run": True}
            is_locked = error is not None and error.kind == "env_locked"
            self.on_answer(patch, is_accepted=not is_locked)
            if is_locked:
                yield from self.undo(patch)

    def undo(self, refused: Patch) -> Attempts:
        """As ``checks``, to take a refused patch out of a process that has started with it."""
        with self._lock:
            if not refused.is_merged:
                return
            refused.is_merged = False
            others = [one.changes for one in self._patches if one.is_merged or not one.is_waiting]
            start = _merged(self._given, [self._settled, *others])
        wanted, has = (_flat(one.get("config") or {}) for one in (start, _merged(start, [refused.changes])))
        changes: Changes = {path: None for path in has if path not in wanted}
        for path, value in wanted.items():
            if path not in has or has[path] != value:
                # `initialize` reads null as no socket, for which a patch has another word.
                changes[path] = "off" if value is None and path[-1].startswith("bind_") else value
        while changes and (error := (yield {"patch": _nested(changes)})) and error.kind == "env_locked":
            changes.pop(tuple(error.details["field"].split(".")))

    def _settle(self) -> None:
        while self._patches and self._patches[0].is_accepted and not self._patches[0].is_waiting:
            for path, value in self._patches.pop(0).changes.items():
                others = {old: kept for old, kept in self._settled.items() if old[: len(path)] != path}
                self._settled = {**others, path: value}


def patch_of(method: str, params: Mapping[str, Any]) -> Patch | None:
    """Return what a call changes in the configuration, if anything."""
    if method not in ("config.set", "node.set_offline") or params.get("dry_run"):
        return None
    try:
        params = json.loads(json.dumps(params, allow_nan=False))
        json.dumps(params, ensure_ascii=False).encode()  # The sidecar cannot read half a surrogate pair.
    except (TypeError, ValueError):  # The call itself fails for this.
        return None
    if method == "node.set_offline":
        offline = params.get("offline")
        return Patch(params, {("offline",): offline}) if isinstance(offline, bool) else None
    return Patch(params, _flat(params["patch"])) if isinstance(params.get("patch"), dict) else None


def _flat(config: Mapping[str, Any]) -> Changes:
    changes: Changes = {}
    for name, value in config.items():
        changes |= {(name, key): value[key] for key in value} if isinstance(value, dict) else {(name,): value}
    return changes


def _nested(changes: Changes) -> dict[str, Any]:
    patch: dict[str, Any] = {}
    for (name, *field), value in changes.items():
        patch[name] = {**(patch.get(name) or {}), field[0]: value} if field else value
    return patch


def _merged(params: Mapping[str, Any], layers: list[Changes]) -> Mapping[str, Any]:
    given = params.get("config") or {}
    if not any(layers) or not isinstance(given, dict):
        return params
    config = dict(given)
    for changes in layers:
        for (*section, field), value in changes.items():
            target = config
            if section:
                old = config.get(section[0])
                if value is None and not isinstance(old, dict):
                    continue
                target = config[section[0]] = dict(old) if isinstance(old, dict) else {}
            if value is None:
                target.pop(field, None)
            else:
                target[field] = value
    return {**params, "config": config}


def _nearness(field: str, patch: Patch) -> int:
    """Return 2 if the patch has this field, 1 if it has another of its section, and else 0."""
    named = tuple(field.split("."))
    return max((2 if path == named else int(path[0] == named[0]) for path in patch.changes), default=0)
