"""Queue of a DHT node's output: KRPC messages to send, and notifications for the code that drives it."""

from __future__ import annotations

from typing import NamedTuple, TypeAlias

from kukuri_sidecar.proto.dht.events import Notice
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.krpc import Error, Query, Response


class SendMessage(NamedTuple):
    """A message to encode and send."""

    to: SocketAddr
    message: Query | Response | Error


Outgoing: TypeAlias = SendMessage | Notice


class EngineOutbox:
    """A FIFO queue of the messages and notifications that the DHT node has produced."""

    __slots__ = ("_effects",)

    def __init__(self) -> None:
        self._effects: list[Outgoing] = []

    def send(self, to: SocketAddr, message: Query | Response | Error) -> None:
        """Queue a KRPC message to be sent to the address ``to``."""
        self._effects.append(SendMessage(to, message))

    def tell(self, notice: Notice) -> None:
        """Queue a notification for the code that drives the DHT node."""
        self._effects.append(notice)

    def drain(self) -> list[Outgoing]:
        """Remove and return all queued messages and notifications, oldest first."""
        effects, self._effects = self._effects, []
        return effects
