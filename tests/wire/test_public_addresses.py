"""The one rule for which addresses are public, and what DHT nodes may name by it."""

from ipaddress import ip_network

import pytest

from kukuri_sidecar.proto.dht.subnets import may_name
from kukuri_sidecar.wire.addr import is_public


@pytest.mark.parametrize(
    "text",
    [
        *("10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24"),
        *("192.0.2.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24"),
        *("2001::/23", "2001:db8::/32", "3fff::/20"),
    ],
)
def test_a_reserved_range_ends_at_its_bounds(text):
    first, last = ip_network(text)[0], ip_network(text)[-1]
    assert [is_public(str(one)) for one in (first - 1, first, last, last + 1)] == [True, False, False, True]


def test_other_special_addresses():
    hosts = [
        "0.1.2.3",
        "224.0.0.0",
        "255.255.255.255",
        "::",
        "::1",
        "fe80::1",
        "fec0::1",
        "fd00::1",
        "ff0e::1",
    ]
    assert list(filter(is_public, [*hosts, "::ffff:100.64.0.1", "64:ff9b:1::1"])) == []
    assert all(map(is_public, ["223.255.255.255", "::ffff:8.8.8.8", "64:ff9b::808:808"]))


def test_a_dht_node_names_nothing_more_private_than_itself():
    hosts = ["8.8.8.8", "100.64.0.1", "192.168.0.1"]
    named = [[host for host in hosts if may_name(teller, host)] for teller in hosts]
    assert named == [hosts[:1], hosts[:2], hosts]
