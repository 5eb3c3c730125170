"""The IPv4 default gateway of this machine."""

from __future__ import annotations

import ipaddress
import socket
import sys
from pathlib import Path

ROUTES = Path("/proc/net/route")
ANY_PORT = 9  # the port is arbitrary, because connecting a UDP socket sends no packet


def find_gateway() -> tuple[str, str] | None:
    """Return the gateway's IP address and the local IP address that reaches it; None without a gateway.

    Takes well under a millisecond.
    """
    gateway = _default_gateway()
    if gateway is None:
        return None
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            udp.connect((gateway, ANY_PORT))
            own = str(udp.getsockname()[0])
    except OSError:
        return None
    return None if gateway == own else (gateway, own)


def default_route() -> tuple[str | None, str | None]:
    """Return the interface of the default route (Linux) or its gateway (other systems), where known."""
    if sys.platform in ("win32", "darwin"):
        return None, _default_gateway()
    try:
        routes = _default_routes(ROUTES.read_text())
    except OSError:
        return None, None
    return routes[0][2] if routes else None, None


def _default_gateway() -> str | None:
    if sys.platform == "win32":
        from kukuri_sidecar.net.ip_helper import default_gateway

        return default_gateway()
    if sys.platform == "darwin":
        from kukuri_sidecar.net.route_socket import default_gateway

        return default_gateway()
    try:
        return parse_routes(ROUTES.read_text())
    except OSError:  # some sandboxes forbid reading /proc
        return None


def parse_routes(table: str) -> str | None:
    """Return the gateway of the default route with the lowest metric in ``/proc/net/route``."""
    return next((gateway for _, gateway, _ in _default_routes(table) if gateway != "0.0.0.0"), None)  # noqa: S104 - not a bind


def _default_routes(table: str) -> list[tuple[int, str, str]]:
    """Return (metric, gateway, interface) of each default route, the lowest metric first."""
    routes = []
    for line in table.splitlines()[1:]:
        name, destination, gateway, _, _, _, metric, mask, *_ = line.split()
        if int(destination, 16) == int(mask, 16) == 0:
            packed = int(gateway, 16).to_bytes(4, sys.byteorder)
            routes.append((int(metric), str(ipaddress.IPv4Address(packed)), name))
    return sorted(routes)
