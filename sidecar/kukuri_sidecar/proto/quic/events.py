"""Events that ``EndpointCore`` reports to the application, each about one connection."""

from __future__ import annotations

from enum import StrEnum
from typing import Generic, TypeVar

from msgspec import Struct

from kukuri_sidecar.errors import SidecarError

# The type of a connection: ``ConnectionCore``, whose module imports this one.
C = TypeVar("C")


class LossKind(StrEnum):
    """Why a connection ended."""

    IDLE = "idle"  # the connection timed out, or no usable network path was left
    CLOSED = "closed"  # closed by the peer, or by aioquic because the peer violated the protocol
    RESET = "reset"  # the peer lost its state (stateless reset)
    LOCAL = "local"  # our application closed the connection


class ConnectionLost(Struct, frozen=True):
    """How a connection ended.

    ``code`` is a QUIC transport error code if ``is_transport`` is true, otherwise an application error code.
    """

    code: int
    reason: str
    by_peer: bool
    kind: LossKind
    is_transport: bool = False


class Established(Struct, Generic[C], frozen=True):
    """The connection is established and the peer's key is proven, after a dial or an inbound handshake."""

    connection: C


class DialFailed(Struct, Generic[C], frozen=True):
    """A dial failed; ``error`` is the exception to raise to whoever started the dial."""

    connection: C
    error: SidecarError


class StreamData(Struct, Generic[C]):
    """In-order data arrived on a stream; ``end`` is true if the stream ends with it (FIN).

    Call the connection's ``consume`` after processing the data, to grant the peer new flow control credit.
    """

    connection: C
    stream_id: int
    data: bytes
    end: bool


class StreamReset(Struct, Generic[C], frozen=True):
    """The peer sent RESET_STREAM.

    The stream's flow control credit is already released. Do not release it again with ``connection.consume``.
    """

    connection: C
    stream_id: int
    code: int


class StreamStopped(Struct, Generic[C], frozen=True):
    """The peer does not want our data (STOP_SENDING); our sending side has ended."""

    connection: C
    stream_id: int
    code: int


class Progressed(Struct, Generic[C], frozen=True):
    """The peer acknowledged packets, so the send buffers of the streams may have room again."""

    connection: C


class Stalled(Struct, Generic[C], frozen=True):
    """A probe of a lasting connection has gone unanswered. This repeats until the peer is heard again."""

    connection: C


class Moved(Struct, Generic[C], frozen=True):
    """The connection has migrated to a different remote address."""

    connection: C


class AddressesAnnounced(Struct, Generic[C], frozen=True):
    """An iroh node that we dialled has announced another address at which it may be reachable."""

    connection: C


class NoteReceived(Struct, Generic[C], frozen=True):
    """The peer sent an unreliable DATAGRAM frame of up to ``MAX_NOTE_BYTES``."""

    connection: C
    data: bytes


class Closed(Struct, Generic[C], frozen=True):
    """An established connection has ended. No further events follow for this connection."""

    connection: C
    lost: ConnectionLost


QuicEvent = (
    Established[C]
    | DialFailed[C]
    | StreamData[C]
    | StreamReset[C]
    | StreamStopped[C]
    | Progressed[C]
    | Moved[C]
    | Stalled[C]
    | AddressesAnnounced[C]
    | NoteReceived[C]
    | Closed[C]
)
