from __future__ import annotations

import ipaddress
from types import SimpleNamespace

import ifaddr
import pytest

from kits.named_rows import table
from kukuri_sidecar.net import interfaces
from kukuri_sidecar.net.address_states import State
from kukuri_sidecar.net.interfaces import Link, links, local_addresses, superseded_addresses, usable_addresses


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> list[str | tuple[str, int, int]]:
    """A machine with the addresses that the test adds to the list, each on a separate interface."""
    addresses: list[str | tuple[str, int, int]] = []

    def adapters() -> list[SimpleNamespace]:
        prefix = 24  # no test here uses the network
        return [
            SimpleNamespace(name=f"eth{n}", index=n, ips=[SimpleNamespace(ip=ip, network_prefix=prefix)])
            for n, ip in enumerate(addresses)
        ]

    monkeypatch.setattr(ifaddr, "get_adapters", adapters)
    monkeypatch.setattr(interfaces, "default_route", lambda: (None, None))
    return addresses


def test_usable_addresses_are_listed_ipv4_first_and_once(machine: list[object]) -> None:
    machine += [
        ("2001:db8::2", 0, 0),
        "192.168.1.7",
        "10.0.0.2",
        ("fd00::1", 0, 0),
        "10.0.0.2",
        ("2001:0db8:0::2", 0, 0),
    ]
    assert local_addresses() == ("192.168.1.7", "10.0.0.2", "2001:db8::2", "fd00::1")


@pytest.mark.parametrize(
    "address",
    ["127.0.0.1", "127.8.8.8", "169.254.3.4", "0.0.0.0", "224.0.0.1"]
    + [(text, 0, 2) for text in ("::1", "fe80::1", "fe80::1%eth0", "::", "ff02::1")],
)
def test_addresses_that_nobody_else_can_dial_are_left_out(machine: list[object], address: object) -> None:
    machine += [address, "10.0.0.2"]
    assert local_addresses() == ("10.0.0.2",)


def test_a_scope_is_not_part_of_an_address(machine: list[object]) -> None:
    machine.append(("2001:db8::1%eth0", 0, 2))
    assert local_addresses() == ("2001:db8::1",)


@pytest.mark.parametrize(
    ("others", "is_shown"), [(["2001:db8::7"], False), (["2001:db8:0:1::7"], True), ([], True)]
)
def test_an_address_that_shows_the_hardware_is_used_only_in_need(
    machine: list[object], others: list[str], is_shown: bool
) -> None:
    """SLAAC without privacy extensions puts the MAC address, an identifier, into the IPv6 address."""
    hardware = "2001:db8::211:22ff:fe33:4455"
    machine += [(text, 0, 0) for text in (hardware, *others)]
    assert (hardware in local_addresses()) is is_shown


def test_on_one_cable_without_dhcp_two_machines_still_have_addresses(machine: list[object]) -> None:
    machine += ["169.254.3.4", "127.0.0.1", ("fe80::1", 0, 2)]
    assert local_addresses() == ("169.254.3.4",)


def test_a_link_knows_who_is_on_it(machine: list[object]) -> None:
    machine += ["10.0.0.2", ("fe80::1%eth1", 0, 2)]
    first, second = links()
    assert [first.reaches(host) for host in ("10.0.0.254", "10.0.1.1", "fe80::1")] == [True, False, False]
    assert second.reaches("fe80::2%eth1")


def test_a_machine_without_addresses_is_offline(machine: list[object]) -> None:
    assert local_addresses() == ()


def test_a_machine_that_will_not_say_is_offline(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse() -> None:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(ifaddr, "get_adapters", refuse)
    assert local_addresses() == ()


def test_this_machine_answers_in_canonical_order() -> None:
    addresses = local_addresses()
    parsed = [ipaddress.ip_address(address) for address in addresses]
    assert [str(ip) for ip in parsed] == list(addresses)
    assert [ip.version for ip in parsed] == sorted(ip.version for ip in parsed)
    assert not any(ip.is_loopback or ip.is_link_local for ip in parsed)


@pytest.mark.parametrize(
    ("names", "route"),
    [
        (["wlp3s0", "mybridge", "tailscale0", "docker0", "virbr0"], ("wlp3s0", None)),
        (["wlp3s0", "tun0", "br-1f3a9c"], ("tun0", None)),
        (["Wi-Fi", "ProtonVPN", "vEthernet (WSL)", "VMware Network Adapter VMnet8"], (None, "10.0.0.1")),
        (["vEthernet (External)", "Ethernet 2", "VirtualBox Host-Only Network"], (None, "10.0.0.1")),
        (["en0", "utun4", "bridge100"], (None, "10.0.0.1")),
    ],
)
def test_the_lan_comes_before_vpns_and_bridges(monkeypatch, names, route):
    found = [Link(name, 9 - n, (ipaddress.ip_interface(f"10.0.{n}.2/24"),)) for n, name in enumerate(names)]
    monkeypatch.setattr(interfaces, "links", lambda: tuple(reversed(found)))
    monkeypatch.setattr(interfaces, "default_route", lambda: route)
    addresses = local_addresses()
    assert addresses[:2] == ("10.0.0.2", "10.0.1.2")
    assert len(addresses) == len(names)


HARDWARE = "2001:db8::211:22ff:fe33:4455"


@table(
    ("current", "deprecated", "usable", "superseded"),
    {
        "a successor": (["fd00::2"], ["fd00::1"], ["fd00::1", "fd00::2"], ["fd00::1"]),
        "only IPv4 is current": (["10.0.0.2"], ["fd00::1"], ["10.0.0.2", "fd00::1"], []),
        "only a link-local one is current": (["fe80::2"], ["fd00::1"], ["fd00::1"], []),
        "only the hardware's is current": (
            [HARDWARE],
            ["2001:db8::1"],
            ["2001:db8::1", HARDWARE],
            ["2001:db8::1"],
        ),
        "the hardware's is deprecated too": ([], [HARDWARE, "2001:db8::1"], ["2001:db8::1"], []),
    },
)
def test_a_deprecated_address_gives_way_to_a_current_one(current, deprecated, usable, superseded):
    link = Link("eth0", 2, tuple(map(ipaddress.ip_interface, current + deprecated)), frozenset(deprecated))
    assert list(usable_addresses([link])) == usable
    assert superseded_addresses([link]) == set(superseded)


def test_of_unusable_addresses_only_a_link_local_one_stays_for_mdns(machine, monkeypatch):
    machine += [("fd00::1", 0, 0), ("fe80::1", 0, 2)]
    monkeypatch.setattr(interfaces, "states", lambda own: dict.fromkeys(own, State.UNUSABLE))
    assert [str(one.ip) for link in links() for one in link.addresses] == ["fe80::1"]
