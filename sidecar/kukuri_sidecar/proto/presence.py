"""Who is in one topic: each member signs a record now and then, and neighbours flood the newest.

A record is an envelope (docs/wire/delivery.md#presence). Its time is only a version, and its life counts
from its arrival, so no clocks need to agree. Members slow down as the topic grows, which bounds the traffic.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from math import ceil, inf

from msgspec import Struct, field

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import OrderedSet, Rng, Timers
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.delivery import Present
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey

MAX_MEMBERS = 2_048
MAX_STATE_BYTES = 256  # With this, a private topic's record fits into the smallest frame.
RECORDS_PER_S = 6.0  # All members together renew at this rate, or at a lower one.
RENEW_S = 8.5  # A record lives for three renewals and ``SLACK_S``, so a crash shows within 28 s.
SLACK_S = 2.0
LONGEST_LIFE_S = ceil(3 * MAX_MEMBERS / RECORDS_PER_S + SLACK_S)
CHANGE_S = 0.25  # Our changes of state leave at least this far apart.
FLUSH_S = 0.02
BYTES_PER_S, BURST_BYTES = 16_384.0, 65_536.0  # towards one neighbour, whatever the members do
CHECKS_PER_S = 400.0  # of one neighbour's signatures; an honest one sends under 150 records a second
_LAST_VERSION = (1 << 48) - 1
_AUTHOR, _VERSION = slice(5, 37), slice(37, 43)  # in an envelope


class Change(Struct, frozen=True):
    """A member has the new ``state``, or with None is gone."""

    member: EndpointId
    state: bytes | None
    is_timeout: bool = False


class _Record(Struct):
    version: int
    content: bytes
    expires_at: float
    state: bytes | None  # None if the member has left, or if we are a keeper.


class _Neighbor(Struct):
    room: TokenBucket = field(default_factory=lambda: TokenBucket(BYTES_PER_S, BURST_BYTES))
    checks: TokenBucket = field(default_factory=lambda: TokenBucket(CHECKS_PER_S, MAX_MEMBERS))
    # The members whose records it lacks. News go before what we had when it came.
    news: OrderedSet[EndpointId] = field(default_factory=OrderedSet)
    backlog: OrderedSet[EndpointId] = field(default_factory=OrderedSet)


class Roll:
    """The records of one topic. A node without a state of its own still passes those of others on."""

    def __init__(self, access: TopicAccess, secret: SecretKey, rng: Rng, wall_ms: Callable[[], int]) -> None:
        self._access = access
        # Signed for this id, a record cannot pass for a message of the topic.
        self._scope = TopicId(content_hash(b"kukuri-sidecar/presence/1" + access.topic_id))
        self._secret = secret
        self._rng = rng
        self._wall_ms = wall_ms
        self._records: dict[EndpointId, _Record] = {}
        self._expiries: Timers[EndpointId] = Timers()
        self._neighbors: dict[EndpointId, _Neighbor] = {}
        self._state: bytes | None = None
        self._version = 0
        self._signed_at = -inf
        self._renew_at = self._flush_at = inf

    def __len__(self) -> int:
        return len(self._records)

    def members(self) -> dict[EndpointId, bytes]:
        """Return the state of each other member."""
        own, records = self._secret.endpoint_id, self._records.items()
        return {member: one.state for member, one in records if one.state is not None and member != own}

    def show(self, state: bytes, now: float) -> None:
        """Become a member, or change our state."""
        if state != self._state:
            self._state, self._renew_at = state, max(now, self._signed_at + CHANGE_S)

    def leave(self, now: float) -> list[tuple[EndpointId, Present]]:
        """Return our farewell to each neighbour, if we are a member."""
        if self._state is None:
            return []
        self._state = None
        farewell = Present(((self._life_s(), self._sign(now)),))
        return [(peer, farewell) for peer in self._neighbors]

    def neighbor_up(self, peer: EndpointId, now: float) -> None:
        """Send all records to a new neighbour, or to one on a new connection."""
        self._neighbors.setdefault(peer, _Neighbor()).backlog = OrderedSet(self._records)
        if self._records:
            self._flush_at = min(self._flush_at, now + FLUSH_S)

    def neighbor_down(self, peer: EndpointId) -> None:
        """Forget a neighbour. It stays a member while its record lives."""
        self._neighbors.pop(peer, None)

    def receive(self, peer: EndpointId, message: Present, now: float) -> Iterator[Change]:
        """Take a neighbour's records. Raises DecodeError at a forged one."""
        neighbor = self._neighbors.get(peer)
        if neighbor is None:
            return
        for life_s, content in message.records:
            member, version = EndpointId(content[_AUTHOR]), int.from_bytes(content[_VERSION])
            known, is_ours = self._records.get(member), member == self._secret.endpoint_id
            if known and version <= known.version:
                if version == known.version:
                    neighbor.news.discard(member)
                    neighbor.backlog.discard(member)
                continue
            if not (known or is_ours or len(self._records) < MAX_MEMBERS) or not neighbor.checks.take(now):
                continue
            envelope = self._verified(content)
            if is_ours:  # An earlier run had a later clock, so its record would hide ours.
                self._version = max(self._version, version)
                if self._state is not None:
                    self._renew_at = min(self._renew_at, max(now, self._signed_at + CHANGE_S))
                continue
            state = None if envelope.seq else self._access.open(envelope)
            life_s = min(life_s, envelope.session, LONGEST_LIFE_S)
            self._keep(member, _Record(version, content, now + life_s, state), now, but=peer)
            if state != (known.state if known else None):
                yield Change(member, state)

    def deadline(self) -> float:
        """Return when ``on_deadline`` must run."""
        return min(self._renew_at, self._flush_at, self._expiries.deadline())

    def on_deadline(self, now: float) -> tuple[list[Change], list[tuple[EndpointId, Present]]]:
        """Return the members whose time is over, and what to send to whom."""
        if now >= self._renew_at:
            record = _Record(0, self._sign(now), now + self._life_s(), self._state)
            record.version = self._version
            self._keep(self._secret.endpoint_id, record, now)
            # Members that have joined together must not stay in step.
            self._renew_at = now + self._interval_s() * (1 - self._rng.random() / 8)
        gone = []
        while (member := self._expiries.pop_due(now)) is not None:
            if self._records.pop(member).state is not None and member != self._secret.endpoint_id:
                gone.append(Change(member, None, is_timeout=True))
        if now < self._flush_at:
            return gone, []
        self._flush_at = inf
        batches = ((peer, tuple(self._due(neighbor, now))) for peer, neighbor in self._neighbors.items())
        return gone, [(peer, Present(records)) for peer, records in batches if records]

    def _due(self, neighbor: _Neighbor, now: float) -> Iterable[tuple[int, bytes]]:
        for waiting in (neighbor.news, neighbor.backlog):
            for member in list(waiting):
                record = self._records.get(member)
                if record and (life_s := round(record.expires_at - now)) > 0:
                    if not neighbor.room.take(now, len(record.content) + 4):
                        self._flush_at = now + 10 * FLUSH_S
                        return
                    yield life_s, record.content
                neighbor.news.discard(member)
                neighbor.backlog.discard(member)

    def _keep(self, member: EndpointId, record: _Record, now: float, but: EndpointId | None = None) -> None:
        self._records[member] = record
        self._expiries.set(member, record.expires_at)
        for peer, neighbor in self._neighbors.items():
            if peer != but:
                neighbor.news.add(member)
        self._flush_at = min(self._flush_at, now + FLUSH_S)

    def _interval_s(self) -> float:
        return max(RENEW_S, len(self._records) / RECORDS_PER_S)

    def _life_s(self) -> int:
        return ceil(3 * self._interval_s() + SLACK_S)

    def _sign(self, now: float) -> bytes:
        self._version = min(max(self._version + 1, self._wall_ms()), _LAST_VERSION)
        self._signed_at = now
        return self._access.seal(
            *(self._secret, self._state or b"", self._rng.getrandbits),
            ts_ms=self._version,
            session=self._life_s(),
            seq=self._state is None,
            scope=self._scope,
        )

    def _verified(self, content: bytes) -> Envelope:
        envelope = parse_envelope(content)
        if (
            envelope is None
            or len(envelope.payload) > MAX_STATE_BYTES + self._access.overhead_bytes
            or not self._access.admit(envelope, self._scope)
        ):
            raise DecodeError("presence", 0, "a forged record")
        return envelope
