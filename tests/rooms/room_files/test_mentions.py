"""What a room that frees files remembers of them."""

import pytest

from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.rooms.room_files import index as index_module
from kukuri_sidecar.rooms.room_files import mentions as module
from kukuri_sidecar.rooms.room_files.index import Index
from kukuri_sidecar.rooms.room_files.mentions import Mention, Mentions
from kukuri_sidecar.rooms.room_files.scanner import Found
from kukuri_sidecar.wire.history import position_at

pytestmark = pytest.mark.anyio
ROOM, START = b"r" * 32, {b"m": 0, b"s": 0}


@pytest.fixture
def index():
    return Index(Disk(None), lambda: 1_000)


def value(anchor, time_ms, *hashes):
    return Mention(anchor, position_at(time_ms), time_ms, hashes)


async def spare_after(mentions, *news):
    assert await mentions.run(mentions.note, news, START, START)
    return await mentions.run(mentions.ended)


async def test_neither_an_older_value_nor_a_trimmed_index_ends_a_mention(index, monkeypatch):
    monkeypatch.setattr(index_module, "MAX_ANCHORS", 0)
    mentions, file = Mentions(index, ROOM), b"f" * 32
    assert await spare_after(mentions, value(b"s1", 5, file), value(b"m1", 5, file)) == []
    await index.run(index.note, ROOM, [Found(b"s1", position_at(5), ROOM, {file + b"\0": None})], {b"s": 5})
    assert await spare_after(mentions, value(b"m1", 5), value(b"s1", 4)) == []
    assert await spare_after(mentions, value(b"s1", 6)) == [file]


async def test_news_is_refused_if_the_rows_before_it_are_lost(index):
    mentions, later = Mentions(index, ROOM), {b"m": 7, b"s": 7}
    assert not await mentions.run(mentions.note, [value(b"m1", 8, b"f" * 32), value(b"m1", 8)], later, later)
    assert await spare_after(mentions) == []


@pytest.mark.parametrize("count", [2, 3, 4])
async def test_only_the_oldest_files_that_are_not_held_are_forgotten(index, monkeypatch, count):
    monkeypatch.setattr(module, "MAX_UNHELD", 3)
    mentions = Mentions(index, ROOM)
    held, *others = files = [bytes([number]) * 32 for number in range(count + 1)]
    await spare_after(mentions, *(value(b"s1", at, one) for at, one in enumerate(files)), value(b"s1", 9))
    await mentions.run(mentions.prune, held.__eq__)
    assert await spare_after(mentions) == [held, *others[-3:]]
