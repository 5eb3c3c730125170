"""Interfaces for looking up and publishing addresses, and filters for the addresses found."""

from __future__ import annotations

import ipaddress
from collections.abc import AsyncIterator, Iterable
from typing import Literal, Protocol, cast, runtime_checkable
from urllib.parse import urlsplit

from msgspec import Struct

from kukuri_sidecar.common_types import Source
from kukuri_sidecar.events import PeerFoundEvent
from kukuri_sidecar.wire.addr import SHARED_RANGE, SocketAddr, is_public, parse_ip
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId

# At most this many addresses are accepted per endpoint from one discovery source, so that a forged record
# cannot crowd out real addresses.
MAX_ADDRESSES = 8
# At most this many relay URLs are accepted per endpoint from one discovery source, so that a forged record
# cannot crowd out real relays.
MAX_RELAYS = 2

Policy = Literal["auto", "none", "relay", "direct", "all"]


class Discovered(Struct, frozen=True):
    """The addresses and relay URLs that one discovery source found for an endpoint."""

    endpoint_id: EndpointId
    addresses: tuple[SocketAddr, ...]
    relay_urls: tuple[str, ...]
    provenance: str
    """Name of the discovery source that found these addresses, such as ``dht``."""
    updated_at_us: int | None = None
    """When the endpoint signed its address record, in Unix microseconds by the endpoint's clock."""


class Disclosure(Struct, frozen=True):
    """Describes what a discovery provider reveals about us and to whom, for the privacy report."""

    observable: str | None
    """A sentence that tells the user which third parties see our lookups, and what they learn."""
    visible_to: str = "anyone"
    """A phrase that tells the user who can read our addresses, such as "everybody on the local network"."""
    kept_s: float | None = None
    """How many seconds our address record stays stored after each publication, or None if unknown."""
    said: EndpointData | None = None
    """The addresses and relays actually published, if the provider may drop some to fit a size limit."""
    servers: tuple[str, ...] = ()
    """The servers that each store a copy of our record, if the configuration names them."""
    failed: tuple[str, ...] = ()
    """Those of them that have not confirmed the latest write."""


class DiscoveryProvider(Protocol):
    """Looks up endpoint addresses. All discovery providers are queried in parallel and fail independently.

    The constructor must not open sockets. A provider that needs sockets or tasks also implements
    ``RunnableProvider``. A provider that can publish our own addresses also implements ``Sink``.
    """

    @property
    def name(self) -> str:
        """Name of this discovery provider in the API, such as ``dht``."""

    def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        """Yield addresses as they are found; each result replaces the previous one.

        Yields nothing if the endpoint is not found. Raises SidecarError if no server is reachable. Closing
        the iterator stops the lookup.
        """


@runtime_checkable
class Sink(Protocol):
    """A destination to which we can publish our address record, such as the DHT or a pkarr relay."""

    @property
    def name(self) -> str:
        """Name of this publishing destination in the API, such as ``dht``."""

    async def publish(self, data: EndpointData) -> int:
        """Publish our address record once and return the number of stored copies. Raises SidecarError.

        Empty ``data`` withdraws our record. Implementations can assume that the first call is not a
        withdrawal. ``publisher.RecordPublisher`` decides when to publish again.
        """


@runtime_checkable
class Disclosing(Protocol):
    """A discovery provider that describes what it reveals about us, for the privacy report.

    If a provider has no ``disclosure`` method, we assume that it reveals our IP address and our lookups.
    """

    def disclosure(self) -> Disclosure:
        """Return what this discovery provider currently reveals about us, and to whom."""


@runtime_checkable
class RunnableProvider(Protocol):
    """A discovery provider that has its own sockets or background tasks."""

    async def run(self) -> None:
        """Run background work until cancelled. If this method fails, the caller restarts it with backoff.

        ``resolve`` and ``publish`` may be called before ``run``. After a configuration change, a replacement
        provider may start before this provider has stopped.
        """


def disclosure_of(provider: DiscoveryProvider | Sink) -> Disclosure:
    """Return the discovery provider's privacy disclosure, or a worst-case default if it has none."""
    if isinstance(provider, Disclosing):
        return provider.disclosure()
    return Disclosure(f"whoever answers by {provider.name} sees our IP address and whom we look for")


def select(policy: Policy, addresses: Iterable[SocketAddr], relay_urls: Iterable[str] = ()) -> EndpointData:
    """Return the addresses and relays that ``policy`` allows us to publish.

    The ``auto`` policy publishes direct addresses only if we have no relay.
    """
    relays, direct = tuple(relay_urls), tuple(addresses)
    match policy:
        case "none":
            return EndpointData()
        case "relay":
            return EndpointData((), relays)
        case "direct":
            return EndpointData(direct)
        case "all":
            return EndpointData(direct, relays)
        case "auto":
            return EndpointData((), relays) if relays else EndpointData(direct)


def policy_of(data: EndpointData) -> Policy:
    """Return the most restrictive policy that allows publishing everything in ``data``."""
    if data.addresses:
        return "all" if data.relay_urls else "direct"
    return "relay" if data.relay_urls else "none"


def worth_a_dial(addresses: Iterable[SocketAddr], own: Iterable[SocketAddr]) -> tuple[SocketAddr, ...]:
    """Filter a peer's published addresses, and return up to ``MAX_ADDRESSES`` that are worth dialling.

    A private address from another network could lead to an unrelated local host. We therefore keep a private
    address only if it shares a prefix with one of our ``own`` addresses. The real netmask is unknown, so we
    assume /16 for IPv4 and /64 for IPv6.
    """
    ours = {_network(address.host) for address in own}
    kept = (
        address
        for address in dict.fromkeys(addresses)
        if address.port and (is_public(address.host) or _network(address.host) in ours)
    )
    return tuple(address for address, _ in zip(kept, range(MAX_ADDRESSES), strict=False))


def allowed_relay_urls(relay_urls: Iterable[str], own: Iterable[SocketAddr]) -> tuple[str, ...]:
    """Return the relay URLs from an untrusted peer that we may connect to.

    Localhost names are always rejected. A private IP is accepted only if it is in one of our subnets.
    """
    ours = {_network(address.host) for address in own}

    def is_good(url: str) -> bool:
        try:
            host = urlsplit(url).hostname or ""
        except ValueError:
            return False
        try:
            return _network(host) in ours or is_public(host)
        except ValueError:
            # Reject "localhost" and disguised IP addresses, such as "127.1" or "0x7f000001".
            last_label = host.rstrip(".").rpartition(".")[2]
            return last_label != "localhost" and not last_label[:1].isdigit()

    return tuple(filter(is_good, relay_urls))


def _network(host: str) -> str:
    ip = parse_ip(host)
    if ip in SHARED_RANGE:  # Overlay VPNs assign their members addresses from the whole range.
        return str(SHARED_RANGE)
    return str(ipaddress.ip_network((ip, 16 if ip.version == 4 else 64), strict=False))


def found_event(discovered: Discovered, request_id: str | int | None = None) -> PeerFoundEvent:
    """Build the event for a lookup result. ``request_id`` names the RPC request behind the lookup, if any."""
    source = cast("Source", discovered.provenance)
    return PeerFoundEvent(
        endpoint_id=discovered.endpoint_id.hex(),
        source=source,
        found_by=source,
        addresses=[str(address) for address in discovered.addresses],
        relay_urls=list(discovered.relay_urls),
        topic_id=None,
        request_id=request_id,
    )
