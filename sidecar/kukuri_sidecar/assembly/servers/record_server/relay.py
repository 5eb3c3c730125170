"""HTTP interface of the pkarr relay: ``PUT`` and ``GET /<z-base-32 key>``; iroh adds the prefix ``/pkarr``.

Sources: the relay specification of the pkarr project; iroh-dns-server 1.4.1 src/http/pkarr.rs. Like
iroh-dns-server, we answer the PUT of an outdated packet with 204 and keep the newer stored packet.
"""

from __future__ import annotations

from http import HTTPStatus

import anyio
from anyio import to_thread

from kukuri_sidecar.assembly.servers.record_server.store import PacketStore
from kukuri_sidecar.assembly.servers.refusals import Figures, Refusals
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.http_server import HttpReply, HttpRequest
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.wire.dns_message import decode_message
from kukuri_sidecar.wire.http_date import decode_http_date, encode_http_date
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.pkarr import SignedPacket, decode_relay_payload, parse_key

MAX_HOSTS = 16_384  # The PUT rate limiter tracks at most this many client IP addresses.
# A packet without DNS records gets this Cache-Control max-age (pkarr's DEFAULT_MINIMUM_TTL).
DEFAULT_MAX_AGE_S = 300
MOST_MAX_AGE_S = 86_400  # The Cache-Control max-age never exceeds this (pkarr's DEFAULT_MAXIMUM_TTL).
# Maximum length of an If-Match timestamp. A 64-bit value has at most 20 digits, and int() would raise on very
# long input.
MAX_DIGITS = 20
CORS = {"access-control-allow-origin": "*"}
PREFLIGHT = {
    **CORS,
    "access-control-allow-methods": "GET, PUT, OPTIONS",
    "access-control-allow-headers": "*",
    "access-control-max-age": "86400",
}


class PkarrRelay:
    """Serves pkarr GET and PUT requests. ``puts_per_s`` limits PUTs per client IP; 0 means no limit."""

    def __init__(self, store: PacketStore, puts_per_s: float) -> None:
        self._store = store
        self._refusals = Refusals({"puts-per-s": "one IP address writes too often; raise --puts-per-s"})
        self._puts = BucketPerKey(puts_per_s, 2 * puts_per_s, MAX_HOSTS) if puts_per_s else None

    def figures(self) -> Figures:
        """Return the metrics for ``--status``."""
        store, refused = self._store, self._refusals.counts
        return {"records": len(store), "records_limit": store.max_packets, "refusals_total": refused}

    def problems(self) -> dict[str, str]:
        """Return what the operator must mend. A full store is no problem, as the oldest records make way."""
        if self._store.is_failing:
            return {"storage": "the last record could not be saved; check the disk and the file of --store"}
        return {}

    async def answer(self, request: HttpRequest) -> HttpReply:
        """Handle one HTTP request to fetch or store a signed packet."""
        path = request.target.partition("?")[0].removeprefix("/pkarr").removeprefix("/")
        if request.method == "OPTIONS":
            return HttpReply(HTTPStatus.NO_CONTENT, headers=PREFLIGHT)
        if request.method not in ("GET", "PUT"):
            return _refuse(HTTPStatus.METHOD_NOT_ALLOWED, "GET and PUT only", {"allow": "GET, PUT, OPTIONS"})
        if request.method == "GET" and path in ("", "healthz"):
            return HttpReply(HTTPStatus.OK, b"a pkarr relay: GET or PUT /<z-base-32 key>\n", CORS)
        try:
            key = parse_key(path)
        except DecodeError as exc:
            return _refuse(HTTPStatus.BAD_REQUEST, f"no key: {exc.reason}")
        return await (self._put if request.method == "PUT" else self._get)(key, request)

    async def _get(self, key: EndpointId, request: HttpRequest) -> HttpReply:
        packet = await to_thread.run_sync(self._store.get, key)
        if packet is None:
            return HttpReply(HTTPStatus.NOT_FOUND, headers=CORS)
        headers = {
            **CORS,
            "content-type": "application/x-pkarr-signed-packet",
            "cache-control": f"public, max-age={_max_age_s(packet)}",
            "last-modified": encode_http_date(packet.timestamp_us // 1_000_000),
        }
        if _is_unmodified(packet, request.headers.get("if-modified-since")):
            return HttpReply(HTTPStatus.NOT_MODIFIED, headers=headers)
        return HttpReply(HTTPStatus.OK, packet.to_relay_payload(), headers)

    async def _put(self, key: EndpointId, request: HttpRequest) -> HttpReply:
        now = anyio.current_time()
        if self._puts is not None and not (bucket := self._puts.of(request.host)).take(now):
            self._refusals.add("puts-per-s")
            retry_after = {"retry-after": str(int(bucket.wait_s(now)) + 1)}
            return _refuse(HTTPStatus.TOO_MANY_REQUESTS, "too many writes", retry_after)
        if_match = request.headers.get("if-match", "").strip('"')
        if if_match and not (if_match.isascii() and if_match.isdigit() and len(if_match) <= MAX_DIGITS):
            return _refuse(HTTPStatus.BAD_REQUEST, "If-Match: a timestamp in microseconds expected")
        try:
            packet = decode_relay_payload(key, request.body)
            decode_message(packet.dns)
        except DecodeError as exc:
            return _refuse(HTTPStatus.BAD_REQUEST, str(exc))
        expected_us = int(if_match) if if_match else None
        if not await to_thread.run_sync(self._store.put, packet, expected_us):
            return _refuse(HTTPStatus.PRECONDITION_FAILED, "another packet is there")
        return HttpReply(HTTPStatus.NO_CONTENT, headers=CORS)


def _refuse(status: int, why: str, more: dict[str, str] | None = None) -> HttpReply:
    return HttpReply(status, f"{why}\n".encode(), CORS | (more or {}))


def _max_age_s(packet: SignedPacket) -> int:
    ttls = [record.ttl_s for record in decode_message(packet.dns).records]
    return min([*ttls, MOST_MAX_AGE_S]) if ttls else DEFAULT_MAX_AGE_S


def _is_unmodified(packet: SignedPacket, since: str | None) -> bool:
    """Return whether ``packet`` is no newer than ``since``, the client's If-Modified-Since date.

    HTTP dates have one-second resolution. A packet signed a fraction of a second after ``since`` counts as
    newer.
    """
    try:
        return since is not None and packet.timestamp_us <= decode_http_date(since) * 1_000_000
    except DecodeError:
        return False
