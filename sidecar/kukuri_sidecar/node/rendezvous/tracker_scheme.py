"""Rendezvous scheme ``tracker``: topic members store signed, encrypted records in the DHT.

All members write to the same DHT key, called the slot, which changes every minute. Each DHT node keeps one
record per slot: some keep the first that they receive, and others the last. A record lists the ids of its
publisher and up to five neighbours. Their addresses must come from elsewhere, such as bootstrap settings,
gossip or earlier connections.

The scheme is compatible with the Rust crate distributed-topic-tracker 0.3, with four differences:

- The crate retries a write if another member has already filled the slot. We do not.
- While we have no neighbour, we write sooner if our record has disappeared. The crate does not.
- The crate polls every 1.5 s while it has no neighbour. We slow down after a minute.
- The crate uses BEP 44 compare-and-swap. We do not, because all records have the same sequence number.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import suppress
from functools import partial
from math import inf

import anyio

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.net.own_line import LOOKUP_ROUND_TRIPS, own_line
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.rendezvous.counters import RendezvousCounters
from kukuri_sidecar.node.rendezvous.pace import Pace
from kukuri_sidecar.node.rendezvous.stopwatch import Stopwatch
from kukuri_sidecar.proto.core import Rng, sample
from kukuri_sidecar.proto.dht.events import (
    GetMutable,
    ItemFound,
    LookupFinished,
    LookupId,
    Policy,
    PutMutable,
    WriteOutcome,
)
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import MutableItem
from kukuri_sidecar.wire.tracker_record import (
    SEAL_RANDOM_BYTES,
    SLOT_S,
    Slot,
    TrackerRecord,
    record_in,
    record_item,
    seal_record,
    sign_record,
    slot_at,
)

# Most of the constants below come from src/config.rs of the Rust crate distributed-topic-tracker.

# We do not announce ourselves in the DHT if this many other members have done so in the current minute.
MAX_SLOT_RECORDS = 5
GET_TIMEOUT_S = PUT_TIMEOUT_S = 10.0
PUBLISH_INTERVAL_S, PUBLISH_JITTER_S = 10.0, 50.0
# Number of retries after a put that no DHT node stored.
RETRIES = 3
RETRY_INTERVAL_S, RETRY_JITTER_S = 5.0, 10.0
# Pause between DHT reads while the topic has no neighbour.
POLL_INTERVAL_S = 1.5
# Pause between DHT reads after a search's first minute. We miss no records at this rate, because each record
# stays readable for 1-2 minutes.
LATER_POLL_INTERVAL_S = 8.0
# Duration of the fast polling at the start of a search for topic members.
POLL_EAGERLY_S = 60.0
# After each DHT read, we try to join the topic through at most this many of the peers found.
MAX_JOIN_PEERS = 4
# We give each peer this long to accept our gossip Join before we decide whether to try the next peer.
JOIN_SETTLE_S = 0.1
# We keep sending gossip Joins until the topic has this many neighbours, so that small isolated groups merge.
ENOUGH_NEIGHBORS = 4
# A lookup collects at most this many records, because 20 DHT nodes store the key and each keeps one record.
MAX_READ_RECORDS = 20


class TrackerScheme:
    """Publishes our topic membership in the DHT, and finds other topic members from their DHT records."""

    def __init__(
        self,
        dht: Dht,
        topic_id: TopicId,
        secret: bytes | None,
        *,
        identity: SecretKey,
        neighbors: Callable[[], Sequence[EndpointId]],
        message_hashes: Callable[[], Sequence[bytes]],
        rng: Rng,
        wall_ms: WallMs,
        counters: RendezvousCounters,
        pace: Pace | None = None,
        on_found: Callable[[float], None] = lambda _: None,
        only_reads: bool = False,
    ) -> None:
        self._only_reads = only_reads
        self._pace = pace or Pace()
        self._dht = dht
        self._topic_id = topic_id
        self._secret = secret
        self._identity = identity
        self._neighbors = neighbors
        self._message_hashes = message_hashes
        self._rng = rng
        self._wall_ms = wall_ms
        self._counters = counters
        self.stopwatch = Stopwatch(on_found)
        self._failures = 0  # Counts our consecutive DHT puts that no node stored.
        self._stored_at = inf  # When a DHT node stored our latest put, or inf if none did.

    async def meet(self) -> AsyncGenerator[EndpointId, None]:
        """Keep announcing ourselves in the DHT, and yield the topic members found there. Ids may repeat."""
        started = anyio.current_time()
        publish_at = inf if self._only_reads else -inf
        while True:
            await self._pace.turn(lambda: not self._pace.rounds)
            present, past = self._slots()
            self.stopwatch.restart()
            records = await self._read_all([present, past])
            own = [found.pop(self._identity.endpoint_id, None) for found in records.values()]
            for candidate in self._choose(records):
                if len(self._neighbors()) >= ENOUGH_NEIGHBORS:
                    break
                yield candidate
                await anyio.sleep(JOIN_SETTLE_S)
            if not any(own) and not self._neighbors():
                # A newcomer can replace our record before reading it, and then cannot find us.
                publish_at = min(publish_at, self._stored_at + PUBLISH_INTERVAL_S)
            if anyio.current_time() >= publish_at:
                pause = PUBLISH_INTERVAL_S + PUBLISH_JITTER_S * self._rng.random()
                if len(records[present]) >= MAX_SLOT_RECORDS or await self._publish(self._slots()[0]):
                    self._failures = 0
                else:
                    pause = self._pause_of_retry(pause)
                publish_at = anyio.current_time() + pause
            now = anyio.current_time()
            poll = POLL_INTERVAL_S if now < started + POLL_EAGERLY_S else LATER_POLL_INTERVAL_S
            wake_at = publish_at if self._neighbors() else min(publish_at, now + poll)
            await anyio.sleep(max(0.0, wake_at - now))

    def _slots(self) -> tuple[Slot, Slot]:
        minute = int(self._wall_ms() // 1000 // SLOT_S)
        return (
            slot_at(self._topic_id, self._secret, minute),
            slot_at(self._topic_id, self._secret, minute - 1),
        )

    async def _read_all(self, slots: Sequence[Slot]) -> dict[Slot, dict[EndpointId, TrackerRecord]]:
        """Read the topic members' records from the DHT; return {DHT key: {publisher: record}}."""
        found: dict[Slot, dict[EndpointId, TrackerRecord]] = {slot: {} for slot in slots}
        async with anyio.create_task_group() as tasks:
            for slot, records in found.items():
                tasks.start_soon(self._read, slot, records)
        return found

    async def _read(self, slot: Slot, records: dict[EndpointId, TrackerRecord]) -> None:
        """Read ``slot`` from every DHT node that stores it, and add the members' records to ``records``.

        Different nodes can hold different records: all members write with the same sequence number, so the
        order of arrival decides which record a node keeps.
        """
        command = partial(_get, slot)
        self._counters.lookups += 1
        with own_line().move_on_after(GET_TIMEOUT_S, LOOKUP_ROUND_TRIPS):
            async with self._dht.lookup(command) as findings:
                async for finding in findings:
                    if not isinstance(finding, ItemFound) or len(records) >= MAX_READ_RECORDS:
                        continue
                    # Anyone who knows the topic can write this DHT item, so it may be malformed.
                    with suppress(DecodeError):
                        record = record_in(slot, finding.item)
                        records.setdefault(record.publisher, record)

    def _choose(self, found: dict[Slot, dict[EndpointId, TrackerRecord]]) -> list[EndpointId]:
        """Choose which peers to send a gossip Join to, given the records found in the DHT.

        A record names its publisher and the publisher's neighbours. We prefer publishers because they were
        online recently.
        """
        records = [record for by_publisher in found.values() for record in by_publisher.values()]
        near = {self._identity.endpoint_id, *self._neighbors()}
        publishers = dict.fromkeys(record.publisher for record in records if record.publisher not in near)
        others = dict.fromkeys(
            peer
            for record in records
            for peer in record.active_peers
            if peer not in near and peer not in publishers
        )
        chosen = sample(self._rng, list(publishers), MAX_JOIN_PEERS)
        return chosen + sample(self._rng, list(others), MAX_JOIN_PEERS - len(chosen))

    async def _publish(self, slot: Slot) -> bool:
        """Write our topic membership record to the DHT; return False if the write needs a retry.

        All members write to the same key, so we do not retry if a node refuses ours because it holds another
        member's record.
        """
        record = sign_record(slot, self._identity, self._neighbors(), self._message_hashes())
        randomness = self._rng.getrandbits(8 * SEAL_RANDOM_BYTES).to_bytes(SEAL_RANDOM_BYTES, "big")
        command = partial(_put, record_item(slot, seal_record(slot, record, randomness)))
        is_there = False
        self._stored_at = inf
        with own_line().move_on_after(PUT_TIMEOUT_S, LOOKUP_ROUND_TRIPS):
            async with self._dht.lookup(command) as findings:
                async for finding in findings:
                    if isinstance(finding, LookupFinished) and finding.report.write:
                        is_there |= finding.report.write.outcome is not WriteOutcome.FAILED
                        if finding.report.write.stored:
                            self._stored_at = anyio.current_time()
        self._counters.announces += is_there
        return is_there

    def _pause_of_retry(self, otherwise: float) -> float:
        self._failures += 1
        if self._failures > RETRIES:
            self._failures = 0
            return otherwise
        return RETRY_INTERVAL_S + RETRY_JITTER_S * self._rng.random()


def _get(slot: Slot, lookup: LookupId) -> GetMutable:
    return GetMutable(lookup, slot.owner.endpoint_id, slot.salt, Policy.EVERY)


def _put(item: MutableItem, lookup: LookupId) -> PutMutable:
    return PutMutable(lookup, item)
