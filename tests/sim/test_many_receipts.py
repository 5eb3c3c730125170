"""A leave or a move that has to renew the receipts of many files waits while they come."""

from asyncio import sleep

import pytest

from kits.account_kit import get, group, link
from kits.handover_kit import Questions
from kits.leave_kit import joined
from kits.move_kit import add, diary, fetch, read, say
from kukuri_sidecar.errors import LastCopy, MoveIncomplete
from kukuri_sidecar.rooms.room_files import receipts
from kukuri_sidecar.rooms.room_files.holders import Holders
from kukuri_sidecar.rooms.room_files.spares import Spares
from kukuri_sidecar.wire.room_files import Status
from sim.town.town import in_town


async def share(old, topic, count):
    tickets = [await add(old, topic, b"%s %d" % (topic.encode(), number)) for number in range(count)]
    for at in range(0, count, 10):
        await say(old, topic, " ".join(tickets[at : at + 10]))
    return tickets


def age_receipts(laptop, monkeypatch):
    """Make the receipts so far too old for a leave, which saves the town an hour."""
    since_ms = 1000 * laptop.unix_s
    monkeypatch.setattr(receipts.Receipt, "is_recent", lambda one, _: one.at_ms > since_ms)


def slow_down(monkeypatch, delay_s):
    """Have each question about a file take this much longer, as on a far line or a slow disk."""
    ask = Holders.ask

    async def ask_slowly(*args):
        await sleep(delay_s)
        return await ask(*args)

    monkeypatch.setattr(Holders, "ask", ask_slowly)


async def fetched_files(town, monkeypatch, count):
    old, new, topic, _ = await diary(town)
    tickets = await share(old, topic, count)
    await link(old, new)
    await fetch(new, old, topic)
    assert not (await old.call("topic.sync", topic_id=topic, sent=True, timeout_ms=60_000))["unsent"]
    await sleep(1)
    age_receipts(old, monkeypatch)
    return old, new, topic, tickets


async def finish(old, new, **params):
    return await old.call("account.finish_move", endpoint_id=new.id, **params)


@pytest.mark.parametrize(
    ("count", "delay_s", "dry_run"),
    [(20, 6, True), (20, 6, False), pytest.param(300, 0.1, False, marks=pytest.mark.long)],
)
@in_town
async def test_a_move_waits_while_receipts_are_renewed(town, monkeypatch, count, delay_s, dry_run):
    old, new, topic, tickets = await fetched_files(town, monkeypatch, count)
    slow_down(monkeypatch, delay_s)
    result = await finish(old, new, dry_run=dry_run)
    assert (result["moved"], result["incomplete"]) == ([topic], [])
    assert list(await joined(old)) == dry_run * [topic]
    await old.kill()
    assert await read(new, topic, tickets[-1]) == b"%s %d" % (topic.encode(), count - 1)


@pytest.mark.long
@in_town
async def test_the_questions_of_many_groups_do_not_crowd_each_other_out(town, monkeypatch):
    old, new, topic, _ = await diary(town)
    topics = [topic, *[await group(old, f"group {number}") for number in range(7)]]
    for one in topics:
        await share(old, one, 4)
    await link(old, new)
    await sleep(20)
    assert (await new.call("account.fetch", endpoint_id=old.id))["incomplete"] == []
    await sleep(20)
    age_receipts(old, monkeypatch)
    hold = Spares.hold

    async def hold_slowly(*args):
        await sleep(4)
        return await hold(*args)

    monkeypatch.setattr(Spares, "hold", hold_slowly)
    assert (await finish(old, new, dry_run=True))["moved"] == sorted(topics)


@in_town
async def test_a_move_asks_again_for_a_receipt_that_got_lost(town, monkeypatch):
    old, new, topic, _ = await fetched_files(town, monkeypatch, 3)
    ask, answers = Holders.ask, [Status.DROPPED, Status.DROPPED]  # to keep it, and to fetch it
    unlucky = (await old.call("blob.list"))["blobs"][0]["hash"]

    async def refuse_one(holders, question):
        if question.file.is_for_leave and answers and question.file.hash.hex() == unlucky:
            return answers.pop()
        return await ask(holders, question)

    monkeypatch.setattr(Holders, "ask", refuse_one)
    assert (await finish(old, new, dry_run=True))["moved"] == [topic]
    assert answers == []


@pytest.mark.parametrize("answer", [(Status.DROPPED, 0.01), (None, 1_000)], ids=["refused", "silent"])
@in_town
async def test_a_move_without_receipts_ends_and_blames_those(town, monkeypatch, answer):
    old, new, topic, _ = await fetched_files(town, monkeypatch, 3)
    Questions(monkeypatch).answer_with(*answer)
    began = town.now
    preview = await finish(old, new, dry_run=True)
    assert town.now - began < 30
    assert (preview["moved"], preview["incomplete"]) == ([], [topic])
    why = {one["code"]: one["values"] for one in preview["notes"]}
    assert why["move_refused"] == {"reason": "files", "topic_ids": [topic]}
    assert "move_incomplete" not in why
    with pytest.raises(MoveIncomplete, match=r"no other holder is confirmed.*'diary'") as refusal:
        await finish(old, new)
    assert "follow its notes" not in refusal.value.message
    assert (list(await joined(old)), await get(old, "standing")) == ([topic], "active")


@in_town
async def test_the_dry_run_of_a_leave_waits_while_receipts_are_renewed(town, monkeypatch):
    old, _, topic, _ = await fetched_files(town, monkeypatch, 20)
    slow_down(monkeypatch, 0.8)
    assert "files" not in (await old.call("topic.leave", topic_id=topic, dry_run=True))["reasons"]


@pytest.mark.parametrize("dry_run", [True, pytest.param(False, marks=pytest.mark.long)])
@in_town
async def test_a_leave_answers_before_its_client_gives_up_and_can_be_repeated(town, monkeypatch, dry_run):
    old, _, topic, _ = await fetched_files(town, monkeypatch, 60)
    slow_down(monkeypatch, 1.6)
    began = town.now
    if dry_run:
        assert "files" in (await old.call("topic.leave", topic_id=topic, dry_run=True))["reasons"]
    else:
        with pytest.raises(LastCopy, match="try again"):
            await old.call("topic.leave", topic_id=topic)
    assert 15 < town.now - began < 25
    assert (await old.call("topic.leave", topic_id=topic, dry_run=dry_run))["reasons"] == []
