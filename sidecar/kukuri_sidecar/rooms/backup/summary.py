"""What the manifest of a backup says of its profile, for the next backup and for a restore."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from kukuri_sidecar.node.storage.keeper_limits import read_limit
from kukuri_sidecar.rooms.backup.amounts import MARK_CHARS
from kukuri_sidecar.rooms.backup.archive import KeeperLimits, Summary
from kukuri_sidecar.rooms.backup.checks import Findings, is_sound_copy
from kukuri_sidecar.rooms.backup.contents import ENROLLED, INDEX_NAME, is_allowed, size_if_known
from kukuri_sidecar.rooms.persistence.memory import GROUPS_FILE, PRIVATE_TOPICS_FILE, TOPICS_FILE
from kukuri_sidecar.wire.hashes import content_hash

# With this, a summary of the most topics fits into a manifest.
LISTED_MARKS = 100
_KINDS = {"group": 1, "history": 2, "state": 4}
_OF_TOPIC = re.compile(rf"({'|'.join(_KINDS)})-([0-9a-f]{{{MARK_CHARS}}})")
_SET_ASIDE = re.compile(r"(.+?)(\.damaged|\.repaired|(\.damaged)?(\.\d)?\.corrupt)")


def summary_of(folder: Path, findings: Findings, running_id: str | None) -> Summary:
    """Return what the next backup and a restore need to know of this one."""
    names, repairs = sorted(os.listdir(folder)), []
    for found in map(_SET_ASIDE.fullmatch, names):
        if found and is_allowed(found[1]):
            with suppress(FileNotFoundError):
                repairs.append(f"{found[1]} {(folder / found[0]).lstat().st_mtime_ns}")
    saved = [name for name in names if is_allowed(name) and name not in findings.unreadable]
    filled = [name for name in saved if size_if_known(folder / name)]
    damaged = [*findings.damaged, *(f"{name} unreadable" for name in sorted(findings.unreadable))]
    made = summary(findings.endpoint_id, filled, damaged, repairs)
    made.amounts, made.host_id = findings.tally.amounts(), None if findings.endpoint_id else running_id
    limits = KeeperLimits(read_limit(folder, "files"), read_limit(folder, "expire"))
    made.keeper_limits = None if limits == KeeperLimits() else limits
    return made


def summary(
    endpoint_id: str | None, names: list[str], damaged: Iterable[str] = (), repairs: Iterable[str] = ()
) -> Summary:
    """Return the summary of a profile that has these files."""
    topics: dict[str, int] = {}
    for found in map(_OF_TOPIC.match, sorted(names)):
        if found:
            topics[found[2]] = topics.get(found[2], 0) | _KINDS[found[1]]
    lists = [name for name in (TOPICS_FILE, PRIVATE_TOPICS_FILE, GROUPS_FILE) if name in names]
    lists += filter(ENROLLED.fullmatch, names)
    return Summary(endpoint_id, lists, topics, _marks(damaged), _marks(repairs))


def blames_index(found: Summary) -> bool:
    """Return whether the index of files is called damaged, as 0.4.0 also calls a sound one."""
    return mark_of(INDEX_NAME) in found.damaged


def judge_index_again(found: Summary, copy: Path) -> None:
    """Withdraw that verdict if the backup's index, which lies at ``copy``, is sound."""
    if blames_index(found) and is_sound_copy(copy):
        found.damaged.remove(mark_of(INDEX_NAME))


def mark_of(text: str) -> str:
    """Return a short hash."""
    return content_hash(os.fsencode(text)).hex()[:MARK_CHARS]


def _marks(texts: Iterable[str]) -> list[str]:
    """The last mark stands for all that remain, so that a further one still makes a difference."""
    listed = list(texts)
    if len(listed) > LISTED_MARKS:
        listed[LISTED_MARKS - 1 :] = ["\n".join(listed[LISTED_MARKS - 1 :])]
    return list(map(mark_of, listed))
