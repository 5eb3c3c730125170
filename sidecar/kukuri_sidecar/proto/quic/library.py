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
from aioquic.quic import connection, crypto, packet_builder, rangeset, recovery, stream

# Overridden in bounded.py, multipath.py, rpk.py and fast_send.py; each comment says what for.
_OVERRIDDEN: dict[str, str] = {
    "QuicConnection._initialize": "0f14f921818841fe",  # raw keys instead of X.509
    "QuicConnection._handle_ack_frame": "8e99a886e2c5be1f",  # reports acknowledgements and their delay
    "QuicConnection._handle_crypto_frame": "e02dd285fd6c6446",  # 64 KiB per epoch
    "QuicConnection._handle_ping_frame": "69dcabc96eb38c2d",  # acknowledges at once
    "QuicConnection._handle_stop_sending_frame": "5d50c4e6eb0e9c08",  # reports it after our FIN too
    "QuicConnection._handle_stream_frame": "d3f87b0c26fd0a6d",  # 256 ranges; acknowledges a FIN at once
    "QuicConnection._on_new_connection_id_delivery": "3a61c4ffd0ff4fbc",  # notices a lost connection id
    "QuicConnection._parse_transport_parameters": "935255367c42f69c",  # reads the offer of multipath
    "QuicConnection._replenish_connection_ids": "73b127efb89c53a3",  # reset tokens that survive a restart
    "QuicConnection._serialize_transport_parameters": "fac010c263a2f8fe",  # our limits, token and multipath
    "QuicConnection._write_connection_limits": "b9e3e2dbb3ec1d23",  # REACH_OUT; a window of 0 grants nothing
    "QuicConnection._write_stream_limits": "5e49ed89a75afc6f",  # credit follows consumption
    "Context._set_peer_certificate": "492eec334d44a975",  # parses and checks the raw key
    "Context._server_handle_certificate": "bb479a368cd22382",  # refuses a client without a key
}

# Not overridden; each comment says what we rely on.
_RELIED_ON: dict[str, str] = {
    "QuicConnection.__init__": "b54aada3bcf531ff",  # nothing keeps the loss recovery that we replace
    "QuicConnection.close": "ca0f2991aa0c08af",  # sets the close event at once
    "QuicConnection.handle_timer": "8c01e89622f48649",  # a timeout ends without a close frame
    "QuicConnection._close_begin": "d8cdcfd4513906bf",  # DRAINING means that the peer closed
    "QuicConnection._close_end": "7e32d95840a68634",  # TERMINATED keeps the close event
    "QuicConnection._get_or_create_stream": "aee09c84cd0da114",  # enforces our stream limits
    "QuicConnection._handle_handshake_done_frame": "80c83b88c87d116c",  # confirms a client's handshake
    "QuicConnection._handle_new_connection_id_frame": "8a802ee5e62d1e3f",  # reads the multipath form too
    "QuicConnection._handle_retire_connection_id_frame": "4f53abae92fa4017",  # reads the multipath form too
    "QuicPacketRecovery._on_packets_lost": "7cf8441848816925",  # works with our SentPacket and Pacer
    "QuicStreamReceiver.handle_reset": "52ba18809c3b0367",  # the highest offset becomes the final size
    "QuicStreamSender.on_data_delivery": "3ee0450b885bb875",  # accepts joined ranges
    "QuicStreamSender.reset_at": "82c73590b293294a",  # the buffer is not read after a reset
    "QuicStreamSender.write": "47dd1468b27c0bb9",  # its offsets give the backlog
    "Context._check_certificate_verify_signature": "39ba831a2e0fccf3",  # needs only ``public_key``
    "Context._client_handle_finished": "4b7a3ac83d777857",  # sends and proves our raw key
    "Context.handle_message": "fb4709c0de95411a",  # needs only what ``end_handshake`` keeps
}

# Bypassed for frequent packets; each comment names the function of fast_*.py that must have the same effect.
_BYPASSED: dict[str, str] = {
    "QuicConnection.receive_datagram": "4b3aa9d04b3743d7",  # _take_packets, _record
    "QuicConnection.datagrams_to_send": "5990def33ef4e27d",  # datagrams_to_send
    "QuicConnection.get_timer": "53338a53f5b2ccf2",  # get_timer
    "QuicConnection._payload_received": "1acd0a264a3dc653",  # _take_others; overridden for PATH_ACK
    "QuicConnection._write_application": "735954792c67a335",  # _streams_to_serve, _fly
    "QuicConnection._write_ack_frame": "dc0bde63adda7ae4",  # _ack
    "QuicConnection._write_stream_frame": "52d99e48a22cad83",  # _cut
    "QuicConnection._flush_builder": "3f1f91caf26a9486",  # _fly, _protect
    "QuicConnection._on_ack_delivery": "14648d79ecc50a3d",  # _on_ack_delivery
    "QuicConnection._idle_timeout": "8549f45b09415b1a",  # _be_idle_from
    "QuicPacketRecovery.on_ack_received": "ed7b47bf518fdbf8",  # _settle
    "QuicPacketRecovery.on_packet_sent": "1dc016017557856b",  # _seal
    "QuicStreamReceiver.handle_frame": "2fea91e279c2b233",  # _take_streams
    "QuicStreamSender.get_frame": "884a0d822fbb6713",  # _cut
    "QuicPacketBuilder._end_packet": "1f49216eadf001bc",  # _header_start, _seal
    "RangeSet.add": "1459e75750baddaf",  # _record
    "CryptoContext.decrypt_packet": "fe94c52f762d3f3d",  # _take_packets
    "CryptoContext.encrypt_packet": "fe4c0f9b61d15b01",  # _seal
    "AEAD.decrypt": "bb10f62f2132efb0",  # _take_packets
    "AEAD.encrypt": "dcd48e4cec215a20",  # _seal
    "HeaderProtection.apply": "dfbedf5f0cb7f981",  # header_masks, _protect
    "HeaderProtection.remove": "86c5aacd3c9c1024",  # header_masks, _take_packets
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
