"""Lets no limit of a keeper go down until the operator confirms it (docs/reference/keeper.md).

- A value below the former one applies only if the operator repeats it with ``--lower-<option>``.
- Only a value in force is saved, so a lower one is held back at every start.
- Each topic is compared with its own limits: a quota is in the group's row and mark, the rest in its trace.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Literal

from kukuri_sidecar.assembly.servers.kept_rooms import measure
from kukuri_sidecar.errors import InvalidConfig, StorageError
from kukuri_sidecar.node.storage.keeper_limits import SavedOption, read_limit, save_limit
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.wire.ids import TopicId

Option = Literal["quota", "files", "expire", "hours", "max-messages", "max-bytes"]
OPTIONS: tuple[Option, ...] = ("quota", "files", "expire", "hours", "max-messages", "max-bytes")
# Key: an option for the history. Value: its field in a join.
HISTORY_FIELDS: dict[Option, str] = {
    "hours": "hours",
    "max-messages": "max_messages",
    "max-bytes": "max_bytes",
}
UNLIMITED = 1 << 62  # The former value of a limit that did not apply; above all that an option takes.


class LimitGuard:
    """Decides which values are in force. ``confirmed`` has those of the ``--lower-*`` options."""

    def __init__(
        self, profile: Profile, given: Mapping[Option, int | None], confirmed: Mapping[Option, int]
    ) -> None:
        self._profile, self._given, self._confirmed = profile, given, confirmed
        # The former values that stay in force, by topic; None stands for the whole keeper.
        self._held: dict[tuple[Option, TopicId | None], int] = {}
        self.warnings = [
            f"--lower-{option} {_shown(option, value)} confirms nothing, as it does not repeat the value of "
            f"--{option}; remove it"
            for option, value in confirmed.items()
            if value != given[option]
        ]

    def quota_of(self, group_id: TopicId, former: int) -> int:
        """Return the quota of a group that is enrolled already."""
        return former if self._holds("quota", former, group_id) else self._given["quota"] or former

    def expire_days(self, has_groups: bool) -> int | None:
        """Return the ``--expire`` in force, and save it. This blocks, and raises StorageError."""
        if self._given["expire"] is None:
            return None
        return self._settle("expire", self._read("expire") or (UNLIMITED if has_groups else 0))

    def files_bytes(self, enrolled: Collection[TopicId]) -> int | None:
        """Return the ``--files`` in force, and save it. This blocks, and raises StorageError."""
        saved = self._read("files")
        if self._given["files"] is not None:
            return self._settle("files", self._least_files_bytes(enrolled) if saved is None else saved)
        if saved == 0:  # Enrolled groups store files from now on, which another `--files 0` would erase.
            self._save("files", None)
        return None

    def check_hand_over(self, group_id: TopicId, enrolled: Collection[TopicId], files_bytes: int) -> None:
        """Raise InvalidConfig if ``files_bytes`` has no room for this enrolled group's files. This blocks."""
        if (given := self._given["files"]) is None or given == self._confirmed.get("files"):
            return
        sizes = self._stored_files_bytes()
        own = sum(size for one, size in sizes.items() if one not in enrolled)
        if sizes.get(group_id) and own + sizes[group_id] > files_bytes:
            raise InvalidConfig(
                "this group stays enrolled, as its files do not fit into --files; raise that, or add "
                f"`--lower-files {_shown('files', given)}` to erase the oldest"
            )

    def history_of(
        self, topic_id: TopicId, former: HistoryLimits, overrides: Mapping[str, int]
    ) -> dict[str, int]:
        """Return the overrides that apply to a topic whose history has had these limits."""
        formers: dict[Option, int] = {
            "hours": UNLIMITED if former.forever_bytes else former.hours,
            "max-messages": UNLIMITED if former.forever_bytes else former.max_messages,
            "max-bytes": former.capacity_bytes,
        }
        held = {
            HISTORY_FIELDS[one]: value for one, value in formers.items() if self._holds(one, value, topic_id)
        }
        applied = {**overrides, **held}
        if held and former.forever_bytes:  # Either of the two would end `forever`, which lowers all three.
            return {name: value for name, value in applied.items() if name not in ("hours", "max_messages")}
        return applied

    def state_bytes_of(self, topic_id: TopicId, former: int, wished: int) -> int:
        """Return the limit of a topic's state, which ``--max-bytes`` bounds too."""
        if self._holds("max-bytes", former, topic_id):
            return former
        return min(max(former, wished), self._given["max-bytes"] or UNLIMITED)

    def problems(self, enrolled: Collection[TopicId], own: Collection[TopicId]) -> dict[str, str]:
        """Return what is held back for these topics or the keeper, by the option that confirms it."""
        highest: dict[Option, int] = {}
        for (option, topic_id), former in self._held.items():
            if topic_id is None or topic_id in (enrolled if option == "quota" else own):
                highest[option] = max(former, highest.get(option, 0))
        return {f"lower-{one}": self._advice(one, highest[one]) for one in OPTIONS if one in highest}

    def _holds(self, option: Option, former: int, topic_id: TopicId | None = None) -> bool:
        value = self._given[option]
        if value is None or value >= former or value == self._confirmed.get(option):
            return False
        self._held[option, topic_id] = max(former, self._held.get((option, topic_id), 0))
        return True

    def _settle(self, option: SavedOption, former: int) -> int | None:
        value = former if self._holds(option, former) else self._given[option]
        if value == UNLIMITED:
            return None
        self._save(option, value)
        return value

    def _least_files_bytes(self, enrolled: Collection[TopicId]) -> int:
        """Return a ``--files`` that erases nothing, for a keeper that has saved none."""
        sizes = self._stored_files_bytes()
        if self._given["files"] == 0 and any(sizes.values()):
            return UNLIMITED
        return sum(size for one, size in sizes.items() if one not in enrolled)

    def _stored_files_bytes(self) -> dict[TopicId, int]:
        try:
            return {one: room.files_bytes for one, room in measure(self._profile.path)[0].items()}
        except OSError as exc:
            raise StorageError(f"cannot list the folder: {exc.strerror}", operation="read") from exc

    def _read(self, option: SavedOption) -> int | None:
        try:
            return read_limit(self._profile.path, option)
        except OSError as exc:
            raise StorageError(f"cannot list the folder: {exc.strerror}", operation="read") from exc

    def _save(self, option: SavedOption, value: int | None) -> None:
        try:
            if save_limit(self._profile.path, option, value):
                with suppress(OSError):  # The name counts even if the folder cannot be flushed.
                    self._profile.flush_names()
        except OSError as exc:
            self.warnings.append(
                f"cannot save the value of --{option}, so the next start may miss a lower one: {exc.strerror}"
            )

    def _advice(self, option: Option, former: int) -> str:
        value = _shown(option, self._given[option] or 0)
        if former != UNLIMITED:
            scope = "" if option in ("files", "expire") else " for the topics that have it"
            held = f"is below the former {_shown(option, former)}, which stays in force{scope}"
        elif option in HISTORY_FIELDS:
            held = "does not apply to the topics that are kept for ever, as it would end that"
        else:
            held = "is new and does not apply, as it can erase what this keeper holds"
        return (
            f"--{option} {value} {held}; correct it, or add `--lower-{option} {value}` to erase what exceeds "
            "the new limit"
        )


def _shown(option: Option, value: int) -> str:
    """Return a value exactly as the option takes it, so that it can be pasted."""
    if option in ("quota", "files") and value:
        for power, unit in zip((40, 30, 20, 10), "TGMK", strict=True):
            if value % (1 << power) == 0:
                return f"{value >> power}{unit}"
    return str(value)
