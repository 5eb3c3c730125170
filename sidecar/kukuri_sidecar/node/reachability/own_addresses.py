"""Derives our addresses, the kind of NAT and the online state from what this machine can observe."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Literal

from kukuri_sidecar.common_types import AddressSource
from kukuri_sidecar.node.discovery.provider import allowed_relay_urls
from kukuri_sidecar.node.states import Online
from kukuri_sidecar.wire.addr import SocketAddr, is_public

# Maximum number of addresses that we advertise; more would only slow down peers that dial us.
MAX_OWN_ADDRESSES = 8


def own_addresses(
    bound: Iterable[SocketAddr],
    interfaces: Sequence[str],
    advertised: Iterable[str],
    seen_by_dht: Iterable[SocketAddr] = (),
    mapped: SocketAddr | None = None,
    seen_by_relay: Iterable[SocketAddr] = (),
    superseded: Collection[str] = (),
    in_use: Collection[str] = (),
) -> tuple[tuple[SocketAddr, AddressSource], ...]:
    """Return the addresses at which we may be reachable, as (address, source) pairs, the likeliest first.

    The source is ``advertised`` (configured), ``port_mapping`` (mapped by the router), ``dht_vote`` (observed
    by DHT nodes), ``relay`` (observed by the home relay) or ``interface``.

    A wildcard socket contributes every interface address of its IP family, or loopback if the machine has no
    addresses. If the result would exceed ``MAX_OWN_ADDRESSES``, we drop the last interface addresses,
    keeping a balance of IPv4 and IPv6.

    The deprecated addresses in ``superseded`` come last, and only if they are ``in_use`` by a connection. The
    host can still name one by binding or advertising it.
    """
    found: dict[SocketAddr, AddressSource] = {SocketAddr.parse(text): "advertised" for text in advertised}
    outer: dict[SocketAddr, AddressSource] = {mapped: "port_mapping"} if mapped else {}
    seen = tuple(seen_by_dht)
    for address in seen:
        outer.setdefault(address, "dht_vote")
    for address in seen_by_relay:
        outer.setdefault(address, "relay")
    for address in sorted(outer, key=lambda one: not is_public(one.host)):
        if address.host not in superseded:
            found.setdefault(address, outer[address])
    own: dict[SocketAddr, None] = {}
    last: list[SocketAddr] = []
    for address in bound:
        hosts: Sequence[str] = [address.host]
        if ipaddress.ip_address(address.host).is_unspecified:
            reachable = interfaces or ["127.0.0.1", "::1"]
            hosts = [host for host in reachable if (":" in host) is address.is_ipv6]
            last += [
                SocketAddr(host, address.port) for host in hosts if host in superseded and host in in_use
            ]
            hosts = [host for host in hosts if host not in superseded]
        own |= dict.fromkeys(SocketAddr(host, address.port) for host in hosts)
    v4 = [address for address in own if not address.is_ipv6 and address not in found]
    v6 = [address for address in own if address.is_ipv6 and address not in found]
    room = max(0, MAX_OWN_ADDRESSES - len(found))
    kept = v4[: max(room - len(v6), (room + 1) // 2)]
    kept += v6[: room - len(kept)]
    for address in kept:
        found[address] = "interface"
    # A router behind a second NAT can be reached only from within that, unless our DHT is there too.
    is_enclosed = mapped and not is_public(mapped.host) and all(one.host != mapped.host for one in seen)
    if mapped and is_enclosed and found[mapped] == "port_mapping":
        found[mapped] = found.pop(mapped)
    for address in last:
        found.setdefault(address, "interface")
    return tuple(found.items())[:MAX_OWN_ADDRESSES]


def forwarded_addresses(
    advertised: Iterable[str], mapped: SocketAddr | None, seen_by_dht: Iterable[SocketAddr]
) -> tuple[SocketAddr, ...]:
    """Return the addresses that we can announce in the DHT.

    ``advertised`` comes from the configuration, and ``mapped`` from the router's port mapping. DHT nodes
    always store the source IP of an announcement, so we omit addresses with a different IP.
    """
    # If the router's external IP is private, the router is behind a second NAT and peers cannot reach it.
    if mapped and not is_public(mapped.host):
        mapped = None
    seen = {address.is_ipv6: address.host for address in seen_by_dht}
    named = (*map(SocketAddr.parse, advertised), mapped)
    return tuple(one for one in named if one and seen.get(one.is_ipv6, one.host) == one.host)


def nat(
    interfaces: Sequence[str], ports: Mapping[bool, int | None]
) -> Literal["none", "endpoint_independent", "address_dependent", "unknown"]:
    """Classify the NAT that we are behind. If we have an IPv4 address, only IPv4 is considered.

    ``ports[is_ipv6]`` is our external port as DHT nodes see it. It is None if the nodes see different ports.
    """
    v4 = [host for host in interfaces if ":" not in host]
    if any(map(is_public, v4 or interfaces)):
        return "none"
    if False not in ports:
        return "unknown"
    return "address_dependent" if ports[False] is None else "endpoint_independent"


def online(
    interfaces: Sequence[str],
    connected: Sequence[SocketAddr | None],
    relay_url: str | None = None,
    bound: Sequence[SocketAddr] = (),
) -> Online:
    """Return our observed connectivity: online, local network only, or offline.

    We are online if we are connected to a public address or a public relay. ``connected`` holds the peers'
    addresses. A relayed peer appears there as None and is ignored.
    Loopback is a local network for a node that is bound to it or has a peer there.
    """
    if relay_url and allowed_relay_urls([relay_url], ()):
        return Online.ONLINE
    if any(is_public(address.host) for address in connected if address):
        return Online.ONLINE
    on_loopback = (ipaddress.ip_address(one.host).is_loopback for one in (*bound, *connected) if one)
    return Online.LOCAL_ONLY if interfaces or any(on_loopback) else Online.OFFLINE
