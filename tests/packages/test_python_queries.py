"""Filters, counts and private messages in both Python clients."""

import pytest
from kukuri_client import Kukuri, TestNetwork, aio
from kukuri_client.rooms.reader import MAX_UNREAD_BYTES

from kits.listeners import heard
from packages.test_python_groups import enter
from packages.test_python_lasting_rooms import restart
from packages.test_python_rooms import ENV
from peers.sidecar import DEADLINE_S, command

pytestmark = pytest.mark.long

DOGS = {"channel": "dogs"}


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {
            "network": network,
            "command": command(),
            "env": ENV,
            "config": {"limits": {"publish_per_s": 100_000}},
        }


def take(loop):
    return loop.get(DEADLINE_S).data["n"]


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_pages_go_both_ways_and_a_full_loop_loses_nothing(options):
    async with aio.Kukuri.open("queries-test", **options) as node:
        room, ids = await node.create("test", index=["channel"]), []
        slow, fast = room.messages(where=DOGS), room.messages(search="会議")
        for n in range(100):
            ids.append((await room.send({**DOGS, "n": n, "filler": "x" * (MAX_UNREAD_BYTES // 90)})).id)
            assert (await room.send({"text": "東京で会議"})).id == (await fast.get(DEADLINE_S)).id
        assert [(await slow.get(DEADLINE_S)).id for _ in ids] == ids
        middle = await room.history(where=DOGS, around=ids[50], limit=70)
        newer = await room.history(where=DOGS, after=middle.after)
        older = await room.history(where=DOGS, before=middle.before)
        assert [one.id for one in newer.messages + middle.messages + older.messages] == ids[::-1]
        assert (len(middle.messages), newer.after, older.before) == (70, None, None)
        assert [await room.count(search="会議", search_fields=[one]) for one in ("text", "n")] == [100, 0]


def test_private_and_ordinary_messages_never_mix(options, tmp_path, caplog):
    with (
        Kukuri.open("queries-test", data_dir=tmp_path, **options) as one,
        Kukuri.open("queries-test", **options) as two,
    ):
        ada = one.create("test", schema={"messages": lambda data: data["n"]})
        ben, invalid, marks = enter(two, ada.invite()), heard(ada, "invalid"), heard(ada, "delivery")
        loops = [ada.messages(), ada.messages(where=DOGS), ada.messages(with_person=ben.person)]
        ben.send_private(ada.person, "whisper")
        ben.send_private(ada.person, {**DOGS, "n": 1})
        ben.send({**DOGS, "n": 2})
        assert [*map(take, loops)] == [2, 2, 1]
        assert "whisper" not in repr(invalid.get(timeout=DEADLINE_S))
        restart(one, ada)
        loops.append(ada.messages(with_person=True))
        sent = ada.send_private(ben.person, {"n": 3, "file": ada.add(b"file")}, shared_files=True)
        assert sent.warnings[0] in caplog.text
        while marks.get(timeout=DEADLINE_S).state != "acked":
            pass
        ada.send({**DOGS, "n": 4})
        assert [*map(take, loops)] == [4, 4, 3, 3]
        newest = ada.history(with_person=True).messages[0]
        assert (newest.id, newest.to_person, newest.delivery) == (sent.id, ben.person, "acked")
        assert (ada.count(), ada.count(others_only=True), ada.count(read={two.id: newest.time})) == (2, 1, 1)
        for call in (ada.history, ada.messages, ada.count):
            with pytest.raises(TypeError, match="with_person"):
                call(with_person=None)
