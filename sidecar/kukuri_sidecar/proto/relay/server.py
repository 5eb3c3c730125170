"""Server side of the relay protocol: authenticates clients and forwards their datagrams.

If several connections have the same endpoint id, datagrams go to the newest connection that is still open, as
in iroh-relay. The caller does the I/O, and calls ``opened``, ``receive`` and ``closed`` for each connection.
Any hashable value can identify a connection.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from msgspec import Struct, field

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire import relay_frames as wire
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId

# When a client disconnects, the relay notifies the peers to which the client has sent datagrams. The relay
# remembers at most this many peers per client.
MAX_PARTNERS = 1_024
_DATAGRAMS = (wire.FrameType.TO_RELAY, wire.FrameType.TO_RELAY_BATCH)
_LEAST_BYTES = {wire.FrameType.TO_RELAY: 1 + ID_BYTES + 1, wire.FrameType.TO_RELAY_BATCH: 1 + ID_BYTES + 3}


class SendToClient(Struct, frozen=True):
    """Tells the caller to send ``message`` to a client.

    If ``is_datagram`` is set, the caller may drop the message when the client is slow.
    """

    to: Hashable
    message: bytes
    is_datagram: bool = False


class Close(Struct, frozen=True):
    """Tells the caller to close a connection once its queued messages are sent."""

    connection: Hashable


Effect = SendToClient | Close


class _Client(Struct):
    challenge: bytes
    urls: Sequence[str | None]
    endpoint_id: EndpointId | None = None
    partners: BoundedMap[EndpointId, None] = field(default_factory=lambda: BoundedMap(MAX_PARTNERS))


class RelayTable:
    """Sans-IO state machine of a relay server, covering all its client connections."""

    def __init__(self, rng: Rng, max_clients: int) -> None:
        self.forwarded = 0
        self.undeliverable = 0
        self._rng = rng
        self._max_clients = max_clients
        self._clients: dict[Hashable, _Client] = {}
        # The authenticated connections of each endpoint id, oldest first.
        self._by_id: dict[EndpointId, list[Hashable]] = {}

    def __len__(self) -> int:
        return len(self._clients)

    @property
    def is_full(self) -> bool:
        """Whether a further connection would be refused."""
        return len(self._clients) >= self._max_clients

    def is_served(self, connection: Hashable) -> bool:
        """Return whether the client is authenticated."""
        client = self._clients.get(connection)
        return client is not None and client.endpoint_id is not None

    def opened(self, connection: Hashable, urls: Sequence[str] = ()) -> list[Effect]:
        """Send a challenge to a new connection, or refuse it if the relay is full.

        ``urls`` are this relay's canonical URLs. A protocol version 3 client must sign one of them. Pass no
        URLs for a version 2 client.
        """
        if self.is_full:
            return [SendToClient(connection, wire.encode_denied("the relay is full")), Close(connection)]
        challenge = self._rng.getrandbits(8 * wire.CHALLENGE_BYTES).to_bytes(wire.CHALLENGE_BYTES, "big")
        self._clients[connection] = _Client(challenge, urls or (None,))
        return [SendToClient(connection, wire.encode_challenge(challenge))]

    def receive(self, connection: Hashable, message: bytes) -> list[Effect]:
        """Handle one message from a client. A protocol violation closes the client's connection."""
        client = self._clients.get(connection)
        if client is None:
            return []
        if client.endpoint_id is None:
            return self._admit(connection, client, message)
        if message[:1] and message[0] in _DATAGRAMS:
            return self._forward(connection, client.endpoint_id, client, message)
        try:
            frame = wire.decode(message)
        except DecodeError:
            return [Close(connection)]
        return (
            [SendToClient(connection, wire.encode_pong(frame.data))]
            if isinstance(frame, wire.RelayPing)
            else []
        )

    def closed(self, connection: Hashable) -> list[Effect]:
        """Remove a connection.

        If the client has another connection, that connection takes over. Otherwise the peers to which the
        client sent datagrams are notified that it has left.
        """
        client = self._clients.pop(connection, None)
        if client is None or client.endpoint_id is None:
            return []
        own_id = client.endpoint_id
        others = self._by_id[own_id]
        was_active = others[-1] == connection
        others.remove(connection)
        if others:
            return [SendToClient(others[-1], wire.encode_status(wire.Status.HEALTHY))] if was_active else []
        del self._by_id[own_id]
        gone = wire.encode_gone(own_id)
        return [SendToClient(self._by_id[peer][-1], gone) for peer in client.partners if peer in self._by_id]

    def _admit(self, connection: Hashable, client: _Client, message: bytes) -> list[Effect]:
        try:
            frame = wire.decode(message)
        except DecodeError:
            return [Close(connection)]
        if not isinstance(frame, wire.ClientAuth) or not any(
            wire.is_answer_to(frame, client.challenge, url) for url in client.urls
        ):
            return [SendToClient(connection, wire.encode_denied("signature invalid")), Close(connection)]
        client.endpoint_id = frame.endpoint_id
        others = self._by_id.setdefault(frame.endpoint_id, [])
        effects: list[Effect] = [SendToClient(connection, wire.CONFIRMED_FRAME)]
        if others:
            effects.append(SendToClient(others[-1], wire.encode_status(wire.Status.SAME_ID_ELSEWHERE)))
        others.append(connection)
        return effects

    def _forward(
        self, connection: Hashable, own_id: EndpointId, client: _Client, message: bytes
    ) -> list[Effect]:
        if not _LEAST_BYTES[wire.FrameType(message[0])] <= len(message) <= wire.MAX_FRAME_BYTES:
            return [Close(connection)]
        peer = EndpointId(message[1 : 1 + ID_BYTES])
        receivers = self._by_id.get(peer)
        if not receivers:
            self.undeliverable += 1
            return []
        client.partners.add(peer, None)
        self.forwarded += 1
        return [SendToClient(receivers[-1], wire.forwarded(message, own_id), is_datagram=True)]
