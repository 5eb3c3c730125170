"""A node watches UDP and its health by itself, with no RPC server and nobody who asks."""

from asyncio import sleep
from unittest.mock import Mock

import pytest

from kukuri_sidecar.assembly.insight import survey
from kukuri_sidecar.assembly.insight.insight import CALM_S
from kukuri_sidecar.events import HealthChangedEvent
from kukuri_sidecar.node.storage.trouble import Trouble
from sim.town.keeper import serve
from sim.town.town import in_town


def told(laptop):
    events = (one for one in laptop.events if isinstance(one, HealthChangedEvent))
    return {name: state for event in events for name, state in event.changed.items()}


@in_town
async def test_a_keeper_notices_that_udp_is_blocked_and_that_it_returns(town):
    await serve(kim := town.laptop(), topics=["garden"])
    await sleep(60)
    assert told(kim)["udp"] == "ok"
    kim.router.kind = "no UDP"
    await kim.call("topic.join", topic="asks the DHT")
    await sleep(10)
    assert (told(kim)["udp"], told(kim)["dht"]) == ("failed", "failed")
    kim.router.kind = "cone"
    await sleep(15)
    assert told(kim)["udp"] == "ok"


@pytest.mark.parametrize("has_clock_stopped", [False, True])
@in_town
async def test_health_goes_on_after_a_sleep_of_hours(town, has_clock_stopped):
    ada = await town.laptop().start()
    await sleep(10)
    ada.sleep()
    await sleep(8 * 3600.1)
    ada.wake(has_clock_stopped=has_clock_stopped)
    await sleep(10)
    ada.sidecar.node.profile.report("a file", Trouble.SHARED)
    await sleep(1.1)
    assert told(ada)["storage"] == "failed"


@pytest.mark.parametrize(("over", "passes"), [(-1, 18), (0, 18), (1, 2)])
@in_town
async def test_many_topics_are_not_read_every_second(town, monkeypatch, over, passes):
    monkeypatch.setattr(survey, "MANY_TOPICS", 2)
    kim = await town.laptop().start()
    for number in range(2 + over):
        await kim.call("topic.join", topic=f"room {number}")
    await sleep(2.5 - town.now % 1)
    topics = kim.sidecar.node.topics
    monkeypatch.setattr(topics, "states", counted := Mock(wraps=topics.states))
    await sleep(18)
    assert counted.call_count == passes
    await sleep(55 - 20)
    assert told(kim)["topics"] == "failed"


@pytest.mark.parametrize("phase_s", range(0, CALM_S, 4))
@in_town
async def test_a_calm_node_reports_a_failed_write_in_time(town, phase_s):
    ada = await town.laptop().start()
    await sleep(40 + phase_s)
    ada.sidecar.node.profile.report("a file", Trouble.FULL)
    await sleep(10)
    assert told(ada)["storage"] == "failed"
