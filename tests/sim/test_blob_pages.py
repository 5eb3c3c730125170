"""The order and the pages of `blob.list`."""

import pytest

from e2e.kept_files import add
from sim.town.host import node
from sim.town.town import in_town


async def fill(host, topics, numbers):
    """Return the topic of each new blob."""
    places = {number: topics[number % len(topics)] for number in numbers}
    return {(await add(host, topic, b"%d" % number))["hash"]: topic for number, topic in places.items()}


async def page(host, **params):
    result = await host.call("blob.list", **params)
    return [one["hash"] for one in result["blobs"]], result["cursor"]


async def two_topics(host):
    return [(await host.call("topic.join", topic=name))["topic_id"] for name in ("first", "second")]


@in_town
async def test_pages_are_full_and_in_order_and_the_last_has_no_cursor(town):
    async with node(town) as host:
        blobs = await fill(host, topics := await two_topics(host), range(12))
        for topic in (None, *topics):
            wanted = sorted(one for one in blobs if topic in (None, blobs[one]))
            for limit in (1, 4, len(wanted) - 1, len(wanted), len(wanted) + 1):
                cursor = None
                for at in range(0, len(wanted), limit):
                    hashes, cursor = await page(host, topic_id=topic, limit=limit, cursor=cursor)
                    assert hashes == wanted[at : at + limit]
                    assert cursor == (hashes[-1] if at + limit < len(wanted) else None)


@pytest.mark.parametrize("is_filtered", [False, True])
@in_town
async def test_a_page_follows_its_cursor_while_files_come_and_go(town, is_filtered):
    async with node(town) as host:
        blobs = await fill(host, topics := await two_topics(host), range(30))
        topic, cursor, pages = topics[0] if is_filtered else None, None, 0
        while cursor or not pages:
            rest = sorted(one for one in blobs if one > (cursor or "") and topic in (None, blobs[one]))
            hashes, cursor = await page(host, topic_id=topic, limit=3, cursor=cursor)
            assert (hashes, cursor) == (rest[:3], rest[2] if rest[3:] else None)
            for gone in rest[2:4]:  # the cursor's own file, and the one after it
                await host.call("blob.remove", hash=gone)
                del blobs[gone]
            pages += 1
            blobs |= await fill(host, topics, range(100 * pages, 100 * pages + 2))
        assert pages > 3
