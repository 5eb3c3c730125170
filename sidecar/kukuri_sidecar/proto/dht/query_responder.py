"""Builds the answers to inbound DHT queries, each within a size limit that the caller sets.

Rate limiting and address validation are left to the module ``query_handler``.
"""

from __future__ import annotations

from typing import NamedTuple, assert_never

from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.proto.dht.routing_table import RoutingTable
from kukuri_sidecar.proto.dht.storage import Storage, StoredItem
from kukuri_sidecar.proto.dht.tokens import TOKEN_BYTES, Tokens
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NODE6_BYTES, NODE_BYTES, PEER6_BYTES, PEER_BYTES
from kukuri_sidecar.wire.ids import DHT_ID_BYTES, Target
from kukuri_sidecar.wire.krpc import ErrorCode, Response, Want
from kukuri_sidecar.wire.mutable_item import immutable_target

# About this many peers fit into one response datagram. libtorrent uses the same limit.
MAX_PEERS_PER_ANSWER = 100
# We ask crawlers to wait this long between infohash samples (BEP 51's maximum), as our data changes slowly.
SAMPLE_INTERVAL_S = 21_600

# Bencoded sizes of the parts of a response, in bytes. Each size includes keys and delimiters.
_BASE = 44
_TOKEN = 7 + 2 + TOKEN_BYTES
_IP, _IP6 = 4 + 2 + PEER_BYTES, 4 + 3 + PEER6_BYTES
_VERSION = 3 + 2 + len(krpc.VERSION)
_NODES = 8 + 5  # Overhead of a node list: the key "6:nodes6" plus a length prefix such as "1000:".
_VALUES = 8 + 2  # size of the "values" field without its peer entries
_PEER, _PEER6 = 2 + PEER_BYTES, 3 + PEER6_BYTES
_SEQ = 5 + 2  # size of the "seq" field without the digits of the number
_KEY_AND_SIGNATURE = 3 + 3 + 32 + 5 + 3 + 64
_VALUE = 3  # size of the "v" field without the stored value
# Bencoded size of a BEP 51 response's fields, without the infohashes. The three terms are the lengths of
# "8:interval" + "i21600e", "3:num" + "i999999e" and "7:samples" + "1000:".
_SAMPLES = (10 + 7) + (5 + 8) + (9 + 5)

_TEXTS = {
    ErrorCode.SERVER: "storage is full",
    ErrorCode.PROTOCOL: "invalid token",
    ErrorCode.INVALID_SIGNATURE: "invalid signature",
    ErrorCode.CAS_MISMATCH: "cas mismatch",
    ErrorCode.SEQ_TOO_OLD: "sequence number less than current",
}


class QueryAnswer(NamedTuple):
    """An answer of at most ``size`` bytes. ``is_withheld`` is True if the requested item did not fit."""

    message: Response | krpc.Error
    size: int
    is_withheld: bool = False


class _Parts:
    """Tracks how many bytes are left for the optional fields of a response."""

    def __init__(self, room: int) -> None:
        self.room = room

    def fits(self, size: int) -> bool:
        """Return whether a field of ``size`` bytes fits; if so, reserve its space."""
        if size > self.room:
            return False
        self.room -= size
        return True

    def places(self, each: int, most: int) -> int:
        """Return how many entries of ``each`` bytes still fit, up to ``most``. No space is reserved."""
        return max(0, min(most, self.room // each))


class QueryResponder:
    """Builds the answers to inbound DHT queries."""

    __slots__ = ("_is_v6", "_rng", "_storage", "_table", "_tokens", "config")

    def __init__(
        self, config: DhtCoreConfig, table: RoutingTable, storage: Storage, is_v6: bool, rng: Rng
    ) -> None:
        self.config = config
        self._table = table
        self._storage = storage
        self._is_v6 = is_v6
        self._rng = rng
        self._tokens = Tokens(rng)

    def proves(self, args: krpc.Args, host: str, now: float) -> bool:
        """Return whether the query has a token that we issued to ``host``, which rules out spoofing."""
        match args:
            case krpc.AnnouncePeerQuery(info_hash, _, _, token):
                return self._tokens.is_valid(token, host, info_hash, now)
            case krpc.PutMutableQuery(item, token, _):
                return self._tokens.is_valid(token, host, item.target, now)
            case krpc.PutImmutableQuery(value, token):
                return self._tokens.is_valid(token, host, immutable_target(value), now)
            case krpc.Get(target, _, _, bytes() as token):
                return self._tokens.is_valid(token, host, target, now)
            case _:
                return False

    def answer(
        self, query: krpc.Query, sender: SocketAddr, budget: int, has_token: bool, now: float
    ) -> QueryAnswer:
        """Build an answer of at most ``budget`` bytes. ``has_token`` means the query's token is valid."""
        args = query.args
        parts = _Parts(budget - _base(query.tid))
        response = Response(query.tid, self._table.own_id)
        is_withheld = False
        match args:
            case krpc.Ping():
                pass
            case krpc.FindNodeQuery(target, want):
                response = self._with_nodes(response, parts, target, want)
            case krpc.GetPeersQuery():
                response = self._with_peers(response, parts, args, sender, now)
            case krpc.Get(target, seq, want, _):
                stored = self._storage.items.get(target, now)
                if stored is not None:
                    response, is_withheld = _with_item(response, parts, stored, seq)
                response = self._with_token(response, parts, target, sender, now)
                response = self._with_nodes(response, parts, target, want)
            case krpc.SampleInfohashes(target, want):
                response = self._with_samples(response, parts, target, want)
            case krpc.AnnouncePeerQuery() | krpc.PutMutableQuery() | krpc.PutImmutableQuery():
                code = self._store(args, sender, now) if has_token else ErrorCode.PROTOCOL
                if code is not None:
                    return refuse(query.tid, code, _TEXTS[code], sender)
            case _:
                assert_never(args)
        ip = sender if parts.fits(_IP6 if self._is_v6 else _IP) else None
        version = krpc.VERSION if parts.fits(_VERSION) else None
        return QueryAnswer(response._replace(ip=ip, version=version), budget - parts.room, is_withheld)

    # --- storing puts and announces --------------------------------------------------------------------

    def _store(
        self,
        args: krpc.AnnouncePeerQuery | krpc.PutMutableQuery | krpc.PutImmutableQuery,
        sender: SocketAddr,
        now: float,
    ) -> ErrorCode | None:
        own_id, storage = self._table.own_id, self._storage
        storage.touched(now)
        match args:
            case krpc.AnnouncePeerQuery(info_hash, port, implied_port, _):
                peer = SocketAddr(sender.host, sender.port if implied_port or port is None else port)
                return storage.peers.announce(info_hash, peer, own_id, now)
            case krpc.PutMutableQuery(item, _, cas):
                if not item.has_valid_signature():
                    return ErrorCode.INVALID_SIGNATURE
                return storage.items.put_mutable(item, cas, own_id, now)
            case krpc.PutImmutableQuery(value, _):
                return storage.items.put_immutable(immutable_target(value), value, own_id, now)

    # --- adding optional fields to a response ----------------------------------------------------------

    def _with_nodes(self, response: Response, parts: _Parts, target: Target, want: Want) -> Response:
        """Add the contacts that are closest to ``target`` to the response.

        Our routing table covers one IP family. A request for the other family gets an empty list.
        """
        own = Want.NODES6 if self._is_v6 else Want.NODES
        want = want or own
        own_nodes = other_nodes = None
        if own in want and parts.fits(_NODES):
            size = NODE6_BYTES if self._is_v6 else NODE_BYTES
            closest = self._table.closest(key_of(target), parts.places(size, self.config.k))
            own_nodes = tuple(contact.info for contact in closest)
            parts.fits(len(own_nodes) * size)
        if want & ~own and parts.fits(_NODES):
            other_nodes = ()
        nodes, nodes6 = (other_nodes, own_nodes) if self._is_v6 else (own_nodes, other_nodes)
        return response._replace(nodes=nodes, nodes6=nodes6)

    def _with_peers(
        self, response: Response, parts: _Parts, args: krpc.GetPeersQuery, sender: SocketAddr, now: float
    ) -> Response:
        """Add a write token, the closest nodes and the stored peers to a ``get_peers`` response.

        BEP 32 requires nodes in every response, so nodes get up to half of the space and peers get the rest.
        """
        response = self._with_token(response, parts, args.info_hash, sender, now)
        kept, parts.room = parts.room // 2, parts.room - parts.room // 2
        response = self._with_nodes(response, parts, args.info_hash, args.want)
        parts.room += kept
        if not parts.fits(_VALUES):
            return response
        size = _PEER6 if self._is_v6 else _PEER
        places = parts.places(size, MAX_PEERS_PER_ANSWER)
        peers = self._storage.peers.peers(args.info_hash, places, self._rng, now)
        parts.fits(len(peers) * size)
        return response._replace(peers=tuple(peers))

    def _with_samples(self, response: Response, parts: _Parts, target: Target, want: Want) -> Response:
        if not parts.fits(_SAMPLES):
            return response
        response = self._with_nodes(response, parts, target, want)
        peers = self._storage.peers
        hashes = peers.infohashes(parts.places(DHT_ID_BYTES, len(peers)), self._rng)
        parts.fits(len(hashes) * DHT_ID_BYTES)
        return response._replace(samples=krpc.Samples(SAMPLE_INTERVAL_S, len(peers), tuple(hashes)))

    def _with_token(
        self, response: Response, parts: _Parts, target: Target, sender: SocketAddr, now: float
    ) -> Response:
        if not parts.fits(_TOKEN):
            return response
        return response._replace(token=self._tokens.make(sender.host, target, now))


def refuse(tid: bytes, code: ErrorCode, text: str, sender: SocketAddr) -> QueryAnswer:
    """Build the KRPC error that rejects the query with transaction id ``tid``."""
    return QueryAnswer(krpc.Error(tid, code, text, sender), _base(tid) + len(text) + _IP6 + _VERSION)


def _base(tid: bytes) -> int:
    return _BASE + len(tid) + len(str(len(tid)))


def _with_item(
    response: Response, parts: _Parts, stored: StoredItem, known_seq: int | None
) -> tuple[Response, bool]:
    """Add the stored item to the response. Return the response and whether the item was too large.

    If the item is too large or the requester already has it, only its sequence number is added.
    """
    item, value_size = stored.item, _VALUE + len(stored.value)
    if item is None:
        if parts.fits(value_size):
            return response._replace(value=stored.value), False
        return response._replace(seq=0 if parts.fits(_SEQ + 1) else None), True
    is_wanted, seq_size = known_seq is None or item.seq > known_seq, _SEQ + len(str(item.seq))
    if is_wanted and parts.fits(_KEY_AND_SIGNATURE + seq_size + value_size):
        full = response._replace(
            value=item.value, public_key=item.public_key, seq=item.seq, signature=item.signature
        )
        return full, False
    return response._replace(seq=item.seq if parts.fits(seq_size) else None), is_wanted
