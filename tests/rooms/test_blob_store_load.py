"""What opening the store of blobs costs, and what it still finds."""

import os
import sys
import tracemalloc

import msgspec
import pytest
from blake3 import blake3

from kukuri_sidecar.rooms.blobs import aliases, directory
from kukuri_sidecar.rooms.blobs.records import Stored
from kukuri_sidecar.rooms.blobs.store import Store

ROOM = "ab" * 32


def write(file, data):
    file.parent.mkdir(exist_ok=True)
    file.touch(0o600)
    file.write_bytes(data)
    return file


def stored(folder, data, topics=(ROOM,)):
    """Write a blob with a copy for the host, and return its three files."""
    name, record = blake3(data).hexdigest(), msgspec.json.encode(Stored(len(data), 0, None, topics, topics))
    contents = {f"{name}.json": record, f"{name}.data": data, f"{aliases.SUBFOLDER}/{name}.jpg": data}
    return [write(folder / path, content) for path, content in contents.items()]


def loaded(folder):
    store = Store(folder, lambda: 0)
    store.load()
    return store


def test_a_file_that_is_in_order_takes_400_bytes_and_is_not_examined(tmp_path, monkeypatch):
    count, examined = 500, []
    for number in range(count):
        stored(tmp_path, number.to_bytes(2))
    for module in (directory, aliases):
        monkeypatch.setattr(module, "is_plain", examined.append)
    tracemalloc.start()
    try:
        store = loaded(tmp_path)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert (store.count, store.used_bytes, examined) == (count, 2 * count, [tmp_path / aliases.SUBFOLDER])
    assert peak < 400 * count
    assert list(store.held) == sorted(store.held)


def test_a_long_record_is_read_whole(tmp_path):
    topics = tuple(f"{number:064x}" for number in range(200))
    stored(tmp_path, b"popular", topics)
    assert [tuple(one.topics()) for one in loaded(tmp_path).held.values()] == [topics]


def test_a_damaged_record_is_reported_and_keeps_its_data_but_a_missing_one_does_not(tmp_path, caplog):
    sound, damaged, crashed = (stored(tmp_path, data) for data in (b"sound", b"damaged", b"crashed"))
    damaged[0].write_bytes(b"{")
    crashed[0].unlink()
    assert [one.hex() for one in loaded(tmp_path).held] == [sound[0].stem]
    assert {one for one in tmp_path.rglob("*") if one.is_file()} == {*sound, *damaged}
    assert caplog.messages == ["a file of the blob store is ignored: DecodeError"]


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such modes")
def test_what_an_old_release_has_left_open_or_linked_is_mended(tmp_path):
    _, data, copy = stored(tmp_path, b"old")
    data.chmod(0o644)
    copy.unlink()
    os.link(data, copy)
    loaded(tmp_path)
    assert (data.stat().st_mode & 0o777, copy.samefile(data), copy.read_bytes()) == (0o600, False, b"old")
