"""The options of `rooms`, and how the guide carries bans to another folder."""

import json
import os
import shlex
import subprocess

import pytest

from install.guides import blocks
from kukuri_sidecar.assembly.servers.enrolled_register import Register
from kukuri_sidecar.assembly.servers.enrolled_table import Row
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.terminal import rooms
from kukuri_sidecar.terminal.arguments import make_parser
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.session import profile_path
from kukuri_sidecar.wire.ids import TopicId
from peers import stand_ins
from peers.launcher import ROOT

ID, OTHER = "3fa9c01b77" + "ab" * 27, "cd" * 32


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "keeper"


@pytest.fixture
def run(folder, capsys):
    def run(*words):
        arguments = make_parser().parse_args(["rooms", "--data-dir", str(folder), "--json", *words])
        arguments.storage_key = None
        assert rooms.run(arguments) == 0
        return json.loads(capsys.readouterr().out)

    return run


def store(folder, digits, *, is_enrolled=True):
    folder.mkdir(exist_ok=True)
    for name in ("lock", "identity.json", log_name(group_id := TopicId.from_hex(digits))):
        (folder / name).touch()
    if is_enrolled:
        Register(folder).enrol(Row(group_id, b"\2" * 32, b"\3" * 32, None, 1 << 20, 1_000, "kept"))
    return folder / log_name(group_id)


def bans(folder):
    return {one.hex(): standing for one, standing in Register(folder).bans().items()}


@pytest.mark.parametrize(
    "typed", [ID, ID.upper(), f'"{ID}"', f"'{ID.upper()}'", f"\u201c{ID}\u201d", f"{ID}\r"]
)
def test_a_pasted_id_is_banned_in_a_new_folder_that_a_keeper_takes(folder, run, typed):
    expected = {"banned": [{"topic_id": ID}]}
    assert [run("--ban", typed), run("--ban", typed), run("--ban"), run("--banned")] == [expected] * 4
    assert profile_path(str(folder)) == str(folder.resolve())
    assert os.name == "nt" or folder.stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize(
    ("typed", "cause"),
    [
        (ID[:10], "has 10 digits"),
        (ID[:63], "has 63 digits"),
        (ID + "0", "has 65 digits"),
        ("", "has 0 digits"),
        (ID[:63] + "g", "is not hexadecimal"),
    ],
)
def test_only_a_whole_id_is_banned(folder, run, typed, cause):
    with pytest.raises(UnusableInput, match=cause):
        run("--ban", typed)
    assert not folder.exists()
    log = store(folder, ID)
    with pytest.raises(UnusableInput, match=cause):
        run("--ban", typed)
    assert (log.exists(), bans(folder)) == (True, {})


@pytest.mark.parametrize("words", [["--ban"], ["--ban", ID], ["--banned"]])
def test_a_ban_goes_with_no_other_action(run, capsys, words):
    with pytest.raises(SystemExit):
        run(*words, "--allow", ID)
    assert "not allowed with" in capsys.readouterr().err


def test_a_list_makes_no_folder_and_delete_bans_no_unknown_id(folder, run):
    with pytest.raises(UnusableInput, match="--data-dir"):
        run("--ban")
    store(folder, OTHER)
    with pytest.raises(UnusableInput, match="no room has this id"):
        run("--delete", ID)
    assert bans(folder) == {}


def test_a_room_of_the_operators_is_banned_only_after_its_deletion(folder, run):
    log = store(folder, ID, is_enrolled=False)
    with pytest.raises(UnusableInput, match="not enrolled"):
        run("--ban", ID)
    assert (log.exists(), bans(folder)) == (True, {})
    run("--delete", ID)
    run("--ban", ID)
    assert bans(folder) == {ID: "deleted"}


@pytest.mark.skipif(os.name == "nt", reason="the guide's commands are for a POSIX shell")
@pytest.mark.parametrize(("old", "new"), [("keeper-before", "keeper"), ("keeper", "new-keeper")])
def test_the_guides_procedures_carry_the_bans_over(tmp_path, old, new):
    store(tmp_path / old, "ef" * 32)
    for one in (ID, OTHER):
        Register(tmp_path / old).decide(TopicId.from_hex(one), "deleted")
    log = store(tmp_path / new, ID) if new == "keeper" else tmp_path / new / "none"
    guide = blocks(ROOT / "docs/guides/keeper-operations.md", "sh")
    (script,) = [one for one in guide if f"--data-dir {new} --ban\n" in one]
    environment = os.environ | {"PYTHONPATH": str(ROOT / "sidecar"), "COLUMNS": "40"}
    with stand_ins.quick_command() as line:
        script = script.replace("kukuri-sidecar", shlex.join(line))
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=environment, check=True)
    assert (bans(tmp_path / new), log.exists()) == ({ID: "deleted", OTHER: "deleted"}, False)
