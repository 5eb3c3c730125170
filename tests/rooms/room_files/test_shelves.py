"""A sealed file that cannot be deleted now, as on Windows while it is sent."""

import tempfile
import time
from pathlib import Path
from types import SimpleNamespace

import anyio
import pytest

from kukuri_sidecar.errors import FileError
from kukuri_sidecar.rooms.room_files.fetcher import remove
from kukuri_sidecar.rooms.room_files.shelves import SealedShelf
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.room_files import SEALED_NAME_BYTES

pytestmark = pytest.mark.anyio

TOPIC = TopicId(bytes(32))
OPEN, OTHER = b"a" * SEALED_NAME_BYTES, b"b" * SEALED_NAME_BYTES


async def test_an_open_file_keeps_no_other_and_goes_later(tmp_path, monkeypatch):
    shelf, unlink = SealedShelf(None, tmp_path, None), Path.unlink
    shelf.path(TOPIC, OPEN).parent.mkdir()
    for name in (OPEN, OTHER):
        shelf.path(TOPIC, name).touch()

    def refuse(path, **options):
        if path == shelf.path(TOPIC, OPEN):
            raise PermissionError("in use")
        unlink(path, **options)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "unlink", refuse)
        with pytest.raises(FileError):
            await remove(SimpleNamespace(sealed=shelf), [(TOPIC, OPEN), (TOPIC, OTHER)])
        await shelf.remove_postponed()
    assert list(await shelf.names(TOPIC)) == [OPEN]
    await shelf.remove_postponed()
    assert not await shelf.names(TOPIC)


async def test_rooms_that_begin_together_share_one_temporary_folder(tmp_path, monkeypatch):
    shelf, make = SealedShelf(None, None, None), tempfile.mkdtemp

    def slowly(prefix):
        time.sleep(0.05)
        return make(prefix=prefix, dir=tmp_path)

    monkeypatch.setattr(tempfile, "mkdtemp", slowly)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(shelf.names, TOPIC)
        tasks.start_soon(shelf.begun, TopicId(b"\1" * 32))
    shelf.close()
    assert not list(tmp_path.iterdir())
