"""What a node tells others about its own addresses."""

from unittest.mock import Mock

import pytest

from kukuri_sidecar.net.network_watch import SystemChange
from kukuri_sidecar.node.config.fields import Config, NetConfig, RelayConfig
from kukuri_sidecar.node.reachability import local_endpoint
from kukuri_sidecar.node.reachability.local_endpoint import LocalEndpoint
from kukuri_sidecar.node.service import NetworkChange
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.keys import SecretKey

RELAY = "https://relay.example./"
ADVERTISED, MAPPED, SEEN = (SocketAddr(f"192.0.2.{n}", 4000) for n in (1, 2, 3))


@pytest.mark.parametrize(("mode", "told"), [("fallback", (ADVERTISED, MAPPED, SEEN)), ("only", ())])
def test_with_relays_only_no_address_is_told_even_if_one_is_known(mode, told):
    config = Config(relay=RelayConfig(mode=mode), net=NetConfig(advertise=(str(ADVERTISED),)))
    context = Mock(config=config, secret=SecretKey(bytes([1]) * 32))
    local = LocalEndpoint(context, Mock(bound=()), Mock(public_addresses=()), Mock(url=RELAY))
    local.mapped, local.seen_by_relay = MAPPED, (SEEN,)
    assert set(local.addresses()) == set(told)
    assert local.data("all") == EndpointData(local.addresses(), (RELAY,))
    ticket, _ = local.ticket("iroh", "direct")
    assert bool(ticket) is bool(told)


@pytest.mark.parametrize(
    ("outer", "bridges", "cause", "has_moved"),
    [
        (["192.0.2.7"], [], SystemChange.ADDRESSES, False),
        (["192.0.2.7"], ["172.17.0.1"], SystemChange.ADDRESSES, False),
        (["192.0.2.8"], [], SystemChange.ADDRESSES, True),
        (["192.0.2.7"], [], SystemChange.ROUTE, True),
        (["192.0.2.7"], [], SystemChange.SLEPT, True),
    ],
)
def test_a_move_is_told_and_outdates_what_the_old_network_showed(
    monkeypatch, outer, bridges, cause, has_moved
):
    monkeypatch.setattr(
        local_endpoint, "ranked_links", Mock(side_effect=[(["192.0.2.7"], []), (outer, bridges)])
    )
    monkeypatch.setattr(local_endpoint, "usable_addresses", tuple)
    changes = []
    context = Mock(config=Config(), secret=SecretKey(bytes([1]) * 32), network_changed=changes.append)
    dht = Mock(public_addresses=(), public_ports={}, voted={})
    local = LocalEndpoint(context, Mock(bound=(), connections=()), dht, Mock(url=RELAY))
    local.check()
    local.seen_by_relay, local.is_udp_blocked = (SEEN,), True
    local.check(cause)
    assert any(NetworkChange.MOVED in one for one in changes) is has_moved
    assert any(NetworkChange.WOKE in one for one in changes) is (cause is SystemChange.SLEPT)
    assert any(NetworkChange.INTERFACE_LOST in one for one in changes) is ("192.0.2.7" not in outer)
    assert (SEEN in local.addresses()) is not has_moved
    assert local.status().udp_blocked is not has_moved
