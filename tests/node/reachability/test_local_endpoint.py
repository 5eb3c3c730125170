"""What a node tells others about its own addresses."""

from ipaddress import ip_interface
from unittest.mock import Mock

import pytest

from kukuri_sidecar.net.interfaces import Link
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
    local = LocalEndpoint(context, Mock(bound=()), Mock(public_addresses=()), Mock(url=RELAY), lambda: False)
    local.mapped, local.seen_by_relay = MAPPED, (SEEN,)
    assert set(local.addresses()) == set(told)
    assert local.data("all") == EndpointData(local.addresses(), (RELAY,))
    ticket, _ = local.ticket("iroh", "direct")
    assert bool(ticket) is bool(told)


def test_own_addresses_are_worked_out_once_for_each_change(monkeypatch):
    monkeypatch.setattr(local_endpoint, "own_addresses", spy := Mock(wraps=local_endpoint.own_addresses))
    context, dht = Mock(config=Config(), secret=SecretKey(bytes([1]) * 32)), Mock(public_addresses=[])
    local = LocalEndpoint(context, Mock(bound=()), dht, Mock(url=RELAY), lambda: False)
    assert local.addresses() == local.addresses() == ()
    dht.public_addresses.append(SEEN)
    assert local.addresses() == local.addresses() == (SEEN,)
    assert spy.call_count == 2


def cards(index, *ips):
    return [Link(f"card{index}", index, (ip_interface(ip),)) for ip in ips]


def watching(monkeypatch, *links):
    """Return an endpoint that has seen the first of ``links``, and the list of the changes that it tells."""
    monkeypatch.setattr(local_endpoint, "ranked_links", Mock(side_effect=links))
    changes = []
    context = Mock(config=Config(), secret=SecretKey(bytes([1]) * 32), network_changed=changes.append)
    dht = Mock(public_addresses=(), public_ports={}, voted={})
    local = LocalEndpoint(
        context, Mock(bound=(), connections=(), hosts_in_use=set), dht, Mock(url=RELAY), lambda: False
    )
    local.check()
    return local, changes


@pytest.mark.parametrize(
    ("outer", "bridges", "told"),
    [
        (cards(4, "192.0.2.7"), cards(3, "172.17.0.1"), [NetworkChange.MOVED]),
        (cards(2, "192.0.2.7"), cards(4, "172.17.0.1"), [NetworkChange.BRIDGES]),
        (cards(2, "192.0.2.7") + cards(4, "fe80::1"), cards(3, "172.17.0.1"), []),
    ],
)
def test_an_interface_that_is_made_anew_is_told_if_we_use_it(monkeypatch, outer, bridges, told):
    local, changes = watching(monkeypatch, (cards(2, "192.0.2.7"), cards(3, "172.17.0.1")), (outer, bridges))
    local.check()
    assert changes == told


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
    local, changes = watching(
        monkeypatch, (cards(2, "192.0.2.7"), []), (cards(2, *outer), cards(3, *bridges))
    )
    local.seen_by_relay, local.is_udp_blocked = (SEEN,), True
    local.check(cause)
    assert any(NetworkChange.MOVED in one for one in changes) is has_moved
    assert any(NetworkChange.WOKE in one for one in changes) is (cause is SystemChange.SLEPT)
    assert any(NetworkChange.INTERFACE_LOST in one for one in changes) is ("192.0.2.7" not in outer)
    assert (SEEN in local.addresses()) is not has_moved
    assert local.status().udp_blocked is not has_moved


def test_a_deprecation_is_a_move_that_breaks_no_connection(monkeypatch):
    own = ip_interface("fd00::1/64"), ip_interface("fd00::2/64")
    before, after = ([Link("card", 2, own, frozenset(old))] for old in ([], ["fd00::1"]))
    local, changes = watching(monkeypatch, (before, []), (after, []), (after, []))
    local.check()
    local.check()
    assert changes == [NetworkChange.MOVED]
