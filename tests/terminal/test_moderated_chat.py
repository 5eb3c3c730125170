"""`chat` in a moderated group, between real processes."""

import json
import re
from base64 import b64decode

import pytest

from kits.terminal_kit import run, terminal
from kukuri_sidecar.terminal.chat_moderation import ChatModeration
from kukuri_sidecar.terminal.screen import print_json

GREETING = "hi\x1b]0;title\x07\x1b[2J\x9b2J\r\n\u202e[red]{who} bye"


def ask(chat, line, pattern):
    chat.seen = ""
    chat.type(f"{line}\n")
    return chat.until(pattern)


def test_a_greeting_stays_text_and_an_admin_declines(tmp_path):
    with terminal("chat", "club", "--group", "--data-dir", str(tmp_path / "ann")) as ann:
        ann.until("Ctrl-D ends")
        link = ask(ann, "/invite approval", r"can ask the admins: .*?(kukuritopic\w+)\W")[1]
        assert "keeper" in ann.seen
        ann.seen = ""
        with terminal("chat", link, "--data-dir", str(tmp_path / "eve"), "--greeting", GREETING) as eve:
            eve.until("(?s)waiting for an admin.*holds your request")
            said = ann.until(r"(?s)asks to join.*claims to have asked on 2\d{3}-.*and says: .*?(hi.*bye)")[1]
            assert said == "hi ]0;title  [2J 2J   [red]{who} bye"
            ask(ann, "/approve 0", "at least 10 digits")
            ask(ann, "/decline all", "requests declined: 1")
            assert eve.end() == 2
            assert "declined" in eve.seen
        ask(ann, "/requests", "nobody asks")
        ask(ann, "/withdraw approval", "is withdrawn")
        ask(ann, "/withdraw approval", "no such invitation")


@pytest.mark.parametrize(("date_ms", "words"), [(0, "claims "), ((1 << 48) - 1, "claims an impossible date")])
def test_any_date_that_an_applicant_can_claim_is_shown(date_ms, words):
    request, said = {"endpoint_id": "ab" * 32, "greeting": "", "claimed_at_ms": date_ms}, []
    chat = ChatModeration(lambda _: {"join_requests": [request]}, lambda line, _: said.append(line), str, str)
    chat.obey("/requests", "")
    assert words in said[0]


@pytest.mark.long
def test_a_script_sends_lines_with_a_slash_but_no_misspelt_ruling(tmp_path):
    as_ann = ("chat", "club", "--group", "--data-dir", str(tmp_path / "ann"))
    done = run(*as_ann, said="/readonly 0123456789\n/Admins_only on\n")
    assert (done.returncode, done.stderr.count("is no command")) == (1, 2)
    assert "no command" not in run(*as_ann, said="/shrug so\n /readonly is text\n").stderr
    said = run(*as_ann, "--json").stdout.splitlines()
    payloads = (one["payload_b64"] for one in map(json.loads, said) if "payload_b64" in one)
    assert [json.loads(b64decode(one))["text"] for one in payloads] == ["/shrug so", " /readonly is text"]


def test_json_has_no_control_characters(capsys):
    print_json({"greeting": GREETING})
    line = capsys.readouterr().out
    assert json.loads(line) == {"greeting": GREETING}
    assert not re.search(r"[\x00-\x1f\x7f-\x9f]", line[:-1])


@pytest.mark.long
def test_a_member_is_approved_restricted_hidden_and_shown_again(tmp_path):
    as_ann = ("chat", "club", "--group", "--data-dir", str(tmp_path / "ann"))
    assert "goes with an invitation" in run(*as_ann, "--greeting", "hi").stderr
    with terminal(*as_ann) as ann:
        ann.until("Ctrl-D ends")
        link = ask(ann, "/invite approval", r"can ask the admins: .*?(kukuritopic\w+)\W")[1]
        with terminal("chat", link, "--data-dir", str(tmp_path / "bob"), "--name", "Bob") as bob:
            device = ann.until(r"([0-9a-f]{64}) asks to join")[1]
            ask(ann, "/people", f"{device} asks to join")
            person = ask(ann, f'/approve "{device[:10]}"', r"([0-9a-f]{10})(?: \(Bob\))? has joined")[1]
            bob.until("(?s)you are in.*Ctrl-D ends")
            ask(bob, "buy now\n/requests", "only admins see requests")
            ann.until("Bob.*buy now")

            ask(ann, "/read-only bob", r"\(Bob\) is read-only")
            ask(ann, "/people", r"\(Bob\).*; read-only")
            bob.until(r"\(you\) is read-only")
            ask(bob, "more", "not sent: .*made you read-only")
            ask(ann, "/writable bob\n/admins-only on", "(?s)can write again.*only admins can post")
            bob.until("only admins can post")
            ask(bob, "more", "not sent: .*only admins can post")
            ask(bob, "/admins-only off", "/admins-only: .*admin")
            ask(ann, "/admins-only off", "every member can post again")
            ask(ann, "/hide", "For admins")

            ask(ann, "/hide bob", f"the messages of {person} are hidden")
            ann.type(f"/unhide '{person}'\n")
            ann.until("(?s)are shown again.*Bob.*buy now")
            assert "taken back" not in ann.seen
            ask(ann, "/hide bob", "are hidden")
        ann.type("\x04")
        assert ann.end() == 0
    again = run(*as_ann).stdout
    assert f"the messages of {person} are hidden" in again
    assert "buy now" not in again


def test_an_admin_lets_messages_expire(tmp_path):
    with terminal("chat", "club", "--group", "--data-dir", str(tmp_path / "ann")) as ann:
        ann.until("Ctrl-D ends")
        ask(ann, "/expiry 48", "messages expire after 48 hours")
        ask(ann, "hello\n/expiry 24", "/expiry 24 discard insists")
        ask(ann, "/expiry 24 discard", "messages expire after 24 hours")
        assert "no longer" not in ann.seen
        ask(ann, "/expiry soon", "For admins")
        ask(ann, "/expiry off", "messages no longer expire")
