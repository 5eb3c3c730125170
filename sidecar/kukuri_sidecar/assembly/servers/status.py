"""Answers a monitor's requests for ``/health`` and ``/metrics``. Neither names a group or a peer."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from http import HTTPStatus
from typing import Protocol

from kukuri_sidecar.assembly.servers.refusals import Figures
from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.net.http_server import HttpReply, HttpRequest, HttpServer
from kukuri_sidecar.net.process import cpu_ms, rss_bytes
from kukuri_sidecar.node.config.meaning import parse_bind
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.pasted import clean_address

MONITORS = 32  # Connections at once. The sockets are shared with the server's own clients.
TEXT_FORMAT = "text/plain; version=0.0.4; charset=utf-8"
# A name that ends in `_total` is a counter, and any other a gauge.
HELP = {
    "healthy": "1 while /health answers 200, and otherwise 0.",
    "refusals_total": "Refused requests and connections, by reason.",
    "topics": "Open topics of all kinds, which count towards --max-topics.",
    "topics_limit": "The value of --max-topics.",
    "groups": "Enrolled groups and accounts.",
    "groups_waiting": "Offered groups that have not admitted the keeper yet.",
    "groups_unclaimed": "Groups that enrolled.sqlite has lost, and that no member has asked for since.",
    "groups_full": "Enrolled groups whose messages or state have filled their part of the quota.",
    "groups_outdated": "Enrolled groups with a change that only a later version reads.",
    "devices": "Connected devices.",
    "devices_limit": "The most devices that can be connected.",
    "files_wanted": "Files that members have named, and that the keeper has yet to fetch.",
    "used_bytes": "The space that the enrolled groups take.",
    "limit_bytes": "The used space from which no new groups are taken.",
    "forwarded_total": "Messages that the relay has forwarded.",
    "records": "Stored records.",
    "records_limit": "The value of --max-records.",
    "good_nodes": "Nodes in the routing tables that answer.",
    "requests_total": "Requests that the DHT nodes have served.",
}


class Watched(Protocol):
    """A server. A monitor calls often, so neither method may read the disk."""

    def figures(self) -> Figures:
        """Return its metrics."""

    def problems(self) -> Mapping[str, str]:
        """Return what the operator must mend, by reason."""


def parse_address(text: str) -> SocketAddr:
    """Read the value of ``--status``, in which no host means loopback. Raises InvalidConfig."""
    bare = re.sub("^http://([^/?]*).*", r"\1", clean_address(text).lower())
    if port := re.fullmatch("(?:(?:localhost)?:)?([0-9]+)", bare):
        bare = f"127.0.0.1:{port[1]}"
    try:
        return parse_bind(bare, "status")
    except InvalidConfig:
        raise InvalidConfig(
            "--status: give a port, or an IP address and a port, such as 9100 or 10.0.0.5:9100"
        ) from None


class Status:
    """Call ``bind`` and ``run`` before the server starts, and ``watch`` once it has."""

    def __init__(self, mode: str, address: str) -> None:
        """Raises InvalidConfig."""
        self.address = parse_address(address)
        self._prefix = f"kukuri_{mode.replace('-', '_')}_"
        self._http = HttpServer(self.address, self.answer, max_body_bytes=0, max_connections=MONITORS)
        self._servers: Sequence[Watched] = ()
        self._phase = {"starting": "the server is starting"}

    async def bind(self) -> None:
        """Raises OSError with a message for the operator."""
        try:
            self.address = await self._http.bind()
        except OSError as exc:
            why = os.strerror(exc.errno) if exc.errno else exc
            raise OSError(f"--status: cannot listen on {self.address}: {why}") from exc

    async def run(self) -> None:
        """Serve until cancelled."""
        await self._http.run()

    def watch(self, servers: Sequence[Watched]) -> None:
        """Report these from now on; the figures of several are added up."""
        self._servers, self._phase = servers, {}

    def stopping(self) -> None:
        """Stop looking at the servers, whose parts are about to close."""
        self._servers, self._phase = (), {"stopping": "the server is stopping"}

    async def answer(self, request: HttpRequest) -> HttpReply:
        """Handle one request."""
        path = request.target.partition("?")[0].rstrip("/")
        if path not in ("/health", "/metrics"):
            return HttpReply(HTTPStatus.NOT_FOUND, b"try /health or /metrics\n")
        if request.method not in ("GET", "HEAD"):
            return HttpReply(HTTPStatus.METHOD_NOT_ALLOWED, headers={"allow": "GET, HEAD"})
        problems = self._phase | {why: text for one in self._servers for why, text in one.problems().items()}
        if path == "/metrics":
            body = "".join(self._metrics(is_healthy=not problems))
            return HttpReply(HTTPStatus.OK, body.encode(), {"content-type": TEXT_FORMAT})
        code = HTTPStatus.SERVICE_UNAVAILABLE if problems else HTTPStatus.OK
        body = json.dumps({"problems": problems}) + "\n"
        return HttpReply(code, body.encode(), {"content-type": "application/json"})

    def _metrics(self, *, is_healthy: bool) -> Iterator[str]:
        families: dict[str, dict[str, float]] = {"healthy": {"": int(is_healthy)}}
        for server in self._servers:
            for name, value in server.figures().items():
                samples = families.setdefault(name, {})
                for reason, count in value.items() if isinstance(value, Mapping) else [("", value)]:
                    samples[reason] = samples.get(reason, 0) + count
        for name, samples in families.items():
            yield from _family(self._prefix + name, HELP[name], samples)
        yield from _family("process_cpu_seconds_total", "CPU time used.", {"": cpu_ms() / 1000})
        if rss := rss_bytes():
            yield from _family("process_resident_memory_bytes", "Resident memory.", {"": rss})


def _family(name: str, text: str, samples: Mapping[str, float]) -> Iterator[str]:
    yield f"# HELP {name} {text}\n# TYPE {name} {'counter' if name.endswith('_total') else 'gauge'}\n"
    for reason, value in samples.items():
        yield f'{name}{{reason="{reason}"}} {value}\n' if reason else f"{name} {value}\n"
