"""An answer stands after its question although clocks differ, and the last release takes such dates."""

from asyncio import sleep
from base64 import b64decode, b64encode

import pytest

from kits.dates_kit import heard, listed, started
from kukuri_sidecar.node.topics.dates import MAX_LEAD_MS
from sim.town.system import OURS, released_program
from sim.town.town import run

HISTORY = {"history": {"forever": True}}


async def meet(town, host, *guests, topic_id=None, **options):
    """Return the id of a room in which all are, a new one by default."""
    await sleep(2)
    topic_id = topic_id or await host.join(**town.new_room(), **options)
    for guest in guests:
        await guest.join(**await host.invite(topic_id), **options)
    await sleep(5)
    return topic_id


async def say(laptop, topic_id, text, method="topic.publish", **params):
    """Return by how many ms the message's date is ahead of its author's clock."""
    now_ms, payload = int(1000 * laptop.unix_s), b64encode(text.encode()).decode()
    sent = await laptop.call(method, topic_id=topic_id, payload_b64=payload, **params)
    await sleep(1)
    return sent["author_time_ms"] - now_ms


def test_an_answer_from_a_slow_clock_stands_after_its_question(seed):
    async def story(town):
        ada, ben = await started(town), await started(town, -20)
        room, other_room = [await meet(town, ada, ben, **HISTORY) for _ in range(2)]
        for laptop, text in ((ada, "question"), (ben, "answer"), (ben, "and more"), (ada, "thanks")):
            await say(laptop, room, text)
        assert await say(ben, other_room, "elsewhere") <= 1

        await ben.quit()
        await say(ada, room, "while away", if_isolated="queue")
        await ben.start()
        await sleep(5)
        assert await say(ben, room, "fetched") > 1_000

        await say(ada, room, "good night")
        await ada.quit()
        await ben.quit()
        await ben.start()
        assert await say(ben, room, "restarted", if_isolated="queue") > 1_000
        await ada.start()
        await sleep(10)
        due = ["question", "answer", "and more", "thanks", "while away", "fetched", "good night", "restarted"]
        assert await listed(ada, room) == await listed(ben, room) == due

    run(story, seed)


def test_a_fast_clock_moves_no_other_dates_and_its_own_recover(seed):
    async def story(town):
        ada, ben = await started(town), await started(town, 7_200)
        room = await meet(town, ada, ben, **HISTORY)
        await say(ben, room, "too early")
        assert await say(ada, room, "unmoved") <= 1
        ben.ahead_s = 0
        assert await say(ben, room, "one") == pytest.approx(MAX_LEAD_MS, abs=1)
        for laptop, text in ((ben, "two"), (ada, "answer"), (ben, "three")):
            await say(laptop, room, text)
        await sleep(MAX_LEAD_MS / 1000)
        assert await say(ben, room, "four") <= 1
        await ben.quit()
        assert await say(await ben.start(), room, "five", if_isolated="queue") <= 1
        await sleep(10)
        assert await listed(ada, room) == [
            "unmoved",
            "one",
            "two",
            "answer",
            "three",
            "four",
            "five",
            "too early",
        ]
        assert not heard(ada, "topic.gap", "topic.invalid")

    run(story, seed)


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_date_does_not_tell_who_could_read_a_private_message(seed, restarts):
    async def story(town):
        ada, ben, cleo = await started(town, 24), await started(town), await started(town)
        await sleep(2)
        room = (await ada.call("group.create", name="walks"))["topic_id"]
        for guest in (ben, cleo):
            await meet(town, ada, guest, topic_id=room)
        person = (await ben.call("group.members", topic_id=room))["person"]
        await say(ada, room, "for Ben", "group.send_private", person=person)
        (private,) = (await ben.call("topic.history", topic_id=room, with_person=True))["messages"]
        for laptop in (ada, ben, cleo):
            laptop.router.is_up = False  # So neither follows the other's date.
        for laptop in (ben, cleo):
            if restarts:
                await laptop.kill()
                await laptop.start()
            sent = await laptop.call("topic.publish", topic_id=room, payload_b64="", if_isolated="queue")
            assert sent["author_time_ms"] == private["author_time_ms"] + 1

    run(story, seed)


@pytest.mark.long
@pytest.mark.parametrize("ahead_s", [-60, -20, 0, 20, 7_200])
@pytest.mark.parametrize("way", ["neighbour", "through ours", "through the release"])
def test_a_released_member_takes_dates_that_are_ahead_of_their_clock(seed, way, ahead_s):
    async def story(town):
        ada, old = await started(town, ahead_s), await started(town, 0, released_program())
        third = await started(town, ahead_s + 25, released_program() if "release" in way else OURS)
        room = await meet(town, third, ada)
        if way != "neighbour":
            await old.call("peer.connect", peer=ada.id)  # Only a known peer can be blocked.
            await old.call("peer.set", endpoint_id=ada.id, blocked=True)
        await meet(town, third, old, topic_id=room)
        await say(ada, room, "plain")
        await say(third, room, "question")
        assert await say(ada, room, "answer") > 23_000
        await sleep(6)
        ada.ahead_s = 0
        await say(ada, room, "corrected")
        await ada.quit()
        await ada.start()
        ada.ahead_s = ahead_s
        await sleep(40)  # Every clock passes the dates so far.
        await say(third, room, "again")
        assert await say(ada, room, "first of a session") > 23_000
        await sleep(2)
        assert (ada.id in old.neighbors(room)) == (way == "neighbour")
        came = [one for one in heard(old, "topic.message") if one["author"] == ada.id]
        texts = [b64decode(one["payload_b64"]).decode() for one in came if not one["late"]]
        assert texts == ["plain", "answer", "corrected", "first of a session"]
        assert not heard(old, "topic.gap", "topic.invalid")

    run(story, seed)
