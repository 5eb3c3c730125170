"""Who is asked as a keeper."""

from types import SimpleNamespace

from kits.group_kit import admitted, founded
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.rooms.room_files.rooms import Rooms


def test_a_member_who_may_be_a_keeper_is_not_asked_about_a_private_file():
    group = founded()
    member, keeper = (admitted(group, role).device.endpoint_id for role in ("member", "keeper"))
    join = SimpleNamespace(named=(), neighbors=())
    topic = SimpleNamespace(
        topic_id=b"", roles={}, bootstrap=(member, keeper), join=join, access=GroupAccess(group)
    )
    rooms = SimpleNamespace(_keepers={}, peers=SimpleNamespace(own_id=group.device.endpoint_id))
    assert Rooms.keepers(rooms, topic) == [member, keeper]
    assert Rooms.keepers(rooms, topic, only_blind=True) == [keeper]
