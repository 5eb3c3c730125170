"""Counters of the QUIC layer, most of them for what it drops or refuses."""

from __future__ import annotations

from msgspec import Struct


class QuicCounters(Struct):
    """Traffic, connection and error counters, accumulated since the QUIC endpoint was created."""

    datagrams_out: int = 0
    handshakes_failed: int = 0  # inbound handshakes that failed in TLS, timed out or were evicted
    refused: int = 0  # connections refused because a limit was reached or the application declined them
    idle_timeouts: int = 0

    half_open_full: int = 0  # Initial packets dropped because too many handshakes were in progress
    displaced: int = 0  # unfinished handshakes that were evicted for new ones
    rate_limited: int = 0  # Initial packets dropped because of the handshake rate limit
    retries_sent: int = 0
    bad_tokens: int = 0
    malformed: int = 0  # datagrams dropped because they were too short or held an invalid Initial packet
    strays: int = 0  # packets that matched no connection and could not start a handshake
    strangers_dropped: int = 0  # datagrams that matched no connection and were dropped by the rate limit
    resets_sent: int = 0
    resets_received: int = 0
    datagram_frames: int = 0  # incoming QUIC DATAGRAM frames that we dropped because they were too long
    dropped_writes: int = 0  # writes that we discarded because the stream or connection had ended

    library_errors: int = 0  # exceptions raised by aioquic, each of which ended a connection
    timer_spins: int = 0  # how often aioquic set an already expired timer, which we postponed by 1 ms
