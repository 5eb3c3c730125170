"""aioquic's internals that we depend on: the review list for every new release.

``changed_sources`` compares these functions with the release that was reviewed. Tests run it; the import does
not, because it takes 12 ms and a frozen program contains no sources.
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Callable
from typing import Any

from aioquic import _crypto, tls
from aioquic.quic import connection, crypto, packet_builder, recovery, stream

# Overridden in bounded.py and rpk.py; each comment says what the override changes.
_OVERRIDDEN: dict[str, str] = {
    "QuicConnection._initialize": "6a41681e541c05d7",  # rpk: raw keys instead of X.509
    "QuicConnection._alpn_handler": "11a969d2855d2446",  # rpk: refuse a peer without extensions 19 and 20
    "QuicConnection._handle_ack_frame": "a9cf2707aa0f99a5",  # bounded: detects that acknowledgements arrived
    "QuicConnection._handle_crypto_frame": "e77f8695d9acaf8e",  # bounded: 64 KiB per epoch
    "QuicConnection._handle_ping_frame": "69dcabc96eb38c2d",  # bounded: acknowledges at once
    "QuicConnection._handle_stream_frame": "8c79348a854e307d",  # bounded: 256 ranges
    "QuicConnection._replenish_connection_ids": "73b127efb89c53a3",  # bounded: lasting reset tokens
    "QuicConnection._write_connection_limits": "02c42c5455ae1a31",  # bounded: credit follows consumption
    "QuicConnection._write_stream_limits": "398d4a898f7c580f",  # bounded: the same per stream
    "Context._set_peer_certificate": "beec9ba2af2e1e68",  # rpk
    "Context._client_handle_certificate": "01c4c79fe49cc12c",  # rpk
    "Context._server_handle_certificate": "8300245453e1b8ee",  # rpk
}

# Not overridden, but our limits or decisions depend on how they work.
_RELIED_ON: dict[str, str] = {
    "QuicConnection.close": "f24ea1b2912e68d7",
    "QuicConnection.datagrams_to_send": "f4eb22c8add260fe",
    "QuicConnection.get_timer": "07184a05f894e968",
    "QuicConnection.handle_timer": "8ebd76a179bf5e25",
    "QuicConnection._close_begin": "d8cdcfd4513906bf",
    "QuicConnection._close_end": "7e32d95840a68634",
    "QuicConnection._get_or_create_stream": "aee09c84cd0da114",
    "QuicConnection._handle_handshake_done_frame": "80c83b88c87d116c",
    "QuicConnection._serialize_transport_parameters": "be651f3ddfcd3f39",
    "QuicPacketRecovery.on_packet_sent": "a83baa6e05702f89",
    "QuicStreamReceiver.handle_frame": "c54bce9f11e6f2de",
    "QuicStreamReceiver.handle_reset": "3a2b7a53512a95cc",
    "QuicStreamSender.on_data_delivery": "675e1c2812ea3744",
    "QuicStreamSender.reset": "76d86e366e8e0ef7",
    "QuicStreamSender.write": "77d188425093015b",
    "Context._check_certificate_verify_signature": "68c355898f7e639f",
    "Context._client_handle_finished": "4b7a3ac83d777857",
    "Context.handle_message": "6a388255ca3f2fca",
}

# Bypassed by fast_receive.py, fast_send.py, fast_acks.py and pacing.py for frequent packets.
_STEPPED_AROUND: dict[str, str] = {
    "QuicConnection.receive_datagram": "3c7f29826050cbfe",
    "QuicConnection._payload_received": "612b67759a96c701",
    "QuicConnection._write_application": "c37bf64378f72b2f",
    "QuicConnection._write_ack_frame": "dc0bde63adda7ae4",
    "QuicConnection._write_stream_frame": "9bc0be962394a322",
    "QuicConnection._flush_builder": "ac4bd66d7c3892df",
    "QuicConnection._on_ack_delivery": "14648d79ecc50a3d",
    "QuicConnection._idle_timeout": "8549f45b09415b1a",
    "QuicPacketRecovery.on_ack_received": "1a7c693479084333",
    "QuicPacketRecovery._on_packets_lost": "77a0ba7595137455",
    "QuicPacketPacer.update_bucket": "a0ddbc96c1e54876",
    "QuicPacketPacer.next_send_time": "292b9964362e62b5",
    "QuicPacketPacer.update_after_send": "45868b0afc098716",
    "QuicPacketPacer.update_rate": "ec763995d3603cb4",
    "QuicPacketNumberWindow.__contains__": "f090921fc0437712",
    "QuicPacketNumberWindow.add": "214572547bed64df",
    "QuicStreamSender.get_frame": "c9d68a424b94b52b",
    "QuicPacketBuilder._end_packet": "585948d0382505b3",
    "CryptoContext.decrypt_packet": "fe94c52f762d3f3d",
    "CryptoContext.encrypt_packet": "fe4c0f9b61d15b01",
    "AEAD.decrypt": "3cb5f698b2ee2dc4",
    "AEAD.encrypt": "dcd48e4cec215a20",
    "HeaderProtection.apply": "dfbedf5f0cb7f981",
    "HeaderProtection.remove": "86c5aacd3c9c1024",
}

REVIEWED = _OVERRIDDEN | _RELIED_ON | _STEPPED_AROUND

_CLASSES: tuple[type, ...] = (
    _crypto.AEAD,
    _crypto.HeaderProtection,
    connection.QuicConnection,
    crypto.CryptoContext,
    packet_builder.QuicPacketBuilder,
    recovery.QuicPacketNumberWindow,
    recovery.QuicPacketPacer,
    recovery.QuicPacketRecovery,
    stream.QuicStreamReceiver,
    stream.QuicStreamSender,
    tls.Context,
)


def source_digest(name: str) -> str:
    """Return 16 hex digits of the SHA-256 of ``Class.function``'s source; OSError in a frozen program."""
    import inspect  # takes 10 ms, and only tests call this

    class_name, function_name = name.split(".")
    owner = next(c for c in _CLASSES if c.__name__ == class_name)
    function: Callable[..., Any] = getattr(owner, function_name)  # Any: aioquic's own signature, not ours
    return hashlib.sha256(inspect.getsource(function).encode()).hexdigest()[:16]


def changed_sources() -> list[str]:
    """Return the functions whose source differs from the reviewed one; an empty list is good."""
    return [name for name, digest in REVIEWED.items() if source_digest(name) != digest]


def silence_library_log() -> None:
    """Disable aioquic's logger: it writes several lines per packet, some with text that a peer chose.

    Nothing is lost, as the endpoint reports what happens by its events.
    """
    logging.getLogger("quic").disabled = True
