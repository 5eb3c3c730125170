"""Events of the endpoint core for its owner. Every event names its connection."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from msgspec import Struct

from kukuri_sidecar.errors import SidecarError

if TYPE_CHECKING:
    from kukuri_sidecar.proto.quic.connection import ConnectionCore


class LossKind(StrEnum):
    """Why a connection ended."""

    IDLE = "idle"  # nothing arrived for the idle time, or no path was left
    CLOSED = "closed"  # closed by the peer, or by aioquic because the peer violated the protocol
    RESET = "reset"  # the peer lost its state (stateless reset)
    LOCAL = "local"  # we closed it


class ConnectionLost(Struct, frozen=True):
    """How a connection ended. ``code`` is an application code unless ``is_transport``."""

    code: int
    reason: str
    by_peer: bool
    kind: LossKind
    is_transport: bool = False


class Established(Struct, frozen=True):
    """The connection is established and the peer's key is proven, after a dial or an inbound handshake."""

    connection: ConnectionCore


class DialFailed(Struct, frozen=True):
    """The dial ended without a connection; ``error`` is for the caller."""

    connection: ConnectionCore
    error: SidecarError


@dataclass(slots=True)
class StreamData:
    """Stream data in order; ``end`` marks the end of the stream. Give the credit back by ``consume``."""

    connection: ConnectionCore
    stream_id: int
    data: bytes
    end: bool


class StreamReset(Struct, frozen=True):
    """The peer reset its sending side; the credit has been returned already."""

    connection: ConnectionCore
    stream_id: int
    code: int


class StreamStopped(Struct, frozen=True):
    """The peer does not want our data (STOP_SENDING); our sending side has ended."""

    connection: ConnectionCore
    stream_id: int
    code: int


class Progressed(Struct, frozen=True):
    """Acknowledgements arrived: backlogs may be smaller."""

    connection: ConnectionCore


class Moved(Struct, frozen=True):
    """The peer has another address now."""

    connection: ConnectionCore


class AddressesAnnounced(Struct, frozen=True):
    """An iroh node that we dialled has named a new address of its own."""

    connection: ConnectionCore


class NoteReceived(Struct, frozen=True):
    """The peer sent an unreliable DATAGRAM frame of up to ``MAX_NOTE_BYTES``."""

    connection: ConnectionCore
    data: bytes


class Closed(Struct, frozen=True):
    """An established connection ended; its last event."""

    connection: ConnectionCore
    lost: ConnectionLost


QuicEvent = (
    Established
    | DialFailed
    | StreamData
    | StreamReset
    | StreamStopped
    | Progressed
    | Moved
    | AddressesAnnounced
    | NoteReceived
    | Closed
)
