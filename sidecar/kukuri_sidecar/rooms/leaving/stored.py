"""Reads what an earlier run has stored of a topic that is not joined. It repairs and changes nothing."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Container
from contextlib import asynccontextmanager
from functools import partial
from typing import NamedTuple

import anyio

from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.names import DAMAGED_SUFFIX
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.traces import Trace
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.rooms.groups.unjoined import Unjoined, read_unjoined
from kukuri_sidecar.rooms.history import files, ledger
from kukuri_sidecar.rooms.history.expiring import SavedExpiry
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.rooms.replication import orphans
from kukuri_sidecar.rooms.replication.holders import Holders
from kukuri_sidecar.rooms.replication.unsent import STEP_ROWS, OwnRows
from kukuri_sidecar.rooms.room_files.unjoined import Stores
from kukuri_sidecar.rooms.shared_state import merge
from kukuri_sidecar.rooms.shared_state.files import file_name as state_name
from kukuri_sidecar.rooms.shared_state.layouts import Layouts
from kukuri_sidecar.rooms.shared_state.store import StateStore
from kukuri_sidecar.wire.access import access_to
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.private_topic import TopicKeys
from kukuri_sidecar.wire.reconcile import Kind


class Stored(NamedTuple):
    """A file that cannot be read counts as having unsent content."""

    group: Unjoined | None = None
    has_unsent: bool = False
    has_content: bool = False
    stores: Stores | None = None


async def read_stored(groups: Groups, profile: Profile, trace: Trace, keys: TopicKeys | None) -> Stored:
    """Read the log, the history and the state."""
    topic_id, context, writer = TopicId.from_hex(trace.topic_id), groups.context, groups.history.disk.writer
    unjoined = await read_unjoined(groups, topic_id, keys) if trace.is_private else None
    if unjoined and (own := unjoined.group.own) and own.kind == "keeper":
        return Stored(unjoined)
    access = GroupAccess(unjoined.group) if unjoined else access_to(topic_id, keys)
    devices = (context.secret.endpoint_id, *(one.endpoint_id for one in groups.former_keys))
    history_file = files.file_name(topic_id, trace.is_private)
    state_file = state_name(topic_id, "private" if trace.is_private else "public")
    unimported = [
        *files.other_names(history_file),
        history_file + DAMAGED_SUFFIX,
        state_file + DAMAGED_SUFFIX,
    ]
    has_unsent = has_content = any(_exists(profile, name) for name in unimported)
    has_unsent |= bool(unjoined and unjoined.has_last_copy)

    async def lacks(last: int, read: Callable[[int, int], OwnRows], sent: int, saved: bytes) -> bool:
        holders, rows = Holders.decode(saved, sent), list[tuple[int, bytes]]()
        after = holders.after if holders.has_lost_one(access) else sent
        while after < last and not rows:
            rows, after = read(after, STEP_ROWS)
            await anyio.lowlevel.checkpoint()
        return bool(rows)

    async def look(
        store: HistoryStore | StateStore,
        read_own: Callable[[int, int], OwnRows],
        read_by: Callable[[Container[bytes], int, int], OwnRows],
    ) -> None:
        nonlocal has_unsent, has_content
        saved = orphans.Saved.decode(store.saved_orphans())
        has_unsent = has_unsent or await lacks(store.last, read_own, *store.saved_sent())
        authors = orphans.authors_of(access, saved.leavers)
        if not has_unsent and (authors or saved.until):
            read = partial(orphans.rows_of, read_by, authors, saved.until)
            has_unsent = await lacks(store.last, read, *saved.proof_for(authors))
        has_unsent |= not store.is_readable
        has_content |= store.size_bytes > 0 or not store.is_readable

    stores = Stores(access, 0, 0, b"")
    async with stored_history(groups, profile, trace) as history:
        if history is not None:
            history.expired = SavedExpiry(history) if access.expiry else None
            await look(history, partial(history.written_by, devices), history.rows_by)
            stores = stores._replace(last_message=history.last, floor=history.limits_floor(Kind.MESSAGE))
    if _exists(profile, state_file):
        state = StateStore(Database(writer, state_file, merge.SCHEMA), access, context.wall_ms, Layouts())
        try:
            state.load()
            # Only a group has read marks there, and only its keys tell them from values.
            read_by = partial(state.written_by, with_hidden=not unjoined)
            await look(state, partial(read_by, (*devices, *state.writers)), read_by)
            stores = stores._replace(last_write=state.last)
        finally:
            await _close(state.database)
    return Stored(unjoined, has_unsent, has_content, stores)


@asynccontextmanager
async def stored_history(
    groups: Groups, profile: Profile, trace: Trace
) -> AsyncIterator[HistoryStore | None]:
    """Open the history for reading, if there is one."""
    name = files.file_name(TopicId.from_hex(trace.topic_id), trace.is_private)
    if not _exists(profile, name):
        yield None
        return
    database = Database(groups.history.disk.writer, name, ledger.SCHEMA)
    history = HistoryStore(database, trace.history or HistoryLimits.forever(1), groups.context.wall_ms)
    try:
        history.load()
        yield history
    finally:
        await _close(database)


def _exists(profile: Profile, name: str) -> bool:
    return os.path.lexists(profile.path / name)


async def _close(database: Database) -> None:
    with anyio.CancelScope(shield=True):
        await database.close()
