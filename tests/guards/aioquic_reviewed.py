"""Source hashes of the aioquic internals that we depend on.

After an aioquic upgrade, ``changed_sources`` lists the methods that changed and need review.
"""

from __future__ import annotations

import hashlib
import inspect
from collections.abc import Callable
from typing import Any

from aioquic import _crypto, tls
from aioquic.quic import connection, crypto, packet_builder, rangeset, recovery, stream

# Source hashes of the aioquic methods that our subclasses override.
_OVERRIDDEN: dict[str, str] = {
    # Our override chooses the idle timeout. It leaves out aioquic's event, and its check of 0-RTT.
    "QuicConnection._alpn_handler": "95834e2a465665a3",
    # Our override counts large losses. The method must work with our SentPacket and Pacer classes.
    "QuicPacketRecovery._on_packets_lost": "37115b177d1510ed",
    # Our override forgets the old path's delays, and assumes that a server moves only here.
    # We set ``_max_datagram_size`` ourselves, and assume that aioquic leaves it alone on a change of path.
    "QuicConnection._promote_network_path": "d70954d0569a25ed",
    # Our override installs a TLS context that uses raw public keys instead of X.509.
    "QuicConnection._initialize": "083d777b0f38a291",
    # Our override records that an ACK arrived and how long the peer delayed it.
    "QuicConnection._handle_ack_frame": "8e99a886e2c5be1f",
    # We override ``_handle_crypto_frame`` to limit CRYPTO data to 64 KiB per encryption level.
    "QuicConnection._handle_crypto_frame": "b1a6864502c86b70",
    # Our override reports a stream that the peer has opened without data.
    "QuicConnection._handle_max_stream_data_frame": "c94e4873026aaa68",
    # Our override acknowledges a PING without the usual ACK delay.
    "QuicConnection._handle_ping_frame": "69dcabc96eb38c2d",
    # Our override emits an event for STOP_SENDING even if we have already sent a FIN.
    "QuicConnection._handle_stop_sending_frame": "2ebf512b71f1e7f6",
    # Our override limits a stream to 256 out-of-order ranges and acknowledges a FIN at once.
    "QuicConnection._handle_stream_frame": "6c1978abb5cf269a",
    # We override ``_on_new_connection_id_delivery`` to learn when NEW_CONNECTION_ID may need resending.
    "QuicConnection._on_new_connection_id_delivery": "3a61c4ffd0ff4fbc",
    # Our override also reads the peer's multipath and NAT traversal parameters.
    "QuicConnection._parse_transport_parameters": "935255367c42f69c",
    # Our override reports the reset as such, instead of as a close.
    "QuicConnection._receive_stateless_reset": "d83d678e1bb9b842",
    # Our override derives the stateless reset tokens from a key, so that they survive a restart.
    "QuicConnection._replenish_connection_ids": "73b127efb89c53a3",
    # Our override allows a second probe only after the handshake. The fast path yields while
    # ``_probe_pending`` is set, and assumes that a second probe never waits alone.
    "QuicConnection._send_probe": "0a93f37aaca21937",
    # We override ``_serialize_transport_parameters`` to append the multipath parameters. We assume that
    # aioquic serializes our stream limits and stateless reset token.
    "QuicConnection._serialize_transport_parameters": "b773124a90b1bb93",
    # We override ``_write_connection_limits`` to add iroh's REACH_OUT frames. We also manage MAX_DATA
    # ourselves, and assume that aioquic never raises it while ``_local_max_data_window`` is 0.
    "QuicConnection._write_connection_limits": "b9e3e2dbb3ec1d23",
    # Our override grants stream credit only for data that the application has consumed.
    "QuicConnection._write_stream_limits": "5e49ed89a75afc6f",
    # Our override parses the peer's raw public key and checks that it is the key we dialled.
    "Context._set_peer_certificates": "4f87637f3302a90e",
    # Our override takes the hybrid key share out of a short hello, which must not be stored before.
    "Context._client_push_hello": "cfa60e80db435360",
    # Our override derives the TLS exporter's secret beside the server's first application key.
    "Context._setup_traffic_protection": "d3b37a2c51f2d3ff",
    # Our override adapts the thresholds to reordering, and omits aioquic's MTU discovery, which is off.
    "QuicPacketRecovery._detect_loss": "b6149cde7241e2bb",
}

# Source hashes of the aioquic methods that we do not override but whose behaviour we rely on.
_RELIED_ON: dict[str, str] = {
    # We call it after shrinking the datagram size ourselves.
    "QuicConnection._discard_oversized_datagrams": "8fe8a185b57098b0",
    # It must refuse a client that sends no key.
    "Context._server_handle_certificate": "3146dcce9e8c67c3",
    # It drops the data that still arrives, and reports the final size in one reset.
    "QuicConnection.stop_stream": "70f557ed46d9b0e7",
    # We replace ``_loss`` after ``QuicConnection.__init__``, so aioquic must keep no other reference to the
    # original loss recovery object.
    "QuicConnection.__init__": "34548c6f817d9e56",
    "QuicConnection.close": "2c1ce80086a6c015",  # We rely on ``close`` setting ``_closing_event`` at once.
    # We rely on an idle timeout ending the connection without a CONNECTION_CLOSE frame.
    "QuicConnection.handle_timer": "46bace6e20c7f929",
    # We rely on the state becoming DRAINING only if the peer closed the connection.
    "QuicConnection._close_begin": "d8cdcfd4513906bf",
    # We rely on ``_closing_event`` staying set after the connection has terminated.
    "QuicConnection._close_end": "719656e8401aecfc",
    # We rely on ``_get_or_create_stream`` to enforce our limits on the number of streams.
    "QuicConnection._get_or_create_stream": "b2291667f015cef7",
    # We rely on ``_handle_handshake_done_frame`` to set ``_handshake_confirmed`` on a client.
    "QuicConnection._handle_handshake_done_frame": "80c83b88c87d116c",
    # Multipath's PATH_NEW_CONNECTION_ID is NEW_CONNECTION_ID plus a path id, so we reuse aioquic's handler.
    "QuicConnection._handle_new_connection_id_frame": "8a802ee5e62d1e3f",
    # Multipath's PATH_RETIRE_CONNECTION_ID is RETIRE_CONNECTION_ID plus a path id, so we reuse aioquic's
    # handler.
    "QuicConnection._handle_retire_connection_id_frame": "4f53abae92fa4017",
    # Our fast path asks this about a packet that it cannot decrypt.
    "QuicConnection._is_stateless_reset": "8e0d194282189267",
    # We rely on this method to refuse handshake data that is left over at the previous encryption level.
    "QuicConnection._update_traffic_key": "06c97b5d23ececab",
    # We limit the length of ``_chunks``, assuming that each out-of-order range takes at least one.
    "QuicStreamReceiver._add_data": "73c7499f66f465e8",
    # We call ``_queue_stream`` after each change to a stream that aioquic's own methods do not make.
    "QuicConnection._queue_stream": "027224a1b0af095f",
    # Our SentPacket relies on this callback to queue a stream that has lost data or is finished.
    "QuicConnection._on_stream_data_delivery": "f0c84a326875fc64",
    # We assume that these two work with our SentPacket in place of aioquic's.
    "QuicPacketRecovery.reschedule_data": "e5e94d43af359168",
    "QuicPacketRecovery._in_persistent_congestion": "3206db59998e6e96",
    # We rely on this method storing the final size of a reset stream in ``highest_offset``.
    "QuicStreamReceiver.handle_reset": "52ba18809c3b0367",
    # We rely on this method accepting a byte range that spans several STREAM frames.
    "QuicStreamSender.on_data_delivery": "3ee0450b885bb875",
    # We free the send buffer of a reset stream. We assume that aioquic never reads it after ``reset_at``.
    "QuicStreamSender.reset_at": "82c73590b293294a",
    # We count unacknowledged bytes from the buffer offsets that ``QuicStreamSender.write`` maintains.
    "QuicStreamSender.write": "47dd1468b27c0bb9",
    # We assume that aioquic's signature check calls only ``public_key()`` on the peer's certificate, because
    # we substitute a RawPublicKey for the certificate.
    "Context._check_certificate_verify_signature": "39ba831a2e0fccf3",
    # We rely on ``_client_handle_finished`` to send Certificate (our raw public key) and CertificateVerify.
    "Context._client_handle_finished": "f0215f7f5283537b",
    # We delete most TLS attributes after the handshake, assuming that ``handle_message`` no longer uses them.
    "Context.handle_message": "b2063fa7439a9763",
}

# Source hashes of the aioquic methods that fast_*.py reimplements for common packets. If a method changes,
# our reimplementation must change to match.
_BYPASSED: dict[str, str] = {
    # Our fast path writes this frame in ``FastConnection.send_signals``.
    "QuicConnection._write_datagram_frame": "ec62fd6f1ce24a10",
    # Our fast path reimplements this method in ``_take_packets`` and ``_record``.
    "QuicConnection.receive_datagram": "1f37693f260708de",
    # Our fast path reimplements this method in ``FastConnection.datagrams_to_send``.
    "QuicConnection.datagrams_to_send": "db39cd5a6c058e2f",
    # Our fast path reimplements the part for an established connection in ``FastConnection._build_packets``.
    "QuicConnection._build_datagrams": "9c02301335ac38cb",
    # If ``get_timer`` changes, update our reimplementation in ``FastConnection.get_timer``.
    "QuicConnection.get_timer": "53338a53f5b2ccf2",
    # If ``_payload_received`` changes, review two places: our reimplementation (``FastReceive._take_others``)
    # and our override for PATH_ACK frames (multipath.py).
    "QuicConnection._payload_received": "1acd0a264a3dc653",
    # If ``_write_application`` changes, review how fast_send.py selects streams and fills packets.
    "QuicConnection._write_application": "e25eb439130b91b9",
    # Our fast path reimplements this method in ``FastConnection._ack``. The PING that lets us forget our
    # ACK-only packets comes from ``ConnectionCore.on_timer`` instead.
    "QuicConnection._write_ack_frame": "0f8f1e45d6ee5e59",
    # Our fast path reimplements this method in ``FastConnection._cut``.
    "QuicConnection._write_stream_frame": "405c1de9942ff745",
    # If ``_flush_builder`` changes, review how fast_send.py finishes and records its packets.
    "QuicConnection._flush_builder": "3f1f91caf26a9486",
    # Our fast path reimplements this method in ``FastRecovery._settle``.
    "QuicConnection._on_ack_delivery": "14648d79ecc50a3d",
    # If ``_idle_timeout`` changes, check that fast_receive.py can still cache its result.
    "QuicConnection._idle_timeout": "8549f45b09415b1a",
    # Our fast path reimplements part of this method in ``FastRecovery._settle``.
    "QuicPacketRecovery.on_ack_received": "769c2ab544cd5479",
    # ``FastConnection._seal`` reimplements this method for packets with data, and calls it for the others.
    "QuicPacketRecovery.on_packet_sent": "b2322eafd28ad81e",
    # Our ``FastReceive._take_streams`` reimplements aioquic's ``handle_frame``.
    "QuicStreamReceiver.handle_frame": "63e75391eede047f",
    # Our ``FastConnection._cut`` reimplements aioquic's ``get_frame``.
    "QuicStreamSender.get_frame": "884a0d822fbb6713",
    # fast_send.py reimplements aioquic's ``_end_packet``; see ``_header_start()`` and ``_seal()``.
    "QuicPacketBuilder._end_packet": "4d087da6dc17b794",
    # Our ``FastReceive._record`` reimplements part of aioquic's ``RangeSet.add``.
    "RangeSet.add": "1459e75750baddaf",
    # If ``decrypt_packet`` changes, update our reimplementation in ``FastReceive._take_packets``.
    "CryptoContext.decrypt_packet": "fe94c52f762d3f3d",
    # Our ``FastConnection._seal`` reimplements aioquic's ``encrypt_packet``.
    "CryptoContext.encrypt_packet": "fe4c0f9b61d15b01",
    # Our ``FastReceive._take_packets`` reimplements aioquic's ``AEAD.decrypt``.
    "AEAD.decrypt": "bb10f62f2132efb0",
    "AEAD.encrypt": "dcd48e4cec215a20",  # Our fast path reimplements this method in ``FastConnection._seal``.
    # Our functions ``header_masks`` and ``_protect`` reimplement aioquic's ``HeaderProtection.apply``.
    "HeaderProtection.apply": "dfbedf5f0cb7f981",
    # Our fast path reimplements this method in ``header_masks`` and ``_take_packets``.
    "HeaderProtection.remove": "86c5aacd3c9c1024",
}

REVIEWED = _OVERRIDDEN | _RELIED_ON | _BYPASSED

_CLASSES: tuple[type, ...] = (
    _crypto.AEAD,
    _crypto.HeaderProtection,
    connection.QuicConnection,
    crypto.CryptoContext,
    packet_builder.QuicPacketBuilder,
    rangeset.RangeSet,
    recovery.QuicPacketRecovery,
    stream.QuicStreamReceiver,
    stream.QuicStreamSender,
    tls.Context,
)


def source_digest(name: str) -> str:
    """Return a truncated SHA-256 of the source of the aioquic method ``name`` (``Class.method``)."""
    class_name, function_name = name.split(".")
    owner = next(c for c in _CLASSES if c.__name__ == class_name)
    # Typed Any because the methods have different signatures.
    function: Callable[..., Any] = getattr(owner, function_name)
    return hashlib.sha256(inspect.getsource(function).encode()).hexdigest()[:16]


def changed_sources() -> list[str]:
    """Return the names of the aioquic methods whose source no longer matches the recorded hash."""
    return [name for name, digest in REVIEWED.items() if source_digest(name) != digest]
