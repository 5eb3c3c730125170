"""A limit that nobody names is as high as it can be in a new private room, and says when it drops."""

from asyncio import sleep

import pytest
from msgspec.structs import replace

from kits.dates_kit import heard, listed, started
from kits.named_rows import table
from kukuri_sidecar.node.topics.invitation import decode_invitation, encode_invitation
from sim.town.town import in_town

PUBLIC, KEY = {"topic": "garden", "mode": "signed"}, {"key_hex": bytes(range(32)).hex()}
YEAR, MOST, LARGEST = 8_760, 10_000, 64 << 20
DEFAULTS = {"hours": 24, "max_messages": 1_000, "max_bytes": 4 << 20}
NO_HISTORY = {"history": None}


async def limits_after(laptop, way, history):
    limits = (await laptop.call("topic.join", **way, history=history))["history"]
    return limits and (limits["hours"], limits["max_messages"], limits["max_bytes"])


def reported(laptop):
    return [one["setting"] for one in heard(laptop, "topic.trimmed")]


@table(
    ("way", "earlier", "invited", "history", "limits"),
    {
        "hours": (KEY, None, None, {"hours": 720}, (720, MOST, LARGEST)),
        "a count": (KEY, None, None, {"max_messages": 10_000}, (YEAR, MOST, LARGEST)),
        "a size": (KEY, None, None, {"max_bytes": 5_000}, (YEAR, MOST, 5_000)),
        "only not for ever": (KEY, None, None, {"forever": False}, (YEAR, MOST, LARGEST)),
        "none": (KEY, None, None, {}, (None, None, 1 << 30)),
        "all three": (KEY, None, None, DEFAULTS, (24, 1_000, 4 << 20)),
        "a public room": (PUBLIC, None, None, {"hours": 720}, (720, 1_000, 4 << 20)),
        "known without a history": (KEY, NO_HISTORY, None, {"hours": 720}, (720, MOST, LARGEST)),
        "known with limits": (KEY, {"history": DEFAULTS}, None, {"hours": 720}, (720, 1_000, 4 << 20)),
        "invited without a history": (KEY, None, NO_HISTORY, {"hours": 720}, (720, MOST, LARGEST)),
        "invited for ever": (KEY, None, {"history": {}}, {"hours": 720}, (720, MOST, LARGEST)),
        "invited with a day": (KEY, None, {"history": {"hours": 24}}, {}, (24, MOST, LARGEST)),
        "invited with a count": (
            *(KEY, None, {"history": {"max_messages": 2_000}}),
            *({"hours": 720}, (720, 2_000, LARGEST)),
        ),
        "invited with all three": (KEY, None, {"history": DEFAULTS}, {"hours": 720}, (720, 1_000, 4 << 20)),
    },
)
@in_town
async def test_the_limits_of_a_join(town, way, earlier, invited, history, limits):
    ada = await started(town)
    if earlier:
        await ada.call("topic.join", **way, **earlier)
        await ada.quit()
        await ada.start()
    first = way
    if invited:
        ben = await started(town)
        await sleep(2)
        first = await ben.invite((await ben.call("topic.join", **way, **invited))["topic_id"])
    assert await limits_after(ada, first, history) == limits
    await ada.quit()
    await ada.start()
    assert await limits_after(ada, way, history) == limits


@in_town
async def test_an_invitation_that_merely_has_the_defaults_leaves_all_limits_out(town):
    ada, ben = await started(town), await started(town)
    await sleep(2)
    given = await ben.invite((await ben.call("topic.join", **KEY))["topic_id"])
    plain = replace(decode_invitation(given["invitation"]), history=tuple(DEFAULTS.values()))
    way = {"invitation": encode_invitation(plain)}
    assert await limits_after(ada, way, {"hours": 720}) == (720, MOST, LARGEST)


async def write(laptop, room, count, size=1):
    for number in range(count):
        await laptop.say(room, f"{number:0{size}}".encode(), if_isolated="queue", if_busy="wait")
    await sleep(1)


@in_town
async def test_a_count_alone_keeps_a_year_and_says_when_that_is_over(town):
    ada, history = await started(town), {"max_messages": 10_000}
    room = (await ada.call("topic.join", **KEY, history=history))["topic_id"]
    await write(ada, room, 2)
    for days, texts, settings in ((364, ["0", "1"], []), (2, [], ["history.hours"])):
        await ada.quit()
        town.skip_days(days)
        await ada.start()
        await ada.call("topic.join", **KEY, history=history)
        await sleep(200)
        assert (await listed(ada, room), reported(ada)) == (texts, settings)


@table(
    ("way", "history"),
    {
        "the host has named it": (KEY, {"hours": YEAR}),
        "the inviter has named a lower one": (None, {}),
        "a public room": (PUBLIC, {"hours": YEAR}),
    },
)
@in_town
async def test_a_chosen_limit_drops_in_silence(town, way, history):
    ada = await started(town)
    if way is None:
        ben = await started(town)
        await sleep(2)
        way = await ben.invite((await ben.call("topic.join", **KEY, history={"hours": 24}))["topic_id"])
        await ben.quit()
    room = (await ada.call("topic.join", **way, history=history, remember=True))["topic_id"]
    await write(ada, room, 1)
    await ada.quit()
    town.skip_days(366)
    await ada.start()
    await ada.call("topic.join", **way, history=history if "key_hex" in way else {})
    await sleep(200)
    assert (await listed(ada, room), reported(ada)) == ([], [])


@pytest.mark.parametrize(
    ("setting", "count", "size"),
    [
        ("history.max_bytes", 256, (256 << 10) - 219),
        pytest.param("history.max_messages", MOST, 1, marks=pytest.mark.long),
    ],
)
@in_town
async def test_a_full_history_says_once_which_limit_drops(town, setting, count, size):
    ada, options = await started(town), KEY | {"history": {"hours": 720}, "max_message_bytes": 1 << 20}
    room = (await ada.call("topic.join", **options))["topic_id"]
    await write(ada, room, count, size)
    await ada.quit()  # A node that is alone refuses to push out what still waits in its queue.
    await ada.start()
    await ada.call("topic.join", **options)
    await sleep(100)
    assert ((await ada.call("topic.sync", topic_id=room, timeout_ms=0))["messages"], reported(ada)) == (
        count,
        [],
    )

    for _ in range(2):
        await write(ada, room, 1, size)
        assert reported(ada) == [setting]
    assert (await ada.call("topic.sync", topic_id=room, timeout_ms=0))["messages"] == count
