"""State kept across restarts: topics, peers' addresses, opinions, bans, and the newest records seen."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Annotated, Literal

import anyio
from msgspec import Meta, Struct

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.opinions import MAX_OPINIONS, Opinion, Opinions
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.reputation import Reputation
from kukuri_sidecar.node.storage.entries import Entries, Entry
from kukuri_sidecar.node.storage.state_files import VERSION, HexId, StateFiles
from kukuri_sidecar.node.topics.remembered import RememberedTopic
from kukuri_sidecar.proto.score import LONGEST_BAN_S, MAX_RATED, Ban, Fault
from kukuri_sidecar.wire.addr import HostPort
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.mutable_item import MAX_SEQ

TOPICS_FILE = "topics.json"
PEERS_FILE = "peers.json"
OPINIONS_FILE = "opinions.json"
BANS_FILE = "bans.json"
RECORDS_FILE = "records.json"
MAX_TOPICS = 1024  # the most that limits.topics allows
MAX_PEERS = 1024  # the limit that `persist_peers` documents
MAX_RECORDS = 1_000  # node.discovery.freshness
MAX_PEER_AGE_MS = 30 * 24 * 3600 * 1000
MS_PER_S = 1000
SAVE_INTERVAL_S = 5.0  # what a crash may lose; a write happens only after a change

_log = logging.getLogger(__name__)


class RememberedPeer(Entry, frozen=True):
    """A peer whose identity was proven at ``host``, most recently at ``seen_ms`` (Unix)."""

    endpoint_id: HexId
    host: str
    seen_ms: Annotated[int, Meta(ge=0, lt=1 << 48)]
    is_kept: bool = False  # the application wants it dialled at the start

    def key(self) -> str:
        """Return the endpoint id. Raises DecodeError when ``host`` is no address."""
        HostPort.parse(self.host)
        return self.endpoint_id

    @property
    def id(self) -> EndpointId:
        """The endpoint id."""
        return EndpointId.from_hex(self.endpoint_id)

    @property
    def place(self) -> HostPort:
        """The address where it was met."""
        return HostPort.parse(self.host)


class RememberedOpinion(Entry, frozen=True):
    """The application's opinion of a peer."""

    endpoint_id: HexId
    blocked: bool = False
    pinned: bool = False
    weight: Annotated[int, Meta(ge=-100, le=100)] = 0

    @property
    def id(self) -> EndpointId:
        """The endpoint id."""
        return EndpointId.from_hex(self.endpoint_id)

    @property
    def opinion(self) -> Opinion:
        """The stored opinion."""
        return Opinion(self.blocked, self.pinned, self.weight)


class RememberedBan(Entry, frozen=True):
    """A ban for misconduct until ``until_ms`` (Unix); ``count`` is the number of bans so far."""

    endpoint_id: HexId
    reason: Fault
    until_ms: Annotated[int, Meta(ge=0, lt=1 << 48)]
    count: Annotated[int, Meta(ge=1)]

    @property
    def id(self) -> EndpointId:
        """The endpoint id."""
        return EndpointId.from_hex(self.endpoint_id)


class RememberedRecord(Entry, frozen=True):
    """The timestamp (Unix microseconds) of the newest record seen of an endpoint."""

    endpoint_id: HexId
    timestamp_us: Annotated[int, Meta(ge=0, le=MAX_SEQ)]

    @property
    def id(self) -> EndpointId:
        """The endpoint id."""
        return EndpointId.from_hex(self.endpoint_id)


def met_peers(book: AddressBook, peers: PeerPool) -> list[RememberedPeer]:
    """Return the peers with a proven address, marking those that the application wants dialled again."""
    kept = peers.kept
    return [
        RememberedPeer(peer.hex(), str(place), seen_ms, peer in kept)
        for peer, place, seen_ms in book.proven()
    ]


def held_opinions(opinions: Opinions) -> list[RememberedOpinion]:
    """Return the application's opinions of peers."""
    return [
        RememberedOpinion(peer.hex(), one.blocked, one.pinned, one.weight)
        for peer, one in opinions.all().items()
    ]


def held_bans(reputation: Reputation, wall_ms: WallMs) -> list[RememberedBan]:
    """Return the peers that are banned for misconduct."""
    now, now_ms = anyio.current_time(), wall_ms()
    return [
        RememberedBan(peer.hex(), ban.reason, round(now_ms + MS_PER_S * (ban.until - now)), ban.count)
        for peer, ban in reputation.conduct.bans(now).items()
    ]


def resume_bans(bans: Iterable[RememberedBan], reputation: Reputation, wall_ms: WallMs) -> None:
    """Restore the bans of the last run, shortened to the longest term in case the clock was set back."""
    now, now_ms = anyio.current_time(), wall_ms()
    left_s = {ban: min(LONGEST_BAN_S, (ban.until_ms - now_ms) / MS_PER_S) for ban in bans}
    resumed = ((ban.id, Ban(ban.reason, now + left, ban.count)) for ban, left in left_s.items() if left > 0)
    reputation.conduct.restore(resumed, now)


def seen_records(freshness: Freshness) -> list[RememberedRecord]:
    """Return the newest timestamps that ``freshness`` knows."""
    return [RememberedRecord(peer.hex(), stamp_us) for peer, stamp_us in freshness.newest().items()]


class _TopicsFile(Struct):
    version: Literal[1]
    topics: Entries[RememberedTopic]


class _PeersFile(Struct):
    version: Literal[1]
    peers: Entries[RememberedPeer]


class _OpinionsFile(Struct):
    version: Literal[1]
    opinions: Entries[RememberedOpinion]


class _BansFile(Struct):
    version: Literal[1]
    bans: Entries[RememberedBan]


class _RecordsFile(Struct):
    version: Literal[1]
    records: Entries[RememberedRecord]


class Memory(StateFiles):
    """The files of topics, peers, opinions, bans and records."""

    def topics(self) -> list[RememberedTopic]:
        """Return the remembered topics."""
        file = self.load(TOPICS_FILE, _TopicsFile)
        return file.topics[:MAX_TOPICS] if file else []

    def peers(self, now_ms: int) -> list[RememberedPeer]:
        """Return the remembered peers of the last 30 days."""
        file = self.load(PEERS_FILE, _PeersFile)
        # A peer seen in the future is kept: otherwise a clock that is behind would make us forget all peers.
        peers = [peer for peer in file.peers if now_ms - peer.seen_ms < MAX_PEER_AGE_MS] if file else []
        return peers[-MAX_PEERS:]

    def opinions(self) -> list[RememberedOpinion]:
        """Return the stored opinions of peers."""
        file = self.load(OPINIONS_FILE, _OpinionsFile)
        return file.opinions[:MAX_OPINIONS] if file else []

    def bans(self) -> list[RememberedBan]:
        """Return the stored bans."""
        file = self.load(BANS_FILE, _BansFile)
        return file.bans[-MAX_RATED:] if file else []

    def records(self) -> list[RememberedRecord]:
        """Return the stored timestamps of records."""
        file = self.load(RECORDS_FILE, _RecordsFile)
        return file.records[-MAX_RECORDS:] if file else []

    def save_topics(self, topics: Iterable[RememberedTopic]) -> None:
        """Replace the remembered topics. Raises StorageError when the write fails."""
        self.save(TOPICS_FILE, _TopicsFile(VERSION, list(topics)))

    def save_peers(self, peers: Iterable[RememberedPeer]) -> None:
        """Replace the remembered peers (the most recently met last). Raises StorageError on failure."""
        self.save(PEERS_FILE, _PeersFile(VERSION, list(peers)[-MAX_PEERS:]))

    def save_opinions(self, opinions: Iterable[RememberedOpinion]) -> None:
        """Replace the opinions of peers. Raises StorageError when the write fails."""
        self.save(OPINIONS_FILE, _OpinionsFile(VERSION, list(opinions)))

    def save_bans(self, bans: Iterable[RememberedBan]) -> None:
        """Replace the bans. Raises StorageError when the write fails."""
        self.save(BANS_FILE, _BansFile(VERSION, list(bans)))

    def save_records(self, records: Iterable[RememberedRecord]) -> None:
        """Replace the timestamps of records, the newest last. Raises StorageError when the write fails."""
        self.save(RECORDS_FILE, _RecordsFile(VERSION, list(records)[-MAX_RECORDS:]))


class Keeper:
    """Saves changes every few seconds and at the end, while ``is_on``. Failed writes are logged."""

    is_on = True

    def __init__(
        self,
        memory: Memory,
        topics: Callable[[], Sequence[RememberedTopic]],
        peers: Callable[[], Sequence[RememberedPeer]],
        records: Callable[[], Sequence[RememberedRecord]] = tuple,
        opinions: Callable[[], Sequence[RememberedOpinion]] = tuple,
        bans: Callable[[], Sequence[RememberedBan]] = tuple,
    ) -> None:
        self._memory = memory
        self._topics = topics
        self._peers = peers
        self._records = records
        self._opinions = opinions
        self._bans = bans

    async def run(self) -> None:
        """Save periodically until cancelled."""
        while True:
            await anyio.sleep(SAVE_INTERVAL_S)
            await self.save()

    async def save(self) -> None:
        """Write the files whose content has changed."""
        if not self.is_on:
            return
        # Collected on the event loop, so that the thread works on lists that nothing else changes.
        topics, peers, records = self._topics(), self._peers(), self._records()
        opinions, bans = self._opinions(), self._bans()
        for write in (
            lambda: self._memory.save_topics(topics),
            lambda: self._memory.save_peers(peers),
            lambda: self._memory.save_records(records),
            lambda: self._memory.save_opinions(opinions),
            lambda: self._memory.save_bans(bans),
        ):
            try:
                await anyio.to_thread.run_sync(write)
            except StorageError as exc:
                _log.warning("%s", exc.message)
