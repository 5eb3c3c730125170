"""Both clients refuse a forgotten password and an unsafe secret, and offer the ways round that."""

import pytest
from kukuri_client import RpcError

from kits.python_nodes import CLIENTS, listen, opened
from kits.room_secrets import KEY_HEX, PASSWORD
from peers.sidecar import DEADLINE_S

pytestmark = pytest.mark.parametrize("client", CLIENTS)


def refusal(host, method, *arguments, **options):
    with pytest.raises(RpcError) as caught:
        host.do(method, *arguments, **options)
    return caught.value.kind, caught.value.details.get("path")


def test_rooms_that_needed_an_option_come_back_after_a_crash_without_a_profile(client):
    with opened(client) as host:
        join = host.node.join
        assert refusal(host, join, "staff", password="1234") == ("invalid_params", "password")
        assert refusal(host, join, "vault", key="0" * 64) == ("invalid_params", "key_hex")
        staff = host.do(join, "staff", password="1234", check_secret=False)
        assert host.do(join, "staff", password="1234", check_secret=True) is staff
        vault = host.do(join, "vault", key=KEY_HEX, invitation_only=False)
        for name in ("staff", "vault"):
            assert refusal(host, join, name) == ("access_mismatch", None)
        assert refusal(host, join, "lobby", access="private") == ("access_mismatch", None)
        rooms = [staff, vault, host.do(join, "staff", access="public")]
        rooms.append(host.do(join, "vault", invitation_only=False))
        back = [host.do(listen, room, "rejoin") for room in rooms]
        host.kill()
        assert all(one.wait(DEADLINE_S) for one in back)
        topics = {one["topic_id"]: one["access"] for one in host.call("topic.list")["topics"]}
        assert [topics[room.id] for room in rooms] == ["private", "private", "public", "public"]


def test_a_group_does_not_lock_a_lobby_and_a_backup_checks_its_password(client, tmp_path):
    with opened(client, ephemeral=False, data_dir=tmp_path / "profile") as host:
        join, backup = host.node.join, host.node.backup
        group = host.do(host.node.create, "lobby")
        assert refusal(host, join, "lobby") == ("access_mismatch", None)
        assert host.do(join, "lobby", invitation_only=False).access == "public"
        assert host.do(join, host.do(group.invite), invitation_only=False) is group
        assert host.do(join, "lobby", password=PASSWORD, invitation_only=False).access == "private"
        assert refusal(host, backup, tmp_path / "b", password="a\xa0b") == ("invalid_params", "password")
        assert host.do(backup, tmp_path / "b", password="a\xa0b", check_secret=False)["size"] > 0


def test_a_mistyped_password_gives_no_empty_room(client, tmp_path):
    with opened(client, ephemeral=False, data_dir=tmp_path / "profile") as host:
        join = host.node.join
        diary = host.do(join, "diary", password=PASSWORD, history=True)
        host.do(diary.send, "kept")
        assert refusal(host, join, "diary", password=f"{PASSWORD}s") == ("invalid_params", "password")
        assert host.do(join, "diary", password=f"{PASSWORD}s", check_secret=False).id != diary.id
