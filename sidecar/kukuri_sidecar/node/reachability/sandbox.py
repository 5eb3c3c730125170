"""Warns when a sandbox hides this machine's addresses from the node."""

from __future__ import annotations

from kukuri_sidecar.net.interfaces import is_listing_forbidden
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.public_servers import is_on_loopback

NO_NETLINK = (
    "the system forbids AF_NETLINK sockets, so this machine's addresses are unknown: tickets may lack them, "
    "and the local network is not searched. Allow AF_NETLINK, under systemd in `RestrictAddressFamilies`"
)


def interface_warnings(config: Config) -> list[str]:
    """Return the warning, unless the node stays on loopback and so needs no other address."""
    return [NO_NETLINK] if is_listing_forbidden() and not is_on_loopback(config) else []
