"""Measures and deletes what a keeper's profile holds of each topic, without a node. All of it blocks."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from kukuri_sidecar.errors import InvalidConfig, StorageError
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_file import connect_read_only
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.blobs import FOLDER
from kukuri_sidecar.rooms.blobs.files import bytes_at
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.rooms.persistence.memory import Memory
from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE, SEALED_FOLDER
from kukuri_sidecar.rooms.room_files.index import Index, cached_bytes, wanted_files
from kukuri_sidecar.rooms.room_files.shelves import sealed_files, sealed_folder
from kukuri_sidecar.wire.ids import BlobHash, TopicId

_TOPIC_FILE = re.compile(
    r"(history|state|group)-([0-9a-f]{64})(\.(public|private|keeper))?\.(sqlite2?|log|requests)"
    r"(\.spare)?(\.damaged|\.rescued)?(-wal|-shm|-journal|(\.[0-9])?\.corrupt)?"
)


@dataclass(slots=True)
class Sizes:
    """What a topic takes on the disk. A group's log and its requests to join count as history."""

    history_bytes: int = 0
    state_bytes: int = 0
    files_bytes: int = 0
    files_wanted: int = 0  # The number of files that the keeper has yet to fetch.

    @property
    def amounts(self) -> tuple[int, int, int]:
        """The fields that are in bytes."""
        return self.history_bytes, self.state_bytes, self.files_bytes


def measure(folder: Path) -> tuple[dict[TopicId, Sizes], bool]:
    """Return the topics, and whether the index of files was readable. A keeper may run meanwhile."""
    rooms, is_whole = defaultdict[TopicId, Sizes](Sizes), True
    for topic_id, file in _topic_files(folder):
        if file.name.startswith("state"):
            rooms[topic_id].state_bytes += bytes_at(file)
        else:
            rooms[topic_id].history_bytes += bytes_at(file)
    try:
        with suppress(FileNotFoundError), closing(connect_read_only(folder / INDEX_FILE)) as sql:
            for topic_id, size in cached_bytes(sql).items():
                rooms[topic_id].files_bytes = size
            for topic_id, count in wanted_files(sql).items():
                rooms[topic_id].files_wanted = count
    except sqlite3.Error:
        is_whole = False
    for topic_id, sizes in rooms.items():
        sizes.files_bytes += bytes_at(sealed_folder(folder / SEALED_FOLDER, topic_id))
    return dict(rooms), is_whole


def is_stored(folder: Path, topic_id: TopicId) -> bool:
    """Return whether a topic has a log, a history or a state, without listing the folder."""
    names = product(("history", "state"), ("", ".public", ".private", ".keeper"), ("sqlite", "sqlite2"))
    files = [log_name(topic_id), *(f"{kind}-{topic_id.hex()}{access}.{end}" for kind, access, end in names)]
    return any((folder / name).exists() for name in files)


def with_sealed_files(folder: Path, topics: Iterable[TopicId]) -> list[TopicId]:
    """Return those of these topics that have sealed files. One whose folder is unreadable is left out."""
    found = []
    for topic_id in topics:
        with suppress(OSError):
            if any(sealed_files(sealed_folder(folder / SEALED_FOLDER, topic_id))):
                found.append(topic_id)
    return found


def delete(folder: Path, topic_id: TopicId, storage_key: bytes | None = None) -> None:
    """Delete a topic. Raises ProfileInUse, InvalidConfig for a member's profile, StorageError and OSError."""
    with closing(Profile.open(folder, storage_key)) as profile:
        memory = Memory(profile)
        names = [file.name for one, file in _topic_files(folder) if one == topic_id]
        if memory.topics() or any(name.startswith("state") and ".private." in name for name in names):
            raise InvalidConfig(
                "this is a member's profile, not a keeper's: leave the room in its application"
            )
        remove_files(profile, topic_id)  # They go first, as the changes below need space on the disk.
        store = Store(folder / FOLDER, lambda: 0)
        store.load()
        begun = [BlobHash.from_hex(one.hash) for one in store.unfinished.values()]
        for blob_hash in [*store.in_topic(topic_id), *store.folders.held, *begun]:
            store.remove(blob_hash, topic_id.hex(), PinKind.CACHED)
        memory.save_traces([one for one in memory.traces() if one.topic_id != topic_id.hex()])
        if (folder / INDEX_FILE).exists():
            Index(Disk(profile), wall_ms).erase_offline(topic_id)


def remove_files(profile: Profile, topic_id: TopicId) -> None:
    """Delete the log, databases and sealed files of a topic that is not joined. Raises StorageError."""
    sealed = sealed_folder(profile.path / SEALED_FOLDER, topic_id)
    try:
        for file in sealed_files(sealed):
            file.unlink()
        names = [file.name for one, file in _topic_files(profile.path) if one == topic_id]
    except OSError as exc:
        raise StorageError(f"cannot delete a file: {exc.strerror}", operation="delete") from exc
    with suppress(OSError):
        sealed.rmdir()
    profile.remove(*names)


def _topic_files(folder: Path) -> Iterator[tuple[TopicId, Path]]:
    for file in sorted(folder.iterdir(), reverse=True):  # A log must not outlast its database.
        if match := _TOPIC_FILE.fullmatch(file.name):
            yield TopicId.from_hex(match[2]), file
