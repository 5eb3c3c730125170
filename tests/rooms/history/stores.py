"""Stores in memory, and entries for them that need no signature."""

from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.writer import Writer
from kukuri_sidecar.proto.history.limits import MAX_BYTES, MAX_MESSAGES, HistoryLimits
from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.rooms.history.ledger import SCHEMA
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.wire.history import numbering_of
from kukuri_sidecar.wire.reconcile import Kind

NOW_MS = 1_700_000_000_000
ROOMY = HistoryLimits(1, MAX_MESSAGES, MAX_BYTES)


def source(author, session=0):
    return author.to_bytes(32) + session.to_bytes(4)


def position(author, seq, time_ms=NOW_MS, session=0):
    return time_ms.to_bytes(6) + source(author, session) + seq.to_bytes(4)


def inline_writer(profile):
    """Return a writer that runs its jobs at once, for tests without an event loop of their own."""
    writer = Writer(profile)
    writer.put = writer.put_beside = lambda job: job()()
    return writer


def new_store(limits=ROOMY, database=None):
    store = HistoryStore(database or Database(Writer(None), "", SCHEMA), limits, lambda: NOW_MS)
    store.load()
    return store


def settle(store):
    while not store.is_saved:
        store.commit()
        assert store.is_writable


def add(store, *number, content=b"x", kind=Kind.MESSAGE):
    row = store.add(kind, position(*number), content, 0)
    settle(store)
    return row is not None


def store_of(numbers, limits=ROOMY):
    store = new_store(limits)
    for number in numbers:
        assert store.add(Kind.MESSAGE, position(*number), b"x", 0)
    settle(store)
    return store


def positions(store, kind=Kind.MESSAGE):
    return [one for one, _ in store.sizes(kind, store.start(), END, 1 << 30)]


def kept(store):
    return sorted((int.from_bytes(name[:32]), seq) for name, seq in map(numbering_of, positions(store)))
