"""The routing table (BEP 5), which groups contacts into buckets by the id prefix that they share with us.

Only nodes that have answered us become contacts. A bucket normally holds 8 contacts. The four farthest
buckets cover most of the id space, so they hold 128, 64, 32 and 16, as in libtorrent. The extra contacts let
a look-up start closer to its target.

In a full bucket, a new node can replace a contact that is failing, is much slower, or violates BEP 42 while
the new node complies. Otherwise the new node goes into the bucket's replacement cache, as a "spare".
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain

from kukuri_sidecar.proto.dht.distance import ID_BITS, key_of, shared_bits
from kukuri_sidecar.proto.dht.secure_id import is_secure
from kukuri_sidecar.proto.dht.subnets import is_local, network_of
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId

# Sizes of the four farthest buckets, as in libtorrent's extended routing table.
BUCKET_SIZES = (128, 64, 32, 16)
# Size of all other buckets (K in BEP 5).
BUCKET_SIZE = 8
# Size of each bucket's replacement cache, whose entries are called spares.
MAX_SPARES = 8
FRESH_S = 900.0  # BEP 5: a node is good for 15 minutes after its last answer
RECHECK_S = 60.0  # We wait this long before pinging an unresponsive contact again.
# A contact is removed after this many timeouts in a row. One timeout is enough if a replacement is cached.
MAX_FAILURES = 3
# A contact with a round-trip time above this may be replaced by a node that answers twice as fast.
SLOW_S = 0.3


class Contact:
    """A routing table entry: a DHT node that has answered one of our queries."""

    __slots__ = ("check_at", "failures", "info", "rtt_s")
    is_secure = True
    """Whether the node's id is valid for its IP address under BEP 42."""

    def __init__(self, info: NodeInfo, now: float, rtt_s: float) -> None:
        self.info = info
        self.rtt_s = rtt_s
        self.failures = 0
        self.check_at = now + FRESH_S
        """The time at which the contact becomes questionable (BEP 5) and is pinged."""

    def is_good(self, now: float) -> bool:
        """Return whether the node answered in the last 15 minutes and has not timed out since."""
        return not self.failures and now < self.check_at


class InsecureContact(Contact):
    """A contact whose id violates BEP 42. Using a subclass instead of a flag saves 16 bytes per contact."""

    __slots__ = ()
    is_secure = False


class RoutingTable:
    """Kademlia routing table. The four farthest buckets hold 128, 64, 32 and 16 contacts, the others 8."""

    __slots__ = ("_buckets", "_contacts_per_host", "_own_key", "_spares", "own_id")

    def __init__(self, own_id: DhtNodeId, contacts_per_host: int) -> None:
        self.own_id = own_id
        self._own_key = key_of(own_id)
        self._contacts_per_host = contacts_per_host
        # Bucket i holds the contacts whose ids share exactly i leading bits with our id.
        self._buckets: list[list[Contact]] = []
        # The replacement caches: bucket index -> spare nodes, newest last. Empty caches are removed.
        self._spares: dict[int, tuple[NodeInfo, ...]] = {}

    def __len__(self) -> int:
        return sum(map(len, self._buckets))

    def __iter__(self) -> Iterator[Contact]:
        return chain.from_iterable(self._buckets)

    def find(self, info: NodeInfo) -> Contact | None:
        """Return the contact with the node id and address in ``info``, or None."""
        index = self._index(info.node_id)
        if index < len(self._buckets):
            for contact in self._buckets[index]:
                if contact.info == info:
                    return contact
        return None

    # --- adding, updating and removing contacts --------------------------------------------------------

    def confirm(self, info: NodeInfo, now: float, rtt_s: float) -> None:
        """Refresh the contact of a node that has answered us, or add the node if there is room."""
        index = self._index(info.node_id)
        if index == ID_BITS:
            return
        while len(self._buckets) <= index:
            self._buckets.append([])
        bucket = self._buckets[index]
        for contact in bucket:
            if contact.info.node_id == info.node_id:
                if contact.info.addr == info.addr:
                    contact.rtt_s += (rtt_s - contact.rtt_s) / 4
                    contact.failures = 0
                    contact.check_at = now + FRESH_S
                    return
                if contact.is_good(now):
                    return  # keep the live contact and ignore a second address that claims its id
                bucket.remove(contact)
                break
        if not self._admits(bucket, info):
            return
        kind = Contact if is_secure(info.node_id, info.addr.host) else InsecureContact
        newcomer = kind(info, now, rtt_s)
        if len(bucket) >= _size(index):
            loser = _loser(bucket, newcomer)
            if loser is None:
                self._add_spare(index, info)
                return
            bucket.remove(loser)
        bucket.append(newcomer)
        self._drop_spare(index, info)

    def hear(self, info: NodeInfo) -> bool:
        """Put a node that queried us into the replacement cache; return whether its bucket has room."""
        bucket = self._bucket_of_stranger(info.node_id)
        if bucket is None:
            return False
        self._add_spare(self._index(info.node_id), info)
        return _has_place(bucket) and self._admits(bucket, info)

    def has_place(self, info: NodeInfo) -> bool:
        """Return whether the node is new to the routing table and its bucket has room for it."""
        bucket = self._bucket_of_stranger(info.node_id)
        return bucket is not None and _has_place(bucket) and self._admits(bucket, info)

    def fail(self, info: NodeInfo, now: float) -> None:
        """Record that a query to this node timed out.

        The node is removed after ``MAX_FAILURES`` timeouts in a row, or at once if a replacement is cached.
        """
        index, contact = self._index(info.node_id), self.find(info)
        self._drop_spare(index, info)
        if contact is not None:
            contact.failures += 1
            contact.check_at = now + RECHECK_S
            if contact.failures >= (1 if index in self._spares else MAX_FAILURES):
                self._buckets[index].remove(contact)

    def forget(self, info: NodeInfo) -> None:
        """Remove a contact. Call this when a node with a different id has answered at its address."""
        contact = self.find(info)
        if contact is not None:
            self._buckets[self._index(info.node_id)].remove(contact)

    def move(self, own_id: DhtNodeId, now: float) -> None:
        """Rebuild the buckets for our new node id, dropping contacts that are failing or no longer fit."""
        contacts = [contact for contact in self if not contact.failures]
        self.own_id, self._own_key = own_id, key_of(own_id)
        self._buckets, self._spares = [], {}
        for contact in contacts:
            self.confirm(contact.info, now, contact.rtt_s)

    # --- reading the table -----------------------------------------------------------------------------

    def closest(self, key: int, count: int) -> list[Contact]:
        """Return up to ``count`` contacts, closest to ``key`` first; those that timed out come last."""
        found: list[Contact] = []
        for dubious in (False, True):
            for group in self._groups(key):
                chosen = [contact for contact in group if bool(contact.failures) is dubious]
                chosen.sort(key=lambda contact: key_of(contact.info.node_id) ^ key)
                found += chosen[: count - len(found)]
                if len(found) == count:
                    return found
        return found

    def stalest(self) -> Contact | None:
        """Return the contact that is next due for a liveness ping, or None if the table is empty."""
        return min(self, key=lambda contact: contact.check_at, default=None)

    def take_spare(self) -> NodeInfo | None:
        """Pop a replacement node for a bucket that has room, preferring far buckets and recent nodes."""
        for index in sorted(self._spares):
            if index >= len(self._buckets) or len(self._buckets[index]) < BUCKET_SIZE:
                spare = self._spares[index][-1]
                self._drop_spare(index, spare)
                return spare
        return None

    def sparse_prefix(self) -> int | None:
        """Return the index of the farthest bucket with fewer than ``BUCKET_SIZE / 2`` contacts, or None.

        The nearest bucket is skipped: its id range contains too few nodes to fill it.
        """
        for index, bucket in enumerate(self._buckets[:-1]):
            if 2 * len(bucket) < BUCKET_SIZE:
                return index
        return None

    # --- private helpers -------------------------------------------------------------------------------

    def _index(self, node_id: DhtNodeId) -> int:
        return shared_bits(self._own_key, key_of(node_id))

    def _groups(self, key: int) -> Iterator[list[Contact]]:
        """Yield all contacts in groups, so that each group is entirely closer to ``key`` than the next.

        The first group is the bucket that ``key`` falls into. The second is all buckets with a higher index,
        combined. The buckets with a lower index follow one by one, in descending order.
        """
        index = shared_bits(self._own_key, key)
        if index < len(self._buckets):
            yield self._buckets[index]
            yield list(chain.from_iterable(self._buckets[index + 1 :]))
        yield from reversed(self._buckets[:index])

    def _admits(self, bucket: list[Contact], info: NodeInfo) -> bool:
        """Return whether the limits on contacts per subnet and per IP address allow adding this node.

        A node whose id violates BEP 42 is rejected if any contact has the same IP address.

        Check this before pinging an unknown node that queried us. Our ping is a query too, so the node may
        ping back. If neither side can add the other, the pings would never stop.
        """
        host, count = info.addr.host, 0
        if _is_crowded(bucket, host):
            return False
        for bucket in self._buckets:
            for contact in bucket:
                count += contact.info.addr.host == host
        return count < (self._contacts_per_host if is_secure(info.node_id, host) else 1)

    def _bucket_of_stranger(self, node_id: DhtNodeId) -> list[Contact] | None:
        """Return the bucket for a new node id; None if the id is our own or already in the routing table."""
        index = self._index(node_id)
        bucket = self._buckets[index] if index < len(self._buckets) else []
        is_known = index == ID_BITS or any(contact.info.node_id == node_id for contact in bucket)
        return None if is_known else bucket

    def _add_spare(self, index: int, info: NodeInfo) -> None:
        self._drop_spare(index, info)
        self._spares[index] = (*self._spares.get(index, ()), info)[-MAX_SPARES:]

    def _drop_spare(self, index: int, info: NodeInfo) -> None:
        spares = self._spares.get(index, ())
        if info in spares:
            if len(spares) == 1:
                del self._spares[index]
            else:
                self._spares[index] = tuple(spare for spare in spares if spare != info)


def _size(index: int) -> int:
    return BUCKET_SIZES[index] if index < len(BUCKET_SIZES) else BUCKET_SIZE


def _is_crowded(bucket: list[Contact], host: str) -> bool:
    """Return whether ``bucket`` already has a contact in the public /24 or /64 of ``host``.

    libtorrent has the same rule: restrict_routing_ips.
    """
    if is_local(host):
        return False
    network = network_of(host)
    return any(network_of(contact.info.addr.host) == network for contact in bucket)


def _has_place(bucket: list[Contact]) -> bool:
    return len(bucket) < BUCKET_SIZE or any(contact.failures for contact in bucket)


def _loser(contacts: list[Contact], newcomer: Contact) -> Contact | None:
    """Return the contact to evict from a full bucket in favour of ``newcomer``, or None to keep them all.

    First choice is the contact with most timeouts, then a BEP 42 violator, then a much slower contact.
    """
    worst = max(contacts, key=lambda contact: contact.failures)
    if worst.failures:
        return worst
    slowest = max(contacts, key=lambda contact: (not contact.is_secure, contact.rtt_s))
    if newcomer.is_secure and not slowest.is_secure:
        return slowest
    if newcomer.is_secure == slowest.is_secure and slowest.rtt_s > max(SLOW_S, 2 * newcomer.rtt_s):
        return slowest
    return None
