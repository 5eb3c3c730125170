"""An open stream outlasts outages and moves. The stories of `make town` have random ones."""

from asyncio import sleep
from itertools import permutations

import pytest

from kukuri_sidecar.node.peers.leases import IDLE_S
from sim.town.stories import WAYS
from sim.town.streams import FLOWS_S, OUTAGE_S, Stream, seconds_until
from sim.town.town import in_town


async def opened(town, config=None, router="cone"):
    laptops = [await town.laptop(config, router=router).start() for _ in range(2)]
    await sleep(2)
    topic_id = await laptops[0].join(**town.new_room())
    await laptops[1].join(**await laptops[0].invite(topic_id))
    await town.talk([(topic_id, laptops)])
    await sleep(10)
    stream = await Stream(*laptops).open(topic_id)
    assert await stream.flows_after_s() < 1
    return stream, topic_id


@pytest.mark.repeated
@pytest.mark.parametrize("side", [0, 1], ids=["caller", "listener"])
@pytest.mark.parametrize("router", ["cone", "symmetric"])
@in_town
async def test_a_stream_outlasts_outages_and_changes_of_address(town, side, router):
    stream, _ = await opened(town, WAYS["no DHT"], router)
    laptop = stream.laptops[side]
    changes = {"same": lambda: None, "moved": laptop.move, "new NAT": lambda: laptop.router.restart()}
    for outage_s, change in ((4, "same"), (0, "moved"), (0, "new NAT"), (OUTAGE_S, "same"), (60, "moved")):
        laptop.router.is_up = False
        stream.write(30_000)
        await sleep(outage_s)
        changes[change]()
        laptop.router.is_up = True
        assert await stream.flows_after_s() <= FLOWS_S, (outage_s, change)
        await sleep(35)
        (laptop,) = (one for one in stream.laptops if one is not laptop)
    for end in stream.ends:
        end.send(b"")
    await sleep(1)
    assert [end.ending for end in stream.ends] == ["end", "end"]


@in_town
async def test_both_directions_resume_together(town):
    def has_one_delivered():
        return any(one.got == other.sent for one, other in permutations(stream.ends))

    stream, _ = await opened(town, WAYS["no DHT"])
    router = stream.laptops[0].router
    for outage_s in (6, 7.3, 11.6, 13):
        router.is_up = False
        stream.write(100)
        await sleep(outage_s)
        router.is_up = True
        assert await seconds_until(town, has_one_delivered) <= FLOWS_S, outage_s
        assert await seconds_until(town, stream.has_delivered) <= 0.3, outage_s


@pytest.mark.parametrize(
    ("connect", "limit_s"), [({}, 150), ({"idle_timeout_ms": 30_000}, 30), ({"dead_after_ms": 15_000}, 15)]
)
@in_town
async def test_a_longer_outage_ends_in_a_reset(town, connect, limit_s):
    stream, _ = await opened(town, WAYS["no DHT"] | {"connect": connect})
    stream.laptops[0].router.is_up = False
    await sleep(limit_s - 2)
    assert not stream.resets()
    assert await stream.resets_after_s() < 8


@in_town
async def test_a_restart_of_either_side_resets_the_old_streams(town):
    stream, topic_id = await opened(town, WAYS["no DHT"])
    for laptop in stream.laptops:
        await laptop.kill()
        await sleep(20)
        await laptop.start()
        await town.talk([(topic_id, stream.laptops)])
        assert await stream.resets_after_s() < 2
        stream = await Stream(*stream.laptops).open(topic_id)
        assert await stream.flows_after_s() < 1


@pytest.mark.long
@in_town
async def test_a_new_stream_dials_afresh_while_an_old_one_waits(town):
    old, topic_id = await opened(town, WAYS["no DHT"])
    caller, listener = old.laptops
    listener.router.is_up = False
    await sleep(16)
    with pytest.raises(AssertionError, match="does not open"):
        await Stream(caller, listener).open(topic_id)
    assert [one.reason for one in caller.events if hasattr(one, "stream")] == ["unreachable"]
    listener.router.is_up = True
    assert await old.flows_after_s() < FLOWS_S


@pytest.mark.parametrize("method", ["peer.set", "node.set_offline"])
@in_town
async def test_blocking_and_working_offline_cut_a_waiting_stream_at_once(town, method):
    stream, _ = await opened(town, WAYS["no DHT"])
    caller, listener = stream.laptops
    caller.router.is_up = False
    await sleep(20)
    await listener.call(
        method, **{"endpoint_id": caller.id, "blocked": True} if method == "peer.set" else {"offline": True}
    )
    await sleep(0.1)
    assert stream.ends[1].ending == "reset"


@pytest.mark.long
@in_town
async def test_a_request_just_before_the_idle_connection_closes_is_not_reset(town):
    stream, topic_id = await opened(town, WAYS["no DHT"])
    for step in range(8):
        for end in stream.ends:
            end.send(b"")
        await sleep(IDLE_S + 0.02 * step)
        stream = await Stream(*stream.laptops).open(topic_id)
        assert await stream.flows_after_s() < 1
