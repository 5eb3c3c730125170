"""`chat` in groups, between real processes."""

import json
import re
import socket
from contextlib import contextmanager

import pytest

from kits.terminal_kit import ENV, run, terminal
from kukuri_sidecar.terminal import chat_group
from kukuri_sidecar.terminal.host import Host
from kukuri_sidecar.terminal.session import initialize
from terminal.test_chat import messages_in
from terminal.test_private_chat import refusal

INVITATION = r".*?(kukuritopic\w+)\W"


def ask(chat, line, pattern):
    chat.seen = ""
    chat.type(f"{line}\n")
    return chat.until(pattern)


@contextmanager
def hosting(profile, monkeypatch):
    for name, value in ENV.items():
        monkeypatch.setenv(name, value)
    with Host() as host:
        yield host, initialize(host, {"data_dir": str(profile)})["endpoint_id"]
    # The commands leave these pipes to the end of their process.
    for reader, pipe in ((host._reader, host._process.stdout), (host._stderr_reader, host._process.stderr)):
        reader.join()
        pipe.close()


def lines_of(ended, kind):
    return [one for one in map(json.loads, ended.stdout.splitlines()) if one["type"] == kind]


@pytest.mark.long
def test_a_group_is_made_entered_opened_again_and_a_member_is_removed(tmp_path):
    as_ann, as_bob, as_eve = (("--data-dir", str(tmp_path / one)) for one in ("ann", "bob", "eve"))
    # Without discovery, the invitation finds Ann after her restart only at the same port.
    with socket.socket(type=socket.SOCK_DGRAM) as free:
        free.bind(("127.0.0.1", 0))
        port = {"KUKURI_SIDECAR_NET__BIND_V4": f"127.0.0.1:{free.getsockname()[1]}"}
    made = run("chat", "family", "--group", *as_ann, "--invite", "member", "--json", **port)
    (invitation,), (group,) = lines_of(made, "invitation"), lines_of(made, "group")
    assert (group["role"], group["standing"]) == ("owner", "active")
    header = f"topic id {group['topic_id'][:10]}  group"
    with terminal("chat", invitation["invitation"], *as_bob, "--name", "Bob") as bob:
        bob.until("waiting for a member")
        with terminal("chat", "Family", "--group", *as_ann, "--name", "ann", **port) as ann:
            ann.until(header)
            bob.until("you are in")
            bob.until(header)
            bob.type("hello\n")
            ann.until("Bob.*hello")
            assert "it is new" not in ann.seen
            assert "joined the group" not in bob.seen
            ask(bob, "/invite", "/invite: .*admin")
            assert "has been used" in run("chat", invitation["invitation"], *as_eve).stderr
            bob.type("\x04")
            assert bob.end() == 0
            ask(ann, "/people", r"member .*\(Bob\)")
            with terminal("chat", invitation["invitation"], *as_bob, "--name", "bob") as again:
                again.until("-- now --")
                assert messages_in(again.seen) == ["Bob: hello"]
                assert "waiting" not in again.seen
                second = ask(ann, "/invite", f"one person until{INVITATION}")[1]
                assert run("chat", second, *as_eve, "--name", "BOB", said="me too\n").returncode == 0
                eve = ann.until(r"([0-9a-f]{10})(?: \(BOB\))? has joined the group")[1]
                ann.until("BOB.*me too")
                ask(ann, "/remove bob", "several fit")
                ask(ann, "/remove nobody", "nobody else is known")
                ask(ann, f"/remove {eve[:6]}", rf"{eve} \(BOB\) is no longer in the group")
                ask(ann, "/remove bob", "is no longer in the group")
                again.until("you were removed")
                ask(again, "still here?", "not sent: .*no longer in the group")
    assert "no longer in the group" in refusal("chat", "family", "--group", *as_bob)


@pytest.mark.long
def test_a_linked_device_is_listed_and_ended_and_other_topics_stay_apart(tmp_path):
    as_phone, as_laptop = (("--data-dir", str(tmp_path / one)) for one in ("phone", "laptop"))
    with terminal("chat", "fam\x1b[2Jily", "--group", *as_phone) as phone:
        phone.until("Ctrl-D ends")
        link = ask(phone, "/link", f"one device as you{INVITATION}")[1]
        linked = run("chat", link, *as_laptop, said="from the laptop\n")
        assert (linked.returncode, linked.stderr) == (0, "")
        assert "fam [2Jily  topic id" in linked.stdout
        laptop = phone.until(r"\(you\) has added the device (\w{10})")[1]
        ask(phone, "/people", rf"owner .*\(you\)  devices: .*{laptop}")
        with terminal("chat", "holiday", *as_laptop) as public:
            public.until("public")
            phone.seen = ""
            phone.until(rf"\+ {laptop}")
            ask(phone, "for the family\n/invite keeper", "one keeper")
            ask(phone, f"/unlink {laptop}", f"no longer has the device {laptop}")
            phone.until(f"- {laptop}")
            ask(public, "/people\n/who", "nobody else is here")
            assert "devices" not in public.seen
            assert "for the family" not in public.seen


@pytest.mark.long
def test_a_group_needs_a_profile_and_gets_no_twin(tmp_path, monkeypatch):
    mine = ("--data-dir", str(tmp_path))
    assert "--data-dir" in refusal("chat", "family", "--group")
    made = run("chat", "family", "--group", *mine, "--invite", "member").stdout
    assert "it is new" in made
    assert "--data-dir" in refusal("chat", re.search(INVITATION, made)[1])
    assert "add --group" in refusal("chat", "family", *mine)
    with hosting(tmp_path, monkeypatch) as (host, _):
        second = host.call("group.create", name="family")["topic_id"][:10]
    assert second in refusal("chat", "family", "--group", *mine)
    assert run("chat", second, "--group", *mine).stdout.startswith(f"family  topic id {second}  group")


@pytest.mark.long
def test_a_script_stops_waiting(tmp_path, monkeypatch, capsys):
    made = run("chat", "family", "--group", "--data-dir", str(tmp_path / "ann"), "--invite", "member").stdout
    monkeypatch.setattr(chat_group, "DELIVERY_S", 0)
    told = []
    group = chat_group.ChatGroup(lambda *_: None, told.append)
    with hosting(tmp_path / "bob", monkeypatch) as (host, own_id):
        group.open(host, own_id, {"invitation": re.search(INVITATION, made)[1]})
        assert not group.wait_until_in()
    assert [one["standing"] for one in told] == ["waiting"]
    assert "no member has let you in" in capsys.readouterr().err


@pytest.mark.long
def test_a_doubt_is_settled_the_key_exported_and_the_last_admin_asked(tmp_path, monkeypatch):
    with hosting(tmp_path / "eve", monkeypatch) as (eve, eve_id):
        with hosting(tmp_path / "ann", monkeypatch) as (host, ann_id):
            topic = host.call("group.create", name="family")["topic_id"]
            invitation = host.call("topic.invite", topic_id=topic, uses=5)["invitation"]
            eve.call("topic.join", invitation=invitation)
            eve.call("group.wait", topic_id=topic)
            host.call("topic.leave", topic_id=topic, forget=False)
            host.call("group.remove", topic_id=topic, endpoint_id=eve_id)
        with hosting(tmp_path / "cem", monkeypatch) as (cem, cem_id):
            cem.call("topic.join", invitation=invitation, bootstrap=[eve.call("node.ticket")["ticket"]])
            cem.call("group.wait", topic_id=topic)
            as_ann = ("--data-dir", str(tmp_path / "ann"), "--peer", cem.call("node.ticket")["ticket"])
            with terminal("chat", "family", "--group", *as_ann) as ann:
                ann.until("is in doubt")
                ask(ann, f"/confirm {cem_id[:10]}", "has joined the group")
                ask(ann, f"/unlink {ann_id[:10]}", "would lack an owner or admin")
                assert "you were removed" not in ann.seen
                ask(ann, "/export", f"keep this key secret{INVITATION}")
                ask(ann, f"/unlink {ann_id[:10]}", "you were removed")


def test_removing_oneself_says_what_would_be_lost_and_must_be_typed_again(tmp_path, monkeypatch):
    with hosting(tmp_path, monkeypatch) as (host, own_id):
        topic = host.call("group.create", name="notes")["topic_id"]
        host.call("topic.publish", topic_id=topic, payload_b64="aGk=", if_isolated="queue")
    with terminal("chat", "notes", "--group", "--data-dir", str(tmp_path)) as ann:
        ask(ann, "/people", own_id[:6])
        ask(ann, f"/unlink {own_id[:10]}", "(?s)you have not left.*only on this device.*could read.*again")
        assert "you were removed" not in ann.seen
        ask(ann, f"/unlink {own_id[:10]}", "you were removed")


def test_private_messages_are_shown_and_marked(tmp_path, monkeypatch):
    with hosting(tmp_path, monkeypatch) as (host, _):
        made = host.call("group.create", name="notes")
        note = {"topic_id": made["topic_id"], "payload_b64": "c2VjcmV0"}
        host.call("group.send_private", **note, person=made["person"])
        host.call("topic.publish", **note | {"payload_b64": "b3Blbg=="}, if_isolated="queue")
    command = ("chat", "notes", "--group", "--data-dir", str(tmp_path))
    ended = run(*command, "--json")
    lines = [[one["payload_b64"] for one in lines_of(ended, kind)] for kind in ("private", "history")]
    assert lines == [["c2VjcmV0"], ["b3Blbg=="]]
    with terminal(*command) as chat:
        chat.until(r"(?s)\[private, to \w+ \(you\)\].*secret.*goes to everybody.*open")
