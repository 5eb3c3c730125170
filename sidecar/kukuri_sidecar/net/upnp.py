"""UPnP port forwarding: discovers the router with SSDP, then requests port mappings with SOAP."""

from __future__ import annotations

import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from urllib.parse import urlsplit

import anyio

from kukuri_sidecar.errors import DecodeError, RelayUnavailable
from kukuri_sidecar.net.http import HttpClient
from kukuri_sidecar.wire import upnp
from kukuri_sidecar.wire.addr import SocketAddr, is_public

# Timeout of the SSDP search, which asks devices to answer within 1 s.
SEARCH_S = 1.5
# Timeout of one HTTP request, long enough for a slow router.
HTTP_S = 3.0
# Number of consecutive external ports to try when the router reports a port conflict.
MAX_PORTS = 3
# Our limit on the devices that one gateway may announce; real ones have one or two.
MAX_DEVICES = 4
# Label of our mapping in the router's list of forwarded ports.
DESCRIPTION = "kukuri-sidecar"

# These UPnP error codes mean that the port is taken. 718 is a conflict with another UPnP mapping, and 729
# (WANIPConnection:2) is a conflict with a non-UPnP mapping.
_CONFLICTS = ("718", "729")


class RouterRefuses(Exception):
    """The router refused a request, sent an invalid answer or did not answer.

    ``code`` is the router's error code or a short reason.
    """

    def __init__(self, code: str) -> None:
        super().__init__(code)
        self.code = code


class UpnpRouter:
    """A UPnP router that can map ports. Use ``find`` to get an instance."""

    def __init__(self, services: Sequence[upnp.UpnpService], own_host: str) -> None:
        self._services = services
        self._own_host = own_host

    @classmethod
    async def find(cls, own_host: str, gateway: str) -> UpnpRouter:
        """Discover the UPnP router at the IP address ``gateway``, sending the search from ``own_host``.

        Answers from other hosts are ignored. Raises RouterRefuses if no router is found.
        """
        services: list[upnp.UpnpService] = []
        locations = await _search(own_host, gateway)
        refusal = RouterRefuses("it maps no ports" if locations else "none is here")
        for location in locations:
            try:
                services += upnp.decode_description(await _ask("GET", location), location)
            except DecodeError as exc:
                refusal = RouterRefuses(exc.reason)
            except RouterRefuses as exc:
                refusal = exc
        if not services:
            raise refusal
        return cls(list(dict.fromkeys(services)), own_host)

    async def open(self, port: int, lease_s: int, wanted_port: int) -> SocketAddr:
        """Create or renew a UDP port mapping to our ``port``; return the external address.

        The first service that maps it serves all later calls. Raises RouterRefuses.
        """
        refusal = RouterRefuses("it has no address")
        hosts: dict[upnp.UpnpService, str] = {}
        for service in self._services:
            try:
                if host := upnp.decode_host(await _call(service, "GetExternalIPAddress", {})):
                    hosts[service] = host
            except RouterRefuses as exc:
                refusal = exc
        # A line that is down may keep its last address, and one for television has a private address.
        doubts = {
            service: (len(hosts) > 1 and await _is_down(service), not is_public(host))
            for service, host in hosts.items()
        }
        for service in sorted(hosts, key=doubts.__getitem__):
            for outer in range(wanted_port, min(wanted_port + MAX_PORTS, 65_536)):
                try:
                    await _call(service, "AddPortMapping", self._mapping(port, outer, lease_s))
                except RouterRefuses as exc:
                    refusal = exc
                    if exc.code not in _CONFLICTS:
                        break
                else:
                    self._services = (service,)
                    return SocketAddr(hosts[service], outer)
        raise refusal

    async def close(self, outer_port: int) -> None:
        """Remove the port mapping. Raises RouterRefuses."""
        await _call(self._services[0], "DeletePortMapping", _port(outer_port))

    def _mapping(self, port: int, outer_port: int, lease_s: int) -> dict[str, str]:
        return {
            **_port(outer_port),
            "NewInternalPort": str(port),
            "NewInternalClient": self._own_host,
            "NewEnabled": "1",
            "NewPortMappingDescription": DESCRIPTION,
            "NewLeaseDuration": str(lease_s),
        }


def _port(outer_port: int) -> dict[str, str]:
    return {"NewRemoteHost": "", "NewExternalPort": str(outer_port), "NewProtocol": "UDP"}


async def _is_down(service: upnp.UpnpService) -> bool:
    with suppress(RouterRefuses):
        return upnp.decode_status(await _call(service, "GetStatusInfo", {})) not in ("Connected", "Up", "")
    return False


async def _search(own_host: str, gateway: str) -> list[str]:
    """Send an SSDP search and return the URLs of the gateway's device descriptions."""
    locations: dict[str, None] = {}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp, anyio.move_on_after(SEARCH_S):
        udp.setblocking(False)
        try:
            udp.bind((own_host, 0))
            udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(own_host))
            for target in upnp.GATEWAYS:
                udp.sendto(upnp.encode_search(target), upnp.GROUP)
        except OSError as exc:
            raise RouterRefuses(str(exc)) from exc
        while len(locations) < MAX_DEVICES:
            await anyio.wait_readable(udp)
            try:
                data, sender = udp.recvfrom(upnp.MAX_ANSWER_BYTES + 1)
                if sender[0] == gateway:
                    locations[upnp.decode_search_answer(data, gateway)] = None
            except (OSError, DecodeError):
                continue
    return list(locations)


async def _call(service: upnp.UpnpService, action: str, arguments: Mapping[str, str]) -> bytes:
    """Call a SOAP action and return the response. Raises RouterRefuses."""
    headers = [
        ("Content-Type", 'text/xml; charset="utf-8"'),
        ("SOAPAction", f'"{service.type}#{action}"'),
    ]
    return await _ask("POST", service.url, upnp.encode_call(service.type, action, arguments), headers)


async def _ask(method: str, url: str, body: bytes = b"", headers: Sequence[tuple[str, str]] = ()) -> bytes:
    """Send an HTTP request to the router and return the response body. Raises RouterRefuses on failure."""
    parts = urlsplit(url)
    path = parts.path.lstrip("/") + (f"?{parts.query}" if parts.query else "")
    client = HttpClient(f"http://{parts.netloc}", None, upnp.MAX_DOCUMENT_BYTES)
    try:
        with anyio.fail_after(HTTP_S):
            answer = await client.request(method, path, body, headers)
        if answer.status != HTTPStatus.OK:
            raise RouterRefuses(upnp.decode_fault(answer.body) or str(answer.status))
        return answer.body
    except (RelayUnavailable, DecodeError, TimeoutError) as exc:
        raise RouterRefuses(str(exc) or "silent") from exc
    finally:
        with anyio.CancelScope(shield=True):
            await client.close()
