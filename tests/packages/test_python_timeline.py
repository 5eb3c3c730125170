"""Edits, reactions, read marks and senders in both Python clients."""

import os
import queue
import struct
import time

import anyio
import pytest
from kukuri_client import Kukuri, Reaction, RpcError, TestNetwork, aio
from kukuri_client.rooms.queries import MAX_VALUES

from peers.launcher import with_wrong_clock
from peers.sidecar import DEADLINE_S, ROOT, command

pytestmark = pytest.mark.long

ENV = os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV, "ephemeral": True}


@pytest.fixture(scope="module")
def node(options):
    with Kukuri.open("timeline-test", **options) as opened:
        yield opened


def eventually(read, expected):
    end = time.monotonic() + DEADLINE_S
    while read() != expected and time.monotonic() < end:
        time.sleep(0.01)
    assert read() == expected


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_overlapping_calls_keep_their_order_and_a_loop_gets_changes(options):
    async with aio.Kukuri.open("timeline-test", **options) as node:
        room = await node.create("test", schema={"messages": lambda data: isinstance(data["text"], str)})
        room.messages().close()
        post = (await room.send({"text": "0", "n": 1})).id
        loop = room.messages(folded=True)
        async with anyio.create_task_group() as tasks:
            for call in [(room.react, post, "x"), (room.react, post, "x", False), (room.react, post, "+")]:
                tasks.start_soon(*call)
            tasks.start_soon(room.edit, post, {"text": "1"})
            tasks.start_soon(room.edit, post, {"text": "2"})
        while (again := await loop.get(DEADLINE_S)).data["text"] != "2":
            pass
        assert (again.id, again.data, again.changed) == (post, {"text": "2", "n": 1}, True)
        assert again.reactions == (Reaction("+", 1, True),)
        edit = await room.edit(post, {"n": 2})
        assert [one.edited for one in (await room.history(folded=True)).messages] == [edit.id]
        with pytest.raises(ValueError, match="does not fit"):
            await room.edit(post, {"text": 3})


def test_badges_and_edits_survive_a_corrected_clock(options, node, tmp_path):
    clock = tmp_path / "clock"
    clock.write_bytes(struct.pack("q", 7200))
    with Kukuri.open("timeline-test", **options | {"command": with_wrong_clock(clock)}) as other:
        ada, marks = node.join("clocks", history=True), queue.Queue()
        ben = other.join("clocks", history=True, peers=[node.call("node.ticket")["ticket"]])
        ada.on("marked", marks.put)
        post = ben.send({"text": "first", "channel": "dogs", "tags": ["a"]}).id
        ben.edit(post, {"text": "older"})
        eventually(lambda: (ada.unread(), ada.unread(folded=False)), (1, 2))
        ada.mark_read()
        ada.mark_read("dogs", up_to=post)
        marks.get(timeout=DEADLINE_S)
        with clock.open("r+b") as file:
            file.write(struct.pack("q", 0))
        ben.edit(post, {"text": "newer"})
        for channel in ("dogs", "cats", "cats"):
            ben.send({"channel": channel})
        ada.send({"channel": "cats", "author": other.id})
        eventually(ada.unread, 3)
        channels = {"channel": ["dogs", "cats"]}
        assert ada.count(where=channels, by="channel", unread=True) == {"dogs": 1, "cats": 2}
        tagged = ada.history(where={"tags": {"contains": {"a", "b"}}}, folded=True).messages
        assert [one.data["text"] for one in tagged] == ["newer"]
        assert (ada.count(from_=[other.id], folded=True), ada.count(not_from={other.id})) == (4, 1)


def test_a_post_from_a_fast_clock_has_a_sort_time_which_the_filters_use(options, node):
    with Kukuri.open("timeline-test", **options | {"command": with_wrong_clock(7200)}) as other:
        ada = node.join("fast", history=True)
        ben = other.join("fast", history=True, peers=[node.call("node.ticket")["ticket"]])
        ben.send("early")
        eventually(ada.count, 1)
        time.sleep(0.01)
        ada.send("later")
        later, early = ada.history().messages
        assert (later.data, later.sort_time) == ("later", None)
        assert early.sort_time < later.time < early.time
        assert (ada.unread(until_ms=later.time), ada.unread(since_ms=later.time)) == (1, 0)
        assert ada.history(until_ms=later.time).messages == [early]
        assert ada.messages(past=True, since_ms=later.time).get(DEADLINE_S).id == later.id
        for wrong in (None, time.time(), True, -1):
            with pytest.raises(TypeError, match="since_ms must be a Unix time"):
                ada.count(since_ms=wrong)
        with pytest.raises(RpcError, match="since_ms: it looks like seconds"):
            ada.history(since_ms=int(time.time()))


def test_a_fetched_post_from_next_year_notifies_no_newcomer(options, node):
    ben, peers = node.join("year", history="forever"), [node.call("node.ticket")["ticket"]]
    with Kukuri.open("timeline-test", **options | {"command": with_wrong_clock(365 * 86_400)}) as fast:
        fast.join("year", history="forever", peers=peers).send("old")
        eventually(ben.count, 1)
    with Kukuri.open("timeline-test", **options) as new:
        news = new.notifications()
        ada = new.join("year", history="forever", peers=peers)
        eventually(lambda: [one.sort_time for one in ada.history().messages], [0])
        ben.send("live")
        assert news.get(DEADLINE_S)[1].data == "live"


def test_by_takes_any_number_of_values_and_no_missing_value_widens(node):
    room = node.join("values", history=True)
    post, *_ = [room.send({"n": n}).id for n in (1, True, MAX_VALUES - 2, MAX_VALUES - 1)]
    for size, total in [(MAX_VALUES - 1, 2), (MAX_VALUES, 3), (MAX_VALUES + 1, 4)]:
        counts = room.count(where={"n": [True, *range(size - 1), 1]}, by="n")
        assert (len(counts), sum(counts.values()), counts["true"]) == (size, total, 1)
    for name in ("from_", "not_from", "folded", "unread"):
        for call in (room.history, room.messages, room.count):
            with pytest.raises(TypeError, match=name):
                call(**{name: None})
    for wrong in (
        lambda: room.mark_read(up_to=None),
        lambda: room.mark_read(with_person=None),
        lambda: room.unread(None),
        lambda: room.count(by="n"),
        lambda: room.count(where={"n": {}}),
        lambda: room.edit(post, "text"),
    ):
        with pytest.raises(TypeError):
            wrong()
    with pytest.raises(ValueError, match="half of a character"):
        room.edit(post, {"text": "\ud83d"})
