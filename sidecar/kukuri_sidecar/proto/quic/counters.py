"""Counters of the QUIC layer, read by the metrics. Every silent drop is counted."""

from __future__ import annotations

from msgspec import Struct


class QuicCounters(Struct):
    """Traffic, connection and error counters, accumulated since the QUIC endpoint was created."""

    datagrams_in: int = 0
    datagrams_out: int = 0
    bytes_in: int = 0
    bytes_out: int = 0
    dialled: int = 0  # dials that led to a connection
    dials_failed: int = 0
    accepted: int = 0  # inbound handshakes that led to a connection
    handshakes_failed: int = 0  # inbound handshakes that failed in TLS, timed out or were evicted
    refused: int = 0  # connections refused because a limit was reached or the application declined them
    closed: int = 0
    idle_timeouts: int = 0

    half_open_full: int = 0  # Initial packets dropped because too many handshakes were in progress
    displaced: int = 0  # unfinished handshakes that were evicted for new ones
    rate_limited: int = 0  # Initial packets dropped because of the handshake rate limit
    retries_sent: int = 0
    bad_tokens: int = 0
    malformed: int = 0  # datagrams dropped because they were too short or held an invalid Initial packet
    strays: int = 0  # packets that matched no connection and could not start a handshake
    strangers_dropped: int = 0  # datagrams that matched no connection and were dropped by the rate limit
    # datagrams for an outbound connection that were dropped because of an unexpected source address
    foreign_address: int = 0
    resets_sent: int = 0
    resets_received: int = 0
    datagram_frames: int = 0  # incoming QUIC DATAGRAM frames that we dropped because they were too long
    dropped_writes: int = 0  # writes that we discarded because the stream or connection had ended

    library_errors: int = 0  # exceptions raised by aioquic, each of which ended a connection
    timer_spins: int = 0  # how often aioquic set an already expired timer, which we postponed by 1 ms
