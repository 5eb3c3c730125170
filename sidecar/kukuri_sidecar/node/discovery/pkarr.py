"""Looks up and publishes address records at pkarr relays over HTTP(S), which works where UDP is blocked.

Sources: iroh 1.4.1 src/address_lookup/pkarr.rs; the relay specification of the pkarr project.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, suppress
from functools import partial
from http import HTTPStatus
from math import inf

import anyio

from kukuri_sidecar.errors import DecodeError, RateLimited, Refused, RelayUnavailable, SidecarError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.net.http import HttpAnswer, HttpClient
from kukuri_sidecar.net.own_line import REQUEST_ROUND_TRIPS, own_line
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.discovery.parallel import as_answered
from kukuri_sidecar.node.discovery.pkarr_pace import pace_of
from kukuri_sidecar.node.discovery.provider import MAX_RELAYS, Disclosure, Discovered, worth_a_dial
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.endpoint_info import EndpointData, parse_packet, sign_endpoint_data
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import MAX_SEQ
from kukuri_sidecar.wire.pkarr import SignedPacket, decode_relay_payload

# A look-up that would wait longer for its turn fails at once. Ours: a search for a peer takes up to 15 s.
MAX_LOOK_UP_WAIT_S = 10.0
KEPT_S = 7 * 86_400.0  # We assume that a pkarr relay stores our record for a week, as iroh's server does.
# Pause this long after an HTTP 429 without a usable Retry-After. iroh's pkarr relay (iroh-dns-server) allows
# one write every 4 s.
PAUSE_S = 4.0
MAX_PAUSE_S = 3_600.0  # Upper limit on the Retry-After delay that we accept from a pkarr relay.
# A PUT is normally verified with a GET. After a successful verification, the GET is skipped for this long to
# save requests.
VERIFIED_S = 60.0


class PkarrRecords:
    """Looks up and publishes address records at all pkarr relays in parallel; one working relay is enough."""

    def __init__(
        self,
        urls: tuple[str, ...],
        proxy_urls: tuple[str | None, ...],
        identity: SecretKey,
        freshness: Freshness,
        own_addresses: Callable[[], tuple[SocketAddr, ...]],
        tally: Tally,
        *,
        timeout_s: float,
        ttl_s: int,
        wall_ms: WallMs,
    ) -> None:
        self._urls = urls
        tally.forget()
        self._relays = [RelayClient(*pair, timeout_s, tally) for pair in zip(urls, proxy_urls, strict=True)]
        self._identity = identity
        self._freshness = freshness
        self._own_addresses = own_addresses
        self._ttl_s = ttl_s
        self._wall_ms = wall_ms
        self._said = EndpointData()

    @property
    def name(self) -> str:
        """The name of this discovery source in events and results."""
        return "pkarr"

    def disclosure(self) -> Disclosure:
        """Describe for the privacy report what pkarr relays reveal.

        A relay serves our record to anyone, and some relays copy it to the DHT and DNS.
        """
        relays = ", ".join(self._urls)
        return Disclosure(
            observable=f"{relays}: sees our IP address and the endpoint ids that we look up",
            visible_to="anyone who knows the endpoint id, and the pkarr relays",
            kept_s=KEPT_S,
            servers=self._urls,
            failed=tuple(
                url for url, one in zip(self._urls, self._relays, strict=True) if not one.has_record
            ),
        )

    async def run(self) -> None:
        """Wait until cancelled, then close the HTTP connections."""
        try:
            await anyio.sleep_forever()
        finally:
            with anyio.CancelScope(shield=True):
                for relay in self._relays:
                    await relay.close()

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        """Query all relays. Yield the first record received, then each newer record.

        Raises an error only if every relay fails.
        """
        requests = [partial(relay.look_up, endpoint_id) for relay in self._relays]
        failures: list[SidecarError] = []
        newest_us = -1
        async with aclosing(as_answered(requests)) as answers:
            async for answer in answers:
                if isinstance(answer, SidecarError):
                    failures.append(answer)
                elif answer and answer.timestamp_us > newest_us and (found := self._read(answer)):
                    if not self._freshness.is_future(answer.timestamp_us):
                        newest_us = answer.timestamp_us
                    yield found
        if failures and len(failures) == len(requests):
            raise failures[0]

    async def publish(self, data: EndpointData) -> int:
        """Sign our record and send it to every relay. Return how many relays stored it.

        Relays delete old packets, so even unchanged data is signed with a new timestamp. Raises an error if
        no relay stored the record.
        """
        # Changed addresses may mean a new network, in which the old HTTP connections are dead.
        if data != self._said:
            self._said = data
            for relay in self._relays:
                await relay.close()
        now_us = self._wall_ms() * 1000
        writes = [partial(self._store, relay, data, now_us) for relay in self._relays]
        async with aclosing(as_answered(writes)) as answers:
            failures = [answer async for answer in answers if answer]
        if failures and len(failures) == len(self._relays):
            raise failures[0]
        return len(self._relays) - len(failures)

    async def _store(self, relay: RelayClient, data: EndpointData, now_us: int) -> None:
        """Store our address record at one pkarr relay. Raises Refused if the relay does not store it.

        The relay may already hold a record with a later timestamp, signed while our clock was ahead. In that
        case we retry once with an even later timestamp.
        """
        relay.has_record = False
        for _ in range(2):
            relay.newest_us = min(max(now_us, relay.newest_us + 1), MAX_SEQ)
            if await relay.put(sign_endpoint_data(self._identity, data, relay.newest_us, ttl_s=self._ttl_s)):
                relay.has_record = True
                return
        raise Refused(
            "a pkarr relay keeps a record of our id with a later date: check the clock, and whether another "
            "machine uses this identity",
            reason="not stored",
        )

    def _read(self, packet: SignedPacket) -> Discovered | None:
        """Decode a packet; return None if it is not an endpoint record or is a replayed old record."""
        try:
            data = parse_packet(packet)
        except DecodeError:
            return None
        if not self._freshness.admit(packet.public_key, packet.timestamp_us, self.name):
            return None
        return Discovered(
            endpoint_id=packet.public_key,
            addresses=worth_a_dial(data.addresses, self._own_addresses()),
            relay_urls=data.relay_urls[:MAX_RELAYS],
            provenance=self.name,
            updated_at_us=packet.timestamp_us,
        )


class RelayClient:
    """HTTP client for one pkarr relay; obeys both our own rate limit and the relay's Retry-After."""

    def __init__(self, url: str, proxy_url: str | None, timeout_s: float, tally: Tally) -> None:
        self._url = url
        self._tally = tally
        self._client = HttpClient(url, proxy_url)
        self._timeout_s = timeout_s
        # Retry-After is tracked per HTTP method, because iroh's public relay rate-limits only PUT.
        self._paused_until = dict.fromkeys(("GET", "PUT"), 0.0)
        # Highest timestamp of our own record that we have sent to this relay or read from it.
        self.newest_us = 0
        self.has_record = False  # True if it has stored the latest version of our record.
        self._verified_until = -inf

    async def close(self) -> None:
        """Close the idle connections."""
        await self._client.close()

    async def look_up(self, endpoint_id: EndpointId) -> SignedPacket | None:
        """Like ``get``, but repeated after a refusal. Raises RateLimited if its turn would come too late."""
        deadline = anyio.current_time() + MAX_LOOK_UP_WAIT_S
        while True:
            now = anyio.current_time()
            paused_s = max(0.0, self._paused_until["GET"] - now)
            if now + (wait_s := max(paused_s, pace_of(self._url).wait_s(now))) > deadline:
                raise self._limited(wait_s)
            if paused_s:
                await anyio.sleep(paused_s)
                continue
            with suppress(RateLimited):
                return await self.get(endpoint_id)

    async def get(self, endpoint_id: EndpointId) -> SignedPacket | None:
        """Fetch the endpoint's record, or None on a 404. Raises RelayUnavailable for an invalid response."""
        answer = await self._request("GET", endpoint_id)
        if answer.status == HTTPStatus.NOT_FOUND:
            return None
        if answer.status != HTTPStatus.OK:
            raise self._unavailable(f"status {answer.status}")
        try:
            return decode_relay_payload(endpoint_id, answer.body)
        except DecodeError as exc:
            raise self._unavailable(exc.reason) from None

    async def send(self, packet: SignedPacket) -> bool:
        """Upload ``packet`` without reading it back. Return False if the relay reports a conflict."""
        answer = await self._request("PUT", packet.public_key, packet.to_relay_payload())
        is_accepted = HTTPStatus.OK <= answer.status < HTTPStatus.MULTIPLE_CHOICES
        if not is_accepted and answer.status != HTTPStatus.CONFLICT:
            raise self._unavailable(f"status {answer.status}")
        return is_accepted

    async def put(self, packet: SignedPacket) -> bool:
        """Upload ``packet``. Return False if the relay already has a newer packet.

        Some relays report success but drop an outdated packet, so we read the record back. Raises
        RelayUnavailable if the relay rejects the request.
        """
        is_accepted = await self.send(packet)
        if is_accepted and anyio.current_time() < self._verified_until:
            return True
        try:
            served = await self.get(packet.public_key)
        except SidecarError:
            return is_accepted
        if served and served.is_newer_than(packet):
            self.newest_us = served.timestamp_us
            return False
        if served == packet:
            self._verified_until = anyio.current_time() + VERIFIED_S
        return is_accepted

    def _check_pause(self, method: str) -> None:
        if (wait_s := self._paused_until[method] - anyio.current_time()) > 0:
            raise self._limited(wait_s)

    async def _request(self, method: str, key: EndpointId, body: bytes = b"") -> HttpAnswer:
        self._check_pause(method)
        if wait_s := pace_of(self._url).charge(anyio.current_time()):
            await anyio.sleep(wait_s)
            self._check_pause(method)
        self._tally.asked()
        try:
            answer = await self._exchange(method, key, body)
        except SidecarError as exc:
            self._tally.missed(self._url, exc.kind, str(exc.details.get("reason", "")))
            raise
        self._tally.answered(self._url, anyio.current_time())
        return answer

    async def _exchange(self, method: str, key: EndpointId, body: bytes) -> HttpAnswer:
        """Send one request. Raises RateLimited on status 429, RelayUnavailable on 5xx or no response."""
        try:
            with own_line().fail_after(self._timeout_s, REQUEST_ROUND_TRIPS):
                answer = await self._client.request(method, encode_zbase32(key), body)
        except TimeoutError:
            raise self._unavailable("timeout") from None
        if answer.status == HTTPStatus.TOO_MANY_REQUESTS:
            pause_s = _seconds(answer.headers.get("retry-after", ""))
            self._paused_until[method] = anyio.current_time() + pause_s
            if method == "GET":
                pace_of(self._url).refused(anyio.current_time())
            raise self._limited(pause_s)
        if answer.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise self._unavailable(f"status {answer.status}")
        return answer

    def _limited(self, wait_s: float) -> RateLimited:
        return RateLimited(
            f"{self._url} has asked us to wait before the next request", retry_after_ms=round(1000 * wait_s)
        )

    def _unavailable(self, reason: str) -> RelayUnavailable:
        return RelayUnavailable(f"{self._url}: {reason}", url=self._url, reason=reason)


def _seconds(retry_after: str) -> float:
    """Return the seconds to pause for a Retry-After header, or ``PAUSE_S`` if it is not a number."""
    if retry_after.isascii() and retry_after.isdigit() and len(retry_after) < 10:
        return min(max(float(retry_after), 1.0), MAX_PAUSE_S)
    return PAUSE_S
