"""Piped bytes, arguments and displayed text: as tables in this process, then through the command line."""

import json
import os
import re
import subprocess
import sys
import unicodedata
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path

import pytest
from blake3 import blake3

from kits.terminal_kit import ENV, PATIENCE_S
from kukuri_sidecar.terminal.decoding import MAX_LINE_CHARS, UnusableInput, checked_text, split_lines
from kukuri_sidecar.terminal.outbox import CAUSES, NOBODY, ChatOutbox
from kukuri_sidecar.terminal.screen import plain
from kukuri_sidecar.terminal.secret_files import read_password
from peers.launcher import from_source
from peers.sidecar import command

HELLO = "\u3053\u3093\u306b\u3061\u306f\u8868\u2460"
HELLO_CP932 = bytes.fromhex("82b1 82f1 82c9 82bf 82cd 955c 8740")
UP = "\u4e0a\U0001fa77"  # In UTF-16, the first character contains the byte of a line feed.
AS_WRITTEN = [
    "\U0001fa77",
    "\U0001f468\u200d\U0001f469\u200d\U0001f467",
    "\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645",
    "\U0001f1ef\U0001f1f5",
    "\U0001f3f3\ufe0f\u200d\U0001f308",
    "\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",
    "a\u3000b\xa0c\xadd",
]
DECODED = [
    (b"", []),
    (b"a\r\n\r\nb\rc\nd", ["a", "", "b", "c", "d"]),
    (b"\xef\xbb\xbfa\n\xef\xbb\xbfb\r", ["a", "b"]),
    (f"\ufeff{UP}\r\n{HELLO}".encode(), [UP, HELLO]),
]
NOT_UTF8 = [
    HELLO_CP932 + b"\r\nmore",
    b"gr\xfc\xdf",
    b"roses\xe3\x81",
    "roses\r\n".encode("utf-16-le"),
    "roses\r\n".encode("utf-16-be"),
    *(
        f"\ufeff{UP}\r\n{HELLO}".encode(encoding)
        for encoding in ("utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be")
    ),
]


@pytest.mark.parametrize(("data", "lines"), DECODED)
def test_decoded(data: bytes, lines: list[str]) -> None:
    assert list(split_lines(BytesIO(data))) == lines


@pytest.mark.parametrize("data", NOT_UTF8)
def test_another_encoding_gives_no_line_and_no_password(data: bytes, tmp_path: Path) -> None:
    message = "line 1 is not UTF-8 text; convert the whole input to UTF-8"
    with pytest.raises(UnusableInput, match=f"^{message}$"):
        next(split_lines(BytesIO(data)))
    (file := tmp_path / "password").write_bytes(data)
    with pytest.raises(UnusableInput, match=f"^--password-file: {message}$"):
        read_password(str(file))


@pytest.mark.parametrize("before", ["", "\ufeff", "\ufeff\ufeff", "\ufeff\r\n", " \n\ufeff"])
@pytest.mark.parametrize("after", ["", "\n", "\r\n", "\r", "\r\r\n", "\n\ufeff", "\n \n"])
def test_a_password_is_the_same_however_it_is_saved(before: str, after: str, tmp_path: Path) -> None:
    """Backups depend on it. Only CR and LF end its line, and nothing in it is trimmed or normalised."""
    password = f" {HELLO}e\u0301\ufeff\x0b\x0c\x1a\x1c\x85\u2028#\t"
    (file := tmp_path / "password").write_bytes(f"{before}{password}{after}".encode())
    assert read_password(str(file)) == password


@pytest.mark.parametrize(
    "surplus", [-1, 0, 1, *(MAX_LINE_CHARS + n for n in (-2, -1, 0)), 20 * MAX_LINE_CHARS]
)
def test_a_long_line_is_refused_without_being_buffered(surplus: int) -> None:
    data = b"\xef\xbb\xbf" + b"x" * (MAX_LINE_CHARS + surplus) + b"\nnext"
    line, following = split_lines(BytesIO(data))
    assert following == "next"
    if surplus <= 0:
        assert checked_text(line, "it") == "x" * (MAX_LINE_CHARS + surplus)
    else:
        assert len(line) <= 2 * MAX_LINE_CHARS
        with pytest.raises(UnusableInput, match="more than 1048576 characters"):
            checked_text(line, "it")


def test_of_all_code_points_only_controls_and_separators_are_replaced() -> None:
    directions = {"LRE", "RLE", "LRO", "RLO", "PDF", "LRI", "RLI", "FSI", "PDI"}
    everything = "".join(map(chr, range(sys.maxunicode + 1)))
    replaced = {char for char, shown in zip(everything, plain(everything), strict=True) if char != shown}
    assert replaced == {*"\u061c\u200e\u200f"} | {
        char
        for char in everything
        if unicodedata.category(char) in ("Cc", "Cs", "Zl", "Zp")
        or unicodedata.bidirectional(char) in directions
    }


@pytest.mark.parametrize("state", ["acked", *CAUSES])
def test_a_lost_line_is_reported_once(state: str) -> None:
    said: list[str] = []
    outbox = ChatOutbox(said.append)
    outbox.on_event({"type": "topic.neighbor_up"})
    outbox.warn_if_alone()
    outbox.on_sent("a")
    outbox.on_event({"type": "topic.published", "message_id": "a", "state": state})
    outbox.wait()
    outbox.close()
    assert said == ([] if state == "acked" else [f"1 line was not delivered: {CAUSES[state]}"])
    assert outbox.has_loss == (state != "acked")


def test_lines_that_nobody_came_for_share_one_sentence() -> None:
    said: list[str] = []
    outbox = ChatOutbox(said.append)
    outbox.warn_if_alone()
    outbox.on_sent("a")
    outbox.on_sent("b")
    outbox.wait(0)
    outbox.close()
    assert said == [NOBODY, f"2 lines were not delivered: {NOBODY}"]


# --- the command line ------------------------------------------------------------------------------------


def run(*arguments: str | bytes, data: bytes = b"", **env: str) -> tuple[int, str, list[str]]:
    """Return the exit code, stdout, and the lines of stderr."""
    # With Python 3.14, PyInstaller's loader refuses an argument that is not UTF-8 before our code runs.
    frozen = sys.version_info < (3, 14) or all(isinstance(one, str) for one in arguments)
    line, env = [*command(frozen=frozen), *arguments], {**ENV, "LC_ALL": "C.UTF-8", **env}
    done = subprocess.run(line, input=data, capture_output=True, timeout=2 * PATIENCE_S, env=env)
    return done.returncode, done.stdout.decode(), done.stderr.decode().splitlines()


class Listener:
    """A running ``chat`` in the topic "garden"."""

    def __init__(self, output: Iterator[bytes]) -> None:
        self._lines = (line.decode().removesuffix("\n").removesuffix("\r") for line in output)
        self.ticket = next(line for line in self._lines if "--peer" in line).split()[-1]

    def hears(self, name: str, *texts: str) -> None:
        said = (line for line in self._lines if line.startswith(name))
        assert sorted(next(said) for _ in texts) == sorted(f"{name}  {text}" for text in texts)


@pytest.fixture(scope="module")
def listener() -> Iterator[Listener]:
    line, env = [*command(frozen=True), "chat", "garden"], {**ENV, "LC_ALL": "C.UTF-8"}
    with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env) as process:
        assert process.stdout
        yield Listener(process.stdout)


@pytest.mark.long
def test_a_bom_with_crlf_and_empty_lines_is_shown_as_written(listener: Listener) -> None:
    data = "\r\n".join(["", " ", UP, "", *AS_WRITTEN, "a\u202eb\x1bc\u2028d", ""]).encode("utf-8-sig")
    code, _, errors = run("chat", "garden", "--name", "ann", "--peer", listener.ticket, data=data)
    assert (code, errors) == (0, [])
    listener.hears("ann", UP, *AS_WRITTEN, "a b c d")


def test_piped_lines_are_sent_up_to_the_first_that_is_not_utf8(listener: Listener) -> None:
    line = ("chat", "garden", "--name", "bob", "--peer", listener.ticket)
    code, _, errors = run(*line, data=HELLO.encode() + (b"\r\n" + HELLO_CP932) * 3)
    assert (code, errors) == (1, ["not sent: line 2 is not UTF-8 text; convert the whole input to UTF-8"])
    listener.hears("bob", HELLO)


def test_each_line_that_is_not_sent_has_a_sentence_and_the_exit_code_is_1() -> None:
    data = b"\n".join([b"x" * (1 << 20), b"x" * 100_000, b"x" * 100_000 + b"\0"])
    code, output, errors = run("chat", "garden", "--json", data=data)
    assert code == 1
    assert [line.partition(":")[0] for line in errors] == ["not sent"] * 3
    assert all(json.loads(line)["type"] for line in output.splitlines())


@pytest.mark.long
def test_30_s_without_anybody_end_with_a_sentence() -> None:
    code, _, errors = run("chat", "garden", data=b"hello\nanybody?\n")
    assert (code, errors) == (1, [f"2 lines were not delivered: {NOBODY}"])


@pytest.mark.parametrize(
    "words", ["chat", "doctor --topic", "chat x --name", "chat x --peer", "chat x --data-dir"]
)
@pytest.mark.repeated
def test_an_argument_of_raw_bytes_is_refused_in_one_line(words: str, tmp_path: Path) -> None:
    code, _, [error] = run(*words.split(), os.fsencode(tmp_path) + b"/caf\xe9")
    assert code == 2
    assert "is not UTF-8" in error


def test_blank_arguments_are_refused() -> None:
    assert run("chat", "\u3000") == (2, "", ["kukuri-sidecar chat: the topic name is blank"])
    assert run("chat", "x", "--data-dir=") == (
        2,
        "",
        ["kukuri-sidecar chat: --data-dir is empty; name a folder"],
    )


@pytest.mark.long
def test_a_topic_name_is_tidied_unless_exact() -> None:
    typed, tidy = "cafe\u0301\u3000", "caf\xe9"
    _, output, [note] = run("chat", typed)
    assert re.fullmatch(f'topic "{tidy}": removed spaces.*NFC.*--exact keeps it as typed', note)
    assert f"topic id {blake3(tidy.encode()).hexdigest()[:10]}" in output
    _, output, notes = run("chat", typed, "--exact")
    assert f"topic id {blake3(typed.encode()).hexdigest()[:10]}" in output
    assert note not in notes
    _, output, notes = run("watch", "--topic", typed, "--json", "--seconds", "1")
    assert (json.loads(output.splitlines()[0])["topics"][0]["name"], notes) == (tidy, [note])
    # The invalid peer ends ``doctor`` before its checks, which take ten seconds.
    assert run("doctor", "--topic", typed, "--peer", "x")[2][0] == note


@pytest.mark.parametrize("words", ["chat x", "watch", "doctor", "resolve " + "0" * 64])
@pytest.mark.repeated
@pytest.mark.skipif(os.name == "nt", reason="Windows has no /dev/fd")
def test_a_sidecar_that_does_not_start_is_quoted_with_its_exit_code(words: str, tmp_path: Path) -> None:
    """Only the command can read this configuration, because its child does not inherit the descriptor."""
    (tmp_path / "app.json").write_text("{}")
    script = f'"$@" {words} --config /dev/fd/9 9<app.json </dev/null'
    line = ["sh", "-c", script, "sh", *from_source()]
    done = subprocess.run(line, capture_output=True, text=True, timeout=PATIENCE_S, env=ENV, cwd=tmp_path)
    quoted, own = done.stderr.splitlines()
    assert re.match("kukuri-sidecar: .*/dev/fd/9", quoted)
    assert "the sidecar ended with exit code 2" in own
    assert done.returncode == 2
