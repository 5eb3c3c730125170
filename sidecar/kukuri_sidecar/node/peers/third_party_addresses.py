"""Filters the peer addresses and relay URLs that we learn from third parties."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.discovery.provider import allowed_relay_urls, worth_a_dial
from kukuri_sidecar.node.peers.address_book import HOST_ORIGINS, AddressBook
from kukuri_sidecar.wire.addr import HostPort, PeerHint, SocketAddr, is_public, parse_ip
from kukuri_sidecar.wire.relay_url import is_among, relay_key
from kukuri_sidecar.wire.ticket import parse_peer

# This module filters the addresses from these sources, because anyone can forge them. Address lookups (DHT,
# DNS, ...) filter their own results.
HEARSAY = ("gossip",)


def worth_learning(
    hint: PeerHint, origin: str, own_addresses: Iterable[SocketAddr] | None, own_relays: Collection[str]
) -> tuple[Iterable[HostPort | SocketAddr], tuple[str, ...]]:
    """Return the addresses and relays in ``hint`` that are safe to store.

    Hints from the application are not filtered. A private address learned by gossip must be in one of our own
    networks. That check is skipped if ``own_addresses`` is None.
    """
    hosts: Iterable[HostPort | SocketAddr] = hint.hosts
    relays = hint.relay_urls
    if origin in HEARSAY and own_addresses is not None:
        hosts = worth_a_dial([SocketAddr(*host) for host in hint.hosts], own_addresses)
    if origin not in HOST_ORIGINS:
        own = own_addresses or ()
        relays = tuple(
            url for url in relays if is_among(url, own_relays) or allowed_relay_urls([relay_key(url)], own)
        )
    return hosts, relays


def may_reach_relay(
    url: str, ip: str, book: AddressBook, own_addresses: Iterable[SocketAddr], own_relays: Collection[str]
) -> bool:
    """Return whether to connect to a relay at the IP address that its name has resolved to.

    A stranger's name must pass the same test as a literal address, or it could lead to any local service.
    """
    is_harmless = bool(allowed_relay_urls([f"http://{HostPort(ip, 80)}/"], own_addresses))
    return (
        is_harmless or is_among(url, own_relays) or (book.is_relay_from_host(url) and book.may_dial(ip, url))
    )


def server_may_dial(
    host: str, place: HostPort | str, own_addresses: Callable[[], Collection[SocketAddr]], config: Config
) -> bool:
    """Return whether a server may dial ``host``, to which the address or relay URL ``place`` has led.

    Invitations name their members' home addresses, and a hosting provider can take dials of those for a scan.
    """
    try:
        ip = parse_ip(host)
    except ValueError:
        return True
    if is_public(host) or ip.is_loopback:
        return True
    own = own_addresses()  # A server that uses only relays has none, so we cannot tell where it stands.
    if not own or not all(is_public(one.host) for one in own):
        return True
    return any(
        is_among(place, hint.relay_urls) if isinstance(place, str) else place in hint.hosts
        for hint in map(parse_peer, config.bootstrap_peers)
    )
