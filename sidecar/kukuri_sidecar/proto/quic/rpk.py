"""Raw public keys in TLS 1.3 (RFC 7250), both ways, Ed25519 only, on aioquic's TLS engine.

An endpoint's "certificate" is the 44-byte SubjectPublicKeyInfo of its Ed25519 key. Extensions 19 and 20
negotiate this type for both sides, as iroh requires. aioquic supports X.509 only, but all it uses is
``public_bytes`` of our certificate and ``public_key`` of the peer's, so a small object replaces both. Path
validation is off because the key itself is the identity. Anything unexpected ends the handshake.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, cast

from aioquic import tls
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.packet import QuicProtocolVersion
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey, is_valid_endpoint_id

if TYPE_CHECKING:
    from aioquic._buffer import Buffer

EXT_CLIENT_CERTIFICATE_TYPE = 19
EXT_SERVER_CERTIFICATE_TYPE = 20
RAW_PUBLIC_KEY = 2  # RFC 7250 section 7, certificate type
SPKI_PREFIX = bytes.fromhex(
    "302a300506032b6570032100"
)  # RFC 8410: SEQUENCE { Ed25519 }, BIT STRING of 32 bytes
SPKI_BYTES = len(SPKI_PREFIX) + 32
VERIFY_NONE = 0  # ssl.CERT_NONE; the import rules forbid ``ssl`` in this layer
MAX_DATAGRAM_FRAME_BYTES = 65_535  # as iroh announces; we drop frames that are longer than ``MAX_NOTE_BYTES``


class _CertificateRequired(tls.Alert):
    """The client sent an empty Certificate; iroh answers with the same alert (0x174)."""

    description = tls.AlertDescription.certificate_required


class RawPublicKey:
    """Replaces the ``x509.Certificate`` that aioquic expects."""

    __slots__ = ("_key", "endpoint_id")

    def __init__(self, endpoint_id: EndpointId) -> None:
        self.endpoint_id = endpoint_id
        self._key = Ed25519PublicKey.from_public_bytes(endpoint_id)

    @classmethod
    def from_spki(cls, der: bytes) -> RawPublicKey:
        """Parse the only allowed encoding; raise a TLS alert for anything else.

        Low-order points are refused too, because anyone can forge signatures for them (iroh:
        ``verify_strict``).
        """
        if len(der) != SPKI_BYTES or not der.startswith(SPKI_PREFIX):
            raise tls.AlertUnsupportedCertificate("not an Ed25519 SubjectPublicKeyInfo")
        endpoint_id = EndpointId(der[len(SPKI_PREFIX) :])
        if not is_valid_endpoint_id(endpoint_id):
            raise tls.AlertBadCertificate("not a usable Ed25519 point")
        return cls(endpoint_id)

    def public_bytes(self, _encoding: object) -> bytes:
        """Return the SubjectPublicKeyInfo; ``_encoding`` is ignored (aioquic asks for DER)."""
        return SPKI_PREFIX + self.endpoint_id

    def public_key(self) -> Ed25519PublicKey:
        """Return the key that verifies the peer's CertificateVerify."""
        return self._key


_LASTING = (
    *("state", "alpn_negotiated", "found_peer", "_peer_certificate"),
    *("_receive_buffer", "new_session_ticket_cb"),  # needed by tls.Context.handle_message
)


class RawKeyContext(tls.Context):
    """aioquic's TLS state machine, restricted to raw Ed25519 keys in both directions."""

    def __init__(
        self, settings: QuicConfiguration, replaced: tls.Context, expected_peer: EndpointId | None
    ) -> None:
        """Take over from the unused context that QuicConnection built. A server has no ``expected_peer``."""
        super().__init__(
            is_client=settings.is_client,
            alpn_protocols=settings.alpn_protocols,
            cipher_suites=settings.cipher_suites,
            server_name=settings.server_name,
            verify_mode=settings.verify_mode,
        )
        self.certificate = settings.certificate
        self.certificate_private_key = settings.private_key
        self.alpn_cb = self._require_raw_keys  # called once the peer's extensions are known
        self.received_extensions_cb = replaced.received_extensions_cb
        self.update_traffic_key_cb = replaced.update_traffic_key_cb
        self.found_peer: EndpointId | None = None  # presented but not yet proven; for error messages
        self._expected_peer = expected_peer
        self._signature_algorithms = [tls.SignatureAlgorithm.ED25519]
        self._supported_groups = [tls.Group.X25519]
        if settings.is_client:
            types = bytes([1, RAW_PUBLIC_KEY])  # ClientHello: a list of types, RFC 7250 section 3
        else:
            types = bytes([RAW_PUBLIC_KEY])  # EncryptedExtensions: the chosen one
            self._request_client_certificate = True
        self.handshake_extensions = [
            *replaced.handshake_extensions,
            (EXT_CLIENT_CERTIFICATE_TYPE, types),
            (EXT_SERVER_CERTIFICATE_TYPE, types),
        ]

    def end_handshake(self) -> None:
        """Free everything but the peer's identity and what it takes to read late session tickets."""
        self.__dict__ = {name: vars(self)[name] for name in _LASTING}

    @property
    def proven_peer(self) -> EndpointId | None:
        """The id whose key signed the handshake; None until the peer's Finished is accepted."""
        done = self.state in (tls.State.CLIENT_POST_HANDSHAKE, tls.State.SERVER_POST_HANDSHAKE)
        certificate: object = self._peer_certificate
        return certificate.endpoint_id if done and isinstance(certificate, RawPublicKey) else None

    def _require_raw_keys(self, _alpn: str) -> None:
        """Raise an alert unless the peer's hello offers raw keys both ways."""
        seen = dict(self.received_extensions or [])
        for extension in (EXT_CLIENT_CERTIFICATE_TYPE, EXT_SERVER_CERTIFICATE_TYPE):
            value = seen.get(extension, b"")
            if self._is_client:
                speaks = value == bytes([RAW_PUBLIC_KEY])
            else:
                speaks = len(value) > 1 and value[0] == len(value) - 1 and RAW_PUBLIC_KEY in value[1:]
            if not speaks:
                raise tls.AlertUnsupportedCertificate("peer does not use raw public keys")

    # Overrides aioquic's method, which parses X.509.
    def _set_peer_certificate(self, certificate: tls.Certificate) -> None:
        if self._is_client and self._certificate_request is None:  # the server would not learn our id
            raise tls.AlertUnexpectedMessage("server did not ask for our raw public key")
        if len(certificate.certificates) != 1:
            raise tls.AlertBadCertificate("exactly one raw public key expected")
        peer = RawPublicKey.from_spki(certificate.certificates[0][0])
        self.found_peer = peer.endpoint_id
        if self._expected_peer is not None and peer.endpoint_id != self._expected_peer:
            raise tls.AlertBadCertificate("peer has another EndpointId than the one dialled")
        # The cast is needed because aioquic expects an x509.Certificate here.
        self._peer_certificate = cast("Any", peer)

    # Overrides aioquic's method, which continues without client authentication if the list is empty.
    def _server_handle_certificate(self, input_buf: Buffer) -> None:
        super()._server_handle_certificate(input_buf)
        if self._peer_certificate is None:
            raise _CertificateRequired("client sent no raw public key")


def configuration(
    secret: SecretKey, alpns: list[str], limits: QuicLimits, *, is_client: bool
) -> QuicConfiguration:
    """Return aioquic's configuration for this endpoint: version 1 only, no SNI, no tickets, no 0-RTT.

    Version 2 must stay disabled: on an upgrade aioquic rebuilds ``handshake_extensions`` and would drop ours.
    """
    return QuicConfiguration(
        is_client=is_client,
        alpn_protocols=alpns,
        certificate=RawPublicKey(secret.endpoint_id),
        private_key=Ed25519PrivateKey.from_private_bytes(secret.seed),
        verify_mode=VERIFY_NONE,
        server_name=None,
        migrate_to_preferred_address=False,  # paths.py chooses the address
        supported_versions=[QuicProtocolVersion.VERSION_1],
        # AES-128 first: its hash and key schedule are cheaper; encrypting packets costs the same.
        cipher_suites=[
            tls.CipherSuite.TLS_AES_128_GCM_SHA256,
            tls.CipherSuite.TLS_AES_256_GCM_SHA384,
            tls.CipherSuite.TLS_CHACHA20_POLY1305_SHA256,
        ],
        congestion_control_algorithm=limits.congestion_control,
        idle_timeout=limits.idle_s,
        max_data=limits.connection_window_bytes,
        max_stream_data=limits.stream_window_bytes,
        max_datagram_size=limits.max_datagram_bytes,
        max_datagram_frame_size=MAX_DATAGRAM_FRAME_BYTES,
    )
