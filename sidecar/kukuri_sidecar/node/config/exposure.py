"""Warns of settings that hide less, or allow less, than their names suggest."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from ipaddress import ip_address

from kukuri_sidecar.node.config.layers import Effective
from kukuri_sidecar.node.config.meaning import bind_address
from kukuri_sidecar.node.config.public_servers import is_on_loopback, narrowing_field, rendezvous_relays
from kukuri_sidecar.wire.ticket import parse_peer

SEEN_BY_PKARR = (
    "relay.mode: `only` does not hide your IP address from the pkarr relays: set `net.proxy_url`, "
    "or turn off `enable_pkarr` and `rendezvous.pkarr`"
)
SEEN_BY_DNS = (
    "relay.mode: `only` does not hide your IP address from the DNS servers, which also see whom you look "
    "for: turn off `enable_dns`"
)
NOT_BY_NAME = (
    "relay.mode: `only` turns off the DHT and the local network, so topics no longer meet by name, unless a "
    "provider or a bootstrap peer introduces members: turn on `rendezvous.pkarr`, or join by invitations"
)
NOT_AT_PKARR = (
    "{field}: this setting also stops topics from meeting by name at the pkarr relays, while invitations "
    "still work: set `rendezvous.pkarr` to true to meet there, or to false to end this warning"
)
NO_KEEPERS_RELAY = (
    "{field}: the ticket of {keepers} names no relay and no look-up is on, so with `relay.mode: only` it is "
    "reached only if it uses this device's home relay: use a ticket that names the keeper's relay"
)
ONLY_UDP = (
    "{field}: this address is used only for peers and the DHT. Relays, pkarr relays and DNS servers are "
    "reached by the system's routes, so they can see another address, such as the one outside a VPN"
)


def exposure_warnings(effective: Effective) -> Iterator[str]:
    """Each warning begins with the field that causes it."""
    config = effective.config
    has_listed_schemes = "rendezvous.schemes" in effective.origins
    is_unsaid = config.rendezvous.pkarr is None and config.rendezvous.schemes and config.pkarr.relays
    if is_unsaid and not is_on_loopback(config):
        cause = narrowing_field(config, has_listed_schemes=has_listed_schemes)
        if cause not in (None, "enable_pkarr", "relay.mode"):  # One says so itself, and one is told below.
            yield NOT_AT_PKARR.format(field=cause)
    if config.relay.mode == "only":
        meets_at_pkarr = bool(rendezvous_relays(config, has_listed_schemes=has_listed_schemes))
        if config.pkarr.relays and (config.enable_pkarr or meets_at_pkarr) and not config.net.proxy_url:
            yield SEEN_BY_PKARR
        if config.enable_dns and config.dns.origins:
            yield SEEN_BY_DNS
        if config.rendezvous.schemes and (config.enable_dht or config.enable_local) and not meets_at_pkarr:
            yield NOT_BY_NAME
        if not ((config.enable_pkarr and config.pkarr.relays) or (config.enable_dns and config.dns.origins)):
            for field, tickets in ("keepers", config.keepers), ("former_keepers", config.former_keepers):
                if ids := _without_relay(tickets):
                    yield NO_KEEPERS_RELAY.format(field=field, keepers=", ".join(ids))
    for field, text in ("net.bind_v4", config.net.bind_v4), ("net.bind_v6", config.net.bind_v6):
        if address := bind_address(text, field):
            ip = ip_address(address.host)
            if not (ip.is_loopback or ip.is_unspecified):
                yield ONLY_UDP.format(field=field)


def _without_relay(tickets: Iterable[str]) -> list[str]:
    """Return short ids. Two tickets can have one id, and then a relay in either is enough."""
    peers = [*map(parse_peer, tickets)]
    with_relay = {one.endpoint_id for one in peers if one.relay_urls}
    return sorted({one.endpoint_id.short() for one in peers if one.endpoint_id not in with_relay})
