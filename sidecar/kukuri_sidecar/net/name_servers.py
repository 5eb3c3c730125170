"""Reads the system's DNS servers. They are not cached, because they change when a laptop changes networks."""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

from kukuri_sidecar.net.udp import Address

DNS_PORT = 53
MAX_SERVERS = 3  # the system resolver has the same limit (MAXNS in resolv.conf(5))
RESOLV_CONF = Path("/etc/resolv.conf")


def system_servers() -> tuple[Address, ...]:
    """Return the system's first three DNS servers. This may block, because it reads a file."""
    from kukuri_sidecar.net.dns_library import dns, parse_resolv_conf

    if sys.platform == "win32":
        from kukuri_sidecar.net.ip_helper import dns_servers

        hosts = dns_servers()  # dnspython does not order the adapters by their metric
        if not hosts:  # The adapter list can be unavailable, so try the servers in the registry.
            with suppress(OSError):
                hosts = dns.win32util.get_dns_info().nameservers
    else:
        try:
            hosts = parse_resolv_conf(RESOLV_CONF.read_text(errors="replace"))
        except OSError:
            hosts = []
    hosts = list(filter(dns.inet.is_address, hosts))
    return tuple((host, DNS_PORT) for host in (hosts or ["127.0.0.1"])[:MAX_SERVERS])
