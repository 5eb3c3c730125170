"""Counters of the QUIC layer, read by the metrics. Every silent drop is counted."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class QuicCounters:
    """Counts since the endpoint was created."""

    datagrams_in: int = 0
    datagrams_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    dialled: int = 0  # dials that led to a connection
    dials_failed: int = 0
    accepted: int = 0  # inbound handshakes that led to a connection
    handshakes_failed: int = 0  # inbound: rejected by TLS, timed out or evicted
    refused: int = 0  # inbound: no free slot, or no ALPN is accepted
    closed: int = 0
    idle_timeouts: int = 0

    half_open_full: int = 0  # Initials dropped: too many unfinished handshakes
    displaced: int = 0  # unfinished handshakes that were evicted for new ones
    rate_limited: int = 0  # Initials dropped: too many handshakes per second
    retries_sent: int = 0
    bad_tokens: int = 0
    malformed: int = 0  # too short, or a long header that cannot be a first Initial of version 1
    strays: int = 0  # packets of unknown connections
    strangers_dropped: int = 0  # datagrams of unknown connections above the rate limit
    foreign_address: int = 0  # known connection id, but from an address that we did not dial
    resets_sent: int = 0
    resets_received: int = 0
    datagram_frames: int = 0  # QUIC DATAGRAM frames that were dropped as too long
    dropped_writes: int = 0  # sends on a stream or connection that had ended

    library_errors: int = 0  # exceptions raised by aioquic: the connection was dropped
    timer_spins: int = 0  # timers that were due again at once, and were delayed to 1 ms
