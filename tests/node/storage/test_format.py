"""The file `format`, which keeps a sidecar away from the data of a later version."""

import errno

import anyio
import pytest

from kukuri_sidecar import __version__
from kukuri_sidecar.errors import ProfileTooNew
from kukuri_sidecar.node.storage import profile
from kukuri_sidecar.rooms.backup import archive
from kukuri_sidecar.rooms.backup.writing import back_up
from peers.sidecar import RpcError, command, named, node, sidecar

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio"


def snapshot(folder):
    return {
        one: (one.stat().st_mtime_ns, one.is_file() and one.read_bytes())
        for one in [folder, *folder.rglob("*")]
    }


@pytest.fixture
async def folder(tmp_path):
    async with node(data_dir=named(tmp_path / "me")) as ada:
        await ada.call("topic.join", topic="notes", mode="signed", history={}, remember=True)
    return tmp_path / "me"


async def test_a_later_profile_is_refused_and_stays_as_it_is(folder, tmp_path):
    assert (folder / "format").read_text() == "1\n"
    (folder / "format").write_text("2\n")
    (folder / "topics.json").write_text('{"version": 2}')
    before = snapshot(folder)

    async with sidecar() as ada:
        with pytest.raises(RpcError, match=f"needs a newer version than {__version__}") as refusal:
            await ada.initialize(data_dir=named(folder))
    assert refusal.value.kind == "profile_too_new"
    for words in (
        ["backup", tmp_path / "backup"],
        ["rooms", "--ban", "ab" * 32],
        ["serve", "keeper", "--topic", "a"],
    ):
        ended = await anyio.run_process([*command(), *map(str, words), "--data-dir", folder], check=False)
        assert (ended.returncode, b"needs a newer version" in ended.stderr) == (2, True), ended.stderr
    assert snapshot(folder) == before


@pytest.mark.parametrize("text", [b"2", b"\xef\xbb\xbf2\r\n", b" 10\n"])
def test_the_number_may_be_saved_by_any_editor(tmp_path, text):
    (tmp_path / "format").write_bytes(text)
    with pytest.raises(ProfileTooNew):
        profile.Profile.open(tmp_path)


@pytest.mark.parametrize(
    ("text", "after"), [(b"", b"1\n"), (b"A4\xff", b"A4\xff"), (b"9" * 5000, b"9" * 5000)]
)
def test_a_file_without_a_number_opens_and_an_applications_own_is_kept(tmp_path, text, after):
    (tmp_path / "format").write_bytes(text)
    opened = profile.Profile.open(tmp_path)
    opened.note_format()
    opened.close()
    assert (tmp_path / "format").read_bytes() == after


async def test_a_folder_in_the_place_of_the_file_does_not_stop_the_start(folder):
    (folder / "format").unlink()
    (folder / "format").mkdir()
    async with node(data_dir=named(folder)) as ada:
        assert len((await ada.call("topic.list"))["topics"]) == 1


def test_a_full_disk_does_not_stop_the_start(tmp_path, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(profile, "sync", fail)
    opened = profile.Profile.open(tmp_path)
    opened.note_format()
    opened.close()
    assert [one.name for one in tmp_path.iterdir()] == ["lock"]


async def test_a_backup_carries_the_number(folder, tmp_path, monkeypatch):
    back_up(folder, tmp_path / "ours", None, lambda *_: None, files=True, overwrite=False, unencrypted=True)
    with monkeypatch.context() as later:
        later.setattr(archive, "FORMAT", 2)
        back_up(
            folder, tmp_path / "later", None, lambda *_: None, files=True, overwrite=False, unencrypted=True
        )

    async with node() as ada:
        with pytest.raises(RpcError) as refusal:
            await ada.call(
                "profile.restore", path=named(tmp_path / "later"), data_dir=named(tmp_path / "new")
            )
        assert (refusal.value.kind, (tmp_path / "new").exists()) == ("backup_too_new", False)
        await ada.call("profile.restore", path=named(tmp_path / "ours"), data_dir=named(tmp_path / "new"))
    assert (tmp_path / "new/format").read_text() == "1\n"
