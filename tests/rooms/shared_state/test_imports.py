"""Listing keys that are scattered over large writes."""

import sqlite3

import pytest

from kukuri_sidecar.rooms.shared_state import layouts, store
from kukuri_sidecar.rooms.shared_state.layouts import FEWEST_ITEMS, Layouts
from kukuri_sidecar.wire.state import layout_of, parse_write
from sim.devices import KEYS, Device

pytestmark = pytest.mark.anyio


async def imported(village, writes, items, keys=None, value_bytes=20):
    """Neighbouring keys lie in different writes."""
    ada, values = await Device(await village.member(), keys).enter(), {}
    for write in range(writes):
        batch = {f"{item:03}/{write:03}": ada.member.rng.randbytes(value_bytes) for item in range(items)}
        await ada.set(batch)
        values |= batch
    return ada, values


def rows_of(device):
    return device.replica.store.database.query("SELECT position, checksum, write FROM entries")


@pytest.mark.parametrize("keys", [None, KEYS])
async def test_a_listing_scans_each_write_once(village, keys, monkeypatch):
    ada, values = await imported(village, 12, 64, keys, 4_000)
    scans = []
    monkeypatch.setattr(layouts, "layout_of", lambda content: scans.append(1) or layout_of(content))
    assert list((await ada.map()).items()) == sorted(values.items())
    assert list(await ada.map(reverse=True)) == sorted(values, reverse=True)
    assert len(scans) == 12
    assert len((await ada.call("state.list"))["entries"]) > 90


async def test_values_are_found_after_others_were_cut_out(village):
    ada, values = await imported(village, 2, 20)
    for key in list(values)[::3]:
        assert await ada.map() == values
        await ada.set({key: None, ada.mine + key: b""})
        del values[key]
        values[ada.mine + key] = b""


@pytest.mark.parametrize("bound", ["SCANNED_BYTES", "LOADED_BYTES"])
@pytest.mark.parametrize(("spare", "count"), [(-1, 2), (0, 3), (1, 3)])
async def test_a_page_ends_with_the_write_that_exceeds_its_work(village, monkeypatch, bound, spare, count):
    ada, values = await imported(village, 5, 10)
    monkeypatch.setattr(store, bound, 2 * len(rows_of(ada)[0][2]) + spare)
    assert len((await ada.call("state.list"))["entries"]) == count
    assert await ada.map() == values


@pytest.mark.parametrize("spare", [-1, 0, 1])
async def test_the_oldest_layout_leaves_at_the_bound(village, spare):
    ada, _ = await imported(village, 2, FEWEST_ITEMS)
    first, second = rows_of(ada)
    (one := Layouts()).pick(first, [])
    both = Layouts(2 * one.size_bytes + spare)
    scans = [bool(both.pick(row, []).scanned_bytes) for row in (first, second, second, first)]
    assert scans == [True, True, False, spare < 0]


async def test_damage_to_any_item_of_a_known_write_is_noticed(village):
    ada, _ = await imported(village, 1, FEWEST_ITEMS)
    ((position, mark, content),) = rows_of(ada)
    items, known = {item.slot: item for item in parse_write(content).items}, Layouts()
    assert known.pick((position, mark, content), list(items)).items == items
    for at in range(min(layout_of(content).offsets), len(content)):
        damaged = content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]
        with pytest.raises(sqlite3.DatabaseError):
            known.pick((position, mark, damaged), list(items))
