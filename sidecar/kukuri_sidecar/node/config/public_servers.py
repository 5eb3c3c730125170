"""Decides when a node uses public servers, and keeps tests from using them."""

from __future__ import annotations

import os
from ipaddress import ip_address

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.fields import (
    PUBLIC_BOOTSTRAP_NODES,
    PUBLIC_RELAYS,
    Config,
    DnsConfig,
    PkarrConfig,
)
from kukuri_sidecar.node.config.lower_layers import uses_dht
from kukuri_sidecar.node.config.meaning import bind_address
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.relay_url import distinct_relays, is_among

PUBLIC_RESOLVERS = (  # These resolvers belong to Cloudflare and Google, which iroh also uses as fallbacks.
    SocketAddr("1.1.1.1", 53),
    SocketAddr("8.8.8.8", 53),
    SocketAddr("2606:4700:4700::1111", 53),
)
TEST_GUARD = "KUKURI_TEST_GUARD"


def home_relays(config: Config) -> tuple[str, ...]:
    """Return the candidate URLs for our home relay, the relay at which peers can reach us."""
    is_default = tuple(config.relay.urls) == PUBLIC_RELAYS
    if config.relay.mode == "disabled" or (is_default and is_on_loopback(config)):
        return ()
    return distinct_relays(config.relay.urls)


def hides_address(config: Config) -> bool:
    """Return whether strangers are kept on the relay. With ``only`` everybody is, by other means."""
    return config.relay.direct_with == "known" and config.relay.mode != "only" and bool(home_relays(config))


def relay_token(config: Config, url: str) -> str | None:
    """Return the access token for ``url`` if it is a configured, non-public relay; otherwise None."""
    is_own = is_among(url, config.relay.urls) and not is_among(url, PUBLIC_RELAYS)
    return config.relay.token if is_own else None


def fallback_resolvers(config: Config) -> tuple[SocketAddr, ...]:
    """Return the public DNS resolvers to try after all system resolvers fail, if ``config`` allows any."""
    dns = config.dns
    is_allowed = _uses_default_servers(config) if dns.public_fallback is None else dns.public_fallback
    is_wanted = is_allowed and config.enable_dns and dns.origins and not dns.servers
    return (
        PUBLIC_RESOLVERS if is_wanted and config.relay.mode != "only" and not is_on_loopback(config) else ()
    )


def rendezvous_relays(config: Config, *, has_listed_schemes: bool) -> tuple[str, ...]:
    """Return the pkarr relays at which topics meet. A host that has narrowed its discovery must opt in."""
    is_on = config.rendezvous.pkarr
    if is_on is None:
        is_on = narrowing_field(config, has_listed_schemes=has_listed_schemes) is None
    return tuple(config.pkarr.relays) if is_on else ()


def narrowing_field(config: Config, *, has_listed_schemes: bool) -> str | None:
    """Return the first field by which the host has narrowed its discovery, if any."""
    nodes = config.dht.bootstrap_nodes
    has_own_dht = not (_uses_public_dht(config) and set(nodes) <= set(PUBLIC_BOOTSTRAP_NODES))
    narrows = {
        "enable_pkarr": not config.enable_pkarr,
        "relay.mode": config.relay.mode == "only",
        "enable_dht": not config.enable_dht,
        "rendezvous.schemes": has_listed_schemes,
        "publish.dht": config.publish.dht == "none",
        "publish.dns_pkarr": config.publish.dns_pkarr == "none",
        "dht.bootstrap_nodes": has_own_dht and _uses_public_pkarr(config),
    }
    return next((field for field, is_narrowed in narrows.items() if is_narrowed), None)


def check_test_guard(config: Config) -> None:
    """Keep tests off the internet: raise InvalidConfig if ``config`` uses a default public server.

    Does nothing unless the environment variable named by ``TEST_GUARD`` is set.
    """
    if not os.environ.get(TEST_GUARD):
        return
    for field, is_public, remedy in (
        ("relay.urls", _uses_public_relay(config), "[]"),
        ("dns.public_fallback", bool(fallback_resolvers(config)), "false"),
        ("dht.bootstrap_nodes", _uses_public_dht(config), "[]"),
        ("pkarr.relays", _uses_public_pkarr(config), "[]"),
        ("dns.origins", _uses_public_origin(config), "[]"),
    ):
        if is_public:
            message = f"{field}: {TEST_GUARD} forbids public servers; set the field to {remedy}"
            raise InvalidConfig(message, field=field, index=None)


def _uses_default_servers(config: Config) -> bool:
    kinds = _uses_public_relay, _uses_public_dht, _uses_public_pkarr, _uses_public_origin
    return any(uses(config) for uses in kinds)


def _uses_public_relay(config: Config) -> bool:
    return any(is_among(url, PUBLIC_RELAYS) for url in home_relays(config))


def _uses_public_dht(config: Config) -> bool:
    is_listed = any(node in PUBLIC_BOOTSTRAP_NODES for node in config.dht.bootstrap_nodes)
    # A DHT node that is bound to loopback ignores public bootstrap nodes.
    return is_listed and uses_dht(config) and not is_on_loopback(config)


def _uses_public_pkarr(config: Config) -> bool:
    is_on = config.enable_pkarr or config.rendezvous.pkarr is True
    return is_on and any(is_among(url, PkarrConfig().relays) for url in config.pkarr.relays)


def _uses_public_origin(config: Config) -> bool:
    is_listed = any(f"{origin.lower().rstrip('.')}." in DnsConfig().origins for origin in config.dns.origins)
    # With ``dns.servers`` set, we contact only the user's servers, even to look up a public domain.
    return is_listed and config.enable_dns and not config.dns.servers


def is_on_loopback(config: Config) -> bool:
    """Return whether every socket is bound to a loopback address."""
    binds = bind_address(config.net.bind_v4, "net.bind_v4"), bind_address(config.net.bind_v6, "net.bind_v6")
    return all(ip_address(address.host).is_loopback for address in binds if address)
