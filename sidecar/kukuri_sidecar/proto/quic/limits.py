"""Limits and timers of the QUIC layer. ``node`` builds a ``QuicLimits`` from the host's configuration."""

from __future__ import annotations

from dataclasses import dataclass

KIB = 1 << 10
MIB = 1 << 20


@dataclass(frozen=True, slots=True)
class QuicLimits:
    """Limits and timers of one endpoint."""

    # Connections
    max_connections: int = 50  # more inbound connections are refused with CONNECTION_REFUSED
    max_connections_per_ip: int = 8  # inbound; twice as many per IPv4 /24 and IPv6 /48; loopback is exempt
    max_relayed: int = 25  # inbound through relays; half of the slots are left to direct connections
    max_dials: int = 16  # Limit on concurrent dials; twice the 8 that the dial scheduler runs.
    max_candidates: int = 32  # addresses per dial: 8 from each of four sources

    # Handshakes
    max_half_open: int = 32  # inbound handshakes in progress; 70-80 KiB each
    max_half_open_per_ip: int = 4  # loopback is exempt
    handshakes_per_s: float = 40.0  # Inbound handshakes at this rate use 8 % of a CPU core.
    handshake_burst: int = 80
    handshakes_per_prefix_per_s: float = 4.0  # per IPv4 /24 and IPv6 /48; loopback is exempt
    handshake_prefix_burst: int = 8
    # From this many half-open connections on, an Initial is answered with a stateless Retry.
    retry_at_half_open: int = 8
    retry_at_initials_per_s: float = 20.0
    handshake_deadline_s: float = 5.0  # absolute: packets of the peer do not extend it
    handshake_grace_s: float = 1.0  # When all slots are taken, a handshake older than this may be evicted.
    # A dial drops an address that answered but has not completed the handshake within this time.
    dial_stall_s: float = 2.0

    # Established connections
    idle_s: float = 30.0  # the idle timeout that we announce, as iroh
    dead_after_s: float = 15.0  # as iroh's PATH_MAX_IDLE: three keep-alives without any answer
    keep_alive_s: float = 5.0  # as iroh's HEARTBEAT_INTERVAL; with a jitter of 20 % either way
    ack_delay_s: float = 0.005  # saves a quarter of the CPU time per message, compared with aioquic's 1 ms
    lone_ack_s: float = 0.02  # ACK delay while few packets arrive; peers assume up to 25 ms
    # ACK delay after ``acknowledge_late``, unless the ACK can travel with data sooner.
    late_ack_s: float = 0.2
    key_update_packets: int = 1 << 22  # half of AES-GCM's confidentiality limit (RFC 9001 section 6.6)

    # Memory
    streams_uni: int = 128  # Limit on concurrent unidirectional streams that the peer opens.
    streams_bidi: int = 16
    stream_window_bytes: int = 256 * KIB
    connection_window_bytes: int = 512 * KIB  # also the limit for all reassembly buffers together
    # ``send`` raises LimitReached above this; callers should stop far below.
    max_stream_backlog_bytes: int = MIB
    max_unread_streams: int = 1_024  # finished streams whose data the owner has not consumed yet

    # Datagrams
    max_datagram_bytes: int = 1_200  # RFC 9000 section 14.1: every path carries this
    probed_datagram_bytes: int = 1_452  # the largest size that path_mtu.py probes, as iroh
    congestion_control: str = "bwmodel"  # congestion.py; "reno" and "cubic" are aioquic's
    has_fast_paths: bool = True  # fast_receive.py, fast_send.py; False: aioquic handles every packet
