"""Removes copy-and-paste artefacts from the peers and addresses in the configuration."""

from __future__ import annotations

import re

from msgspec.structs import replace

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.wire.pasted import clean_address, clean_peer


def with_clean_addresses(config: Config) -> Config:
    """Return ``config`` with copy-and-paste artefacts removed from its peer and address fields."""
    net, dht, dns = config.net, config.dht, config.dns
    return replace(
        config,
        bootstrap_peers=list(map(clean_peer, config.bootstrap_peers)),
        keepers=list(map(clean_peer, config.keepers)),
        former_keepers=list(map(clean_peer, config.former_keepers)),
        net=replace(
            net,
            bind_v4=net.bind_v4 and clean_address(net.bind_v4),
            bind_v6=net.bind_v6 and clean_address(net.bind_v6),
            advertise=list(map(clean_address, net.advertise)),
        ),
        dht=replace(dht, bootstrap_nodes=list(map(clean_address, dht.bootstrap_nodes))),
        dns=replace(dns, servers=list(map(clean_address, dns.servers))),
        pkarr=replace(config.pkarr, relays=list(map(_without_login, config.pkarr.relays))),
        relay=replace(config.relay, urls=list(map(_without_login, config.relay.urls))),
    )


def _without_login(url: str) -> str:
    """We never send such a login to its server, but logs, findings and tickets would show it."""
    return re.sub(r"^(\w+://)[^/?#]*@", r"\1", url)
