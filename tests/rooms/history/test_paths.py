"""Catching up over long and thin paths, and with wrong dates. Times are those of the virtual clock."""

from unittest.mock import Mock

import anyio
import pytest

from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.history.limits import LAST_DATE_MS
from kukuri_sidecar.rooms.replication.stream import BUSY_BYTES, WIDE_BYTES, WIDE_LINKS
from kukuri_sidecar.rooms.replication.window import MOST_GETS, GetWindow
from kukuri_sidecar.wire.envelope import parse_envelope, seal
from rooms.history.test_exchange import FOREVER, synced
from sim.devices import Device
from sim.nodes import TOPIC, until

pytestmark = pytest.mark.anyio

DAY_MS = 86_400_000


async def member(village, *others):
    one, hints = await village.member(), tuple(other.hint for other in others)
    await one.topics.join(JoinRequest(TOPIC, None, hints, Mode.SIGNED, 262_144, history=FOREVER.as_named()))
    return one


async def provider(village, count, size, ts_ms=None):
    one = await member(village)
    for seq in range(1, count + 1):
        content = seal(
            one.secret, TOPIC, bytes(size), ts_ms=ts_ms or one.wall_ms() - DAY_MS, session=1, seq=seq
        )
        one.history.open[TOPIC].record(content, parse_envelope(content))
        await anyio.sleep(0.001)
    return one


def thin(one):
    one.endpoint.bytes_per_s, one.endpoint.packet_bytes = 6_000, 1_200


@pytest.mark.long
@pytest.mark.parametrize(("count", "size"), [(600, 13_000), (32, 250_000)])
async def test_a_long_path_is_kept_full_and_live_messages_pass(village, monkeypatch, count, size):
    monkeypatch.setattr("sim.quic_net.LATENCY_S", 0.1)
    old = await provider(village, count, size)
    new = await member(village, old)
    await until(lambda: len(new.received) > count // 3, 60)
    old.publish(b"live")
    await until(lambda: b"live" in new.received, 0.15)
    await until(lambda: synced(new), 4)
    assert (synced(new), old.served) == ([(True, False)], count)
    assert [one.author_seq for one in new.messages if one.late] == list(range(count, 0, -1))


@pytest.mark.long
@pytest.mark.parametrize(("count", "size"), [(1, 250_000), (100, 3_000)])
async def test_a_thin_path_carries_each_message_once(village, count, size):
    thin(old := await provider(village, count, size))
    new = await member(village, old)
    await until(lambda: synced(new), 60)
    assert (synced(new), len(new.kept), old.served) == ([(True, False)], count, count)


async def test_a_thin_path_carries_a_large_write_once(village):
    old = await Device(await village.member()).enter()
    await old.set({"large": bytes(250_000)})
    thin(old.member)
    new = await Device(await village.member()).enter(old)
    await until(lambda: new.synced, 60)
    assert (new.synced, list(await new.map()), old.served) == ([(True, False)], ["large"], 1)


async def test_a_page_that_stops_halfway_is_a_failure(village):
    thin(old := await provider(village, 1, 250_000))
    new = await member(village, old)
    await anyio.sleep(12)
    assert synced(new) == []
    old.endpoint.connections[0].reads = False
    await anyio.sleep(6)
    assert synced(new) == [(False, False)]


@pytest.mark.parametrize("ts_ms", [1_700_000_000_000 + 7 * DAY_MS, *(LAST_DATE_MS + by for by in (-1, 0, 1))])
async def test_a_history_for_ever_fetches_what_is_dated_ahead(village, ts_ms):
    new = await member(village, await provider(village, 1, 10, ts_ms))
    await until(lambda: synced(new))
    assert len(new.kept) == len(new.received) == (ts_ms <= LAST_DATE_MS)


@pytest.mark.parametrize(
    ("bytes_per_s", "rtt_s", "gets"), [(6_000, 2, 1), (3e6, 0.001, 3), (3e6, 0.2, MOST_GETS)]
)
def test_the_window_follows_the_path(bytes_per_s, rtt_s, gets):
    window = GetWindow()
    for page in range(300):
        window.arrived(28_000, now := page * 28_000 / bytes_per_s)
    assert window.gets(rtt_s, now) == gets


async def test_only_some_connections_have_much_in_flight(village):
    def link(backlog):
        return Mock(bulk_bytes=0, connection=Mock(backlog=lambda: backlog, congestion_window_bytes=1 << 30))

    sender, links = (
        (await village.member()).history.sender,
        [link(WIDE_BYTES - 1) for _ in range(WIDE_LINKS + 1)],
    )
    assert not sender.has_room(link(WIDE_BYTES))
    assert list(map(sender.has_room, links)) == [True] * WIDE_LINKS + [False]
    links[0].connection.backlog = lambda: BUSY_BYTES - 1
    assert all(map(sender.has_room, links))
