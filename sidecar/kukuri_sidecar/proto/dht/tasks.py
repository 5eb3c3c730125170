"""The kinds of DHT look-up. Each defines its query, its response handling and any final put or announce."""

from __future__ import annotations

from typing import Protocol

from kukuri_sidecar.proto.dht.events import (
    AnnouncePeer,
    GetImmutable,
    GetMutable,
    GetPeers,
    ItemFound,
    LookupId,
    Notice,
    PeersFound,
    Policy,
    PutImmutable,
    PutMutable,
    ValueFound,
)
from kukuri_sidecar.proto.dht.lookup import Candidate
from kukuri_sidecar.proto.dht.subnets import is_local, is_usable, may_name
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bencode import Encoded
from kukuri_sidecar.wire.ids import Target
from kukuri_sidecar.wire.mutable_item import MutableItem, immutable_target, mutable_target

MAX_PEERS_PER_LOOKUP = 1_000
# A look-up reports at most this many versions of a mutable item. The limit is needed because the item's
# author could store a different version at every node.
MAX_VARIANTS_PER_LOOKUP = 64


class Task(Protocol):
    """The part of a look-up that depends on its kind: the query, answer handling and the final write."""

    target: Target
    is_writing: bool
    """Whether the closest nodes will be asked to store something."""
    is_satisfied: bool
    """Whether the look-up has found what was requested and may end before reaching the closest nodes."""

    def question(self) -> krpc.Args:
        """Return the query that the look-up sends to each node."""
        ...

    def second_question(self, candidate: Candidate, response: krpc.Response) -> krpc.Args | None:
        """Return a follow-up query for the item's value if the node sent only the sequence number."""
        ...

    def read(self, candidate: Candidate, response: krpc.Response) -> Notice | None:
        """Return an event with the response's item or peers, or None if the response contains nothing new."""
        ...

    def write(self, candidate: Candidate) -> krpc.Args | None:
        """Return the put or announce query for ``candidate``.

        Returns None if the look-up is read-only or the node sent no write token.
        """
        ...


class WalkTask:
    """Find the nodes closest to a target."""

    __slots__ = ("_want", "is_satisfied", "is_writing", "target")

    def __init__(self, target: Target, want: krpc.Want = krpc.Want.NOTHING) -> None:
        self.target = target
        self.is_writing = self.is_satisfied = False
        self._want = want

    def question(self) -> krpc.Args:
        """Return a ``find_node`` query."""
        return krpc.FindNodeQuery(self.target, self._want)

    def second_question(self, candidate: Candidate, response: krpc.Response) -> None:
        """Return None, because a ``find_node`` response never needs a follow-up query."""

    def read(self, candidate: Candidate, response: krpc.Response) -> None:
        """Return None, because a ``find_node`` response has no items or peers to report."""

    def write(self, candidate: Candidate) -> None:
        """Return None, because a ``find_node`` look-up does not end with a put or an announce."""


class ItemTask:
    """Find or store a mutable item."""

    __slots__ = (
        "_best",
        "_cas",
        "_id",
        "_key",
        "_known_seq",
        "_policy",
        "_put",
        "_salt",
        "_variants",
        "is_satisfied",
        "is_writing",
        "target",
    )

    def __init__(self, command: GetMutable | PutMutable) -> None:
        self._id = command.lookup
        if isinstance(command, GetMutable):
            self._key, self._salt = command.public_key, command.salt
            self._known_seq, self._policy = command.newer_than, command.policy
            self._put: MutableItem | None = None
            self._cas: int | None = None
        else:
            self._put, self._cas = command.item, command.cas
            self._key, self._salt = command.item.public_key, command.item.salt
            self._known_seq, self._policy = command.item.seq, Policy.COMPLETE
        self._best = self._put
        # With Policy.EVERY, this holds the (seq, value) pairs already reported, so that none is repeated.
        self._variants: dict[tuple[int, Encoded], None] = {}
        self.target = mutable_target(self._key, self._salt)
        self.is_writing = self._put is not None
        self.is_satisfied = False

    def question(self) -> krpc.Args:
        """Return a BEP 44 ``get`` query for the item.

        The query always includes ``seq``. Without it, nodes running the Rust crate mainline look only for
        immutable items.
        """
        return krpc.Get(self.target, self._known_seq or 0)

    def second_question(self, candidate: Candidate, response: krpc.Response) -> krpc.Args | None:
        """Return a second ``get`` if the response omits a value that we need.

        A node sends an item's ``seq`` without the value in two cases:

        - The node runs this program, which sends large values only to validated addresses. The second ``get``
          echoes the node's token to validate our address.
        - The item's ``seq`` is 0, and our first query asked only for items with a higher ``seq``.
        """
        if response.value is not None or response.seq is None:
            return None
        if self._known_seq is not None and response.seq <= self._known_seq:
            return None
        return krpc.Get(
            self.target, None if response.seq == 0 else self._known_seq or 0, token=response.token
        )

    def read(self, candidate: Candidate, response: krpc.Response) -> ItemFound | None:
        """Return ``ItemFound`` if the response has a validly signed item that is the newest so far.

        With ``Policy.EVERY`` the item need not be the newest, only different from those already returned.
        """
        seq, value, signature = response.seq, response.value, response.signature
        if seq is not None:
            candidate.item_seq = seq
        if value is None or seq is None or signature is None or response.public_key != self._key:
            return None
        if self._put is None and self._known_seq is not None and seq <= self._known_seq:
            return None
        item = MutableItem(self._key, seq, value, signature, self._salt)
        if not self._is_news(item):
            candidate.keeps_ours = item == self._put
            return None
        if not item.has_valid_signature():
            candidate.item_seq = None
            return None
        self._best = item
        if self._policy is Policy.EVERY:
            self._variants[seq, value] = None
        self.is_satisfied = self._policy is Policy.FIRST
        return ItemFound(self._id, item, candidate.addr)

    def _is_news(self, item: MutableItem) -> bool:
        """Return whether to report ``item``.

        ``Policy.EVERY`` reports each version once. Other policies report only the newest version so far.
        """
        if self._policy is Policy.EVERY:
            known = (item.seq, item.value) in self._variants
            return not known and len(self._variants) < MAX_VARIANTS_PER_LOOKUP
        return self._best is None or item.is_newer_than(self._best)

    def write(self, candidate: Candidate) -> krpc.Args | None:
        """Return the put query for ``candidate``; None if we only read or the node sent no write token.

        ``cas`` is sent only to a node that already stores an item, since BEP 44 leaves it undefined
        otherwise.
        """
        if self._put is None or candidate.token is None:
            return None
        cas = self._cas if candidate.item_seq is not None else None
        return krpc.PutMutableQuery(self._put, candidate.token, cas)


class ValueTask:
    """Find or store an immutable value."""

    __slots__ = ("_id", "_put", "is_satisfied", "is_writing", "target")

    def __init__(self, command: GetImmutable | PutImmutable) -> None:
        self._id = command.lookup
        self._put: Encoded | None = None
        if isinstance(command, PutImmutable):
            self._put, self.target = command.value, immutable_target(command.value)
        else:
            self.target = command.target
        self.is_writing = self._put is not None
        self.is_satisfied = False

    def question(self) -> krpc.Args:
        """Return a ``get`` query for the value's hash."""
        return krpc.Get(self.target)

    def second_question(self, candidate: Candidate, response: krpc.Response) -> krpc.Args | None:
        """Return a follow-up ``get`` if the response has a sequence number but no value.

        A node running our implementation may withhold the value until we echo its token to prove our address.
        """
        if self._put is not None or response.value is not None or response.seq is None:
            return None
        return krpc.Get(self.target, token=response.token)

    def read(self, candidate: Candidate, response: krpc.Response) -> ValueFound | None:
        """Return ``ValueFound`` if this look-up is a read and the response's value hashes to the target."""
        value = response.value
        if self._put is not None or value is None or immutable_target(value) != self.target:
            return None
        self.is_satisfied = True
        return ValueFound(self._id, value, candidate.addr)

    def write(self, candidate: Candidate) -> krpc.Args | None:
        """Return the put query, or None if the look-up is read-only or the node sent no write token."""
        if self._put is None or candidate.token is None:
            return None
        return krpc.PutImmutableQuery(self._put, candidate.token)


class PeersTask:
    """Find the peers of an infohash, and announce ourselves if requested."""

    __slots__ = ("_announce", "_id", "_policy", "_seen", "is_satisfied", "is_writing", "target")

    def __init__(self, command: GetPeers | AnnouncePeer) -> None:
        self._id: LookupId = command.lookup
        self.target = command.info_hash
        self._announce = command if isinstance(command, AnnouncePeer) else None
        self._policy = command.policy if isinstance(command, GetPeers) else Policy.COMPLETE
        self._seen: dict[SocketAddr, None] = {}
        self.is_writing = self._announce is not None
        self.is_satisfied = False

    def question(self) -> krpc.Args:
        """Return a ``get_peers`` query."""
        return krpc.GetPeersQuery(self.target)

    def second_question(self, candidate: Candidate, response: krpc.Response) -> None:
        """Return None, because a ``get_peers`` response never needs a follow-up query."""

    def read(self, candidate: Candidate, response: krpc.Response) -> PeersFound | None:
        """Return ``PeersFound`` with the response's peers that this look-up has not seen before, or None."""
        new: dict[SocketAddr, None] = {}
        for peer in response.peers:
            if len(self._seen) + len(new) >= MAX_PEERS_PER_LOOKUP:
                break
            if not peer.port or peer in self._seen or not is_usable(peer.host):
                continue
            if may_name(candidate.addr.host, peer.host):
                new[peer] = None
        if not new:
            return None
        self._seen |= new
        self.is_satisfied = self._policy is Policy.FIRST
        return PeersFound(self._id, tuple(new), candidate.addr)

    def write(self, candidate: Candidate) -> krpc.Args | None:
        """Return the announce query, or None if the look-up is read-only or the node sent no write token."""
        announce = self._announce
        if announce is None or candidate.token is None:
            return None
        node = candidate.addr
        for address in announce.forwarded:
            if address.is_ipv6 == node.is_ipv6 and is_local(address.host) == is_local(node.host):
                return krpc.AnnouncePeerQuery(self.target, address.port, False, candidate.token)
        return krpc.AnnouncePeerQuery(self.target, announce.port, announce.implied_port, candidate.token)
