"""The history files of the archive benchmark, written by the sidecar's own store and cached."""

from __future__ import annotations

import hashlib
import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path
from random import Random
from typing import Literal

from archive_messages import CACHE, envelopes, keys_of

from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.rooms.history import ledger
from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.rooms.history.ledger import SCHEMA
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.rooms.replication import sums
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.history import position_of
from kukuri_sidecar.wire.reconcile import Kind
from rooms.history.stores import inline_writer, settle

DIFFERENCES, FLUSHED_ROWS = 10, 2_000
Lacks = Literal["none", "even", "odd"]
"""Which of the ``DIFFERENCES`` messages, drawn from the whole history, a store lacks."""

# These modules decide what a file holds, so a change to them outdates the cache.
_FORMAT = hashlib.sha256(b"".join(Path(str(one.__file__)).read_bytes() for one in (ledger, sums)))
STORES = CACHE / f"stores-{_FORMAT.hexdigest()[:12]}"


def put_store(folder: Path, topic: int, count: int, lacks: Lacks) -> None:
    """Give the profile in ``folder`` a topic's first ``count`` messages."""
    drawn = Random(count).sample(range(count), DIFFERENCES)
    name, base = file_name(keys_of(topic).topic_id, True), STORES / f"{topic}-{count}"
    if not base.exists():
        for outdated in set(CACHE.glob("stores-*")) - {STORES}:
            shutil.rmtree(outdated)
        STORES.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            add_to_store(
                Path(scratch),
                name,
                (one for at, one in enumerate(envelopes(topic, count)) if at not in drawn),
            )
            (Path(scratch) / name).rename(base)
    shutil.copy(base, folder / name)
    added = {"none": drawn, "even": drawn[1::2], "odd": drawn[::2]}[lacks]
    add_to_store(folder, name, (one for at, one in enumerate(envelopes(topic, count)) if at in added))


def add_to_store(folder: Path, name: str, contents: Iterable[bytes]) -> None:
    add_entries(folder, name, ((Kind.MESSAGE, one) for one in contents))


def add_entries(folder: Path, name: str, entries: Iterable[tuple[Kind, bytes]]) -> None:
    profile = Profile.open(folder)
    store = HistoryStore(Database(inline_writer(profile), name, SCHEMA), HistoryLimits.forever(), wall_ms)
    store.database.file.create()
    store.load()
    for kind, content in entries:
        envelope = parse_envelope(content)
        assert envelope is not None
        assert store.add(kind, position_of(envelope), content, 0)
        if len(store.unsaved) == FLUSHED_ROWS:
            _save(store)
    _save(store)
    store.database.file.close()
    profile.close()


def _save(store: HistoryStore) -> None:
    settle(store)
    store.database.file.checkpoint()
