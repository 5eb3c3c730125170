"""`serve keeper --expire`, `rooms --allow`, and a keeper whose disk fails."""

import json
import shutil
import sqlite3
from argparse import Namespace
from asyncio import sleep
from contextlib import closing
from unittest.mock import AsyncMock, patch

import pytest

from e2e.groups import create, invite, put, say
from e2e.kept_files import kept, share
from kits.operator_kit import MEASURE_S, hurry
from kukuri_sidecar.assembly.servers import expiry
from kukuri_sidecar.assembly.servers.enrolled import Enrolled
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from kukuri_sidecar.assembly.servers.kept_rooms import measure
from kukuri_sidecar.terminal import rooms
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.keeper_options import read_days
from kukuri_sidecar.wire.ids import TopicId
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.system import full_disk
from sim.town.town import in_town

DAY_S = 4 * MEASURE_S
TERMS = {"enrol": True, "expire": 3}


@pytest.fixture(autouse=True)
def short_days(monkeypatch):
    hurry(monkeypatch)
    monkeypatch.setattr(expiry, "DAY_S", DAY_S)
    monkeypatch.setattr(expiry, "SAVE_S", MEASURE_S)


async def open_keeper(town, **options):
    laptop = town.laptop(NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}, router="none")
    return await serve(laptop, **TERMS | options)


async def member(town, served):
    host = Host(town.laptop(NO_SERVERS | {"keepers": [served.address]}, router="none"))
    await host.laptop.start()
    host.info = await host.call("node.info")
    topic = await create(host)
    await sleep(5)
    assert topic in stored(served)
    return host, topic


def stored(served):
    return {one.hex() for one in measure(served.laptop._profile)[0]}


async def findings(host, topic):
    found = await host.call("topic.diagnose", topic_id=topic, timeout_ms=2_000)
    return [one["code"] for one in found["findings"] if one["code"].startswith("keeper")]


async def abandoned(town, **options):
    """Ada's group is left alone, while Ben shows that the keeper can be reached."""
    served = await open_keeper(town, **options)
    (ada, topic), (ben, _) = await member(town, served), await member(town, served)
    await say(ada, topic, b"hello")
    assert await kept(ada, topic, await share(ada, topic, b"a rose")) == "kept"
    await ada.laptop.quit()
    await sleep(MEASURE_S + 1)
    town.skip_days(1)
    return served, ada, topic, ben


async def again(served, ben, **options):
    await ben.laptop.quit()
    served = await serve(served.laptop, **TERMS | options)
    await ben.laptop.start()
    await sleep(1)
    return served


@in_town
async def test_an_abandoned_group_is_erased_and_returns_with_its_member(town, caplog):
    served, ada, topic, _ = await abandoned(town)
    await sleep(3 * DAY_S - MEASURE_S - 2)
    assert topic in stored(served)
    await sleep(2 * MEASURE_S + 2)
    folder = served.laptop._profile
    assert (len(stored(served)), topic in stored(served), EnrolledTable(folder).banned()) == (1, False, set())
    assert [one for one in folder.rglob("*") if topic in str(one)] == []
    assert caplog.text.count("is erased") == 1
    await ada.laptop.start()
    assert (await ada.call("group.members", topic_id=topic))["keepers"] == [served.endpoint_id]
    await sleep(20)
    assert (topic in stored(served), await findings(ada, topic)) == (True, [])
    assert served.endpoint_id in ada.laptop.neighbors(topic)


@in_town
async def test_the_bound_is_exact(town):
    served = await open_keeper(town)
    ada, _ = await member(town, served)
    await ada.laptop.quit()
    await member(town, served)
    enrolled = served._keeper._enrolled
    row = next(iter(enrolled.rows.values()))
    await sleep(2 * MEASURE_S + 1)
    counter = expiry.Expiry(enrolled._node, enrolled.rows, 3, enrolled._table, enrolled._call)
    due = []
    for passed_s in (0, DAY_S, DAY_S, DAY_S - 1, 1, 1):
        with served.laptop._running():
            await counter.count(passed_s)
        due.append(counter.is_due(row))
    assert due == [False] * 4 + [True] * 2


@in_town
async def test_no_date_suspension_or_silence_counts_and_short_runs_add_up(town):
    served, _, topic, ben = await abandoned(town)
    for days in (-400, 800):
        town.skip_days(days)
        await sleep(MEASURE_S + 1)
    await ben.laptop.quit()
    served.laptop.sleep()
    await sleep(9 * DAY_S)
    served.laptop.wake(has_clock_stopped=False)
    await sleep(4 * DAY_S)
    await ben.laptop.start()
    await sleep(MEASURE_S + 1)
    seen = []
    for _ in range(6):
        await served.laptop.kill()
        town.skip_days(100)
        served = await again(served, ben)
        await sleep(2 * MEASURE_S + 1)
        seen.append(topic in stored(served))
    assert (seen[:3], seen[-1]) == ([True] * 3, False)


@pytest.mark.parametrize("between", ["a copy", "no option", "a visit and a kill", "a visit under 0.7.0"])
@in_town
async def test_a_count_that_may_have_missed_a_visit_starts_again(town, between):
    served, ada, topic, ben = await abandoned(town)
    await sleep(2 * DAY_S)
    # The kill comes before the next measurement, which would also save the visit.
    with patch.object(Enrolled, "_measure", AsyncMock()), patch.object(Enrolled, "_expire", AsyncMock()):
        if between == "a visit and a kill":
            await ada.laptop.start()
            await sleep(5)
            await ada.laptop.quit()
        await served.laptop.kill()
    folder = served.laptop._profile
    if between == "a copy":
        shutil.copytree(folder, copy := town.new_folder() / "copy")
        shutil.copytree(copy, folder, dirs_exist_ok=True)
    elif between == "no option":
        await (await serve(served.laptop)).laptop.quit()
    elif between == "a visit under 0.7.0":  # These are its statements.
        with closing(sqlite3.connect(folder / "enrolled.sqlite")) as sql, sql:
            sql.execute("UPDATE groups SET used_ms = ?", [int(town.unix_s * 1000)])
            sql.execute("REPLACE INTO groups VALUES (?, x'', x'', NULL, 0, 0, 'deleted')", [bytes(32)])
    served = await again(served, ben)
    await sleep(3 * DAY_S - 2)
    assert topic in stored(served)
    await sleep(2 * MEASURE_S + 2)
    assert topic not in stored(served)


@in_town
async def test_an_unserved_group_with_callers_and_the_operators_room_stay(town):
    served = await open_keeper(town, quota=1 << 18, expire=1)
    (ada, full), (ben, own) = await member(town, served), await member(town, served)
    await served.give(await invite(ben, own, role="keeper"))
    await ben.laptop.quit()
    for _ in range(8):
        await invite(ada, full)
    await sleep(3 * DAY_S)
    assert (ada.laptop.neighbors(full), stored(served)) == (set(), {full, own})


@pytest.mark.parametrize("text", ["0", "36501", "-1", "1.5", "30d", "", "1e3", "9" * 5000])
def test_bad_days_are_refused(text):
    with pytest.raises(UnusableInput, match="whole number of days from 1 to 36500"):
        read_days(text)


def test_days_are_read():
    assert [*map(read_days, ["1", " 2 ", "36499", "36500"])] == [1, 2, 36_499, 36_500]


@pytest.mark.parametrize("is_running", [True, False])
@in_town
async def test_a_ban_is_listed_and_lifted(town, capsys, is_running):
    def run(**options):
        given = {"invitations": None, "delete": None, "allow": None, "banned": False, "storage_key": None}
        given["ban"] = None
        code = rooms.run(Namespace(data_dir=str(served.laptop._profile), json=True, **given | options))
        return code or json.loads(capsys.readouterr().out)

    ada, topic = await member(town, served := await open_keeper(town))
    await ada.laptop.quit()
    with pytest.raises(UnusableInput, match="no banned group has this id"):
        run(allow=topic)
    if is_running:
        run(delete=topic)
        assert run(allow=topic) == 3
        await sleep(5)
    else:  # The keeper has stopped before it saw the deletion.
        await served.laptop.quit()
        EnrolledTable(served.laptop._profile).move(TopicId.from_hex(topic), "deleting")
    assert run(banned=True) == {"banned": [{"topic_id": topic}]}
    assert run(allow=topic[:10]) == {"allowed": [{"topic_id": topic}]}
    assert (run(banned=True), stored(served)) == ({"banned": []}, set())
    served = served if is_running else await serve(served.laptop, enrol=True)
    await sleep(3)
    await ada.laptop.start()
    await ada.call("group.enrol", topic_id=topic)
    await sleep(15)
    assert (stored(served), await findings(ada, topic)) == ({topic}, [])


@pytest.mark.parametrize("part", ["history", "state", "log"])
@in_town
async def test_a_failing_disk_is_reported_until_it_works(town, part):
    ada, topic = await member(town, served := await open_keeper(town, expire=None))
    await sleep(60)
    with full_disk(served.laptop):
        if part == "log":
            await invite(ada, topic)
        else:
            await (say(ada, topic, b"hello") if part == "history" else put(ada, topic, key=b"value"))
        await sleep(10)
        assert await findings(ada, topic) == ["keeper_full"]
    await sleep(90)
    assert await findings(ada, topic) == []
