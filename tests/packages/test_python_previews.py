"""A preview changes nothing, in both Python clients."""

import queue
from contextlib import contextmanager

import pytest

from kits.listeners import heard, when
from kits.python_nodes import CLIENTS, opened
from peers.sidecar import DEADLINE_S, LOOPBACK

DIRECT = {**LOOPBACK, "relay": {"mode": "disabled"}}


@contextmanager
def club(client, folder, **more):
    """Yield the owner's node and room, and a friend's. The owner has an invitation for many people."""
    with (
        opened(client, ephemeral=False, data_dir=folder, config=DIRECT, **more) as host,
        opened("blocking", config=DIRECT) as friend,
    ):
        ada = host.do(host.node.create, "club")
        ben = friend.node.join(host.do(ada.invite, uses=50))
        ben.admitted()
        yield host, ada, friend.node, ben


def roles_in(host, room):
    return sorted(one["role"] for one in host.call("group.members", topic_id=room.id)["people"])


def crash(host, room):
    is_back = queue.Queue()

    async def listen():
        room.on("rejoin", is_back.put)

    host.portal.call(listen) if host.portal else room.on("rejoin", is_back.put)
    host.kill()
    is_back.get(timeout=DEADLINE_S)


@pytest.mark.parametrize("client", CLIENTS)
def test_previews_give_the_notes_and_change_nothing(client, tmp_path):
    with club(client, tmp_path) as (host, ada, laptop, ben):
        account = host.node.account
        assert host.do(ada.set_role, ben.person, "admin") is None
        when(ben, "people", lambda _: ben.role == "admin")
        is_heard = heard(ben, "heard")
        ben.invite(uses=5)
        is_heard.get(timeout=DEADLINE_S)
        host.do(account.create)
        laptop.account.join(host.do(account.link))
        when(laptop, "account", lambda info: info.standing == "active")

        assert "owner" in host.do(ada.preview_leave)
        assert "invitation" in host.do(ada.preview_remove, ben.person)
        assert "invitation" in host.do(ada.preview_set_role, ben.person, "member")
        assert host.do(account.preview_remove, laptop.id).unknown == []
        host.do(account.preview_leave)
        assert ada.note is None

        crash(host, ada)
        assert roles_in(host, ada) == ["admin", "owner"]
        assert [one.standing for one in host.do(account.get).devices] == ["active", "active"]
        assert "invitation" in host.do(ada.set_role, ben.person, "member")
        laptop.close()
        assert "admin" in host.do(ada.leave, discard=True)
        assert host.do(ada.leave, discard=True) is None
        with pytest.raises(RuntimeError, match="was left"):
            host.do(ada.preview_leave)


def test_a_preview_does_not_bring_back_a_topic_that_was_left():
    with opened("blocking", config=DIRECT) as host:
        room = host.node.join("plain")
        host.call("topic.leave", topic_id=room.id)
        assert room.preview_leave() is None
        assert host.call("topic.list")["topics"] == []
