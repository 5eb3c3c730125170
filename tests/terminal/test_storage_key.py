"""The commands on a sealed profile."""

import getpass
import shutil

import pytest

from kits.commands import running
from kits.sealing_kit import KEY, OTHER_KEY, files_of
from kukuri_sidecar.terminal import rooms
from kukuri_sidecar.terminal.arguments import make_parser
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.failures import explained
from kukuri_sidecar.terminal.secret_files import read_storage_key
from peers.sidecar import ROOT


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "key").write_text(f'"{KEY.hex().upper()}"\n', encoding="utf-8-sig")
    copy = shutil.copytree(ROOT / "tests/compat/stored/sealed-1", tmp_path / "me")
    (copy / "identity.json").chmod(0o600)
    return copy


def parsed(line):
    return make_parser().parse_args(line.split())


@pytest.mark.parametrize(
    ("line", "typed", "refusal"),
    [
        ("--data-dir me --storage-key-file key", [], None),
        ("--data-dir me --ask-storage-key", [KEY], None),
        ("--data-dir new --ask-storage-key", [KEY, KEY], None),
        ("--data-dir new --ask-storage-key", [KEY, OTHER_KEY], "differ"),
        ("--data-dir me --ask-storage-key", [b""], "64 hexadecimal"),
        ("--storage-key-file key", [], "add --data-dir"),
    ],
)
def test_the_key_is_typed_or_in_a_file(monkeypatch, line, typed, refusal):
    answers = iter(typed)
    monkeypatch.setattr(getpass, "getpass", lambda prompt: next(answers).hex())
    if refusal:
        with pytest.raises(UnusableInput, match=refusal):
            read_storage_key(parsed(f"watch {line}"))
    else:
        assert read_storage_key(parsed(f"watch {line}")) == KEY


def test_the_key_is_no_argument(capsys):
    for option in "--storage-key ", "--storage-key-hex=":
        with pytest.raises(SystemExit):
            parsed(f"serve keeper --data-dir me {option}{KEY.hex()}")
    assert KEY.hex() not in capsys.readouterr().err


def test_deleting_a_room_needs_the_key(folder, capsys):
    (folder / "groups.json").unlink()
    (log := folder / f"group-{'0' * 64}.log").touch()
    before, line = files_of(folder), f"rooms --data-dir me --delete {'0' * 64}"
    assert (explained(rooms.run, parsed(line)), files_of(folder)) == (2, before)
    assert "--storage-key-file" in capsys.readouterr().err
    assert (explained(rooms.run, parsed(f"{line} --storage-key-file key")), log.exists()) == (0, False)


@pytest.mark.long
@pytest.mark.parametrize(
    ("line", "success"),
    [
        ("backup b --password-file key", "backed up"),
        ("chat family --group", "hello"),
        ("doctor --json", r'"profile",\s*"status":\s*"(ok|pass)'),
        ("serve keeper --enrol --keep-running", "endpoint_id"),
    ],
)
def test_a_command_asks_for_the_key_and_works_with_it(folder, line, success):
    if "keeper" in line:
        for file in folder / "groups.json", *folder.glob("history-*"):
            file.unlink()
    before, words = files_of(folder), [*line.split(), "--data-dir", "me"]
    with running(*words, cwd=folder.parent) as command:
        assert command.end() in (1, 2)
    assert ("is sealed" in command.seen, "damaged" in command.seen, files_of(folder)) == (True, False, before)
    with running(*words, "--storage-key-file", "key", cwd=folder.parent) as command:
        command.until(success)
    assert KEY.hex() not in command.seen.lower()


@pytest.mark.long
def test_restore_seals(folder):
    for line in "backup b --data-dir me", "restore b --data-dir new":
        with running(*f"{line} --password-file key --storage-key-file key".split(), cwd=folder.parent) as one:
            assert one.end() == 0, one.seen
    assert b"secret_key_hex" not in files_of(folder.with_name("new"))["identity.json"]
