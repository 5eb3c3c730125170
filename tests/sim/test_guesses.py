"""Whose id a node tries at its own relay, and what its host hears of that."""

from asyncio import sleep

import pytest

from kukuri_sidecar.errors import DialTimeout, IdentityMismatch, NoAddresses, NotDelivered
from kukuri_sidecar.net import relay_link
from kukuri_sidecar.node.peers.dial import GUESS_S
from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.relay_frames import FrameType
from kukuri_sidecar.wire.ticket import encode_ticket
from sim.town.servers import RELAY_URL
from sim.town.town import in_town

NO_RECORDS = {"enable_dht": False, "enable_pkarr": False, "rendezvous": {"schemes": []}}
NO_RELAY = {"relay": {"urls": []}}
FOREIGN, SILENT = "http://11.0.0.2/", "11.0.0.77:4433"
SOON_S = 0.9  # This is enough for a handshake through the relay, and less than a guess's wait.


async def started(town, *configs, router="cone"):
    laptops = [await town.laptop(NO_RECORDS | config, router=router).start() for config in configs]
    await sleep(5)
    return laptops


def watch_dials(town):
    """Return a list that gets the id in each first packet that the relay sees. Nudges are too short."""
    seen, receive = [], town.relay.receive

    def watch(connection, message):
        if message[0] in (FrameType.TO_RELAY, FrameType.TO_RELAY_BATCH) and len(message) > 1_200:
            seen.append(message[1:33].hex())
        receive(connection, message)

    town.relay.receive = watch
    return seen


def ticket(laptop, *relays):
    return encode_ticket(EndpointAddr(bytes.fromhex(laptop.id), (), relays))


def is_connected(laptop, other):
    return laptop.sidecar.node.peers.connection(bytes.fromhex(other.id)) is not None


def address_of(laptop):
    return f"{laptop.ip}:{laptop.sidecar.node.local.port()}"


@pytest.mark.parametrize("mode", ["fallback", "prefer", "only"])
@in_town
async def test_a_peer_on_our_relay_is_reached_by_its_id(town, mode):
    ada, ben = await started(town, {"relay": {"mode": mode}}, {})
    began = town.now
    assert (await ada.call("peer.connect", peer=ben.id))["path"] == "relay"
    assert town.now - began < SOON_S
    counters = ada.sidecar.node.peers._endpoint.dials
    assert (counters.attempts, counters.successes.count) == (1, 1)


@in_town
async def test_a_call_right_after_the_start_waits_for_the_home_relay(town):
    (ben,) = await started(town, {})
    ada = await town.laptop(NO_RECORDS).start()
    assert (await ada.call("peer.connect", peer=ben.id))["path"] == "relay"


@pytest.mark.parametrize("way", ["topic.join", "peer.send", "blob.get", "bootstrap_peers"])
@in_town
async def test_each_way_of_naming_a_peer_leads_to_a_guess(town, way, tmp_path):
    ada, ben = await started(town, {}, {})
    if way == "topic.join":
        topic = await ben.join(topic="garden")
        await ada.join(topic="garden", bootstrap=[ben.id])
        assert await town.talk([(topic, [ada, ben])]) < 3
    elif way == "peer.send":
        with pytest.raises(NotDelivered, match="has not subscribed"):  # This is Ben's own answer.
            await ada.call("peer.send", endpoint_id=ben.id, payload_b64="aGk=")
    elif way == "blob.get":
        (path := tmp_path / "note").write_bytes(b"hi")
        added = await ben.call("blob.add", path=str(path))
        assert (await ada.call("blob.get", hash=added["hash"], peers=[ben.id]))["size"] == 2
    else:
        await ada.call("config.set", patch={way: [ben.id]})
        await sleep(SOON_S)
        assert is_connected(ada, ben)


@in_town
async def test_a_keeper_of_the_configuration_is_named(town):
    (keeper,) = await started(town, {})
    (ada,) = await started(town, {"keepers": [keeper.id]})
    seen = watch_dials(town)
    await ada.call("group.create", name="garden")
    await sleep(3)
    assert keeper.id in seen


@in_town
async def test_an_address_gets_a_second_first(town):
    ada, ben, cem = await started(town, {}, {}, {}, router="none")
    seen = watch_dials(town)
    assert (await ada.call("peer.connect", peer=f"{cem.id}@{address_of(cem)}"))["path"] == "direct"
    began = town.now
    await ada.call("peer.connect", peer=f"{ben.id}@{SILENT}")
    assert GUESS_S <= town.now - began < GUESS_S + SOON_S
    assert set(seen) == {ada.id, ben.id}


@in_town
async def test_a_relay_that_a_record_names_makes_the_guess_needless(town):
    ada, ben = await started(
        town, {"enable_pkarr": True}, {"enable_pkarr": True, "relay": {"urls": [FOREIGN]}}
    )
    await ben.kill()
    with pytest.raises(DialTimeout) as caught:
        await ada.call("peer.connect", peer=ben.id, timeout_ms=60_000)
    assert caught.value.details["tried"] == [FOREIGN]


@in_town
async def test_a_peer_whose_relay_has_failed_is_tried_at_ours(town, monkeypatch):
    ada, ben = await started(town, {}, {})
    connect = relay_link.connect

    def refuse(url, *protocols, **options):
        if "11.0.0.2" in url:
            raise relay_link.RelayUnavailable(f"{url}: refused", url=url, reason="refused")
        return connect(url, *protocols, **options)

    with monkeypatch.context() as patch:
        patch.setattr(relay_link, "connect", refuse)
        began = town.now
        await ada.call("peer.connect", peer=ticket(ben, FOREIGN))
        assert town.now - began < GUESS_S + SOON_S


@pytest.mark.parametrize("timeout_ms", [500, 1_000, 10_000])
@in_town
async def test_an_unknown_id_gives_no_addresses_within_a_second(town, timeout_ms):
    (ada,) = await started(town, {})
    nobody, seen, began = town.laptop().id, watch_dials(town), town.now
    with pytest.raises(NoAddresses):
        await ada.call("peer.connect", peer=nobody, timeout_ms=timeout_ms)
    assert town.now - began == pytest.approx(min(GUESS_S, timeout_ms / 1000), abs=0.1)
    assert set(seen) == {nobody}
    assert ada.sidecar.node.peers._endpoint.dials.failures == {}


@pytest.mark.parametrize("news", ["our relay", "an address"])
@in_town
async def test_a_way_that_is_found_during_the_guess_gets_its_whole_time(town, news):
    (ada,), ben = await started(town, {}), town.laptop()
    await ada.join(topic="garden", bootstrap=[ben.id])
    await sleep(GUESS_S / 2)
    peer, began = ticket(ben, RELAY_URL) if news == "our relay" else f"{ben.id}@{SILENT}", town.now
    with pytest.raises(DialTimeout):
        await ada.call("peer.connect", peer=peer, timeout_ms=60_000)
    assert town.now - began >= ada.sidecar.node.context.config.connect.timeout_ms / 1000


@in_town
async def test_a_wrong_id_gives_identity_mismatch_at_once(town):
    ada, ben = await started(town, {}, {}, router="none")
    seen, began = watch_dials(town), town.now
    with pytest.raises(IdentityMismatch):
        await ada.call("peer.connect", peer=f"{town.laptop().id}@{address_of(ben)}")
    assert town.now - began < SOON_S
    assert seen == []


@pytest.mark.parametrize("kind", ["room", "group"])
@in_town
async def test_saved_and_invited_members_cause_no_guess_until_the_host_names_them(town, kind):
    ada, ben, cem = await started(town, NO_RELAY, NO_RELAY, {}, router="none")
    if kind == "room":
        topic = await ada.join(**town.new_room())
        invitation = await ada.invite(topic)
    else:
        topic = (await ada.call("group.create", name="garden"))["topic_id"]
        invitation = {"invitation": (await ada.call("topic.invite", topic_id=topic, uses=2))["invitation"]}
    seen = watch_dials(town)
    for guest in (ben, cem):
        await guest.call("topic.join", **invitation, remember=True)
        await sleep(10)
    assert await town.talk([(topic, [ada, ben, cem])]) < 30
    await ada.kill()
    await ben.kill()
    await sleep(120)
    await cem.quit()
    await cem.start()
    await sleep(120)
    await cem.call("topic.diagnose", topic_id=topic)
    assert seen == []
    await cem.call("topic.join", topic_id=topic, bootstrap=[ben.id])
    await sleep(30)
    assert set(seen) == {ben.id}


@in_town
async def test_a_dial_that_is_running_gets_the_guess_when_the_host_names_its_peer(town):
    ada, ben = await started(town, {}, NO_RELAY, router="none")
    topic = await ben.join(**town.new_room())
    invitation = await ben.invite(topic)
    await ben.quit()
    ben.move()
    ben.config = town.config(NO_RECORDS)
    await ben.start()
    await sleep(5)
    await ada.call("topic.join", **invitation)
    await sleep(2)
    assert not is_connected(ada, ben)
    assert (await ada.call("peer.connect", peer=ben.id))["path"] == "relay"


@in_town
async def test_rare_dials_guess_only_for_a_peer_that_may_not_call(town):
    ada, ben = await started(town, {"connect": {"backoff_max_ms": 300_000}}, NO_RELAY, router="none")
    stranger, topic = town.laptop(), await ben.join(topic="garden")
    await ada.join(topic="garden", bootstrap=[f"{ben.id}@{address_of(ben)}", stranger.id])
    assert await town.talk([(topic, [ada, ben])]) < 30
    await ben.kill()
    await sleep(600)
    seen = watch_dials(town)
    await sleep(600)
    assert set(seen) == {stranger.id}


@in_town
async def test_a_hidden_node_calls_only_its_own_relay_for_a_guess(town):
    (ada,) = await started(town, {"relay": {"mode": "only"}})
    seen = watch_dials(town)
    stranger, nobody = town.laptop(), town.laptop()
    for peer in (ticket(stranger, FOREIGN), f"{nobody.id}@friend.example:4433"):
        with pytest.raises(NoAddresses):
            await ada.call("peer.connect", peer=peer)
    assert (ada.sidecar.node._transport.relays.urls, ada.resolved) == ([RELAY_URL], [])
    assert set(seen) == {nobody.id}


@pytest.mark.parametrize(("config", "is_advised"), [({}, False), (NO_RELAY, True)])
@in_town
async def test_the_diagnosis_doubts_relay_urls_only_without_a_working_relay(town, config, is_advised):
    (ada,) = await started(town, config)
    topic = await ada.join(topic="garden", bootstrap=[town.laptop().id])
    await sleep(20)
    findings = (await ada.call("topic.diagnose", topic_id=topic))["findings"]
    assert findings[0]["code"] == "members_unreachable"
    assert ("relay.urls" in str(findings)) == is_advised


@in_town
async def test_the_diagnosis_reaches_a_named_peer_that_has_come_to_our_relay(town):
    (ada,), ben = await started(town, {}), town.laptop(NO_RECORDS)
    topic = await ada.join(topic="garden", bootstrap=[ben.id])
    await sleep(600)
    ada.sidecar.node.peers.absences.nudges.stop(bytes.fromhex(ben.id))  # Its answer would end the pause.
    await ben.start()
    await sleep(2)
    assert not is_connected(ada, ben)
    findings = (await ada.call("topic.diagnose", topic_id=topic))["findings"]
    assert findings[0]["code"] == "peer_not_in_room"


@in_town
async def test_an_address_of_a_family_that_we_lack_is_named_as_the_cause(town):
    (ada,) = await started(town, NO_RELAY)
    with pytest.raises(NoAddresses, match="IPv6"):
        await ada.call("peer.connect", peer=f"{town.laptop().id}@[2001:db8::7]:4433")
