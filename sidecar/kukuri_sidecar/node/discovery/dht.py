"""Stores and looks up endpoint address records on the Mainline DHT, in iroh's format.

Each record is a pkarr packet, stored as a BEP 44 mutable item without a salt. Source:
iroh-mainline-address-lookup 0.6.1 src/lib.rs.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from functools import partial

import anyio

from kukuri_sidecar.errors import DecodeError, LimitReached, Offline, Refused
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.net.own_line import own_line
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.discovery.provider import MAX_RELAYS, Disclosure, Discovered, worth_a_dial
from kukuri_sidecar.proto.dht.client import MAX_LOOKUPS
from kukuri_sidecar.proto.dht.events import (
    Ending,
    GetMutable,
    ItemFound,
    LookupFinished,
    LookupId,
    LookupReport,
    PutMutable,
    WriteOutcome,
)
from kukuri_sidecar.proto.dht.storage import ITEM_S
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData, parse_packet, sign_endpoint_data
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import MAX_SEQ, MutableItem
from kukuri_sidecar.wire.pkarr import SignedPacket, packet_from_item

# If no DHT node responds, we retry the lookup for this long. The routing table is still empty right after
# start-up.
BOOTSTRAP_PATIENCE_S = 3.0
BOOTSTRAP_PAUSE_S = 0.25
# An unchanged record is signed anew at this age. Readers take it for a replay once it lags two hours behind
# our record at a pkarr relay (see ``freshness``).
SIGN_ANEW_US = 1_800_000_000


class DhtRecords:
    """Looks up and publishes address records on the DHT.

    While our addresses stay the same, we republish the same signed packet.
    """

    def __init__(
        self,
        dht: Dht,
        secret: SecretKey,
        freshness: Freshness,
        own_addresses: Callable[[], tuple[SocketAddr, ...]],
        *,
        ttl_s: int,
        wall_ms: WallMs,
    ) -> None:
        self._dht = dht
        self._secret = secret
        self._freshness = freshness
        self._own_addresses = own_addresses
        self._ttl_s = ttl_s
        self._wall_ms = wall_ms
        self._record: tuple[EndpointData, SignedPacket] | None = None
        self._last_us = 0

    @property
    def name(self) -> str:
        """Name of this discovery provider in the API."""
        return "dht"

    def disclosure(self) -> Disclosure:
        """Describe who can read our DHT record, for the privacy report.

        The DHT service reports separately what our DHT queries reveal.
        """
        return Disclosure(
            observable=None,
            visible_to="anyone who knows the endpoint id, and the storing DHT nodes",
            kept_s=ITEM_S,
            said=parse_packet(self._record[1]) if self._record else None,
        )

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        """Look up the endpoint's record on the DHT, and yield each newer version as it arrives.

        The lookup ends when the closest nodes have responded. Raises Offline if no node responds, and
        LimitReached if too many lookups are running.
        """
        patient_until = anyio.current_time() + own_line().patience_s(BOOTSTRAP_PATIENCE_S)
        while True:
            reports: list[LookupReport] = []
            async with self._dht.lookup(partial(_get, endpoint_id)) as findings:
                async for finding in findings:
                    if isinstance(finding, LookupFinished):
                        reports.append(finding.report)
                    elif isinstance(finding, ItemFound) and (found := self._read(finding.item)):
                        yield found
            if _nobody_answered(reports) and anyio.current_time() < patient_until:
                await anyio.sleep(BOOTSTRAP_PAUSE_S)
                continue
            _check(reports)
            return

    async def publish(self, data: EndpointData) -> int:
        """Store our record on the closest DHT nodes and return how many stored it.

        The nodes may hold a newer record under our key, from another machine or from before a clock change.
        In that case we retry once with a higher sequence number.

        Raises Refused if too few nodes stored the record. May also raise Offline or LimitReached.
        """
        stored, is_stored = await self._put(data)
        if not is_stored and self._record is None:
            stored, is_stored = await self._put(data)
        if not is_stored:
            raise Refused("the nodes closest to our key do not keep our record", reason="not stored")
        return stored

    async def _put(self, data: EndpointData) -> tuple[int, bool]:
        packet = self._packet(data)
        item = packet.to_item()
        reports: list[LookupReport] = []
        async with self._dht.lookup(partial(_put, item)) as findings:
            async for finding in findings:
                if isinstance(finding, LookupFinished):
                    reports.append(finding.report)
                elif isinstance(finding, ItemFound) and finding.item.is_newer_than(item):
                    self._last_us = max(self._last_us, finding.item.seq)
        _check(reports)
        writes = [report.write for report in reports if report.write]
        is_stored = any(write.outcome is WriteOutcome.STORED for write in writes)
        # Readers pick the highest sequence number. So a newer record on even one DHT node hides the record
        # that we just wrote.
        is_hidden = self._last_us > item.seq
        if is_hidden or (not is_stored and any(write.conflicts or write.not_most_recent for write in writes)):
            # DHT nodes hold a conflicting record. Drop our cached record, so that the next attempt signs a
            # new one with a higher sequence number.
            self._record = None
        return sum(write.stored for write in writes), is_stored and not is_hidden

    def _packet(self, data: EndpointData) -> SignedPacket:
        now_us = self._wall_ms() * 1000
        if self._record is None or self._record[0] != data or now_us - self._last_us >= SIGN_ANEW_US:
            self._last_us = min(max(now_us, self._last_us + 1), MAX_SEQ)
            self._record = (
                data,
                sign_endpoint_data(self._secret, data, self._last_us, ttl_s=self._ttl_s),
            )
        return self._record[1]

    def _read(self, item: MutableItem) -> Discovered | None:
        """Decode a signed DHT item; return None if it is outdated or not an endpoint record."""
        try:
            data = parse_packet(packet_from_item(item))
        except DecodeError:
            return None
        if not self._freshness.admit(item.public_key, item.seq, self.name):
            return None
        return Discovered(
            endpoint_id=item.public_key,
            addresses=worth_a_dial(data.addresses, self._own_addresses()),
            relay_urls=data.relay_urls[:MAX_RELAYS],
            provenance=self.name,
            updated_at_us=item.seq,
        )


def _get(endpoint_id: EndpointId, lookup: LookupId) -> GetMutable:
    return GetMutable(lookup, endpoint_id, is_urgent=True)


def _put(item: MutableItem, lookup: LookupId) -> PutMutable:
    return PutMutable(lookup, item, is_urgent=True)


def _nobody_answered(reports: Iterable[LookupReport]) -> bool:
    return all(report.ending is Ending.NO_NODES for report in reports)


def _check(reports: list[LookupReport]) -> None:
    if _nobody_answered(reports):
        raise Offline("no node of the DHT answers")
    if all(report.ending in (Ending.BUSY, Ending.NO_NODES) for report in reports):
        raise LimitReached(
            "too many look-ups are running in the DHT", limit="dht_lookups", max=MAX_LOOKUPS, retry_at_ms=None
        )
