"""The allowance of devices that have gone, and the bound on the values that they replace."""

from contextlib import closing
from itertools import count
from sqlite3 import connect

import pytest

from kits.group_kit import NOW_MS, admitted, founded
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.writer import Writer
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.rooms.shared_state.gone import ROW_BYTES, Gone, GoneTables
from kukuri_sidecar.rooms.shared_state.layouts import Layouts
from kukuri_sidecar.rooms.shared_state.merge import SCHEMA, Batch, Opened
from kukuri_sidecar.rooms.shared_state.store import StateStore
from kukuri_sidecar.wire.state import seal_write

LIMIT = 10_000


class Scene:
    """Ada's store, to which Eve has gone."""

    def __init__(self):
        self.ada = founded()
        self.eve, self.stamps = admitted(self.ada), count(NOW_MS)
        self.store = StateStore(
            Database(Writer(None), "state", SCHEMA), GroupAccess(self.ada), lambda: NOW_MS, Layouts()
        )
        self.store.load()
        self.eve.keyring.update()

    def write(self, by, changes, allowance=LIMIT, *, is_first=False):
        content = seal_write(GroupAccess(by), by.device, changes, next(self.stamps), by.rng.getrandbits)
        gone = Gone(frozenset([self.eve.device.endpoint_id]), allowance, NOW_MS, is_first)
        results = []
        self.store.merge([Batch([Opened.of(GroupAccess(self.ada), content)], LIMIT)], results.extend, gone)
        return results[0][0]


def test_floods_and_further_late_writes_leave_the_honest_value():
    one = Scene()
    one.write(one.ada, {b"plan": b"ours", b"other": b"stays"})
    flood = [one.write(one.eve, {b"%d" % at: value}) for at in range(15) for value in (bytes(900), None)]
    assert any(merged.unkept for merged in flood)
    assert [one.write(one.eve, {b"plan": value}).kept for value in (b"hers", None, b"again")] == [1, 0, 0]
    last = one.store.replaced(b"", 0, 64)[0][-1]
    assert (last.entry.value, last.is_superseded) == (b"ours", False)
    running, one.store.totals.gone = one.store.totals.gone, None
    one.write(one.ada, {b"other": b"counts again"})
    assert one.store.totals.gone == running


@pytest.mark.parametrize("spare", [-1, 0, 1])
def test_the_bound_on_kept_values(spare):
    one = Scene()
    one.write(one.ada, {b"plan": b"ours"})
    merged = one.write(one.eve, {b"plan": None}, one.store.size_bytes + ROW_BYTES + spare)
    assert (merged.kept, merged.unkept) == ((0, 1) if spare < 0 else (1, 0))


@pytest.mark.parametrize("spare", [-1, 0, 1])
def test_the_allowance(spare):
    one = Scene()
    one.write(one.eve, {b"a": None})
    merged = one.write(one.eve, {b"b": None}, 2 * one.store.size_bytes + spare)
    assert merged.outcome == ("full" if spare < 0 else "taken")


@pytest.mark.parametrize(
    ("is_first", "most", "outcome"), [(False, LIMIT, "taken"), (True, 2 * LIMIT, "full")]
)
def test_a_flood_of_deletion_marks_is_bounded(is_first, most, outcome):
    one = Scene()
    for at in range(100):
        one.write(one.eve, {b"%d" % at: None}, is_first=is_first)
    assert most - 400 < one.store.size_bytes <= most
    assert one.write(one.ada, {b"plan": bytes(9_000)}).outcome == outcome


def test_a_forgotten_value_gives_its_space_back():
    one = Scene()
    old, late = one.write(one.ada, {b"plan": b"ours"}).write, one.write(one.eve, {b"plan": None}).write
    with closing(connect(":memory:")) as sql:
        sql.execute("CREATE TABLE entries (write BLOB)")
        tables = GoneTables(sql, None, Gone(allowance_bytes=LIMIT))
        assert tables.keep(old, old.items[0].slot, late, b"") == "kept"
        tables.forget(1)
        assert tables.close().kept_bytes == (0, 0, 0)


@pytest.mark.parametrize("deleted", [b"a", b"b"])
def test_a_deletion_takes_no_value_past_the_limit(deleted):
    one, small = Scene(), {b"a": b"1", b"b": b"2"}
    assert one.write(one.ada, small | {b"filler": bytes(LIMIT // 2)}).outcome == "taken"
    changes = {key: None if key == deleted else bytes(LIMIT // 2) for key in small}
    assert one.write(one.ada, changes).outcome == "full"
