"""A folded search parses only the messages that have its words or an edit, and still finds all."""

from __future__ import annotations

import json
from base64 import b64decode

import anyio
import pytest

from kits.query_room import Room
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.rooms.history import store
from kukuri_sidecar.rooms.history.queries import query
from sim.devices import KEYS

pytestmark = pytest.mark.anyio
WORDS = ["rose", "tulip", "Crème", "aster", "lily"]  # JSON escapes the third.


@pytest.fixture
async def room(village, tmp_path) -> Room:
    return await Room(await village.member(0, tmp_path), KEYS).join()


def edit(room: Room, target: str, number: int = 1, *, author: int = 0, **fields: str) -> str:
    return room.write({"kind": "edit", "target": target, "edit_number": number, **fields}, author=author)


async def shown(room: Room, **params: object) -> list[dict]:
    found, page = [], {"before": None}
    while True:
        page = await room.call("topic.history", folded=True, before=page["before"], **params)
        found += page["messages"]
        if page["before"] is None:
            return found


@pytest.mark.parametrize("method", ["topic.history", "topic.count"])
async def test_only_matches_and_edited_messages_are_opened(room, monkeypatch, method):
    posts = [room.write({"text": "tulip" if at % 50 else "rose"}) for at in range(200)]
    for post in posts[1:4]:
        edit(room, post, text="aster")
    for post in posts[100:]:
        room.write({"kind": "reaction", "target": post, "emoji": "+"})
    await room.count(folded=True)
    opened, content_of = set(), query.content_of

    def opening(access, envelope, **how):
        opened.add(envelope.seq)
        return content_of(access, envelope, **how)

    monkeypatch.setattr(query, "content_of", opening)
    await room.call(method, folded=True, search="rose")
    assert opened >= {1, 2, 3, 4, 51, 101, 151}
    assert len(opened) <= 7 + 4  # The last row of each read is opened too.


@pytest.mark.parametrize("read_bytes", [store.READ_BYTES, 1_000])
async def test_it_finds_what_the_folded_pages_show(room, rng, monkeypatch, read_bytes):
    monkeypatch.setattr(query, "STEP_ROWS", 16)
    monkeypatch.setattr(store, "READ_BYTES", read_bytes)
    posts, edits = [], []
    for at in range(150):
        if len(posts) < 5 or rng.random() < 0.6:
            data = {"channel": at % 2, "text": rng.choice(WORDS), "title": rng.choice(WORDS)}
            author = rng.randrange(2)
            posts.append((room.write(data, author=author, at=at // 30 * 1_000 + at * (at < 120)), author))
        else:
            post, author = rng.choice(posts)
            author ^= rng.random() < 0.2  # Nobody can edit the post of another.
            name = edit(room, post, at, author=author, **{rng.choice(["text", "title"]): rng.choice(WORDS)})
            edits += [name] * (author == 0)
    for name in edits[::4]:
        await room.retract(name)
    everything = await shown(room)
    assert any(one.get("edited") for one in everything)
    for words in [*([one] for one in WORDS), *(rng.sample(WORDS, 2) for _ in range(3)), ["heron"]]:
        for channels in [0, 1], [1]:
            said = ((one, json.loads(b64decode(one["payload_b64"]))) for one in everything)
            due = [
                one
                for one, data in said
                if {data["text"], data["title"]}.issuperset(words) and data["channel"] in channels
            ]
            params = {"search": " ".join(words)} | ({"where": {"channel": 1}} if channels == [1] else {})
            assert await shown(room, limit=rng.choice([3, 64]), **params) == due
            assert await room.count(folded=True, **params) == len(due)


async def test_a_damaged_message_is_an_error_although_only_its_edit_has_the_words(room):
    posts = [room.write({"text": "tulip"}) for _ in range(3)]
    edit(room, posts[1], text="rose")
    assert await room.walk(folded=True, search="rose")
    await anyio.sleep(1)

    def damage_signature(sql) -> None:
        arrival, envelope = sql.execute("SELECT arrival, envelope FROM entries ORDER BY 1").fetchall()[1]
        damaged = envelope[:-1] + bytes([envelope[-1] ^ 1])
        sql.execute("UPDATE entries SET envelope = ? WHERE arrival = ?", (damaged, arrival))

    room.history.store.database.file.transact(damage_signature)
    with pytest.raises(StorageError):
        await room.walk(folded=True, search="rose")
