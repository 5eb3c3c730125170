"""What a removed device writes through an uninformed member, on real processes."""

import sqlite3
from collections import Counter
from contextlib import closing

import anyio
import pytest

from e2e.groups import bring, create, entries, meet, pause, put, reads, remove_unheard, say, shows
from e2e.hosts import refused, until
from e2e.signed_calls import node_ahead
from e2e.test_restart import killed
from kukuri_sidecar.rooms.groups.late import GATHER_S
from peers.sidecar import node
from sim.devices import b64

pytestmark = pytest.mark.anyio
DAY_S = 86_400


async def kept(host, topic):
    found, page = [], {"cursor": None}
    while True:
        page = await host.call("group.replaced", topic_id=topic, limit=1, cursor=page["cursor"])
        found += [(one["key"], one["value_b64"], one["superseded"]) for one in page["entries"]]
        if page["cursor"] is None:
            return sorted(found)


async def told(host, eve, dan, **wanted):
    counts = Counter()
    while not counts >= Counter(wanted):
        event = await host.wait("group.late", endpoint_id=eve.endpoint_id, brought_by=dan.endpoint_id)
        counts.update({name: event[name] for name in wanted})
    assert counts == Counter(wanted)


async def test_what_a_removed_member_deletes_with_her_clock_set_back_is_brought_back():
    async with node() as ada, node() as dan, node_ahead(-3_600) as eve:
        topic = await create(ada)
        await put(ada, topic, plan=b"ours", title=b"old")
        await bring(ada, topic, dan)
        person = (await bring(ada, topic, eve))["person"]
        await meet(eve, topic, dan)
        promise = await say(eve, topic, b"promise")
        await reads(ada, topic, b"promise")
        await remove_unheard(ada, topic, eve)
        await put(eve, topic, plan=None, title=b"rude")
        await say(eve, topic, b"late")
        await eve.call("topic.retract", topic_id=topic, message_id=promise["message_id"])
        await shows(dan, topic, title=b"rude")
        await reads(dan, topic, b"late")
        await pause(eve, topic)
        await meet(ada, topic, dan)
        await told(ada, eve, dan, messages=1, retractions=1, writes=1, replaced=2, not_kept=0)
        await put(dan, topic, title=b"new")
        await shows(ada, topic, title=b"new")
        assert await kept(ada, topic) == [("plan", b64(b"ours"), False), ("title", b64(b"old"), True)]
        for whom, count in ((dan.endpoint_id, 0), (person, 1)):
            result = await ada.call("group.revert", topic_id=topic, endpoint_id=whom)
            assert result == {"restored": count, "skipped": count}
        await shows(dan, topic, plan=b"ours", title=b"new")
        assert await kept(ada, topic) == [("title", b64(b"old"), True)]
        await refused(ada, "invalid_params", "group.replaced", topic_id=topic, cursor="x")


@pytest.mark.long
async def test_kept_values_outlast_a_kill_but_not_30_days(tmp_path):
    values = {f"key{at}": b"precious" * 400 for at in range(70)}
    async with killed(tmp_path) as ada, node() as dan, node_ahead(DAY_S) as eve:
        topic = await create(ada)
        await put(ada, topic, title=b"old", **values)
        await bring(ada, topic, dan)
        await bring(ada, topic, eve)
        await meet(eve, topic, dan)
        await remove_unheard(ada, topic, eve)
        await put(eve, topic, title=None, **dict.fromkeys(values))
        await shows(dan, topic)
        await meet(ada, topic, dan)
        await told(ada, eve, dan, replaced=71)

    def on_disk(content):
        return any(content in path.read_bytes() for path in tmp_path.glob("state-*"))

    assert not on_disk(b"precious")
    async with node(data_dir=str(tmp_path)) as ada:
        await put(ada, topic, title=b"new")
    async with node(data_dir=str(tmp_path)) as ada:
        result = await ada.call("group.revert", topic_id=topic, endpoint_id=eve.endpoint_id)
        assert result == {"restored": 70, "skipped": 1}
        assert await entries(ada, topic) == values | {"title": b"new"}
    async with node_ahead(30 * DAY_S - 3_600, data_dir=str(tmp_path)) as ada:
        assert await kept(ada, topic) == [("title", b64(b"old"), True)]
    with closing(sqlite3.connect(next(tmp_path.glob("state-*.sqlite")))) as sql:
        ((content,),) = sql.execute("SELECT write FROM replaced")
    assert on_disk(content[-32:])
    async with node_ahead(30 * DAY_S, data_dir=str(tmp_path)) as ada:

        async def is_erased():
            return not await kept(ada, topic) and not on_disk(content[-32:])

        await until(is_erased, "erasure")


@pytest.mark.long
async def test_the_others_write_on_after_a_removed_member_has_filled_the_state():
    state, value = {"max_bytes": 20_000}, bytes(9_000)
    async with node() as ada, node() as eve, node() as keeper, node() as cem:
        topic = await create(ada)
        await ada.call("topic.join", topic_id=topic, state=state)
        person = (await bring(ada, topic, eve, state=state))["person"]
        hers = {f"~{person}/{at}": value for at in range(2)}
        await put(eve, topic, **hers)
        await say(eve, topic, b"hello")
        await shows(ada, topic, **hers)
        await reads(ada, topic, b"hello")
        more = {"topic_id": topic, "key": "c", "value_b64": b64(value)}
        await refused(ada, "limit_reached", "state.set", **more)
        await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
        await put(ada, topic, a=value, b=value)
        await refused(ada, "limit_reached", "state.set", **more)
        await bring(ada, topic, cem, state=state)
        await bring(ada, topic, keeper, "keeper", state=state)
        await shows(cem, topic, a=value, b=value, **hers)
        await reads(cem, topic, b"hello")
        await anyio.sleep(2 * GATHER_S)
        assert not [one for host in (ada, cem, keeper) for one in host.events if one["type"] == "group.late"]
