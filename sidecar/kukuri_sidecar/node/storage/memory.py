"""State kept across restarts: topics, peers' addresses, opinions of peers, bans, and the newest records seen.

The files are small and readable only by their owner, as topics have secrets. They are caches: a damaged entry
is left out, and a file damaged as a whole is started anew; both are reported, and the old file is kept aside.
Fields of newer versions are preserved. The identity is stored elsewhere.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Annotated, Literal, TypeAlias, TypeVar

import anyio
import msgspec
from msgspec import Meta, Struct

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.config.fields import Scheme
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.opinions import MAX_OPINIONS, Opinion, Opinions
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.reputation import Reputation
from kukuri_sidecar.node.rendezvous.search import Plan
from kukuri_sidecar.node.storage.entries import Entries, Entry, without_unreadable
from kukuri_sidecar.node.storage.profile import Profile, aside
from kukuri_sidecar.node.storage.unknown_fields import strangers, with_strangers
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.proto.score import LONGEST_BAN_S, MAX_RATED, Ban, Fault
from kukuri_sidecar.wire.addr import HostPort
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.mutable_item import MAX_SEQ

TOPICS_FILE = "topics.json"
PEERS_FILE = "peers.json"
OPINIONS_FILE = "opinions.json"
BANS_FILE = "bans.json"
RECORDS_FILE = "records.json"
VERSION: Literal[1] = 1  # of every file; files of other versions are not read
MAX_TOPICS = 1024  # the most that limits.topics allows
MAX_PEERS = 1024  # the limit that `persist_peers` documents
MAX_RECORDS = 1_000  # node.discovery.freshness
MAX_PEER_AGE_MS = 30 * 24 * 3600 * 1000
MAX_MEMBERS_PER_TOPIC = 64
MS_PER_S = 1000
SAVE_INTERVAL_S = 5.0  # what a crash may lose; a write happens only after a change

HexId: TypeAlias = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}\Z")]

_log = logging.getLogger(__name__)


class RememberedPlan(Struct, frozen=True):
    """How a topic finds its members. The secret must stay private: with it, others could find them too."""

    schemes: Annotated[list[Scheme], Meta(max_length=3)]
    secret_b64: Annotated[bytes, Meta(min_length=1, max_length=256)] | None = None
    third_scheme: Scheme | None = None  # older versions drop every topic when one has three ``schemes``

    def __repr__(self) -> str:
        return f"RememberedPlan({self.schemes})"

    @classmethod
    def of(cls, plan: Plan) -> RememberedPlan:
        """Convert ``plan`` for writing."""
        return cls(list(plan.schemes[:2]), plan.secret, *plan.schemes[2:])

    @property
    def plan(self) -> Plan:
        """The stored plan."""
        third = () if self.third_scheme is None else (self.third_scheme,)
        return Plan((*self.schemes, *third), self.secret_b64)


class RememberedTopic(Entry, frozen=True):
    """A topic to join again, with its last known members."""

    topic_id: HexId
    name: str | None
    mode: Mode
    max_message_bytes: Annotated[int, Meta(ge=512, le=1_048_576)]
    members: Entries[HexId] = msgspec.field(default_factory=list)
    rendezvous: RememberedPlan | None = None  # None: the configured schemes
    is_paused: bool = False  # joined only when the application asks for it

    @property
    def id(self) -> TopicId:
        """The topic id."""
        return TopicId.from_hex(self.topic_id)

    @property
    def member_ids(self) -> tuple[EndpointId, ...]:
        """The members."""
        return tuple(EndpointId.from_hex(member) for member in self.members[:MAX_MEMBERS_PER_TOPIC])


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


_FileT = TypeVar("_FileT", bound=Struct)


class Memory:
    """Reads each file once, and writes it when its content has changed. Blocks on the disk: use a thread."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._written: dict[str, bytes] = {}
        self._strangers: dict[str, dict[str, object]] = {}
        self._damaged: set[str] = set()  # partly damaged files, copied before the next write
        self.warnings: list[str] = []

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

    def load(self, name: str, type_: type[_FileT]) -> _FileT | None:
        """Return a file's content without unreadable entries.

        Returns None when the file does not exist or is damaged as a whole. Damage is added to ``warnings``.
        """
        try:
            data = self._profile.read(name)
            if data is None:
                return None
            content = msgspec.json.decode(data)
            file, reasons = without_unreadable(content, type_)
            unknown = strangers(content, file)
        except (StorageError, msgspec.MsgspecError, RecursionError):
            self._begin_anew(name)
            return None
        self._written[name] = data
        if unknown:
            self._strangers[name] = unknown
        if reasons:
            self._damaged.add(name)
            self._warn(
                f"{name}: {len(reasons)} damaged entries left out ({reasons[0]}); "
                f"the file as it was is kept as {aside(name)} when it is written again"
            )
        return file

    def save(self, name: str, file: Struct) -> None:
        """Replace a file if its content has changed. Raises StorageError when the write fails."""
        unknown = self._strangers.get(name)
        content = with_strangers(msgspec.to_builtins(file), unknown) if unknown else file
        data = msgspec.json.encode(content) + b"\n"
        if self._written.get(name) == data:
            return
        if name in self._damaged:
            self._profile.write(aside(name), self._written[name])
            self._damaged.remove(name)
        self._profile.write(name, data)
        self._written[name] = data

    def _begin_anew(self, name: str) -> None:
        try:
            kept = self._profile.set_aside(name)
            self._warn(f"{name} was damaged; it is kept as {kept} and a new one is begun")
        except StorageError as exc:
            self._warn(f"{name} is damaged: {exc.message}")

    def _warn(self, text: str) -> None:
        self.warnings.append(text)
        _log.warning("%s", text)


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
