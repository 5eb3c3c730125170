"""Requests to join, rulings, hiding and notes, in both Python clients."""

import copy
import json
import logging
import time
from contextlib import contextmanager

import pytest
from kukuri_client import JoinRequest, RpcError
from kukuri_client.rooms.joins import Joins
from kukuri_client.rooms.loops import MAX_RETRACTED, Loops
from kukuri_client.rooms.node import NodeState

from kits.listeners import heard, when
from kits.python_nodes import CLIENTS, opened
from peers.sidecar import DEADLINE_S, LOOPBACK

DIRECT = {**LOOPBACK, "relay": {"mode": "disabled"}}


@contextmanager
def club(client="blocking", **more):
    """Yield the owner's node and room, and a member's."""
    with opened(client, config=DIRECT, **more) as host, opened("blocking", config=DIRECT) as friend:
        ada = host.do(host.node.create, "club", names=True)
        ben = friend.node.join(host.do(ada.invite), names=True)
        ben.admitted()
        yield host, ada, friend.node, ben


def codes(warning):
    return [one.code for one in warning.notes] if warning else []


def refused(call, *arguments, **options):
    with pytest.raises(RpcError) as refusal:
        call(*arguments, **options)
    return refusal.value


def test_an_admin_hears_of_requests_and_decides(tmp_path):
    with (
        opened("blocking", config=DIRECT) as host,
        opened("blocking", config=DIRECT, ephemeral=False, data_dir=tmp_path) as first,
        opened("blocking", config=DIRECT) as second,
    ):
        ada = host.node.create("club")
        requests, link = heard(ada, "join_request"), ada.invite(approval=True)
        assert "needs_updated_keeper" in codes(link)
        assert type(ada.invite()) is str
        (door,) = (one for one in ada.invitations() if one.approval)

        first.node.account.create()
        ben = first.node.join(link, greeting="hello")
        now_ms = pytest.approx(time.time() * 1000, abs=600_000)
        assert requests.get(timeout=DEADLINE_S) == JoinRequest(first.node.id, "hello", door.id, now_ms)
        when(ben, "people", lambda _: ben.request_state == "held")
        assert (ben.awaits_approval, ben.standing) == (True, "waiting")
        listed = when(first.node, "account", lambda info: info.rooms and info.rooms[0].notes).rooms[0]
        assert (codes(listed), listed.notes[0].message) == (["awaits_approval"], listed.note)
        assert "no admin has decided" in str(refused(ben.admitted, timeout_s=0))
        first.node.join(link, greeting="I am Ben")
        assert requests.get(timeout=DEADLINE_S).greeting == "I am Ben"
        eve = second.node.join(link)
        assert requests.get(timeout=DEADLINE_S) == JoinRequest(second.node.id, "", door.id, now_ms)
        assert (len(ada.join_requests), ada.join_requests_full) == (2, False)

        assert ada.decline([]) is None
        ada.decline(one.id for one in ada.join_requests if not one.greeting)
        assert (refused(eve.admitted).kind, eve.standing) == ("join_declined", "declined")
        ada.decline(second.node.id)
        ada.approve(first.node.id)
        assert ada.join_requests == []
        ben.admitted()
        assert (ben.awaits_approval, ben.request_state) == (False, None)
        assert requests.empty()


@pytest.mark.parametrize("remembered", [False, True])
def test_a_new_sidecar_gets_only_the_latest_greeting_and_only_if_it_has_lost_it(remembered):
    joins = Joins()
    joined = {"topic_id": "t", "access": "private", "presence": {}, "standing": "waiting"}
    for greeting in ("first", "second", "first"):
        joins.add({"invitation": "link", "greeting": greeting}, {**joined, "remembered": remembered})
    assert [one.get("greeting") for one in joins.repeats({})] == [None if remembered else "first"]


@pytest.mark.parametrize("client", CLIENTS)
def test_rulings_show_in_the_room_and_refuse_writes(client):
    with club(client) as (host, ada, _, ben):
        assert codes(host.do(ada.set_read_only, ben.person)) == ["not_enforced"]
        assert [one.person for one in ada.people if one.read_only] == [ben.person]
        when(ben, "people", lambda people: any(one.read_only for one in people))
        assert refused(ben.send, "hello").details["ruling"] == "read_only"

        host.do(ada.set_read_only, ben.person, False)
        host.do(ada.set_admins_only)
        assert ada.admins_only
        when(ben, "people", lambda _: ben.admins_only)
        assert refused(ben.send, "hello").details["ruling"] == "admins_only"
        assert refused(ben.set_admins_only, False).kind == "not_permitted"

        host.do(ada.set_admins_only, False)
        when(ben, "people", lambda _: not ben.admins_only)
        ben.send("hello")


@pytest.mark.parametrize("has_profile", [False, True])
def test_messages_go_and_come_with_each_hiding_and_unhiding(has_profile, tmp_path):
    with club(**({"ephemeral": False, "data_dir": tmp_path} if has_profile else {})) as (_, ada, _, ben):
        spammer, retracted = ben.person, heard(ada, "retracted")
        filtered, unread = (ada.messages(not_from=[]) for _ in range(2))
        ben.set_name("Buy now")
        spam = ben.send("spam").id
        assert filtered.get(DEADLINE_S).id == spam
        when(ada, "people", lambda people: "Buy now" in [one.name for one in people])

        def hide():
            assert "not_hidden" not in codes(ada.remove(spammer, hide_messages=True))
            assert retracted.get(timeout=DEADLINE_S).id == spam
            assert (ada.hidden, ada.name_of(spammer.upper())) == ([spammer], None)
            assert ada.name_of(spammer, with_hidden=True) == "Buy now"
            assert ada.history(from_=[spammer]).messages == []
            assert [one.id for one in ada.history(with_hidden=True).messages if one.hidden] == [spam]

        def unhide():
            ada.unhide(spammer)
            assert (ada.hidden, ada.name_of(f'"{spammer.upper()}" ')) == ([], "Buy now")
            assert filtered.get(DEADLINE_S).id == spam

        assert "not_hidden" not in codes(ada.preview_remove(spammer, hide_messages=True))
        hide()
        unhide()
        first = ada.messages()
        ada.send("end")
        for loop in (first, unread):
            assert [loop.get(DEADLINE_S).data for _ in range(2)] == ["spam", "end"]
        assert filtered.get(DEADLINE_S).data == "end"
        hide()
        unhide()
        assert first.get(DEADLINE_S).id == spam
        assert retracted.empty()


@pytest.mark.parametrize("client", CLIENTS)
def test_a_watcher_follows_the_hiding_of_personal_keys(client):
    with club(client) as (host, ada, _, ben):
        spammer, avatar, watcher = ben.person, f"{ben.state.mine}avatar", host.do(ada.state.watch)

        def comes_to(*keys):
            while [one.key for one in host.do(watcher.get, DEADLINE_S)] != list(keys):
                pass

        ben.state.set_many({"title": "Club", avatar: "pills"})
        comes_to("title", avatar)
        for _ in range(2):
            host.do(ada.remove, spammer, hide_messages=True)
            assert host.do(ada.state.get, avatar) is None
            comes_to("title")
            host.do(ada.unhide, spammer)
            comes_to("title", avatar)


@pytest.mark.long
def test_a_loop_over_private_messages_tells_when_to_count_them_again():
    with club() as (_, ada, _, ben):
        spammer, retracted, inbox = ben.person, heard(ada, "retracted"), ada.messages(with_person=True)
        letter = ben.send_private(ada.person, "letter").id
        for _ in range(2):
            assert (inbox.get(DEADLINE_S).id, ada.unread(with_person=spammer)) == (letter, 1)
            ada.remove(spammer, hide_messages=True)
            assert (retracted.get(timeout=DEADLINE_S).id, ada.unread(with_person=spammer)) == (letter, 0)
            ada.unhide(spammer)


@pytest.mark.parametrize("is_early", [False, True])
def test_a_waiting_message_stays_hidden_behind_more_retractions_than_a_room_remembers(is_early):
    loops = Loops(NodeState(has_profile=True), lambda *_: True, is_keeper=False)
    reader = None if is_early else loops.open(False, None, {})
    message = {"kind": "message", "author": "a", "payload_b64": "", "stored": True, "permanent": True}
    loops.pass_on({**message, "message_id": "0"})
    for name in range(MAX_RETRACTED + 1):
        loops.pass_on({"kind": "retraction", "message_id": str(name), "author": "a"})
    loops.pass_on({**message, "message_id": "last"})
    reader, given = reader or loops.open(False, None, {}), []
    while reader.bytes:
        given.append(reader.pop())
    assert [one.id for one in given if one] == ["last"]


def test_warnings_stay_text_and_have_their_notes(caplog):
    with club() as (host, ada, _, ben), caplog.at_level(logging.WARNING, "kukuri"):
        ada.invite(uses=3)
        warning = ada.preview_remove(ben.person)
        (ended,) = (one for one in warning.notes if one.code == "invitations_ended")
        assert ended.values["uses"] == 3
        assert json.loads(json.dumps(warning)) == "; ".join(one.message for one in warning.notes)
        assert codes(copy.deepcopy(warning)) == codes(warning)

        room = host.node.join("ab" * 32, invitation_only=False)
        assert [one.code for one in room.notes] == codes(room.note) == ["name_like_id"]
        assert room.notes in [getattr(record, "notes", None) for record in caplog.records]
        assert (room.leave(discard=True), room.notes) == (None, [])

        host.node.account.create()
        host.node.account.link()
        assert "account_links_ended" in codes(host.node.account.preview_leave())
        assert "last_admin" in codes(ada.preview_leave())
        assert "last_admin" in codes(ada.leave(discard=True))
