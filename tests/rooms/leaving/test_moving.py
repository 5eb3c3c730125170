"""Which rooms a move leaves behind, and why (docs/reference/accounts.md#finishing-a-move)."""

import pytest

from kits.account_kit import get, group, link, shows
from kits.leave_kit import joined, laptops, post
from kits.named_rows import table
from kukuri_sidecar.errors import MoveIncomplete
from kukuri_sidecar.rooms.account.account import Account
from kukuri_sidecar.rooms.leaving import moving
from sim.town.town import in_town


@table(
    "is_busy, is_split, is_shared, code",
    {
        "a room that does not follow the account": (False, False, False, "move_unshared"),
        "a group that the new device lacks": (False, False, True, "move_incomplete"),
        "a group that keeps changing": (True, False, True, "move_busy"),
        "a group in which the devices are different persons": (False, True, False, "persons_differ"),
    },
)
def test_why_a_room_stays(is_busy, is_split, is_shared, code):
    assert moving.why_it_stays(is_busy=is_busy, is_split=is_split, is_shared=is_shared).code == code


@table(
    "about, is_kept",
    {
        "no room": (None, True),
        "a room that stays": (["stays"], True),
        "a room that moves": (["moves"], False),
        "both": (["moves", "stays"], True),
    },
)
def test_which_notes_of_the_account_are_kept(about, is_kept):
    note = moving.LACKING.about(dict.fromkeys(about)) if about else moving.LACKING
    assert moving._not_about({"moves"}, [note]) == is_kept * [note]


async def fetched_diary(town):
    old, new = await laptops(town, 2)
    topic = await group(old, "diary")
    await post(old, topic)
    await old.call("account.create")
    await link(old, new)
    await shows(new, diary="in")
    await new.call("account.fetch", endpoint_id=old.id)
    return old, new, topic


@table(
    "confirmed, unchanged_at, code",
    {
        "it rests at the last try": (99, moving.ROUNDS, None),
        "it never rests": (99, None, "move_busy"),
        "the new device does not confirm it again": (1, 2, "move_incomplete"),
    },
)
@in_town
async def test_a_group_that_changes_is_confirmed_again(town, monkeypatch, confirmed, unchanged_at, code):
    old, new, topic = await fetched_diary(town)
    await old.call("topic.invite", topic_id=topic)
    asked = []

    async def confirm(_account, _device, rooms):
        asked.append(rooms)
        return rooms if len(asked) <= confirmed else []

    async def is_as_confirmed(*_):
        return len(asked) == unchanged_at

    monkeypatch.setattr(Account, "confirm", confirm)
    monkeypatch.setattr(Account, "is_as_confirmed", is_as_confirmed)
    if code:
        with pytest.raises(MoveIncomplete, match="'diary'"):
            await old.call("account.finish_move", endpoint_id=new.id)
        assert await get(old, "standing") == "active"
        asked.clear()
    result = await old.call("account.finish_move", endpoint_id=new.id, without=[topic])
    assert (result["moved"], result["incomplete"]) == (([], [topic]) if code else ([topic], []))
    assert list(await joined(old)) == result["incomplete"]
    notes = {one["code"]: one["values"].get("topic_ids") for one in result["notes"]}
    assert notes[code or "invitations_ended"] == [topic]


@in_town
async def test_a_group_whose_leave_is_refused_stays_and_is_not_called_busy(town, monkeypatch):
    old, new, topic = await fetched_diary(town)

    async def confirm(_account, _device, rooms):
        return rooms

    monkeypatch.setattr(Account, "confirm", confirm)
    rehearse = moving.Move._rehearse

    async def rehearse_and_write(*args):
        patch.undo()
        whole = await rehearse(*args)
        await new.quit()
        await post(old, topic, "late")
        return whole

    with monkeypatch.context() as patch:
        patch.setattr(moving.Move, "_rehearse", rehearse_and_write)
        with pytest.raises(
            MoveIncomplete, match="nobody else is known to hold all that this device has written"
        ):
            await old.call("account.finish_move", endpoint_id=new.id)
    preview = await old.call("account.finish_move", endpoint_id=new.id, dry_run=True)
    assert (preview["moved"], preview["incomplete"]) == ([], [topic])
    why = {one["code"]: one["values"] for one in preview["notes"]}
    assert why["move_refused"] == {"reason": "unsent", "topic_ids": [topic]}
