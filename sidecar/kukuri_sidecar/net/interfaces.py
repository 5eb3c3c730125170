"""The network interfaces of this machine and their IP addresses."""

from __future__ import annotations

import errno
import ipaddress
import re
import socket
import sys
from collections.abc import Container, Mapping, Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from kukuri_sidecar.net.address_states import State, states
from kukuri_sidecar.net.gateway import default_route

if TYPE_CHECKING:
    import ifaddr

Interface = ipaddress.IPv4Interface | ipaddress.IPv6Interface

# The names that Docker, Podman, Kubernetes, LXC, libvirt, VirtualBox, VMware, Parallels, WSL, Hyper-V and
# macOS give to networks that end inside this machine.
_BRIDGE = re.compile(
    r"docker|br-|veth|podman|cni|flannel|cali|lx[cd]br|incusbr|virbr|vboxnet|virtualbox|vmnet|vmware|vnic"
    r"|bridge1\d\d",
    re.IGNORECASE,
)
_VPN = re.compile(r"^(u?tun|tap|wg|ppp|ipsec|zt)|vpn|wireguard|tailscale|zerotier|nordlynx", re.IGNORECASE)


class Link(Struct, frozen=True):
    """A network interface with its unicast addresses and their subnets.

    ``name`` is the user-visible name, such as ``eth0`` or ``Wi-Fi``. ``deprecated`` holds those of the IPv6
    addresses that the system no longer chooses for new connections.
    """

    name: str
    index: int
    addresses: tuple[Interface, ...]
    deprecated: frozenset[str] = frozenset()

    def reaches(self, host: str) -> bool:
        """Return whether ``host`` is in a subnet of this interface. A suffix such as ``%eth0`` is ignored."""
        ip = ipaddress.ip_address(host.partition("%")[0])
        return any(ip in address.network for address in self.addresses)


def links() -> tuple[Link, ...]:
    """Return every interface that has an address, loopback included, sorted by interface index.

    Tentative and duplicate addresses are left out. Takes well under a millisecond (getifaddrs). The result is
    empty if the system call fails.
    """
    if sys.platform == "win32":
        from kukuri_sidecar.net import ip_helper

        found = ip_helper.links()
    else:
        found = _unix_links()
    links = (_link(*one) for one in found)
    return tuple(sorted((link for link in links if link.addresses), key=lambda link: link.index))


def _unix_links() -> list[tuple[str, int, dict[Interface, State]]]:
    import ifaddr  # imported late to keep start-up fast

    try:
        found = [(one.name, one.index or 0, list(map(_interface, one.ips))) for one in ifaddr.get_adapters()]
    except OSError:  # some sandboxes forbid listing interfaces
        return []
    v6 = [(name, one.ip) for name, _, own in found for one in own if isinstance(one, ipaddress.IPv6Interface)]
    known = {(name, str(ip)): state for (name, ip), state in states(v6).items()}
    return [
        (name, index, {one: known.get((name, str(one.ip)), State.CURRENT) for one in own})
        for name, index, own in found
    ]


def _link(name: str, index: int, own: Mapping[Interface, State]) -> Link:
    v6 = [one for one in own if one.version == 6]
    # We never name a link-local IPv6 address, so nothing would open its mDNS socket once it is ready.
    early = [one for one in v6 if one.is_link_local]
    kept = tuple(one for one in own if own[one] is not State.UNUSABLE or one in early)
    return Link(name, index, kept, frozenset(str(one.ip) for one in v6 if own[one] is State.DEPRECATED))


def is_listing_forbidden() -> bool:
    """Return whether ``links`` is empty because a sandbox forbids the netlink socket of getifaddrs."""
    if sys.platform != "linux":
        return False
    try:
        socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE).close()
    except OSError as exc:
        # Other errors, such as too many open files, pass by themselves.
        return exc.errno in (errno.EAFNOSUPPORT, errno.EPERM, errno.EACCES) and not links()
    return False


def ranked_links(chosen: Container[str] = ()) -> tuple[list[Link], list[Link]]:
    """Return the interfaces that lead out of this machine, and the bridges of containers and VMs.

    The first list begins with those named in ``chosen``, then has the one with the default route, and ends
    with VPNs, because members nearby cannot reach those.
    """
    found, (name, gateway) = links(), default_route()
    default = [one for one in found if (one.name == name if name else gateway and one.reaches(gateway))]
    bridges = [
        one for one in found if _BRIDGE.match(one.name) and one.name not in chosen and one not in default
    ]
    outer = [one for one in found if one not in bridges]
    outer.sort(key=lambda one: (one.name not in chosen, bool(_VPN.search(one.name)), one not in default))
    return outer, bridges


def usable_addresses(links: Sequence[Link]) -> tuple[str, ...]:
    """Return the local unicast addresses that peers can dial: IPv4 first, then in the order of ``links``.

    Loopback addresses are never returned. Like iroh, we return link-local IPv4 addresses only as a last
    resort, for example when a cable joins two machines directly.

    For privacy, we omit an IPv6 address that reveals our MAC address, unless we have no alternative in that
    /64. A deprecated address is no alternative to a current one.
    """
    order = dict.fromkeys(
        ip for link in links for ip in sorted((one.ip for one in link.addresses), key=lambda ip: ip.packed)
    )
    ips = {ip for ip in order if not (ip.is_loopback or ip.is_unspecified or ip.is_multicast)}
    usable = {ip for ip in ips if not ip.is_link_local} or {ip for ip in ips if ip.version == 4}
    old = {ipaddress.ip_address(host) for link in links for host in link.deprecated}
    private = [ip for ip in usable if ip.version == 6 and not _embeds_mac(ip.packed)]
    usable -= {
        ip
        for ip in usable
        if _embeds_mac(ip.packed)
        and any(one.packed[:8] == ip.packed[:8] and (ip in old or one not in old) for one in private)
    }
    return tuple(str(ip) for ip in sorted(order, key=lambda ip: ip.version) if ip in usable)


def superseded_addresses(links: Sequence[Link]) -> frozenset[str]:
    """Return the deprecated addresses, unless IPv6 has no other: then the system still sends from them."""
    deprecated = frozenset(host for link in links for host in link.deprecated)
    has_current = any(":" in host and host not in deprecated for host in usable_addresses(links))
    return deprecated if has_current else frozenset()


def _embeds_mac(ip: bytes) -> bool:
    """Return whether an IPv6 address embeds a MAC address (modified EUI-64, RFC 4291 appendix A)."""
    return ip[11:13] == b"\xff\xfe"


def local_addresses() -> tuple[str, ...]:
    """Return our usable addresses right now; empty when the machine is offline."""
    outer, bridges = ranked_links()
    return usable_addresses(outer + bridges)


def _interface(ip: ifaddr.IP) -> Interface:
    host = ip.ip if isinstance(ip.ip, str) else ip.ip[0]
    return ipaddress.ip_interface(f"{host.partition('%')[0]}/{ip.network_prefix}")
