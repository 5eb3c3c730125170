"""Asks a relay at which address it sees us: QUIC address discovery (draft-ietf-quic-address-discovery).

The relay's certificate is not checked. Whoever could answer in its place could also rewrite the source of our
packets, and a wrong address only wastes a peer's dial.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from aioquic.buffer import encode_uint_var
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.connection import END_STATES, QuicConnection
from aioquic.quic.packet import QuicProtocolVersion
from aioquic.tls import Epoch

from kukuri_sidecar.wire.addr import SocketAddr

if TYPE_CHECKING:
    from aioquic.buffer import Buffer

# The numbers and names are those of iroh-relay 1.6.0 (src/quic.rs) and noq 1.6.0.
PORT = 7842
ALPN = "/iroh-qad/0"
RECEIVES_REPORTS = encode_uint_var(0x9F81A176) + b"\x01\x01"  # A transport parameter with the value 1.
OBSERVED_V4, OBSERVED_V6 = 0x9F81A6, 0x9F81A7
FINISHED = 1, "finished"
VERIFY_NONE = 0  # Equals ``ssl.CERT_NONE``.
MAX_DATAGRAMS = 32  # A handshake with a long certificate chain takes about ten.


class _Client(QuicConnection):
    observed: SocketAddr | None = None

    def _initialize(self, peer_cid: bytes) -> None:
        super()._initialize(peer_cid)
        library: Any = self  # Typed Any so that we can replace aioquic's private parts.
        library.tls._set_peer_certificates = library.tls._check_certificate_verify_signature = lambda _: None
        handler = self._read_observed, frozenset({Epoch.ONE_RTT})
        library._QuicConnection__frame_handlers |= dict.fromkeys((OBSERVED_V4, OBSERVED_V6), handler)

    def _serialize_transport_parameters(self) -> bytes:
        return super()._serialize_transport_parameters() + RECEIVES_REPORTS

    def _read_observed(self, _context: object, frame_type: int, buf: Buffer) -> None:
        buf.pull_uint_var()  # The sequence number does not matter for a single report.
        packed = buf.pull_bytes(4 if frame_type == OBSERVED_V4 else 16)
        self.observed = SocketAddr.from_packed(packed, buf.pull_uint16())


class AddressQuery:
    """One connection to a relay. After each call, send what ``datagrams`` returns, until ``is_over``."""

    def __init__(self, relay: SocketAddr, server_name: str | None, now: float) -> None:
        settings = QuicConfiguration(
            alpn_protocols=[ALPN],
            server_name=server_name,
            verify_mode=VERIFY_NONE,
            migrate_to_preferred_address=False,
            supported_versions=[QuicProtocolVersion.VERSION_1],
        )
        self._relay = relay
        self._received = 0
        self._quic = _Client(configuration=settings)
        self._quic.connect(relay, now)

    @property
    def observed(self) -> SocketAddr | None:
        """Our address, once the relay has reported it."""
        return self._quic.observed

    @property
    def is_over(self) -> bool:
        """Whether the relay has answered, or never will."""
        return self.observed is not None or self._received >= MAX_DATAGRAMS or self._quic._state in END_STATES

    def deadline(self) -> float:
        """Return when to call ``on_deadline``."""
        return self._quic.get_timer() or 0.0

    def on_deadline(self, now: float) -> None:
        """Retransmit what was lost."""
        self._quic.handle_timer(now)

    def receive(self, datagram: bytes, now: float) -> None:
        """Handle a datagram of the relay."""
        if not self.is_over:
            self._received += 1
            self._quic.receive_datagram(datagram, self._relay, now)

    def datagrams(self, now: float) -> list[bytes]:
        """Return the datagrams to send to the relay; after its answer, these close the connection."""
        if self.observed:
            self._quic.close(FINISHED[0], reason_phrase=FINISHED[1])
        return [data for data, _ in self._quic.datagrams_to_send(now)]
