"""Limits and timeouts of the QUIC layer, which the node derives from its configuration."""

from __future__ import annotations

from msgspec import Struct

KIB = 1 << 10
MIB = 1 << 20
LONGEST_DIAL_S = 30.0  # Ours: a handshake takes two round trips, and each lost packet costs three more.


class QuicLimits(Struct, frozen=True):
    """Limits and timers of one endpoint."""

    max_connections: int = 50  # At this many connections, new clients are refused with CONNECTION_REFUSED.
    # Safety limit on concurrent dials. The node's dial scheduler stays below it.
    max_dials: int = 400
    # Limit on the addresses that one dial tries, enough for 8 from each of four discovery mechanisms.
    max_candidates: int = 32

    max_half_open: int = 32  # Limit on unfinished inbound handshakes, each of which takes 70-80 KiB.
    max_half_open_per_ip: int = 4  # Limit on unfinished handshakes from one IP address other than loopback.
    # Rate limit on all inbound handshakes. At the limit, they use 8 % of a CPU core.
    handshakes_per_s: float = 40.0
    handshake_burst: int = 80
    # Rate limit on inbound handshakes from one IPv4 /24 or IPv6 /48. Loopback is exempt.
    handshakes_per_prefix_per_s: float = 4.0
    handshake_prefix_burst: int = 8
    # Once this many handshakes are unfinished, we answer new Initial packets with a stateless Retry.
    retry_at_half_open: int = 8
    retry_at_initials_per_s: float = 20.0
    # An inbound handshake is aborted this long after it began, even if packets keep arriving.
    handshake_deadline_s: float = 5.0
    # It gets this long instead while few others are unfinished, as the dialler may wait as long.
    slow_handshake_s: float = LONGEST_DIAL_S
    handshake_grace_s: float = 1.0  # When all slots are taken, a handshake older than this may be evicted.
    # Once a dialled address has answered, it has this long to complete the handshake.
    dial_stall_s: float = 2.0
    longest_dial_s: float = LONGEST_DIAL_S  # A slow line stretches no dial beyond this.

    idle_s: float = 30.0  # The max_idle_timeout transport parameter that we send; iroh uses the same value.
    lasting_idle_s: float = 150.0  # Instead of that, for a connection that must outlast two minutes offline.
    # A connection is closed if the peer is silent for this long (three keep-alives, like iroh's
    # PATH_MAX_IDLE).
    dead_after_s: float = 15.0
    # Interval between keep-alive pings, randomised by up to 20 %. It equals iroh's HEARTBEAT_INTERVAL.
    keep_alive_s: float = 5.0
    # ACK delay under load. Compared with aioquic's default of 1 ms, it saves 25 % of CPU time per message.
    ack_delay_s: float = 0.005
    # ACK delay while only a few packets arrive. It stays below the max_ack_delay of 25 ms that peers expect.
    lone_ack_s: float = 0.02
    # ACK delay under light traffic if both peers support long delays. It lets us piggyback more ACKs on data.
    late_ack_s: float = 0.2
    # Keys are updated after this many packets, half of AES-GCM's confidentiality limit (RFC 9001 section
    # 6.6).
    key_update_packets: int = 1 << 22

    streams_uni: int = 128  # Limit on concurrent unidirectional streams that the peer opens.
    streams_bidi: int = 16
    stream_window_bytes: int = 256 * KIB
    # The connection-level flow control window, which also bounds the total size of the reassembly buffers.
    connection_window_bytes: int = 512 * KIB
    # Limit on one stream's unsent plus in-flight bytes. A write that would exceed it raises LimitReached.
    max_stream_backlog_bytes: int = MIB
    # Limit on finished streams with unread data; exceeding it closes the connection.
    max_unread_streams: int = 1_024

    # Datagram size before path MTU discovery; every QUIC path must support it (RFC 9000 section 14.1).
    max_datagram_bytes: int = 1_200
    probed_datagram_bytes: int = 1_452  # Path MTU discovery probes up to this datagram size, as in iroh.
    # "bwmodel" selects our controller in congestion.py; "reno" and "cubic" select aioquic's controllers.
    congestion_control: str = "bwmodel"
    # If False, aioquic processes every packet, and fast_receive.py and fast_send.py are not used.
    has_fast_paths: bool = True
