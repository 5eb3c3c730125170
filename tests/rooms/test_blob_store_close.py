"""What a node without a profile deletes first, as the deadline of an exit can cut the deletion short."""

import os

from blake3 import blake3

from kukuri_sidecar.rooms.blobs.records import Unfinished, Use
from kukuri_sidecar.rooms.blobs.store import Store
from kukuri_sidecar.wire.ids import BlobHash

ROOM = "ab" * 32


def with_copy(store, data, *, is_encrypted):
    blob_hash = BlobHash(blake3(data).digest())
    store.data_file(blob_hash).write_bytes(data)
    store.keep(blob_hash, len(data), Use(ROOM, ROOM, is_encrypted=is_encrypted), None)
    copy = store.directory.alias(f"{blob_hash.hex()}.jpg")
    copy.write_bytes(data)
    return copy


def test_the_plain_copies_of_private_files_go_first(monkeypatch):
    store = Store(None, lambda: 0)
    copies = [with_copy(store, bytes([number]), is_encrypted=number % 10 == 5) for number in range(30)]
    begun = store.directory.file("folder.part")
    begun.mkdir()
    (begun / "file").touch()
    store.note_partial(begun, Unfinished(ROOM, 1, None, ROOM, files=1))
    deleted, unlink = [], os.unlink

    def note(path, **options):
        deleted.append(str(path))
        unlink(path, **options)

    monkeypatch.setattr(os, "unlink", note)
    store.close()
    assert sorted(deleted[:3]) == sorted(map(str, copies[5::10]))
    assert not begun.parent.exists()
