"""Signals between whole nodes. ``test_admission.py`` has those of callers who ignore the rules."""

from asyncio import sleep
from functools import partial

import pytest
from msgspec.structs import replace

from kits.named_rows import table
from kits.scripted_caller import Caller, private_room, topic_of
from kits.signal_kit import heard, listen, signal, signals
from kukuri_sidecar.assembly.identity_rotation import rotate_identity
from kukuri_sidecar.errors import (
    InvalidParams,
    LimitReached,
    MessageTooLarge,
    ModeMismatch,
    NotPermitted,
    SidecarError,
    UnknownTopic,
)
from kukuri_sidecar.proto.group import restrictions
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.signals import KEEP_S
from kukuri_sidecar.rooms.signals import sender
from kukuri_sidecar.rooms.signals.limits import MAX_KEYS
from kukuri_sidecar.wire import signals as wire
from kukuri_sidecar.wire.addr import HostPort
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from sim.family import founder, send, start
from sim.timeline import Device
from sim.town.internet import Line
from sim.town.laptop import SHUTDOWN_S, Sidecar
from sim.town.stories import WAYS
from sim.town.system import released_program
from sim.town.town import in_town


async def join(town, inviter, **options):
    device = await start(town, **options)
    device.topic_id = await device.laptop.join(**await inviter.laptop.invite(inviter.topic_id))
    await sleep(2)
    return device


async def room(town, others=1, *, kind="private"):
    """Return a sender, and members that listen."""
    if kind == "private":
        ada = await private_room(town, (await start(town)).laptop)
    else:
        ada = await founder(town, is_group=kind == "group")
        await ada.call("topic.join", presence={})
    members = [await join(town, ada) for _ in range(others)]
    await listen(*members)
    return ada, *members


def node(device):
    return device.laptop.sidecar.node


def id_of(device):
    return EndpointId.from_hex(device.laptop.id)


async def findings(device):
    found = (await device.call("topic.diagnose", timeout_ms=0))["findings"]
    return {one["code"]: one["peers"] for one in found if "listeners" in one["code"]}


async def figures(device):
    return (await device.laptop.call("metrics.get"))["signals"]


@pytest.mark.parametrize("kind", ["public", "private", "group"])
@in_town
async def test_a_signal_goes_to_those_who_listen_and_only_once(town, kind):
    ada, ben = await room(town, kind=kind)
    cem, key, largest = await join(town, ada), "é" * 32, bytes(wire.MAX_PAYLOAD_BYTES)
    assert await signal(ada, b"frame") == await signal(ada, largest, key) == (1, 1)
    await sleep(1)
    events = signals(ben)
    assert [(one.key, one.number, one.age_ms, one.payload_b64) for one in events] == [
        (None, 1, 0, b"frame"),
        (key, 1, 0, largest),
    ]
    person = ada.who if kind == "group" else None
    assert {(one.topic_id, one.endpoint_id, one.person) for one in events} == {
        (ada.topic_id, ada.laptop.id, person)
    }
    assert await heard(cem) == await heard(ada) == []
    assert await figures(ada) == {"sent": 2, "unreached": 0, "repeated": 1, "received": 0, "dropped": 0}
    assert (await figures(ben))["received"] == 2

    await ben.call("topic.handle", signals=True, owner="second window")
    await ben.call("topic.handle")
    assert await heard(ben) == [largest]
    assert await signal(ada, b"still") == (1, 1)
    await ben.call("topic.handle", owner="second window")
    await signal(ada, b"too late")
    assert await heard(ben) == []
    assert await signal(ada, b"nobody") == (0, 0)


@in_town
async def test_each_call_for_signals_brings_the_last_values_once_more(town):
    ada, ben = await room(town)
    for payload, key in ((b"old", "cursor"), (b"here", "cursor"), (b"frame", None)):
        await signal(ada, payload, key)
    assert b"here" in await heard(ben)
    for _ in ("a second window", "its reload"):
        await ben.call("topic.handle", signals=True, owner="second")
        assert await heard(ben) == [b"here"]

    await ben.call("topic.handle", signals=True, owner="third")
    await sleep(0.2)  # The values have come, and our record may not be renewed yet.
    await ben.call("topic.handle", signals=True, owner="fourth")
    assert await heard(ben) == [b"here", b"here"]

    await ben.call("topic.handle", names=["sum"], owner="no listener")
    await ben.call("topic.handle", owner="second")
    await ben.call("topic.join", presence={"state": {"status": "away"}})
    assert await heard(ben) == []


@in_town
async def test_what_the_calls_refuse(town):
    ada = await private_room(town, (await start(town)).laptop, presence=None)
    with pytest.raises(ModeMismatch, match="presence"):
        await listen(ada)
    with pytest.raises(MessageTooLarge):
        await signal(ada, bytes(wire.MAX_PAYLOAD_BYTES + 1))
    with pytest.raises(InvalidParams):
        await signal(ada, b"", "é" * 32 + "e")
    for number in (*range(MAX_KEYS), 0):
        await signal(ada, b"", str(number))
    with pytest.raises(LimitReached, match="keys"):
        await signal(ada, b"", "one more")
    ada.topic_id = await ada.laptop.join(topic="plain", mode="raw", presence=None)
    with pytest.raises(ModeMismatch, match="signed"):
        await signal(ada, b"")


@in_town
async def test_an_app_without_signals_has_nothing_of_them_and_a_sender_comes_to_rest(town):
    ada, ben = await room(town)
    cem = await join(town, ada)
    await cem.call("topic.handle", names=["sum"])

    def traces(device):
        peers, timers = node(device).peers, node(device).context.timer_queue._actions
        leases = (holder for one in peers._peers.values() for _, holder in one.leases)
        handlers = (one.__self__ for one in peers._note_handlers.values())
        held = *topic_of(device).parts, *timers, *leases, *peers.links.handlers.values(), *handlers
        return [type(one).__name__ for one in held if ".rooms.signals." in type(one).__module__]

    await signal(ada, b"here", "cursor")
    await send(cem, b"hello")
    await sleep(KEEP_S - 2)
    assert traces(ada).count("Sender") == 2  # a timer and a lease
    await sleep(4)
    assert "Sender" not in traces(ada) + traces(ben)
    assert traces(cem) == []
    for device, lines in ((ada, 1), (ben, 1), (cem, 0)):
        told = (await device.laptop.call("privacy.describe"))["observable"]
        assert sum("signals" in one and "our IP address" in one for one in told) == lines
    await listen(cem)
    await signal(ada, b"frame")
    assert b"here" not in await heard(cem)


@in_town
async def test_on_a_bad_line_values_never_go_back_and_the_last_arrives_also_where_numbers_wrap(town):
    ada, ben = await room(town)
    await signal(ada, b"")
    node(ada).signals.find(topic_of(ada)).sender._outlet._seqs = [wire.NUMBERS - 30] * 2
    ben.laptop.router.set_line(Line(loss=0.2, round_trip_s=0.1, jitter_s=0.08))
    for step in range(60):
        await signal(ada, bytes([step]), "cursor")
        await signal(ada, bytes([step]))
        await sleep(0.02)
    await sleep(5)
    events = signals(ben)
    steps = [one.payload_b64[0] for one in events if one.key]
    assert (steps, steps[-1]) == (sorted(set(steps)), 59)
    frames = [one for one in events if not one.key and one.payload_b64]
    assert 20 < len(frames) < 60
    assert all(one.number == (one.payload_b64[0] - 29) % wire.NUMBERS for one in frames)


@in_town
async def test_after_an_outage_only_the_newest_value_arrives(town):
    ada, ben = await room(town)
    await signal(ada, b"first", "cursor")
    await heard(ben)
    ben.laptop.router.is_up = False
    for step in range(80):
        await signal(ada, bytes([step]), "cursor")
        await sleep(0.1)
    await sleep(1)
    ben.laptop.router.is_up = True
    late = await heard(ben, 10)
    assert late[-1] == bytes([79])
    assert len(late) <= 2  # One batch was on its way.


@pytest.mark.parametrize("how", ["quit", "kill"])
@in_town
async def test_either_side_restarts(town, how):
    ada, ben = await room(town)
    for _ in range(3):
        await signal(ada, b"before", "cursor")
    await getattr(ben.laptop, how)()
    await ben.laptop.start()
    await heard(ben, 3)
    await listen(ben)
    (event,) = signals(ben)
    assert (event.payload_b64, event.age_ms > 3_000) == (b"before", True)

    await getattr(ada.laptop, how)()
    await ada.laptop.start()
    await signal(ada, b"after", "cursor")
    assert await heard(ben, 5) == [b"after"]


@in_town
async def test_a_member_who_was_gone_brings_its_values_back(town):
    ada, ben = await room(town)
    await signal(ada, b"here", "cursor")
    assert await heard(ben) == [b"here"]
    ada.laptop.router.is_up = False
    await sleep(35)
    assert (await ben.call("topic.members"))["members"] == []
    ada.laptop.router.is_up = True
    assert await heard(ben, 20) == [b"here"]


@in_town
async def test_a_listener_goes_on_under_a_new_identity(town):
    ada, ben = await room(town)
    await listen(ada)
    await signal(ben, b"of the old id", "cursor")
    await signal(ada, b"here", "cursor")
    await heard(ada), await heard(ben)
    laptop = ben.laptop
    node(ben).opened = replace(node(ben).opened, identity="created")  # The town's hosts supply their keys.
    with laptop._running():
        successor = await rotate_identity(node(ben), SecretKey(town.rng.randbytes(32)), SHUTDOWN_S)
    await laptop.kill()
    laptop.sidecar = Sidecar(laptop)
    laptop.sidecar.node, laptop.id = successor, successor.endpoint_id.hex()
    with laptop._running():
        await town.tasks.start(laptop.sidecar.run)
    assert await heard(ben, 5) == [b"here"]
    assert await signal(ada, b"") == await signal(ben, b"new") == (1, 1)
    await sleep(1)
    assert [(one.endpoint_id, one.payload_b64) for one in signals(ada)] == [(laptop.id, b"new")]


@in_town
async def test_a_pause_ends_listening_and_forgets_the_values(town):
    ada, ben = await room(town)
    await ben.call("topic.leave", forget=False)
    await signal(ada, b"paused")
    with pytest.raises(UnknownTopic):
        await signal(ben, b"")
    await ben.call("topic.join")
    assert await heard(ben, 3) == []
    assert await signal(ada, b"forgotten", "cursor") == (0, 0)
    await ada.call("topic.leave", forget=False)
    await ada.call("topic.join")
    await listen(ben)
    await sleep(3)
    assert await signal(ada, b"again", "other") == (1, 1)
    assert await heard(ben) == [b"again"]


@in_town
async def test_nothing_leaves_while_offline(town):
    ada, ben = await room(town)
    await signal(ada, b"")
    await ada.laptop.call("node.set_offline", offline=True)
    await heard(ben)
    sent = node(ada).endpoint.carried()[0]
    assert (await signal(ada, b"frame"))[1] == (await signal(ada, b"here", "cursor"))[1] == 0
    assert (await heard(ben, 5), node(ada).endpoint.carried()[0]) == ([], sent)
    await ada.laptop.call("node.set_offline", offline=False)
    assert await heard(ben, 10) == [b"here"]


@in_town
async def test_with_only_the_relay_no_listener_sees_the_senders_address(town):
    ada = await private_room(town, await town.laptop(WAYS["no DHT"] | WAYS["relay only"]).start())
    await sleep(2)
    ben = await join(town, ada, at_home=True)
    await listen(ben)
    assert await signal(ada, bytes(wire.MAX_PAYLOAD_BYTES)) == (1, 1)
    assert await heard(ben, 10) == [bytes(wire.MAX_PAYLOAD_BYTES)]
    assert node(ben).peers.path(id_of(ada)) == "relay"
    assert not node(ben).peers.book.hosts(id_of(ada))
    (line,) = (one for one in (await ada.laptop.call("privacy.describe"))["observable"] if "signals" in one)
    assert "our relay" in line


# --- limits ------------------------------------------------------------------------------------------------


@table(
    "limits, size, most",
    {
        "messages": ({"messages_per_s_per_peer": 20}, 10, 20 * 3),
        "bytes": ({"bytes_per_s_per_peer": 65_536}, 1_024, 63 * 3),
    },
)
@in_town
async def test_a_receiver_drops_what_exceeds_its_changed_limits(town, limits, size, most):
    ada, ben = await room(town)

    async def burst():
        for _ in range(300):
            await signal(ada, bytes(size))
            await sleep(2 / 300)
        return len(await heard(ben))

    assert await burst() == 300
    await ben.laptop.call("config.set", patch={"limits": limits})
    assert most - 5 <= (count := await burst()) <= most
    assert (await figures(ben))["dropped"] == 300 - count


@in_town
async def test_signals_keep_to_the_upload_cap_and_let_messages_pass(town):
    ada, ben = await room(town)
    await ada.laptop.call("config.set", patch={"bandwidth": {"up_bytes_per_s": 32_768}})
    before = node(ada).endpoint.carried()[0]
    for step in range(600):
        await signal(ada, bytes(1_000))
        if step >= 200 and step % 20 == 0 and step < 400:
            await send(ada, bytes([step // 20]) * 3_000)
        await sleep(0.01)
    assert node(ada).endpoint.carried()[0] - before < 7.5 * 32_768
    assert sum(one.__struct_config__.tag == "topic.message" for one in ben.laptop.events) == 10
    assert len(signals(ben)) > 90


@pytest.fixture
def two_places(monkeypatch):
    monkeypatch.setattr(sender, "MAX_LISTENERS", 2)


@in_town
async def test_one_listener_too_many_fails_the_call_in_a_private_room(town, two_places):
    ada, ben, cem = await room(town, 2)
    assert await signal(ada, b"") == (2, 2)
    await listen(await join(town, ada))
    with pytest.raises(LimitReached, match="keep: false"):
        await signal(ada, b"refused", "cursor")
    assert await findings(ada) == {"too_many_listeners": []}
    await cem.call("topic.handle")
    assert await heard(ben) == [b""]
    assert await signal(ada, b"") == (2, 2)


@in_town
async def test_strangers_cannot_switch_off_a_public_topics_signals(town, two_places):
    ada, ben, cem = await room(town, 2, kind="public")
    await signal(ada, b"")
    dan, eve = await join(town, ada), await join(town, ada)
    await listen(dan, eve)

    async def served():
        everybody = ben, cem, dan, eve
        await sleep(2)
        for one in everybody:
            signals(one)
        assert await signal(ada, b"") == (4, 2)
        return [one for one in everybody if await heard(one, 0.2)]

    assert await served() == [ben, cem]
    assert await findings(ada) == {"too_many_listeners": []}
    await ada.laptop.call("peer.set", endpoint_id=eve.laptop.id, favoured=True)
    assert await served() == [ben, eve]


async def crowd(town, count):
    """Return a public topic's sender and listeners, with few neighbours and no discovery or relay."""
    config = WAYS["no DHT"] | WAYS["no relay"] | WAYS["no pkarr"] | {"gossip": {"active_view": 3}}
    config |= {"connect": {"timeout_ms": 1_000}}
    devices, how = [], {"topic": "square"}
    for _ in range(1 + count):
        device = Device(await town.laptop(config, router="none").start())
        await sleep(0.2)
        device.topic_id = await device.laptop.join(**how, remember=None)
        await device.call("topic.handle", signals=True)
        devices.append(device)
        how = await device.laptop.invite(device.topic_id)
    await sleep(3)
    return devices


def lose_addresses(ada, listeners):
    """Return listeners that Ada has no connection to and no address of."""
    far = [one for one in listeners if not node(ada).peers.connection(id_of(one))]
    for one in far:
        node(ada).peers.book.forget(id_of(one))
    return far


async def reached_of(ada, listeners, after_s):
    """Return who gets a signal once the dials have ended."""
    await signal(ada, b"")
    await sleep(after_s)
    for one in listeners:
        signals(one)
    result = await signal(ada, b"")
    await sleep(0.2)
    reached = {one.laptop.id for one in listeners if signals(one)}
    assert result == (len(listeners), len(reached))
    return reached


@pytest.mark.parametrize("count", [8, pytest.param(32, marks=pytest.mark.long)])
@in_town
async def test_the_diagnosis_names_each_listener_that_is_not_reached(town, count):
    ada, *listeners = await crowd(town, count)
    *_, moved = lose_addresses(ada, listeners)  # Gossip may bring some of them back.
    node(ada).peers.book.learn(id_of(moved), [HostPort(moved.laptop.ip, 9)], "ticket")
    missed = {one.laptop.id for one in listeners} - await reached_of(ada, listeners, 2.5)
    found = await findings(ada)
    assert found["listeners_unreachable"] == [moved.laptop.id]
    assert {*found["listeners_without_address"]} == missed - {moved.laptop.id}
    unknown = next(one for one in listeners if one.laptop.id in found["listeners_without_address"])
    limits = (await ada.laptop.call("metrics.get"))["limits"]
    assert limits["signal_listeners"] == {"used": count, "max": 32}

    await ada.laptop.call("peer.connect", peer=node(unknown).own_ticket())
    assert unknown.laptop.id in await reached_of(ada, listeners, 0.2)
    assert not any(unknown.laptop.id in peers for peers in (await findings(ada)).values())


@in_town
async def test_in_a_crowd_neighbours_come_first_and_the_unreachable_give_up_their_places(town, monkeypatch):
    monkeypatch.setattr(sender, "MAX_LISTENERS", 4)
    ada, *listeners = await crowd(town, 8)
    *_, known = lose_addresses(ada, listeners)
    node(ada).peers.book.learn(
        id_of(known), [HostPort(known.laptop.ip, node(known).endpoint.bound[0].port)], "ticket"
    )
    reached = await reached_of(ada, listeners, 4)
    assert len(reached) == 4
    assert ada.laptop.neighbors(ada.topic_id) <= reached


# --- who is left out ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("ruling", ["read_only", "admins_only"])
@in_town
async def test_a_ruling_stops_a_members_signals_also_if_its_app_ignores_that(town, monkeypatch, ruling):
    ada, ben = await room(town, kind="group")
    await listen(ada)
    await signal(ben, b"before")
    assert await heard(ada) == [b"before"]
    whom = {"endpoint_id": ben.laptop.id} if ruling == "read_only" else {}
    await ada.call(f"group.set_{ruling}", **whom, **{ruling: True})
    await sleep(2)
    with pytest.raises(NotPermitted):
        await signal(ben, b"")
    monkeypatch.setattr(restrictions, "require_allowed", lambda *_: None)
    monkeypatch.setattr(GroupAccess, "is_restricted", False)
    await sleep(2)
    assert await signal(ben, b"after", "cursor") == await signal(ada, b"admin") == (1, 1)
    assert (await heard(ada), await heard(ben)) == ([], [b"admin"])


@pytest.mark.parametrize("choice", ["refused", "blocked"])
@in_town
async def test_a_refused_or_blocked_peer_neither_gets_nor_gives(town, choice):
    ada, ben, eve = await room(town, 2, kind="public")
    await listen(ada)
    assert await signal(ada, b"") == (2, 2)
    await heard(eve)
    await ada.laptop.call("peer.set", endpoint_id=eve.laptop.id, **{choice: True})
    assert (await signal(ada, b"secret", "cursor"))[1] == 1
    await signal(eve, b"spam", "cursor")
    assert await heard(eve, 3) == await heard(ada) == []
    assert await signal(ada, b"") == (1, 1)
    assert {b"secret", b"spam"} <= {*await heard(ben)}


@pytest.mark.parametrize("hides", [False, True])
@in_town
async def test_signals_stop_at_a_removal_that_is_still_being_saved(town, hides):
    ada, eve = await room(town, kind="group")
    await listen(ada)
    await signal(ada, b"before"), await signal(eve, b"before")
    assert await heard(ada) == await heard(eve) == [b"before"]
    await sleep(0.2)  # The removal must fall between two reviews of the listeners.
    part = node(ada).signals.find(topic_of(ada))
    part._presence.on_records.disconnect(part.sender.review_soon)  # Presence notices only a lost neighbour.
    with pytest.MonkeyPatch.context() as slow_disk:
        slow_disk.setattr(node(ada).disk.writer, "put", lambda job: town.loop.call_later(3, job()))
        town.tasks.start_soon(
            partial(ada.call, "group.remove", endpoint_id=eve.laptop.id, hide_messages=hides)
        )
        await sleep(0.01)
        for step in range(10):
            await signal(ada, b"after", "cursor")
            await signal(eve, b"after", f"key {step}")
            await sleep(0.15)
    assert await heard(ada, 8) == await heard(eve) == []
    assert await signal(ada, b"") == (0, 0)
    with pytest.raises(SidecarError, match="no longer in the group"):
        await signal(eve, b"")


@in_town
async def test_an_applicant_and_a_keeper_have_no_signals(town):
    ada, _ = await room(town, kind="group")
    await listen(ada)
    amy, kim = await start(town), await start(town)
    amy.topic_id = await amy.laptop.join(
        invitation=(await ada.call("topic.invite", approval=True))["invitation"]
    )
    kim.topic_id = await kim.laptop.join(
        invitation=(await ada.call("topic.invite", role="keeper"))["invitation"], presence=None
    )
    await listen(amy)
    await sleep(3)
    for call in (listen(kim), signal(kim, b"")):
        with pytest.raises(ModeMismatch, match="keeper"):
            await call
    with pytest.raises(SidecarError):
        await signal(amy, b"")
    assert await signal(ada, b"frame") == (1, 1)
    assert await heard(amy) == await heard(kim) == await heard(ada) == []
    await ada.call("group.approve", endpoint_id=amy.laptop.id)
    await sleep(15)
    await signal(ada, b"welcome", "cursor")
    assert await heard(amy, 2) == [b"welcome"]


@in_town
async def test_only_a_members_malformed_signal_counts_against_it(town):
    ada, _ = await room(town)
    await listen(ada)
    sam, faults = await Caller.on((await start(town)).laptop, bytes(32)), []
    await sam.turn_to(ada)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(node(ada).peers.reputation, "report", lambda *fault: faults.append(fault))
        await sam.signal(b"short")
        assert faults == []
        sam.use(topic_of(ada).keys.secret)
        await sam.signal(b"short")
    assert (len(faults), signals(ada)) == (2, [])


@pytest.mark.long
@pytest.mark.last_release
@pytest.mark.parametrize("kind", ["public", "group"])
@in_town
async def test_a_member_with_the_last_release_is_undisturbed(town, kind):
    ada, _ = await room(town, kind=kind)
    old = await join(town, ada, program=released_program())
    old.laptop.events.clear()
    await listen(ada)
    assert await signal(ada, b"here", "cursor") == (1, 1)
    await sleep(1_300)  # This is longer than a record's life.
    assert len((await old.call("topic.members"))["members"]) == 2
    assert [one for one in old.laptop.events if one.__struct_config__.tag == "topic.member"] == []

    # After a downgrade, the record with the bit is still about for a moment.
    listeners, faults = {id_of(old): 1}, []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(node(old).peers.reputation, "report", lambda *fault: faults.append(fault))
        patch.setattr(node(ada).signals.find(topic_of(ada))._presence, "listeners", lambda: listeners)
        for step in range(100):
            assert await signal(ada, bytes(10 * step), f"key {step % 9}") == (1, 1)
            await sleep(0.05)
    await send(ada, b"hello")
    await sleep(1)
    tags = [one.__struct_config__.tag for one in old.laptop.events]
    assert ("topic.message" in tags, "topic.neighbor_down" in tags) == (True, False)
    assert faults == []
