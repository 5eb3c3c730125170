"""What a keeper's table and marks say together, and what `rooms` does to them, without a node."""

import os
import shutil
from contextlib import closing
from dataclasses import replace

import pytest

from kits.operator_kit import rooms, unwritable
from kukuri_sidecar.assembly.servers.enrolled_marks import MARKS_FOLDER, Mark, Marks
from kukuri_sidecar.assembly.servers.enrolled_register import Entry, Register, mark_of
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable, Idle, Row
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.wire.ids import TopicId

GROUP = TopicId(b"\1" * 32)
ROW = Row(GROUP, b"\2" * 32, b"\3" * 32, None, 1 << 20, 1_000, "kept")
BANNED = {"banned": [{"topic_id": GROUP.hex()}]}
NOBODY = 65_534


@pytest.fixture
def folder(tmp_path):
    """A stopped keeper's folder with one group."""
    (folder := tmp_path / "keeper").mkdir()
    Register(folder).enrol(ROW)
    (folder / log_name(GROUP)).write_bytes(b"records")
    return folder


def standing(folder):
    return Register(folder).read().get(GROUP, Entry()).standing


def has_data(folder):
    return (folder / log_name(GROUP)).exists()


# Key: the state of the row. Values: the verdict if the table has missed a mark of each kind.
KINDS = ("enrolled", "deleting", "deleted", "allowed", "own")
OUTRANKED = {
    None: ("unclaimed", "deleting", "deleted", "allowed", "own"),
    "waiting": ("unclaimed", "deleting", "deleting", "waiting", "own"),
    "kept": ("kept", "deleting", "deleting", "kept", "own"),
    "deleting": ("unclaimed", "deleting", "deleting", "unclaimed", "own"),
    "deleted": ("unclaimed", "deleting", "deleted", "allowed", "own"),
}


@pytest.mark.parametrize("state", OUTRANKED)
def test_a_mark_counts_only_if_the_table_has_missed_it(state):
    row = state and replace(ROW, state=state, access_key=b"" if state == "deleted" else ROW.access_key)
    marks = [mark_of(ROW, 5) if kind == "enrolled" else Mark(5, kind) for kind in KINDS]
    assert tuple(Entry(row, 4, [one]).standing for one in marks) == OUTRANKED[state]
    expected = [state] * 5 if state else ["own", "allowed", "allowed", "allowed", "own"]
    for seen in (5, 6):
        assert [Entry(row, seen, [one]).standing for one in marks] == expected


def test_an_older_row_with_another_key_is_not_served():
    assert Entry(ROW, 4, [mark_of(replace(ROW, access_key=bytes(32)), 5)]).standing == "unclaimed"


def test_data_that_a_copy_brings_back_without_a_row_follows_the_newer_mark():
    standings = [Entry(None, 0, [mark_of(ROW, 4), Mark(5, kind)]).standing for kind in KINDS[1:]]
    assert standings == ["deleting", "deleting", "unclaimed", "own"]


@pytest.mark.parametrize("state", OUTRANKED)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seen", [4, 5])
def test_settling_changes_no_verdict_and_then_the_table_may_be_lost(tmp_path, monkeypatch, state, kind, seen):
    monkeypatch.setattr(os, "fsync", lambda fd: None)
    register = Register(tmp_path)
    (tmp_path / log_name(GROUP)).touch()
    register.table.add(ROW)
    register.table.move(GROUP, state, seen)
    Marks(tmp_path).change([(GROUP, mark_of(ROW, 5) if kind == "enrolled" else Mark(5, kind), [])])
    before = standing(tmp_path)
    register.settle({})
    settled = register.read()
    with unwritable("table", "marks"):  # Nothing is left to write.
        register.settle({})
    assert (standing(tmp_path), register.read(), has_data(tmp_path)) == (before, settled, True)
    (tmp_path / "enrolled.sqlite").unlink()
    assert standing(tmp_path) == ("unclaimed" if before in ("waiting", "kept") else before)


@pytest.mark.parametrize("written", ["marks", "table"])
@pytest.mark.parametrize("decision", KINDS[1:])
def test_a_decision_holds_if_a_kill_or_the_disk_leaves_half_of_it(folder, decision, written):
    if decision == "allowed":
        Register(folder).decide(GROUP, "deleted")
    with unwritable("table" if written == "marks" else "marks"):
        Register(folder).decide(GROUP, decision)
    assert standing(folder) == ("deleting" if (decision, written) == ("deleted", "marks") else decision)


def test_a_decision_that_is_saved_nowhere_fails(folder):
    with unwritable("table", "marks"), pytest.raises(StorageError):
        Register(folder).decide(GROUP, "own")
    assert standing(folder) == "kept"


def test_an_offer_does_not_undo_a_deletion_that_the_keeper_has_yet_to_see(folder):
    Register(folder).decide(GROUP, "deleting")
    with pytest.raises(StorageError):
        Register(folder).enrol(ROW)
    assert standing(folder) == "deleting"


def test_a_lifted_ban_outranks_a_copy_also_after_an_expiry(folder, tmp_path):
    rooms(folder, delete=GROUP.hex())
    copy, register = shutil.copytree(folder, tmp_path / "copy"), Register(folder)
    rooms(folder, allow=GROUP.hex())
    register.enrol(ROW)
    register.forget(GROUP)
    shutil.copytree(copy, folder, dirs_exist_ok=True)
    assert register.bans() == {}


def test_only_a_mark_without_data_is_dropped_and_unknown_names_stay(folder):
    (folder / "enrolled.sqlite").unlink()
    names = {"notes.txt", f"{GROUP.hex()}.9.later", f"{GROUP.hex()}.09.deleted", f"{GROUP.hex()}.9.enrolled"}
    for name in names:
        (folder / MARKS_FOLDER / name).touch()
    Register(folder).settle({})
    assert (standing(folder), (folder / "enrolled.sqlite").exists()) == ("unclaimed", False)
    (folder / log_name(GROUP)).unlink()
    Register(folder).settle({})
    assert set(os.listdir(folder / MARKS_FOLDER)) == names


def test_reading_writes_nothing(tmp_path):
    (file := tmp_path / "enrolled.sqlite").touch()  # A full disk leaves this of a first offer.
    register = Register(tmp_path)
    register.settle({})
    assert (register.read(), register.bans(), register.table.read_idle()) == ({}, {}, (0.0, {}))
    assert (list(tmp_path.iterdir()), file.read_bytes()) == ([file], b"")


def test_void_counts_of_expiry_do_not_return_with_the_next_save(folder):
    EnrolledTable(folder).save_idle(100.0, {GROUP: Idle(1.0, 2)}, [])
    assert EnrolledTable(folder).read_idle() == (100.0, {GROUP: Idle(1.0, 2)})
    (table := EnrolledTable(folder)).forget_idle()
    assert table.read_idle() == (0.0, {})
    table.save_idle(200.0, {}, [])
    assert EnrolledTable(folder).read_idle() == (200.0, {})


def test_deleting_makes_room_for_the_ban(folder):
    with unwritable("table", "marks", while_=lambda: has_data(folder)):
        with closing(Profile.open(folder)), pytest.raises(UnusableInput, match="stop the keeper"):
            rooms(folder, delete=GROUP.hex())
        assert (standing(folder), has_data(folder)) == ("kept", True)
        assert rooms(folder, delete=GROUP.hex())["deleted"]
    assert (rooms(folder, banned=True), has_data(folder)) == (BANNED, False)


def test_lifting_a_ban_erases_only_what_was_still_to_be_deleted(folder):
    EnrolledTable(folder).move(GROUP, "deleted")  # 0.8.0 then serves it from the file of invitations.
    rooms(folder, allow=GROUP.hex())
    assert has_data(folder)


def test_a_room_is_deleted_only_by_an_id_that_is_its_own(folder):
    (twin := folder / log_name(TopicId(GROUP[:31] + b"\0"))).touch()
    for typed, reason in (
        (GROUP.hex()[:9], "at least"),
        (GROUP.hex()[:10], "several"),
        ("f" * 10, "no room"),
    ):
        with pytest.raises(UnusableInput, match=reason):
            rooms(folder, delete=typed)
    rooms(folder, delete=GROUP.hex())
    assert (has_data(folder), twin.exists()) == (False, True)


@pytest.mark.needs("root")
@pytest.mark.parametrize("lost", [None, "enrolled.sqlite", MARKS_FOLDER])
def test_root_leaves_the_deletion_to_the_keeper_and_no_file_of_its_own(folder, capsys, lost):
    if lost:
        (shutil.rmtree if lost == MARKS_FOLDER else os.unlink)(folder / lost)
    for path in (folder, *folder.rglob("*")):
        os.chown(path, NOBODY, NOBODY)
    assert rooms(folder, delete=GROUP.hex())["deleted"]
    assert "the keeper deletes the group" in capsys.readouterr().err
    assert (standing(folder), has_data(folder), rooms(folder, allow=GROUP.hex())) == ("deleting", True, 3)
    assert {one.stat().st_uid for one in folder.rglob("*")} == {NOBODY}
