"""`chat` in private topics and with invitations, between real processes."""

import json
import re
import subprocess
import sys
import unicodedata

import pytest

from kits.terminal_kit import ENV, PATIENCE_S, run, terminal
from kukuri_sidecar.node.config.file import MAX_CONFIG_BYTES
from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.terminal.arguments import make_parser
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.secret_files import read_lines
from kukuri_sidecar.wire.account_secret import encode_secret
from peers.sidecar import command
from terminal.test_chat import TICKET, messages_in

PASSWORD = "grün がっこう 7"
# In a session of its own, the prompt cannot reach the terminal of whoever runs the tests.
DETACHED = (sys.executable, "-c", "import os, sys; os.setsid(); os.execvp(sys.argv[1], sys.argv[1:])")


@pytest.fixture(scope="module")
def invitations():
    made = run("chat", "family", "--private", "--forever", "--invite", "keeper", "--json")
    lines = [one for one in map(json.loads, made.stdout.splitlines()) if one["type"] == "invitation"]
    assert [(one["role"], one["access"]) for one in lines] == [("member", "private"), ("keeper", "private")]
    return {one["role"]: one["invitation"] for one in lines}


def refusal(*arguments):
    ended = run(*arguments)
    assert (ended.returncode, ended.stdout) == (2, ""), ended.stderr
    assert len(ended.stderr.splitlines()) == 1
    return ended.stderr


@pytest.mark.long
def test_an_invitation_brings_the_topic_its_members_and_its_history(tmp_path):
    with terminal("chat", "family", "--private", "--history", "--name", "ann") as ann:
        invitation = ann.until(r"(kukuritopic\w+)\W")[1]
        header = "family  " + re.search(r"topic id \w+  private", ann.seen)[0]
        assert "--peer" not in ann.seen
        bob = run("chat", f" “{invitation.upper()}”\n", "--name", "bob", said="hello\n")
        assert (bob.returncode, bob.stderr) == (0, "")
        assert header in bob.stdout
        assert "kukuritopic" not in bob.stdout.lower()
        assert "--peer" not in bob.stdout
        ann.until("bob.*hello")
        file = tmp_path / "family.txt"
        file.write_bytes(f"# from Ann\r\n{invitation[:70]}\r\n{invitation[70:]}\r\n".encode("utf-8-sig"))
        with terminal("chat", "--invitation-file", str(file)) as cy:
            cy.until("-- now --")
            assert messages_in(cy.seen) == ["bob: hello"]


@pytest.mark.long
def test_a_typed_password_and_a_saved_one_meet(tmp_path):
    file = tmp_path / "password.txt"
    with terminal("chat", "staff", "--ask-password", program=(*DETACHED, *command())) as ann:
        ann.until("password: ")
        ann.type(f"{PASSWORD}\n")
        ticket = ann.until(f"who has the name and the password can join with {TICKET}")[1]
        header = re.search(r"topic id \w+  private", ann.seen)[0]
        for encoding, ending in (("utf-8", "\r\n"), ("utf-8-sig", "\n\n")):
            file.write_bytes((unicodedata.normalize("NFD", PASSWORD) + ending).encode(encoding))
            bob = run(
                "chat", "staff", "--password-file", str(file), "--peer", ticket, said=f"in {encoding}\n"
            )
            assert (bob.returncode, bob.stderr) == (0, "")
            ann.until(f"in {encoding}")
        assert "grün" not in ann.seen
    file.write_text(f"{PASSWORD} ", "utf-8")
    other = run("chat", "staff", "--password-file", str(file), "--no-check-secret")
    assert "ends with a space" in other.stderr
    assert "private" in other.stdout
    assert header not in other.stdout


@pytest.mark.long
def test_a_public_topic_says_so_and_has_invitations_too():
    header, invitation = run("chat", "holiday", "--invite", "member").stdout.splitlines()
    assert re.fullmatch(r"holiday  topic id \w{10}  public", header)
    assert run("chat", invitation).stdout.splitlines()[0] == header
    assert run("chat", "kukuritopic for fans of long names").stdout.splitlines()[0].endswith("  public")


@pytest.mark.long
def test_an_unusable_invitation_is_refused_and_never_quoted(invitations):
    member = invitations["member"]
    for arguments, advice in (
        (("chat", invitations["keeper"]), "a keeper's invitation"),
        (("chat", f" {member[:80]}"), "cut short"),
        (("chat", member[3:], "--exact"), "begins with"),
        (("chat", member, "--private"), "needs no key"),
        (("chat", "--invitation-file", member), "give the path of a file"),
        (("chat", "family", "--peer", member), "--peer takes no invitation"),
        (("watch", "--topic", member), "name of a public topic"),
    ):
        said = refusal(*arguments)
        assert advice in said
        assert member[40:60] not in said


def test_a_recovery_secret_names_no_topic_and_is_never_quoted():
    secret = encode_secret(bytes(range(32)))
    said = refusal("chat", f" {secret}")
    assert ("recovery secret" in said, secret[14:25] in said.upper()) == (True, False)


def test_a_missing_or_unusable_password_never_joins_the_public_topic(tmp_path):
    file = tmp_path / "password.txt"
    for data, advice in ((b"", "blank"), (b"a\nb\n", "several lines"), (b"a\0b\0", "not UTF-8")):
        file.write_bytes(data)
        assert advice in refusal("chat", "staff", "--password-file", str(file))
    assert "give the path" in refusal("chat", "staff", "--password-file", "")
    assert "give TOPIC" in refusal("chat", "--ask-password")
    line = [*DETACHED, *command(), "chat", "staff", "--ask-password"]
    piped = subprocess.run(line, input=b"hello\n", capture_output=True, env=ENV, timeout=PATIENCE_S)
    assert (piped.returncode, piped.stdout) == (2, b"")
    assert b"needs a terminal" in piped.stderr


def test_the_size_of_a_file_is_bounded(tmp_path):
    file = tmp_path / "large"
    for size in (MAX_CONFIG_BYTES - 1, MAX_CONFIG_BYTES):
        file.write_bytes((b"x" * 1023 + b"\n") * (size // 1024) + b"x" * (size % 1024))
        assert read_lines(str(file), "--file") == ["x" * 1023] * (MAX_CONFIG_BYTES // 1024)
    file.write_bytes(b"x" * (MAX_CONFIG_BYTES + 1))
    with pytest.raises(UnusableInput, match="larger than 8 MiB"):
        read_lines(str(file), "--file")


@pytest.mark.parametrize(
    "option",
    ["--password x7x", "--password=x7x", "--invitation x7x", "--private --ask-password"],
)
def test_a_secret_in_an_argument_is_refused_and_not_quoted(option, capsys):
    with pytest.raises(SystemExit, match="2"):
        make_parser().parse_args(["chat", "staff", *option.split()])
    assert "x7x" not in capsys.readouterr().err


def test_a_private_history_has_no_age_limit_unless_hours_are_given():
    def limits(*more):
        made = run("chat", "family", "--private", "--json", *more)
        line = next(one for one in map(json.loads, made.stdout.splitlines()) if one["type"] == "invitation")
        invitation = decode_invitation(line["invitation"])
        return invitation.history[0], invitation.forever_bytes

    assert limits("--history") == (8_760, 1 << 30)
    assert limits("--hours", "2") == (2, 0)
    assert "--discard goes with --hours" in refusal("chat", "family", "--history", "--discard")
    assert "neither with --forever" in refusal("chat", "family", "--forever", "--hours", "2")
