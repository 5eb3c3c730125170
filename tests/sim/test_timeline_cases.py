"""Edits, reactions and read marks at their edges. `test_timeline.py` has the random lives."""

import shutil
from asyncio import gather, sleep
from contextlib import closing
from sqlite3 import connect

import pytest

from kukuri_sidecar.errors import InvalidParams, LimitReached, NotPermitted, UnknownMessage
from kukuri_sidecar.rooms.history import folding
from kukuri_sidecar.rooms.history.queries import mark_sharing, read_marks
from kukuri_sidecar.rooms.history.timeline.retraction import _retract_own
from kukuri_sidecar.wire import read_mark
from kukuri_sidecar.wire.envelope import parse_envelope
from sim.family import count, founder, guest, listed, send, start, switch
from sim.timeline import data_of
from sim.town.town import in_town


@in_town
async def test_a_deleted_private_message_survives_in_no_edit(town):
    """One device goes away after its edit. Another edits while it is away, and is then killed."""
    ada = await founder(town)
    phone, tablet, ben = [await guest(town, ada, role) for role in ("device", "device", "member")]
    post = await send(ada, {"text": "secret"}, person=(await ben.call("group.members"))["person"])
    await sleep(1)
    await phone.call("topic.edit", message_id=post, fields={"text": "secret 2"})
    await sleep(1)
    await switch(phone, tablet, is_up=False)
    await tablet.call("topic.edit", message_id=post, fields={"text": "secret 3"})
    assert (await count(ben, with_person=True, search="secret"), await count(ben)) == (2, 0)
    await ada.call("topic.retract", message_id=post)
    await sleep(1)
    assert [await count(one, with_person=True) for one in (ada, ben)] == [0, 0]
    await tablet.laptop.kill()
    await tablet.laptop.start()
    await switch(phone, tablet, is_up=True)
    assert [await count(one, with_person=True) for one in (ada, phone, tablet, ben)] == [0] * 4


@in_town
async def test_nobody_edits_anothers_message_or_has_its_edits_retracted(town):
    ada = await founder(town, is_group=False)
    eve, post = await guest(town, ada), await send(ada, {"text": "a"})
    await ada.call("topic.edit", message_id=post, fields={"text": "b"})
    await sleep(1)
    with pytest.raises(NotPermitted):
        await eve.call("topic.edit", message_id=post, fields={"text": "c"})
    with eve.laptop._running():
        history = eve.laptop.sidecar.node.history.of(bytes.fromhex(eve.topic_id))
        (row,) = history.store.arrived(history.store.last - 1, history.store.last, 1)
        _retract_own(history, parse_envelope(row.content)._replace(seq=77), bytes.fromhex(post))
    await sleep(5)
    assert len(ada.laptop.sidecar.node.history.of(bytes.fromhex(ada.topic_id)).store) == 3
    assert [data_of(one) for one in await listed(ada, folded=True)] == [{"text": "b"}]
    later = parse_envelope(row.content).ts_ms + 1_000  # Edits are numbered by their time.
    await send(eve, folding.encode_edit(bytes.fromhex(post), later, {"text": "forged"}))
    await sleep(1)
    assert len(ada.laptop.sidecar.node.history.of(bytes.fromhex(ada.topic_id)).store) == 4
    assert [data_of(one)["text"] for one in await listed(ada)] == ["b", "a"]  # She has hidden only her own.
    assert data_of((await listed(ada, folded=True))[0]) == {"text": "b"}


@in_town
async def test_a_restore_undoes_no_mark_and_forgets_no_edit_while_a_member_carries_them(town):
    ada = await founder(town)
    ben, post = await guest(town, ada), await send(ada, {"text": "a"})
    await send(ben, {"text": "old"})
    await sleep(2)
    await ada.laptop.quit()
    backup = shutil.copytree(ada.laptop._profile, town.new_folder(), dirs_exist_ok=True)
    await ada.laptop.start()
    await sleep(10)
    await send(ben, {"text": "new"})
    await ada.call("topic.edit", message_id=post, fields={"text": "b"})
    await sleep(1)
    await ada.call("topic.mark_read")
    await sleep(3)
    await ada.laptop.quit()
    ada.laptop._profile, ada.laptop.router.is_up = backup, False
    await ada.laptop.start()
    await ada.call("topic.mark_read")
    await ada.call("topic.retract", message_id=post)
    await switch(ada, is_up=True)
    phone = await guest(town, ada, "device")
    for device in (ada, phone):
        assert (await count(device), await count(device, unread=True)) == (2, 0)
    assert (await count(ben), (await ben.call("state.list"))["entries"]) == (2, [])


@in_town
async def test_a_private_mark_stays_on_its_device_and_survives_a_repair(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await send(ben, {"text": "psst"}, person=ada.who)
    await sleep(1)
    assert await count(ada, with_person=True, unread=True) == 1
    await ada.call("topic.mark_read", with_person=(await ben.call("group.members"))["person"])
    await ada.laptop.quit()
    assert ben.laptop.sidecar.node.shared_states.open[bytes.fromhex(ben.topic_id)].store.size_bytes == 0
    (path,) = ada.laptop._profile.glob("history-*.sqlite2")
    with closing(connect(path)) as sql, sql:
        sql.execute("UPDATE totals SET json = 'damaged'")
    await ada.laptop.start()
    await sleep(3)
    assert [await count(ada, with_person=True, unread=one) for one in (None, True)] == [1, 0]


@in_town
async def test_calls_that_overlap_take_effect_in_their_order(town):
    ada = await founder(town, is_group=False)
    post = await send(ada, b'{"kind":"post","big":12345678901234567890.50,"cut":"\\ud83d"}')
    results = await gather(
        *(ada.call("topic.react", message_id=post, emoji="👍", on=on) for on in (True, True, False))
    )
    assert [one["changed"] for one in results] == [True, False, True]
    await gather(
        *(ada.call("topic.edit", message_id=post, fields={name: 1, "kind": "post"}) for name in "ab")
    )
    (row,) = await listed(ada, folded=True)
    assert (list(data_of(row)), data_of(row)["cut"], row["reactions"]) == (
        ["kind", "big", "cut", "a", "b"],
        "\ud83d",
        [],
    )
    for message_id, fields in ((post, {"kind": "x"}), (row["edited"], {}), (await send(ada, b"text"), {})):
        with pytest.raises(InvalidParams):
            await ada.call("topic.edit", message_id=message_id, fields=fields)
    await ada.call("topic.retract", message_id=post)
    with pytest.raises(UnknownMessage):
        await ada.call("topic.react", message_id=post, emoji="👍")


@in_town
async def test_the_bounds_of_reactions_marks_and_pages(town, monkeypatch):
    ada = await founder(town, is_group=False)
    ben = await guest(town, ada)
    post, most = await send(ada, {}), folding.MAX_EMOJI_CHARS
    for emoji in ("", "x" * (most + 1)):
        with pytest.raises(InvalidParams):
            await ada.call("topic.react", message_id=post, emoji=emoji)
    for number in range(folding.MAX_EMOJIS + 1):
        await ada.call("topic.react", message_id=post, emoji="x" * (most - number))
        await sleep(1)
        sizes = [len((await listed(one, folded=True))[0]["reactions"]) for one in (ada, ben)]
        assert sizes == [number + 1, min(number + 1, folding.MAX_EMOJIS)]
    await ben.laptop.quit()
    posts = [post, *[await send(ada, {"n": number}) for number in range(4)]]
    for one in posts:
        await ada.call("topic.edit", message_id=one, fields={"text": "x" * 200_000})
    assert [one["message_id"] for one in await listed(ada, folded=True)] == posts[::-1]
    page = await ada.call("topic.history", folded=True, around=posts[1])
    assert [one["message_id"] for one in page["messages"]] == [posts[2], posts[1]]
    monkeypatch.setattr(read_marks, "MAX_READ_MARKS", 2)
    for name in "aba":
        await ada.call("topic.mark_read", mark=name)
    with pytest.raises(LimitReached):
        await ada.call("topic.mark_read", mark="c")


@in_town
async def test_tags_counts_by_value_and_more_sessions_than_a_mark_lists(town, monkeypatch):
    monkeypatch.setattr(read_mark, "MAX_SESSIONS", 2)
    ada = await founder(town, is_group=False)
    ben = await guest(town, ada)
    for number in range(4):
        await send(ben, {"tags": ["dogs", number], "to": number % 2 or "1"})
        await ben.laptop.quit()
        await ben.laptop.start()
        await sleep(5)
    await send(ada, {"tags": "dogs", "to": None})
    assert [await count(ada, where={"tags": {"contains": one}}) for one in ("dogs", [0, 1.0], [])] == [
        4,
        2,
        0,
    ]
    by = await ada.call("topic.count", where={"to": [1.0, None, "other"]}, by="to")
    assert by == {"count": 3, "counts": {"1": 2, "null": 1, "other": 0}}
    with pytest.raises(InvalidParams):
        await ada.call("topic.count", by="to")
    await ada.call("topic.mark_read")
    await send(ben, {"to": "last"})
    await sleep(1)
    assert [data_of(one) for one in await listed(ada, unread=True)] == [{"to": "last"}]
    assert await count(ada, unread=True, search="") == await count(ada, unread=True, where={"no": None}) == 1


@in_town
async def test_a_room_has_no_index_until_its_first_folded_call(town):
    ada = await founder(town)
    post = await send(ada, {"text": "a"})
    await send(ada, {"text": "b"})
    await ada.call("topic.retract", message_id=post)
    assert (len(await listed(ada)), await count(ada)) == (1, 1)
    history = ada.laptop.sidecar.node.history.of(bytes.fromhex(ada.topic_id))
    assert history.index is None
    assert await count(ada, folded=True) == 1
    assert history.index.is_timeline


@in_town
async def test_a_queued_message_with_a_time_limit_is_stored_once_it_is_sent(town):
    ada = await founder(town, is_group=False)
    await ada.call("topic.publish", payload_b64="e30=", if_isolated="queue", queue_ttl_ms=60_000)
    assert await count(ada) == 0
    ben = (await start(town)).laptop  # With a history, he would hand the message back.
    assert await ben.join(topic="square", bootstrap=[ada.laptop.id]) == ada.topic_id
    await sleep(10)
    assert await count(ada) == 1


@in_town
async def test_a_mark_that_moves_while_it_is_written_reaches_the_other_device(town, monkeypatch):
    monkeypatch.setattr(mark_sharing, "POLL_S", 3)
    ada = await founder(town)
    phone, ben = await guest(town, ada, "device"), await guest(town, ada)
    for text in "ab":
        await send(ben, {"text": text})
        await sleep(1)
        await ada.call("topic.mark_read")
    await sleep(8)
    assert [await count(phone, unread=one) for one in (None, True)] == [2, 0]


@in_town
async def test_the_mark_of_all_private_messages_stays_on_its_device(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await send(ben, {"text": "psst"}, person=ada.who)
    await sleep(1)
    await ada.call("topic.mark_read", with_person=True)
    await ada.laptop.quit()
    assert ben.laptop.sidecar.node.shared_states.open[bytes.fromhex(ben.topic_id)].store.size_bytes == 0
