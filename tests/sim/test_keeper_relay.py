"""An app that hides its address reaches its keeper through a relay, or is told why it may not."""

import json
from argparse import Namespace
from asyncio import sleep

import pytest

from kits.operator_kit import enrolled, open_keeper
from kukuri_sidecar.assembly.servers.keeper import Keeper
from kukuri_sidecar.assembly.servers.limit_guard import OPTIONS
from kukuri_sidecar.serve import _begin_keeping
from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.ticket import decode_ticket, encode_ticket
from sim.town.host import NO_SERVERS, Host
from sim.town.servers import RELAY_URL
from sim.town.town import in_town

AT_RELAY = {"relay": {"urls": [RELAY_URL]}}
HIDDEN = NO_SERVERS | {"relay": {"mode": "only", "urls": [RELAY_URL]}}
UNSET = ("files", "quota", "total", "expire", "bind", *(f"lower_{one}".replace("-", "_") for one in OPTIONS))


def ticket(endpoint_id, *relays):
    return encode_ticket(EndpointAddr(bytes.fromhex(endpoint_id), (SocketAddr("11.0.0.77", 4433),), relays))


async def printed(town, capsys, urls):
    """Return the relays of a new keeper's ticket, its stderr, and how long it took to print them."""
    laptop = await town.laptop(NO_SERVERS | {"relay": {"urls": urls}}, router="none").start()
    node, began = laptop.sidecar.node, town.now
    arguments, given = Namespace(enrol=True, **dict.fromkeys(UNSET)), Namespace(topics=[], problems=[])
    with laptop._running():
        await _begin_keeping(node, Keeper(node, {}), given, arguments, None)
    out, err = capsys.readouterr()
    return decode_ticket(json.loads(out)["ticket"]).relay_urls, err, town.now - began


@pytest.mark.parametrize("urls", [[], [RELAY_URL]])
@in_town
async def test_the_printed_ticket_names_the_home_relay(town, capsys, urls):
    relays, said, waited_s = await printed(town, capsys, urls)
    assert (list(relays), said) == (urls, "")
    assert waited_s < (5 if urls else 0.1)


@in_town
async def test_a_keeper_whose_relay_is_silent_warns_after_five_seconds(town, capsys):
    town.relay.receive = lambda connection, message: None
    relays, said, waited_s = await printed(town, capsys, [RELAY_URL])
    assert (relays, "the ticket names no relay" in said) == ((), True)
    assert waited_s == pytest.approx(5, abs=0.1)


@in_town
async def test_a_shipped_ticket_without_a_relay_works_at_the_apps_own_relay(town):
    served = await open_keeper(town, AT_RELAY)
    await sleep(5)
    ada = Host(town.laptop(HIDDEN | {"keepers": [ticket(served.endpoint_id)]}))
    await ada.laptop.start()
    ada.info = await ada.call("node.info")
    await enrolled(ada, served)
    assert (await ada.call("peer.connect", peer=served.endpoint_id))["path"] == "relay"


@pytest.mark.parametrize("field", ["keepers", "former_keepers"])
@pytest.mark.parametrize(
    ("relays", "config", "warns"),
    [
        ((), {}, True),
        ((RELAY_URL,), {}, False),
        ((), {"enable_pkarr": True}, False),
        ((), {"enable_pkarr": True, "pkarr": {"relays": []}}, True),
        ((), {"enable_dns": True, "dns": {"origins": ["iroh.test."], "servers": ["11.0.0.80:53"]}}, False),
        ((), AT_RELAY, False),
    ],
)
@in_town
async def test_a_hidden_app_warns_of_a_ticket_without_a_relay(town, field, relays, config, warns):
    keeper_id = town.laptop().id
    ada = await town.laptop(HIDDEN | {field: [ticket(keeper_id, *relays)]} | config).start()
    found = [one for one in ada.sidecar.node.opened.warnings if "names no relay" in one]
    assert [one.partition(":")[0] for one in found] == [field] * warns
    assert all(keeper_id[:10] in one for one in found)


@in_town
async def test_turning_off_the_last_look_up_warns(town):
    ada = await town.laptop(HIDDEN | {"keepers": [ticket(town.laptop().id)], "enable_pkarr": True}).start()
    (warning,) = (await ada.call("config.set", patch={"enable_pkarr": False}))["warnings"]
    assert "names no relay" in warning
