"""Keeps a typo in ``--quota``, ``--files`` or ``--expire`` from erasing data (docs/reference/keeper.md).

- A value below a tenth of the former one applies only if the operator repeats it with ``--lower-<option>``.
- Only a value in force is saved, so a typo is held back at every start.
- Each group's quota is in its row and its mark. The other two values are in the names of empty files, which
  take no block on a full disk. A copy that is laid over the folder can add a name, so the highest one counts.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Literal

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import FILE_MODE, Profile, with_retries
from kukuri_sidecar.wire.ids import TopicId

Option = Literal["quota", "files", "expire"]
OPTIONS: tuple[Option, ...] = ("quota", "files", "expire")
TYPO_FACTOR = 10  # Ours: a value that is over so many times lower has probably lost digits or its unit.


class TypoGuard:
    """Decides which values are in force. ``confirmed`` has those of the ``--lower-*`` options."""

    def __init__(self, given: Mapping[Option, int | None], confirmed: Mapping[Option, int]) -> None:
        self._given, self._confirmed = given, confirmed
        self._held: dict[Option, int] = {}  # The former values that stay in force.
        self._held_quotas: dict[TopicId, int] = {}
        self.warnings = [
            f"--lower-{option} {_shown(option, value)} confirms nothing, as it does not repeat the value of "
            f"--{option}; remove it"
            for option, value in confirmed.items()
            if value != given[option]
        ]

    def quota_of(self, group_id: TopicId, former: int) -> int:
        """Return the quota of a group that is enrolled already."""
        if self._is_typo("quota", former):
            self._held_quotas[group_id] = former
            return former
        return self._given["quota"] or former

    def settle(self, profile: Profile, option: Literal["files", "expire"]) -> int | None:
        """Return the value in force, and save it. This blocks, and raises StorageError if it cannot read."""
        if (value := self._given[option]) is None:
            return None
        saved = _read(profile, option)
        if self._is_typo(option, former := max(saved, default=0)):
            value = self._held[option] = former
        try:
            _save(profile, option, value, saved)
        except OSError as exc:
            self.warnings.append(
                f"cannot save the value of --{option}, so the next start may miss a typo: {exc.strerror}"
            )
        return value

    def problems(self, enrolled: Collection[TopicId]) -> dict[str, str]:
        """Return what is held back, by the name of the option that confirms it."""
        quotas = [quota for group_id, quota in self._held_quotas.items() if group_id in enrolled]
        held: dict[Option, int] = {"quota": max(quotas), **self._held} if quotas else self._held
        return {f"lower-{option}": self._advice(option, former) for option, former in held.items()}

    def _is_typo(self, option: Option, former: int) -> bool:
        value = self._given[option]  # `--files 0` is the documented way to store none.
        return bool(value and value * TYPO_FACTOR < former and value != self._confirmed.get(option))

    def _advice(self, option: Option, former: int) -> str:
        value = _shown(option, self._given[option] or 0)
        scope = " for the groups that have it" if option == "quota" else ""
        return (
            f"--{option} {value} is below a tenth of the former {_shown(option, former)}, which stays in "
            f"force{scope}; correct it, or add `--lower-{option} {value}` to erase what exceeds the new limit"
        )


def _shown(option: Option, value: int) -> str:
    """Return a value exactly as the option takes it, so that it can be pasted."""
    if option != "expire" and value:
        for power, unit in zip((40, 30, 20, 10), "TGMK", strict=True):
            if value % (1 << power) == 0:
                return f"{value >> power}{unit}"
    return str(value)


def _read(profile: Profile, option: Option) -> list[int]:
    try:
        names = os.listdir(profile.path)
    except OSError as exc:
        raise StorageError(f"cannot list the folder: {exc.strerror}", operation="read") from exc
    pattern = re.compile(rf"keeper-{option}\.(0|[1-9][0-9]{{0,17}})\.limit")
    return sorted(int(match[1]) for match in map(pattern.fullmatch, names) if match)


def _save(profile: Profile, option: Option, value: int, saved: list[int]) -> None:
    if saved == [value]:
        return
    *old, new = (profile.path / f"keeper-{option}.{one}.limit" for one in (*saved, value))
    if not old:
        new.touch(FILE_MODE)
    for file in old:
        if file != new:
            with_retries(partial(file.replace, new))  # Renaming needs no free inode.
    with suppress(OSError):  # The name counts even if the folder cannot be flushed.
        profile.flush_names()
