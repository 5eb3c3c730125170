"""The filter `muted` hides posts and reactions from pages, counts and cursors."""

from asyncio import sleep

import pytest

from kukuri_sidecar.errors import InvalidParams
from kukuri_sidecar.rooms.history.folding import MAX_EMOJIS
from kukuri_sidecar.rooms.history.queries.index import Index
from kukuri_sidecar.rpc.methods.filters import MAX_SENDERS
from sim.family import count, founder, guest, listed, send
from sim.town.town import in_town


def brief(reactions):
    return [(one["emoji"], one["count"], one["own"]) for one in reactions]


async def reactions(device, **filters):
    return [brief(one["reactions"]) for one in await listed(device, folded=True, **filters)]


@pytest.mark.parametrize("has_index", [True, False])
@in_town
async def test_persons_and_devices_are_muted(town, monkeypatch, has_index):
    if not has_index:
        monkeypatch.setattr(Index, "is_working", False)
    ada = await founder(town)
    ben = await guest(town, ada)
    phone = await guest(town, ben, "device")
    person = (await ben.call("group.members"))["person"]
    post = await send(ada, {"text": "mine"})
    await sleep(1)  # Posts of the same millisecond have either order.
    await send(ben, {"text": "spam"})
    await sleep(3)
    for device, emoji in [(ada, "+"), (ben, "+"), (ben, "rude"), (phone, "kind")]:
        await device.call("topic.react", message_id=post, emoji=emoji)
    await sleep(3)
    everything = [("+", 2, True), ("kind", 1, False), ("rude", 1, False)]
    assert await reactions(ada, not_from=[person]) == [everything]
    assert await reactions(ada, muted=[]) == [[], everything]
    assert await reactions(ada, muted=[person]) == [[("+", 1, True)]]
    assert await reactions(ada, muted=[ben.laptop.id]) == [[("+", 1, True), ("kind", 1, False)]]
    assert await reactions(ada, not_from=[person], muted=[phone.laptop.id]) == [everything[::2]]
    assert [await count(ada, muted=[person], folded=folded) for folded in (True, False)] == [1, 2]
    assert await count(ada, muted=[person], unread=True) == 0
    most = [person, *(f"{number:064x}" for number in range(1, MAX_SENDERS))]
    assert await reactions(ada, muted=most) == [[("+", 1, True)]]
    with pytest.raises(InvalidParams, match="muted"):
        await count(ada, muted=["ben"])


@in_town
async def test_a_muted_flood_reaches_no_cursor_and_displaces_no_emoji(town):
    ada = await founder(town)
    ben, cat = await guest(town, ada), await guest(town, ada)
    await ada.call("topic.follow", folded=True, muted=[ben.laptop.id])
    post = await send(ada, {"text": "mine"})
    await sleep(1)  # Posts of the same millisecond have either order.
    await send(ben, {"text": "spam"})
    await sleep(3)
    await cat.call("topic.react", message_id=post, emoji="+")
    for number in range(3 * MAX_EMOJIS):
        await ben.call("topic.react", message_id=post, emoji=f"rude {number}")
        await sleep(0.1)
    await sleep(3)
    ada.listen()
    assert [brief(row[2]) for row in ada.rows.values()] == [[("+", 1, False)]]
    assert await reactions(ada, muted=[ben.laptop.id]) == [[("+", 1, False)]]
    assert len((await reactions(ada))[-1]) == MAX_EMOJIS
