"""State kept across restarts: topics, peers, per-peer settings, bans and address record timestamps."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Container, Iterable, Sequence
from functools import partial
from typing import Annotated, Literal, TypeVar

import anyio
from msgspec import UNSET, Meta, Struct, UnsetType
from msgspec.structs import astuple, replace

from kukuri_sidecar.errors import DecodeError, StorageError
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.peers.address_book import (
    MAX_ADDRESSES_PER_ORIGIN,
    MAX_RELAYS_PER_ORIGIN,
    AddressBook,
)
from kukuri_sidecar.node.peers.authors import MAX_FAVOURED, MAX_REFUSED, AuthorLists
from kukuri_sidecar.node.peers.opinions import MAX_OPINIONS, Opinion, Opinions
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.reputation import Reputation
from kukuri_sidecar.node.storage.entries import Entries, Entry
from kukuri_sidecar.node.storage.state_files import VERSION, HexId, StateFiles
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.remembered import EXPECTED_STEP_MS, RememberedTopic
from kukuri_sidecar.node.topics.traces import Trace
from kukuri_sidecar.proto.score import LONGEST_BAN_S, MAX_RATED, Ban, Fault
from kukuri_sidecar.wire.addr import HostPort
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.mutable_item import MAX_SEQ
from kukuri_sidecar.wire.relay_url import canonical_relay_url

TOPICS_FILE = "topics.json"
# Private topics have a file of their own, as it holds their keys.
PRIVATE_TOPICS_FILE = "private-topics.json"
GROUPS_FILE = "groups.json"
TRACES_FILE = "topic-traces.json"
PEERS_FILE = "peers.json"
HINTS_FILE = "peer-hints.json"
OPINIONS_FILE = "opinions.json"
BANS_FILE = "bans.json"
RECORDS_FILE = "records.json"
# Maximum number of topics to restore. It equals the upper bound of the `limits.topics` option.
MAX_TOPICS = 4_096
# At most this many peers are saved, which is all of the largest address book.
MAX_PEERS = 4_096
# We save the timestamp of each peer's newest signed address record, for at most this many peers. The
# in-memory table in node.discovery.freshness has the same limit.
MAX_RECORDS = 1_000
MAX_PEER_AGE_MS = 30 * 24 * 3600 * 1000
MS_PER_S = 1000
# Seconds between saves, which bounds how much a crash can lose. Unchanged files are not rewritten.
SAVE_INTERVAL_S = 5.0

_log = logging.getLogger(__name__)
_TopicT = TypeVar("_TopicT", bound=RememberedTopic)


class RememberedPeer(Entry, frozen=True):
    """A saved peer. We last authenticated it at address ``host``, at Unix time ``seen_ms``."""

    endpoint_id: HexId
    host: str
    seen_ms: Annotated[int, Meta(ge=0, lt=1 << 48)]
    is_kept: bool = False  # True if the application asked us to dial this peer after every restart

    def key(self) -> str:
        """Validate this saved entry and return its unique key, the endpoint id.

        Raises DecodeError if ``host`` is not a valid ``host:port``.
        """
        HostPort.parse(self.host)
        return self.endpoint_id

    @property
    def id(self) -> EndpointId:
        """The endpoint id."""
        return EndpointId.from_hex(self.endpoint_id)

    @property
    def place(self) -> HostPort:
        """The address at which the peer was last authenticated."""
        return HostPort.parse(self.host)


class RememberedHint(Entry, frozen=True):
    """Unverified ways to a needed peer: what the application named, and the relays that others named."""

    endpoint_id: HexId
    hosts: list[str]
    relays: list[str]
    other_relays: list[str]
    is_kept: bool  # As in ``RememberedPeer``, which a peer behind a relay does not have.
    # The hour in which a group's member was last here, if its version calls on its return.
    caller_seen_ms: Annotated[int, Meta(ge=0, lt=1 << 48)] | UnsetType = UNSET

    def key(self) -> str:
        """Return the endpoint id. Raises DecodeError if an address or a relay is invalid."""
        for host in self.hosts:
            HostPort.parse(host)
        for url in (*self.relays, *self.other_relays):
            canonical_relay_url(url)
        return self.endpoint_id

    @property
    def id(self) -> EndpointId:
        """The endpoint id."""
        return EndpointId.from_hex(self.endpoint_id)

    def restore(self, book: AddressBook) -> None:
        """Put the addresses and relays into ``book``."""
        if self.hosts or self.relays:
            book.learn(self.id, map(HostPort.parse, self.hosts), "bootstrap", self.relays)
        if self.other_relays:
            book.learn(self.id, (), "gossip", self.other_relays)
        book.note_caller(self.id, self.caller_seen_ms or 0)


class RememberedOpinion(Entry, frozen=True):
    """A peer's saved ``blocked``, ``pinned`` and ``weight`` values, as set by the ``peer.set`` RPC."""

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
        """The peer's ``blocked``, ``pinned`` and ``weight`` values, bundled as an ``Opinion``."""
        return Opinion(self.blocked, self.pinned, self.weight)


class RememberedBan(Entry, frozen=True):
    """A saved ban that ends at Unix time ``until_ms``; ``count`` is how often the peer was banned."""

    endpoint_id: HexId
    reason: Fault
    until_ms: Annotated[int, Meta(ge=0, lt=1 << 48)]
    count: Annotated[int, Meta(ge=1)]

    @property
    def id(self) -> EndpointId:
        """The endpoint id."""
        return EndpointId.from_hex(self.endpoint_id)


class RememberedRecord(Entry, frozen=True):
    """The timestamp (Unix microseconds) of the newest address record that we have seen for an endpoint."""

    endpoint_id: HexId
    timestamp_us: Annotated[int, Meta(ge=0, le=MAX_SEQ)]

    @property
    def id(self) -> EndpointId:
        """The endpoint id."""
        return EndpointId.from_hex(self.endpoint_id)


def met_peers(book: AddressBook, peers: PeerPool) -> list[RememberedPeer]:
    """Return the peers to save: every peer that we have authenticated at a known address."""
    kept = peers.kept
    return [
        RememberedPeer(peer.hex(), str(place), seen_ms, peer in kept)
        for peer, place, seen_ms in book.proven()
    ]


def split_homes(topics: Collection[_TopicT]) -> tuple[list[_TopicT], list[_TopicT]]:
    """Return the home of an account, if there is one, and the host's topics."""
    return [one for one in topics if one.account], [one for one in topics if not one.account]


def members_of(topics: Iterable[RememberedTopic]) -> dict[EndpointId, None]:
    """Return the saved members of all ``topics``."""
    return dict.fromkeys(member for topic in topics for member in topic.member_ids)


def needed_hints(
    book: AddressBook, peers: PeerPool, topics: Callable[[], Sequence[RememberedTopic]]
) -> list[RememberedHint]:
    """Return the hints to save: those of kept peers and of the members of remembered topics."""
    kept, hints = peers.kept, []
    unproven = kept - {peer for peer, _, _ in book.proven()} if kept else kept
    saved = topics()
    friends = members_of(one for one in saved if one.group)
    for peer in dict.fromkeys(sorted(kept)) | members_of(saved):
        named = book.from_host(peer)
        hosts = [str(host) for host in named.hosts[:MAX_ADDRESSES_PER_ORIGIN]]
        others = [url for url in book.relays(peer) if url not in named.relay_urls][:MAX_RELAYS_PER_ORIGIN]
        if hosts or named.relay_urls or others or peer in unproven:
            seen_ms = 0
            if peer in friends:
                peers.absences.note_seen(peer)
                seen_ms = book.caller_seen_ms(peer) // EXPECTED_STEP_MS * EXPECTED_STEP_MS
            relays = list(named.relay_urls)
            hints.append(RememberedHint(peer.hex(), hosts, relays, others, peer in kept, seen_ms or UNSET))
    return hints[:MAX_PEERS]


def held_opinions(opinions: Opinions) -> list[RememberedOpinion]:
    """Return the application's per-peer settings (blocked, pinned, weight) in the form that is saved."""
    return [
        RememberedOpinion(peer.hex(), one.blocked, one.pinned, one.weight)
        for peer, one in opinions.all().items()
    ]


def held_bans(reputation: Reputation, wall_ms: WallMs) -> list[RememberedBan]:
    """Return the peers that are banned for misconduct."""
    now, now_ms = anyio.current_time(), wall_ms()
    return [
        RememberedBan(
            peer.hex(),
            ban.reason,
            round(now_ms + MS_PER_S * (ban.until - now)),
            ban.count,
        )
        for peer, ban in reputation.conduct.bans(now).items()
    ]


def resume_bans(bans: Iterable[RememberedBan], reputation: Reputation, wall_ms: WallMs) -> None:
    """Restore saved bans. Their remaining time is capped at LONGEST_BAN_S, in case the clock was set back."""
    now, now_ms = anyio.current_time(), wall_ms()
    left_s = {ban: min(LONGEST_BAN_S, (ban.until_ms - now_ms) / MS_PER_S) for ban in bans}
    resumed = ((ban.id, Ban(ban.reason, now + left, ban.count)) for ban, left in left_s.items() if left > 0)
    reputation.conduct.restore(resumed, now)


def seen_records(freshness: Freshness) -> list[RememberedRecord]:
    """Return the timestamp of each endpoint's newest address record, in the form that is saved."""
    return [RememberedRecord(peer.hex(), stamp_us) for peer, stamp_us in freshness.newest().items()]


class _TopicsFile(Struct):
    version: Literal[1]
    topics: Entries[RememberedTopic]


class _PrivateTopic(RememberedTopic, frozen=True):
    def key(self) -> str:
        """Return the topic id. Raises DecodeError unless it belongs to the saved key."""
        keys = self.keys
        if keys is None or keys.topic_id != self.id or self.mode is not Mode.SIGNED or self.allow_unsigned:
            raise DecodeError("entry", 0, "the key or the mode is not that of a private topic")
        return self.topic_id


class _PrivateTopicsFile(Struct, omit_defaults=True):
    version: Literal[1]
    topics: Entries[_PrivateTopic]
    # The home of an account.
    homes: Entries[_PrivateTopic] = []


class _TracesFile(Struct):
    version: Literal[1]
    traces: Entries[Trace]


class _PeersFile(Struct):
    version: Literal[1]
    peers: Entries[RememberedPeer]


class _HintsFile(Struct):
    version: Literal[1]
    hints: Entries[RememberedHint]


class _RememberedAuthor(Entry, frozen=True):
    author: HexId
    refused: bool
    favoured: bool


class _OpinionsFile(Struct, omit_defaults=True):
    version: Literal[1]
    opinions: Entries[RememberedOpinion]
    authors: Entries[_RememberedAuthor] = []  # These are saved also while ``persist_peers`` is off.


class _BansFile(Struct):
    version: Literal[1]
    bans: Entries[RememberedBan]


class _RecordsFile(Struct):
    version: Literal[1]
    records: Entries[RememberedRecord]


FILE_TYPES: dict[str, type[Struct]] = {
    TOPICS_FILE: _TopicsFile,
    PRIVATE_TOPICS_FILE: _PrivateTopicsFile,
    GROUPS_FILE: _PrivateTopicsFile,
    TRACES_FILE: _TracesFile,
    OPINIONS_FILE: _OpinionsFile,
}
"""The files whose entries the node cannot learn again, which a backup therefore checks one by one."""


class Memory(StateFiles):
    """Loads and saves the node's state files, such as its topics, known peers and bans."""

    _has_traces_file = False
    _secret_files: frozenset[str] = frozenset()  # Those that exist.
    _opinions_file: _OpinionsFile | None = None  # As last read or written: its parts are saved separately.

    def topics(self) -> list[RememberedTopic]:
        """Return the remembered topics."""
        file = self.load(TOPICS_FILE, _TopicsFile)
        topics = list(file.topics if file else ())
        for name in (PRIVATE_TOPICS_FILE, GROUPS_FILE):
            if secret_file := self.load(name, _PrivateTopicsFile):
                self._secret_files |= {name}
                topics += secret_file.topics + secret_file.homes
        homes, others = split_homes({topic.topic_id: topic for topic in topics}.values())
        return others[:MAX_TOPICS] + homes[-1:]

    def traces(self) -> list[Trace]:
        """Return the traces of topics."""
        file = self.load(TRACES_FILE, _TracesFile)
        self._has_traces_file = file is not None
        return file.traces if file else []

    def peers(self, now_ms: int, members: Container[EndpointId] = ()) -> list[RememberedPeer]:
        """Return the saved peers of the last 30 days, and the kept peers and ``members`` of any age."""
        file = self.load(PEERS_FILE, _PeersFile)
        # Keep peers whose ``seen_ms`` is in the future. Otherwise, setting the clock back would lose them.
        return [
            peer
            for peer in (file.peers if file else ())
            if now_ms - peer.seen_ms < MAX_PEER_AGE_MS or peer.is_kept or peer.id in members
        ][-MAX_PEERS:]

    def hints(self) -> list[RememberedHint]:
        """Return the saved hints."""
        file = self.load(HINTS_FILE, _HintsFile)
        return file.hints[:MAX_PEERS] if file else []

    def opinions(self) -> list[RememberedOpinion]:
        """Return the saved per-peer settings (blocked, pinned, weight)."""
        return self._load_opinions_file().opinions[:MAX_OPINIONS]

    def authors(self) -> AuthorLists:
        """Return the authors whom the host has refused or favoured. Call it before saving any opinion."""
        saved = (self._opinions_file or self._load_opinions_file()).authors
        return AuthorLists(
            frozenset([bytes.fromhex(one.author) for one in saved if one.refused][:MAX_REFUSED]),
            frozenset([bytes.fromhex(one.author) for one in saved if one.favoured][:MAX_FAVOURED]),
        )

    def _load_opinions_file(self) -> _OpinionsFile:
        self._opinions_file = self.load(OPINIONS_FILE, _OpinionsFile) or _OpinionsFile(VERSION, [])
        return self._opinions_file

    def bans(self) -> list[RememberedBan]:
        """Return the stored bans."""
        file = self.load(BANS_FILE, _BansFile)
        return file.bans[-MAX_RATED:] if file else []

    def records(self) -> list[RememberedRecord]:
        """Return the saved timestamp of each endpoint's newest address record."""
        file = self.load(RECORDS_FILE, _RecordsFile)
        return file.records[-MAX_RECORDS:] if file else []

    def save_topics(self, topics: Iterable[RememberedTopic]) -> None:
        """Replace the remembered topics. Raises StorageError when the write fails."""
        topics = list(topics)
        for name, are_groups in ((GROUPS_FILE, True), (PRIVATE_TOPICS_FILE, False)):
            chosen = [
                _PrivateTopic(*astuple(one))
                for one in topics
                if one.private and bool(one.group) == are_groups
            ]
            if chosen or name in self._secret_files:
                self._secret_files |= {name}
                homes, others = split_homes(chosen)
                self.save(name, _PrivateTopicsFile(VERSION, others, homes))
        self.save(TOPICS_FILE, _TopicsFile(VERSION, [topic for topic in topics if not topic.private]))

    def scrub_topics(self, secrets: Sequence[str]) -> None:
        """Remove these secrets from the backups of damaged topic files. Raises StorageError."""
        for name in (GROUPS_FILE, PRIVATE_TOPICS_FILE, TOPICS_FILE):
            self.scrub(name, secrets)

    def save_traces(self, traces: Sequence[Trace]) -> None:
        """Replace the traces of topics. Raises StorageError."""
        if traces or self._has_traces_file:
            self._has_traces_file = True
            self.save(TRACES_FILE, _TracesFile(VERSION, list(traces)))

    def save_peers(self, peers: Iterable[RememberedPeer]) -> None:
        """Save the newest MAX_PEERS of ``peers``, which must be ordered oldest first. Raises StorageError."""
        self.save(PEERS_FILE, _PeersFile(VERSION, list(peers)[-MAX_PEERS:]))

    def save_hints(self, hints: Sequence[RememberedHint]) -> None:
        """Replace the saved hints; the first one creates the file. Raises StorageError."""
        if hints or HINTS_FILE in self._written:
            self.save(HINTS_FILE, _HintsFile(VERSION, list(hints)))

    def save_opinions(self, opinions: Iterable[RememberedOpinion]) -> None:
        """Save each peer's ``blocked``, ``pinned`` and ``weight`` values. Raises StorageError."""
        self._save_opinions_file(opinions=list(opinions))

    def save_authors(self, lists: AuthorLists) -> None:
        """Replace the refused and the favoured authors. Raises StorageError."""
        ids = sorted(lists.refused | lists.favoured)
        authors = [_RememberedAuthor(one.hex(), one in lists.refused, one in lists.favoured) for one in ids]
        self._save_opinions_file(authors=authors)

    def _save_opinions_file(self, **part: object) -> None:
        file = replace(self._opinions_file or _OpinionsFile(VERSION, []), **part)
        self.save(OPINIONS_FILE, file)
        self._opinions_file = file

    def save_bans(self, bans: Iterable[RememberedBan]) -> None:
        """Overwrite the saved list of banned peers. Raises StorageError when the write fails."""
        self.save(BANS_FILE, _BansFile(VERSION, list(bans)))

    def save_records(self, records: Iterable[RememberedRecord]) -> None:
        """Save the timestamps of peers' address records. Raises StorageError.

        ``records`` must be ordered oldest first, because only the last MAX_RECORDS entries are saved.
        """
        self.save(RECORDS_FILE, _RecordsFile(VERSION, list(records)[-MAX_RECORDS:]))


class Keeper:
    """Periodically saves what the node knows of peers while ``is_on`` is true. Failed writes are logged."""

    is_on = True

    def __init__(
        self,
        memory: Memory,
        peers: Callable[[], Sequence[RememberedPeer]],
        records: Callable[[], Sequence[RememberedRecord]] = tuple,
        opinions: Callable[[], Sequence[RememberedOpinion]] = tuple,
        bans: Callable[[], Sequence[RememberedBan]] = tuple,
        hints: Callable[[], Sequence[RememberedHint]] = tuple,
    ) -> None:
        self._memory = memory
        self._peers = peers
        self._records = records
        self._opinions = opinions
        self._bans = bans
        self._hints = hints
        self._lock = anyio.Lock()
        self._hurried = Bell()

    async def run(self) -> None:
        """Save periodically until cancelled."""
        while True:
            await self._hurried.wait(SAVE_INTERVAL_S)
            await self.save()

    def hurry(self) -> None:
        """Have the next periodic save happen now."""
        self._hurried.ring()

    async def save(self) -> None:
        """Write the files whose content has changed."""
        async with self._lock:
            if self.is_on:
                await self._save()

    async def save_hints(self) -> None:
        """Write only the hints, if they have changed."""
        async with self._lock:
            if self.is_on:
                await _write(partial(self._memory.save_hints, self._hints()))

    async def save_opinions(self) -> None:
        """Write only what the host has set for peers, if it has changed."""
        async with self._lock:
            if self.is_on:
                await _write(partial(self._memory.save_opinions, self._opinions()))

    async def save_authors(self, authors: AuthorLists) -> None:
        """Write the lists of authors, even if nothing else is saved. Raises StorageError."""
        async with self._lock:
            await anyio.to_thread.run_sync(self._memory.save_authors, authors)

    async def _save(self) -> None:
        # Copy the state here on the event loop, so that it cannot change while the worker thread writes it.
        peers, records = self._peers(), self._records()
        opinions, bans, hints = self._opinions(), self._bans(), self._hints()
        for write in (
            lambda: self._memory.save_peers(peers),
            lambda: self._memory.save_hints(hints),
            lambda: self._memory.save_records(records),
            lambda: self._memory.save_opinions(opinions),
            lambda: self._memory.save_bans(bans),
        ):
            await _write(write)


async def _write(write: Callable[[], None]) -> None:
    try:
        await anyio.to_thread.run_sync(write)
    except StorageError as exc:
        _log.warning("%s", exc.message)
