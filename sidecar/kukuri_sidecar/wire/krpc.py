"""Message types of the Mainline DHT: KRPC (BEP 5), with the extensions of BEP 32, 42, 43, 44 and 51.

The codec is in ``krpc_encode`` and ``krpc_decode``. Messages are named tuples for speed. Two messages of
different types can therefore compare equal, so check the type too.
"""

from __future__ import annotations

from enum import IntEnum, IntFlag
from typing import NamedTuple, TypeAlias

from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bencode import Encoded
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId, EndpointId, Target
from kukuri_sidecar.wire.mutable_item import MutableItem

# Our client version. It must have 4 bytes, or the Rust DHT library ``mainline`` drops the message.
VERSION = b"KS\x00\x01"
# Length of our transaction ids. Since version 6, the Rust DHT library ``mainline`` drops queries whose id has
# any other length.
TID_BYTES = 4
MAX_TID_BYTES = 64  # limit on a received transaction id, which our response has to echo
MAX_TOKEN_BYTES = 64  # limit on a write token; other DHT implementations use 4 or 20 bytes


class ErrorCode(IntEnum):
    """Error codes of BEP 5 and BEP 44. Unknown codes are kept as plain numbers."""

    UNREADABLE = 0  # Our decoder uses this code for a malformed response. The code is never sent.
    GENERIC = 201
    SERVER = 202
    PROTOCOL = 203
    METHOD_UNKNOWN = 204
    VALUE_TOO_BIG = 205
    INVALID_SIGNATURE = 206
    SALT_TOO_BIG = 207
    CAS_MISMATCH = 301
    SEQ_TOO_OLD = 302


class Want(IntFlag):
    """The address families of the nodes that a query asks for (BEP 32).

    With ``NOTHING``, the responder uses the family of the query's source address.
    """

    NOTHING = 0
    NODES = 1
    NODES6 = 2


class Ping(NamedTuple):
    """Asks whether the node is alive."""


class FindNodeQuery(NamedTuple):
    """Asks for the nodes closest to ``target``.

    The decoder also returns this type for an unknown method that has a target argument.
    """

    target: Target
    want: Want = Want.NOTHING


class GetPeersQuery(NamedTuple):
    """Asks for the peers that announced ``info_hash``."""

    info_hash: Target
    want: Want = Want.NOTHING


class AnnouncePeerQuery(NamedTuple):
    """Announces the sender as a peer of ``info_hash``.

    If ``implied_port`` is set, the query's UDP source port is announced and ``port`` may be None. Our own
    queries always include ``port``, because libtorrent requires it.
    """

    info_hash: Target
    port: int | None
    implied_port: bool
    token: bytes


class Get(NamedTuple):
    """Asks for the BEP 44 item at ``target``. With ``seq``, only a newer version of the item is returned.

    Without ``seq``, the Rust DHT library ``mainline`` looks only for immutable items. So we send 0 when we
    look up a mutable item for which we know no sequence number.

    A node may withhold the value until it has validated our address. We then repeat the query with the
    ``token`` from that node's response. A token in a get query is our extension, which other implementations
    ignore.
    """

    target: Target
    seq: int | None = None
    want: Want = Want.NOTHING
    token: bytes | None = None


class PutMutableQuery(NamedTuple):
    """Asks a DHT node to store ``item`` (BEP 44).

    If ``cas`` (compare-and-swap) is set, the node replaces only an item with that sequence number.
    """

    item: MutableItem
    token: bytes
    cas: int | None = None


class PutImmutableQuery(NamedTuple):
    """Asks to store ``value`` under its hash."""

    value: Encoded
    token: bytes


class SampleInfohashes(NamedTuple):
    """Asks for a sample of the infohashes that the node stores (BEP 51)."""

    target: Target
    want: Want = Want.NOTHING


Args: TypeAlias = (
    Ping
    | FindNodeQuery
    | GetPeersQuery
    | AnnouncePeerQuery
    | Get
    | PutMutableQuery
    | PutImmutableQuery
    | SampleInfohashes
)


class Query(NamedTuple):
    """A well-formed KRPC query. ``tid`` is the transaction id, which the response must echo."""

    tid: bytes
    sender_id: DhtNodeId
    args: Args
    read_only: bool = False
    """If true, the sender answers no queries, so other nodes must not add it to routing tables (BEP 43)."""
    version: bytes | None = VERSION


class BadQuery(NamedTuple):
    """An invalid query, with the error code and text to send in response."""

    tid: bytes
    code: ErrorCode
    text: str


class Samples(NamedTuple):
    """A sample of the infohashes that a node stores (BEP 51).

    The node stores ``total`` infohashes and draws a new sample every ``interval_s`` seconds.
    """

    interval_s: int
    total: int
    info_hashes: tuple[Target, ...]


class Response(NamedTuple):
    """A successful KRPC response. Fields that the response did not contain are None or empty."""

    tid: bytes
    sender_id: DhtNodeId
    nodes: tuple[NodeInfo, ...] | None = None
    nodes6: tuple[NodeInfo, ...] | None = None
    token: bytes | None = None
    peers: tuple[SocketAddr, ...] = ()
    value: Encoded | None = None
    public_key: EndpointId | None = None
    seq: int | None = None
    signature: bytes | None = None
    samples: Samples | None = None
    ip: SocketAddr | None = None
    """The receiver's address as the sender sees it (BEP 42)."""
    version: bytes | None = VERSION


class Error(NamedTuple):
    """An error answer. ``code`` may be any number; ``text`` is for logs."""

    tid: bytes
    code: int
    text: str
    ip: SocketAddr | None = None
    version: bytes | None = VERSION


Message: TypeAlias = Query | BadQuery | Response | Error
