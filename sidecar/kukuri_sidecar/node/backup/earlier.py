"""Decides whether the backup at the target may hold something that the profile has lost."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from kukuri_sidecar.errors import BackupDamaged, BackupTooNew, WrongPassword
from kukuri_sidecar.node.backup.archive import SMALL_BYTES, Summary, unpacked
from kukuri_sidecar.node.backup.checks import Findings, endpoint_in
from kukuri_sidecar.node.backup.contents import is_allowed, size_of
from kukuri_sidecar.node.backup.encryption import MAGIC, decrypted
from kukuri_sidecar.node.persistence.memory import GROUPS_FILE, MAX_TOPICS, PRIVATE_TOPICS_FILE, TOPICS_FILE
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE
from kukuri_sidecar.wire.hashes import content_hash

# With these, a summary of the most topics fits into the manifest that 0.3.0 accepts.
LISTED_MARKS, MARK_CHARS = 100, 8
_KINDS = {"group": 1, "history": 2, "state": 4}
_OF_TOPIC = re.compile(rf"({'|'.join(_KINDS)})-([0-9a-f]{{{MARK_CHARS}}})")
_SET_ASIDE = re.compile(r"(.+?)(\.damaged|(\.damaged)?(\.\d)?\.corrupt)")


def summary_of(folder: Path, findings: Findings) -> Summary:
    """Return what the next backup needs to know of this one."""
    names, repairs = sorted(os.listdir(folder)), []
    for found in map(_SET_ASIDE.fullmatch, names):
        if found and is_allowed(found[1]):
            with suppress(FileNotFoundError):
                repairs.append(f"{found[1]} {(folder / found[0]).lstat().st_mtime_ns}")
    filled = [name for name in names if is_allowed(name) and size_of(folder / name)]
    return summary(findings.endpoint_id, filled, findings.damaged, repairs)


def summary(
    endpoint_id: str | None, names: list[str], damaged: Iterable[str] = (), repairs: Iterable[str] = ()
) -> Summary:
    """Return the summary of a profile that has these files."""
    topics: dict[str, int] = {}
    for found in map(_OF_TOPIC.match, sorted(names)):
        if found and (found[2] in topics or len(topics) < MAX_TOPICS):
            topics[found[2]] = topics.get(found[2], 0) | _KINDS[found[1]]
    lists = [name for name in (TOPICS_FILE, PRIVATE_TOPICS_FILE, GROUPS_FILE) if name in names]
    return Summary(endpoint_id, lists, topics, _marks(damaged), _marks(repairs))


def reason_to_keep(
    path: Path, password: str | None, now: Summary, remembered: list[str], on_step: Callable[[], None]
) -> str | None:
    """Return why the backup at ``path`` must not be replaced. Damage that it shares does not count."""
    if not size_of(path):
        return None
    try:
        before = _read(path, password, on_step)
    except (BackupDamaged, BackupTooNew, WrongPassword):
        return "it is encrypted differently, damaged or of a newer version"
    if not set(now.damaged) <= set(before.damaged):
        return "the profile is damaged"
    if now.endpoint_id != before.endpoint_id:
        return "it is of another identity"
    if not set(now.repairs) <= set(before.repairs):
        return "the profile has been repaired, and may have lost data"
    wanted = [*now.topics, *(topic[:MARK_CHARS] for topic in remembered)]
    if (
        not set(before.lists) <= set(now.lists)
        or any(before.topics.get(topic, 0) & ~now.topics.get(topic, 0) for topic in wanted)
        # Where the host has the key, only the topics tell one profile from another.
        or (now.endpoint_id is None and before.topics and before.topics.keys().isdisjoint(now.topics))
    ):
        return "it has files that the profile lacks"
    return None


def _read(path: Path, password: str | None, on_step: Callable[[], None]) -> Summary:
    with path.open("rb") as file:
        is_encrypted = file.read(len(MAGIC)) == MAGIC
        file.seek(0)
        found, members = unpacked(decrypted(file, password if is_encrypted else None))
        if found:
            return found
        identity, names = b"", []  # 0.3.0 wrote no summary.
        for member in members:
            if member.size and "/" not in member.name:
                names.append(member.name)
            for chunk in member.chunks:
                on_step()
                if member.name == IDENTITY_FILE and len(identity) < SMALL_BYTES:
                    identity += chunk
        return summary(endpoint_in(identity), names)


def _marks(texts: Iterable[str]) -> list[str]:
    return [content_hash(os.fsencode(text)).hex()[:MARK_CHARS] for text in list(texts)[:LISTED_MARKS]]
