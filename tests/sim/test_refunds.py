"""What a member fetches and keeps does not count against `limits.bytes_per_s_per_peer`, once."""

from asyncio import sleep
from base64 import b64encode

import pytest

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.receive_rate_limit import ReceiveRateLimit
from kukuri_sidecar.proto.history import state_exchange
from sim.town.host import NO_SERVERS
from sim.town.town import in_town

SHRINK, COUNT, SIZE = 64, 20, 50_000
DEFAULT = Config().limits.bytes_per_s_per_peer
LIMIT = DEFAULT / SHRINK
VALUE = b64encode(bytes(SIZE)).decode()
ROOM = {"max_message_bytes": 65_536, "state": {}, "history": {}}


@pytest.fixture(autouse=True)
def small_limit(monkeypatch):
    limit = ReceiveRateLimit.limit
    monkeypatch.setattr(ReceiveRateLimit, "limit", lambda one, count, size: limit(one, count, size / SHRINK))


async def write_keys(laptop, topic_id):
    for key in range(COUNT):
        await laptop.call("state.set", topic_id=topic_id, key=str(key), value_b64=VALUE)


async def write_messages(laptop, topic_id):
    for _ in range(COUNT):
        await laptop.say(topic_id, bytes(SIZE), if_isolated="queue")
        await sleep(0.1)


async def meet(town, write, config=None):
    ada, ben = [await town.laptop(NO_SERVERS | one, router="none").start() for one in ({}, config or {})]
    await sleep(2)
    topic_id = await ada.join(**town.new_room(), **ROOM)
    await write(ada, topic_id)
    await sleep(120)  # Gossip repeats recent messages.
    await ben.join(**await ada.invite(topic_id), **ROOM)
    return ada, ben, topic_id


async def received(laptop):
    return (await laptop.call("metrics.get"))["gossip"]["bytes_in"]


@pytest.mark.parametrize("write", [write_keys, write_messages])
@pytest.mark.parametrize("is_chosen", [False, True])
@in_town
async def test_a_newcomer_waits_only_for_a_limit_that_the_host_has_set(town, write, is_chosen):
    _, ben, _ = await meet(town, write, {"limits": {"bytes_per_s_per_peer": DEFAULT}} if is_chosen else None)
    await sleep(COUNT * SIZE / LIMIT / 2)
    assert (await received(ben) < COUNT * SIZE) == is_chosen
    await sleep(COUNT * SIZE / LIMIT)
    assert await received(ben) > COUNT * SIZE


@in_town
async def test_rewritten_keys_stay_within_the_limit(town, monkeypatch):
    monkeypatch.setattr(state_exchange, "MAX_PUSH_BYTES", 0)  # Only what is fetched can be refunded.
    ada, ben, topic_id = await meet(town, write_keys)
    await sleep(10)
    before, began = await received(ben), town.now
    for _ in range(5):
        await write_keys(ada, topic_id)
        await sleep(3)
    assert 0.5 < (await received(ben) - before) / (town.now - began) / LIMIT < 1.5
