"""Entries that become readable only once they are saved."""

from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.wire.reconcile import Kind
from rooms.history.stores import new_store, position, settle


def test_a_reader_gets_a_staged_entry_that_another_has_overtaken_during_its_commit(monkeypatch):
    store, commits = new_store(), []
    settle(store)
    store.staged.add(Row(0, Kind.MESSAGE, position(1, 1), 0, b"ours"), lambda _: None)
    with monkeypatch.context() as patch:
        patch.setattr(store.database.writer, "submit", lambda *job: commits.append(job))
        store.commit()
    theirs = store.add(Kind.MESSAGE, position(2, 1), b"theirs", 0)
    store.database.writer.submit(*commits.pop())
    settle(store)
    assert [one.content for one in store.arrived(theirs.arrival, store.last, 10)] == [b"ours"]
