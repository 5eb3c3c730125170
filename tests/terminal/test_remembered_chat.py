"""With --data-dir, `chat` keeps the key of a private topic, and `--private` opens it again by name."""

import json
import re

import pytest

from kits.terminal_kit import run, terminal
from peers import released

NEW = "so it is new"
INVITATION = r"(kukuritopic\w+)\W"


def chat(folder, *arguments):
    ended = run("chat", *arguments, "--data-dir", str(folder))
    assert ended.returncode == 0, ended.stderr
    return ended


def refusal(folder, *arguments):
    ended = run("chat", *arguments, "--data-dir", str(folder))
    assert (ended.returncode, ended.stdout) == (2, ""), ended.stderr
    return ended.stderr


def id_of(ended):
    return re.search(r"topic id (\w+)  private", ended.stdout)[1]


def hear_hello(folder, *as_friend, program=()):
    """Make the topic `family`, in which a friend says hello. Return its invitation."""
    with terminal(
        "chat", "family", "--private", "--history", "--data-dir", str(folder), program=program
    ) as ann:
        invitation = ann.until(INVITATION)[1]
        assert run("chat", invitation, *as_friend, said="hello\n").returncode == 0
        ann.until("hello")
        ann.type("\x04")
        assert ann.end() == 0
    return invitation


def test_the_name_opens_the_same_topic_again(tmp_path):
    first, again = chat(tmp_path, "family", "--private"), chat(tmp_path, "Family", "--private")
    assert id_of(again) == id_of(first)
    assert (NEW in first.stdout, NEW in again.stdout, first.stderr + again.stderr) == (True, False, "")


@pytest.mark.long
def test_host_and_guest_find_their_history_and_each_other_by_name(tmp_path):
    ann, bob = tmp_path / "ann", tmp_path / "bob"
    hear_hello(ann, "--data-dir", str(bob))
    lines = map(json.loads, chat(bob, "family", "--private", "--json").stdout.splitlines())
    assert [one["type"] for one in lines if "payload_b64" in one] == ["history"]
    with terminal("chat", "family", "--private", "--data-dir", str(ann)) as again:
        invitation = again.until(INVITATION)[1]
        again.until("(?s)said earlier.*hello")
        assert run("chat", invitation, "--data-dir", str(bob), said="once more\n").returncode == 0
        again.until("once more")
        again.type("\x04")
        assert (again.end(), again.seen.count("once more")) == (0, 1)


@pytest.mark.long
def test_neither_the_name_nor_the_id_alone_leads_into_a_public_topic(tmp_path):
    short_id = id_of(chat(tmp_path, "family", "--private"))
    for name in ("family", short_id):
        assert "--private" in refusal(tmp_path, name)
    assert "  public" in chat(tmp_path, "family", "--access", "public").stdout
    assert "  group" in chat(tmp_path, "family", "--group").stdout
    assert id_of(chat(tmp_path, "family", "--private")) == short_id
    assert id_of(chat(tmp_path, "work", "--private")) != short_id


@pytest.mark.long
def test_without_a_profile_each_run_makes_a_topic():
    first, second = (run("chat", "family", "--private") for _ in range(2))
    assert id_of(first) != id_of(second)
    assert (first.stderr, NEW in first.stdout) == ("", False)


@pytest.mark.long
def test_a_topic_of_the_last_release_is_named_and_its_invitation_brings_it_back(tmp_path):
    invitation = hear_hello(tmp_path, program=released.command())
    made = chat(tmp_path, "family", "--private")
    assert "give its invitation" in made.stderr
    assert chat(tmp_path, "family", "--private").stderr == ""
    old = chat(tmp_path, invitation)
    assert (id_of(old) in made.stderr, "hello" in old.stdout) == (True, True)
    several = refusal(tmp_path, "family", "--private")
    assert (id_of(old) in several, id_of(made) in several) == (True, True)
    assert "hello" in chat(tmp_path, id_of(old), "--private").stdout
