"""`send` and `receive`, also as the Windows program."""

import json
import os
import subprocess
import sys
from contextlib import contextmanager

import pytest

from kits.blob_kit import hash_of, random_file
from kits.folder_kit import read_folder, small_files, write_folder
from kits.terminal_kit import ENV, Terminal
from peers.sidecar import DEADLINE_S, command

NAME = "写真 (1).jpg"


@contextmanager
def sending(folder, *arguments):
    line, pipe = [*command(), "send", *arguments], subprocess.PIPE
    with subprocess.Popen(line, cwd=folder, env=ENV, stdin=pipe, stdout=pipe, stderr=pipe) as sender:
        try:
            yield sender, sender.stdout.readline().decode().strip()
        finally:
            sender.kill()


def receive(folder, *arguments):
    line = [*command(), "receive", *arguments]
    return subprocess.run(
        line, cwd=folder, env=ENV, input="", capture_output=True, encoding="utf-8", timeout=2 * DEADLINE_S
    )


@pytest.mark.long
def test_a_picture_goes_from_one_terminal_to_another(tmp_path):
    source, downloads = random_file(tmp_path / NAME, 2_000_000), tmp_path / "受信"
    downloads.mkdir()
    with sending(tmp_path, NAME, "--once") as (sender, ticket):
        done = receive(downloads, ticket, NAME)
        assert done.returncode == 0, done.stderr
        assert NAME in done.stderr
        assert sender.wait(DEADLINE_S) == 0
    assert [(file.name, hash_of(file)) for file in downloads.iterdir()] == [(NAME, hash_of(source))]


@pytest.mark.long
def test_receive_names_what_is_wrong(tmp_path):
    source = random_file(tmp_path / "a", 100)
    with sending(tmp_path, "a") as (_, ticket):
        for arguments, words in (((ticket, "a"), "--overwrite"), ((ticket[:-9],), "copy all of it")):
            done = receive(tmp_path, *arguments)
            assert (done.returncode, words in done.stderr) == (2, True)
        got = json.loads(receive(tmp_path, f"“{ticket}”", "--json").stdout)
        assert hash_of(tmp_path / got["hash"][:10]) == hash_of(source)
        random_file(source, 101)
        done = receive(tmp_path, ticket, "b")
        assert (done.returncode, "changed" in done.stderr) == (1, True)


@pytest.mark.long
def test_a_terminal_shows_a_bar(tmp_path):
    random_file(tmp_path / "a", 1_000_000)
    pty = pytest.importorskip("pty")
    ours, theirs = pty.openpty()
    with sending(tmp_path, "a") as (_, ticket):
        line = [*command(), "receive", ticket, "b"]
        with subprocess.Popen(
            line, cwd=tmp_path, env=ENV, stdin=theirs, stdout=theirs, stderr=theirs
        ) as process:
            Terminal(process, ours).until(r"(?s)receiving \[#{20}\] 100% of 1.0 MB .* direct.*verified")
    os.close(ours)
    os.close(theirs)


@pytest.mark.long
def test_a_folder_arrives_under_its_name(tmp_path):
    files, downloads = small_files(20), tmp_path / "受信"
    write_folder(tmp_path / "思い出", files)
    downloads.mkdir()
    with sending(tmp_path, "思い出/", "--once") as (sender, ticket):
        done = receive(downloads, ticket)
        assert (done.returncode, "20 files" in done.stderr) == (0, True), done.stderr
        assert sender.wait(DEADLINE_S) == 0
    assert read_folder(downloads) == {f"思い出/{name}": data for name, data in files.items()}


@pytest.mark.skipif(sys.platform != "linux", reason="other systems have no such names")
@pytest.mark.long
def test_latin_1_names_are_transferred(tmp_path):
    latin = os.fsdecode(b"caf\xe9")
    home = write_folder(tmp_path / latin, {f"{latin}/{latin}.txt": b"au lait"})
    with sending(home, latin) as (_, ticket):
        assert json.loads(receive(home, ticket, "--json").stdout)["path"].endswith("/café/café")
        assert "café/café exists" in receive(home, ticket).stderr
    with sending(home / latin, f"{latin}.txt") as (_, ticket):
        assert receive(home, ticket, f"{latin}.copy").returncode == 0
    names = (f"{latin}/{latin}.txt", "café/café.txt", f"{latin}.copy")
    assert read_folder(home) == dict.fromkeys(names, b"au lait")


@pytest.mark.long
def test_a_changed_file_is_named_and_a_receiver_that_has_all_ends_the_sender(tmp_path):
    files = {"a": bytes(50_000), "b": b"2"}
    for top in ("d", "home/d"):
        write_folder(tmp_path / top, files)
    with sending(tmp_path, "d", "--once") as (sender, ticket):
        (tmp_path / "d" / "b").write_text("edited")
        assert "(d/b)" in receive(tmp_path, ticket, "new").stderr
        got = json.loads(receive(tmp_path / "home", ticket, "--overwrite", "--json").stdout)
        assert (got["received_bytes"], sender.wait(DEADLINE_S)) == (0, 0)
