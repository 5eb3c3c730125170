"""Decides what to do with a datagram that matches no connection: accept, Retry, refuse, reset or drop.

Creating a connection takes 1.7 ms, so all checks run before that step. Under load we first send a Retry,
which takes only 18 us and keeps no state.
"""

from __future__ import annotations

from aioquic._crypto import CryptoError
from aioquic.buffer import Buffer
from aioquic.quic.crypto import CryptoPair
from aioquic.quic.packet import (
    QuicErrorCode,
    QuicFrameType,
    QuicHeader,
    QuicPacketType,
    QuicProtocolVersion,
    encode_quic_retry,
    encode_quic_version_negotiation,
    pull_quic_header,
)
from aioquic.quic.packet_builder import QuicPacketBuilder
from aioquic.quic.retry import QuicRetryTokenHandler
from msgspec import Struct

from kukuri_sidecar.proto.buckets import BucketPerKey, TokenBucket
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.demux import CID_BYTES
from kukuri_sidecar.proto.quic.bounded import TOKEN_BYTES, reset_token
from kukuri_sidecar.proto.quic.counters import QuicCounters
from kukuri_sidecar.proto.quic.limits import QuicLimits

MIN_INITIAL_BYTES = 1_200  # Smallest datagram that may carry a client's Initial (RFC 9000 section 14.1).
MIN_CLIENT_CID_BYTES = 8  # Shortest destination connection id in a first Initial (RFC 9000 section 7.2).
MIN_RESET_BYTES = 21  # Size of the smallest valid stateless reset (RFC 9000 section 10.3).
# Size of the largest stateless reset that we send. Each reset is also shorter than the packet that triggered
# it, so two endpoints cannot exchange resets for ever (RFC 9000 section 10.3).
MAX_RESET_BYTES = 42
# Rate limit on datagrams that match no existing connection; the excess is dropped.
UNKNOWN_DATAGRAMS_PER_S = 10_000
# Version Negotiation replies have a low rate limit, because they may go to a spoofed address.
VERSION_NEGOTIATIONS_PER_S = 10
RESETS_PER_S = 10  # Stateless resets have a low rate limit, because they may go to a spoofed address.
# Checking whether a datagram is a stateless reset scans all connections, so these checks are rate-limited.
RESET_CHECKS_PER_S = 100
CONNECTIONS_PER_CHECK = 200  # A longer scan counts as several.
REFUSALS_PER_S = 40  # Rate limit on our CONNECTION_REFUSED replies.
MAX_PREFIXES = 512  # Size of the LRU table that holds one handshake rate limiter per IP prefix.

Address = tuple[str, int]
Datagram = tuple[bytes, Address]


class Admitted(Struct, frozen=True):
    """The connection ids of an Initial packet that passed admission and may open a connection."""

    original_cid: bytes  # Destination connection id of the client's first Initial, before any Retry.
    destination_cid: bytes
    is_retried: bool


class HandshakeAdmission:
    """Decides whether a datagram that matches no connection may open a new connection.

    Stateless responses, such as Retry packets, are queued in ``replies`` for the endpoint to send.
    """

    def __init__(self, limits: QuicLimits, reset_key: bytes, rng: Rng, counters: QuicCounters) -> None:
        self.replies: list[Datagram] = []
        self._reset_key = reset_key
        self._rng = rng
        self._counters = counters
        self._tokens = QuicRetryTokenHandler()
        self._unknown_datagrams = TokenBucket(UNKNOWN_DATAGRAMS_PER_S, UNKNOWN_DATAGRAMS_PER_S)
        self.configure(limits)
        self._versions = TokenBucket(VERSION_NEGOTIATIONS_PER_S, VERSION_NEGOTIATIONS_PER_S)
        self._resets = TokenBucket(RESETS_PER_S, RESETS_PER_S)
        self._reset_checks = TokenBucket(RESET_CHECKS_PER_S, RESET_CHECKS_PER_S)
        self._refusals = TokenBucket(REFUSALS_PER_S, REFUSALS_PER_S)

    def configure(self, limits: QuicLimits) -> None:
        """Apply changed handshake limits."""
        self._limits = limits
        self._handshakes = TokenBucket(limits.handshakes_per_s, limits.handshake_burst)
        self._initials = TokenBucket(limits.retry_at_initials_per_s, limits.retry_at_initials_per_s)
        self._prefixes = BucketPerKey(
            limits.handshakes_per_prefix_per_s, limits.handshake_prefix_burst, MAX_PREFIXES
        )

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each resource limit, as limit name -> (used, maximum)."""
        return {"quic.prefixes": (len(self._prefixes), MAX_PREFIXES)}

    def stranger(self, now: float) -> bool:
        """Apply the rate limit for datagrams that match no connection; return False if it is exceeded."""
        return self._unknown_datagrams.take(now)

    def may_check_reset(self, now: float, connections: int) -> bool:
        """Apply the rate limit for stateless reset checks; return False if it is exceeded."""
        return self._reset_checks.take(now, max(1, connections / CONNECTIONS_PER_CHECK))

    def answer_stray(self, data: bytes, address: Address, now: float) -> None:
        """Answer a short-header packet of an unknown connection with a stateless reset."""
        self._counters.strays += 1
        size = min(len(data) - 1, MAX_RESET_BYTES)
        if size < MIN_RESET_BYTES or not self._resets.take(now):
            return
        noise = self._rng.getrandbits(8 * (size - TOKEN_BYTES)).to_bytes(size - TOKEN_BYTES, "big")
        # Set the first two bits to 01, so that the reset looks like a short-header packet.
        noise = bytes([noise[0] & 0x3F | 0x40]) + noise[1:]
        self.replies.append((noise + reset_token(self._reset_key, data[1 : 1 + CID_BYTES]), address))
        self._counters.resets_sent += 1

    def initial(
        self,
        data: bytes,
        address: Address,
        now: float,
        *,
        half_open: int,
        may_begin: bool,
        has_room: bool,
    ) -> Admitted | None:
        """Return ``Admitted`` if this long-header datagram may open a connection, otherwise None.

        Any stateless response is appended to ``replies``. ``half_open`` is the number of unfinished inbound
        handshakes. ``may_begin`` is true if the limits allow another handshake, and ``has_room`` is true if
        they allow another established connection.
        """
        header = _parse(data)
        if header is None:
            self._counters.malformed += 1
            return None
        if header.version != QuicProtocolVersion.VERSION_1:
            if header.version and self._versions.take(now):
                self.replies.append((self._version_negotiation(header), address))
            return None
        if (
            header.packet_type is not QuicPacketType.INITIAL
            or len(header.destination_cid) < MIN_CLIENT_CID_BYTES
        ):
            self._counters.strays += 1
            return None
        is_busy = not self._initials.take(now) or half_open >= self._limits.retry_at_half_open
        is_local = is_loopback(address[0])
        original_cid = header.destination_cid
        if header.token:
            try:
                original_cid = self._tokens.validate_token(
                    address=address, destination_cid=header.destination_cid, token=header.token, now=now
                )
            except ValueError:
                self._counters.bad_tokens += 1
                return None
        elif is_busy:
            self._counters.retries_sent += 1
            self.replies.append((self._retry(header, address, now), address))
            return None
        if not may_begin:
            self._counters.half_open_full += 1
            return None
        if not self._decrypts(data, header):
            self._counters.malformed += 1
            return None
        if not has_room:
            if self._refusals.take(now):
                self._counters.refused += 1
                self.replies.append((self._refusal(header), address))
            return None
        if not (is_local or self._prefix(address).take(now)) or not self._handshakes.take(now):
            self._counters.rate_limited += 1
            return None
        return Admitted(original_cid, header.destination_cid, bool(header.token))

    def refund(self, address: Address, now: float) -> None:
        """Give the network of ``address`` one handshake back."""
        self._prefix(address).charge(now, -1)

    def _prefix(self, address: Address) -> TokenBucket:
        return self._prefixes.of(prefix_of(address[0]))

    def _decrypts(self, data: bytes, header: QuicHeader) -> bool:
        """Return whether the Initial decrypts with the keys derived from its destination connection id.

        This check takes 60 us and avoids spending 700 us on creating a connection for an invalid packet.
        """
        keys = CryptoPair()
        keys.setup_initial(cid=header.destination_cid, is_client=False, version=QuicProtocolVersion.VERSION_1)
        start = _number_offset(data)
        try:
            keys.recv.decrypt_packet(data[: header.packet_length], start, 0)
        except CryptoError:
            return False
        return True

    def _retry(self, header: QuicHeader, address: Address, now: float) -> bytes:
        cid = self._random_cid()
        token = self._tokens.create_token(
            address=address,
            original_destination_connection_id=header.destination_cid,
            retry_source_connection_id=cid,
            now=now,
        )
        return encode_quic_retry(
            version=QuicProtocolVersion.VERSION_1,
            source_cid=cid,
            destination_cid=header.source_cid,
            original_destination_cid=header.destination_cid,
            retry_token=token,
        )

    def _refusal(self, header: QuicHeader) -> bytes:
        """Build an Initial packet with CONNECTION_CLOSE(CONNECTION_REFUSED), without keeping any state."""
        keys = CryptoPair()
        keys.setup_initial(cid=header.destination_cid, is_client=False, version=QuicProtocolVersion.VERSION_1)
        builder = QuicPacketBuilder(
            host_cid=self._random_cid(),
            peer_cid=header.source_cid,
            version=QuicProtocolVersion.VERSION_1,
            is_client=False,
            max_datagram_size=MIN_INITIAL_BYTES,
        )
        builder.start_packet(QuicPacketType.INITIAL, keys)
        frame = builder.start_frame(QuicFrameType.TRANSPORT_CLOSE, capacity=4)
        frame.push_uint_var(QuicErrorCode.CONNECTION_REFUSED)
        frame.push_uint_var(QuicFrameType.PADDING)  # Frame type 0 means that no frame caused the error.
        frame.push_uint_var(0)  # The reason phrase has length 0.
        datagrams, _ = builder.flush()
        return datagrams[0]

    def _version_negotiation(self, header: QuicHeader) -> bytes:
        return encode_quic_version_negotiation(
            source_cid=header.destination_cid,
            destination_cid=header.source_cid,
            supported_versions=[QuicProtocolVersion.VERSION_1],
        )

    def _random_cid(self) -> bytes:
        return self._rng.getrandbits(8 * CID_BYTES).to_bytes(CID_BYTES, "big")


def _parse(data: bytes) -> QuicHeader | None:
    if len(data) < MIN_INITIAL_BYTES:
        return None
    try:
        return pull_quic_header(Buffer(data=data), host_cid_length=CID_BYTES)
    except ValueError:
        return None


def _number_offset(data: bytes) -> int:
    """Return the byte offset of the packet number in an Initial packet with a valid header."""
    buffer = Buffer(data=data)
    buffer.seek(5)
    buffer.pull_bytes(buffer.pull_uint8())
    buffer.pull_bytes(buffer.pull_uint8())
    buffer.pull_bytes(buffer.pull_uint_var())
    buffer.pull_uint_var()
    return buffer.tell()


def is_loopback(host: str) -> bool:
    """Return whether ``host`` is an IPv4 or IPv6 loopback address."""
    return host.startswith("127.") or host == "::1"


def prefix_of(host: str) -> str:
    """Return the IPv4 /24 or IPv6 /48 prefix of an address, as the key for per-network limits.

    ``host`` must be in canonical form, as sockets report it. The ``ipaddress`` module is too slow here: to
    admit one client, we compute the prefixes of all connected clients.
    """
    if ":" not in host:
        return host.rpartition(".")[0]
    omitted_groups = ":0" * (8 - host.count(":"))
    first, second, third, _ = host.replace("::", omitted_groups + ":").split(":", 3)
    return f"{first or 0}:{second}:{third}"
