"""Reads the system's DNS servers. They are not cached, because they change when a laptop changes networks.

We parse resolv.conf ourselves, because loading the resolver of dnspython costs 80 ms and 6.6 MiB.
"""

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
    if sys.platform == "win32":
        from kukuri_sidecar.net.ip_helper import dns_servers

        hosts = dns_servers()
        if not hosts:  # The adapter list can be unavailable, so try the servers in the registry.
            from dns.win32util import get_dns_info

            with suppress(OSError):
                hosts = get_dns_info().nameservers
    else:
        try:
            hosts = name_servers(RESOLV_CONF.read_text(errors="replace"))
        except OSError:
            hosts = []
    return tuple((host, DNS_PORT) for host in (hosts or ["127.0.0.1"])[:MAX_SERVERS])


def name_servers(resolv_conf: str) -> list[str]:
    """Return the addresses that a ``resolv.conf`` names; an IPv6 address may have a scope."""
    lines = (line.split() for line in resolv_conf.splitlines())
    return [words[1] for words in lines if len(words) > 1 and words[0] == "nameserver"]
