"""Rate-limits our handshakes to IP addresses that we learned only from third parties.

Without it, false address records could make this node flood an uninvolved host.
"""

from __future__ import annotations

import ipaddress

from kukuri_sidecar.proto.buckets import BucketPerKey

HANDSHAKES_PER_MINUTE = 10  # We start at most this many handshakes per minute with each untrusted IP address.
MAX_KNOCKED = 512  # At most this many IP addresses have a token bucket; the least recently used is evicted.


class DialRateLimit:
    """Keeps a token bucket per IP address. Loopback is exempt, as dialling it cannot flood another host."""

    def __init__(self) -> None:
        self._buckets = BucketPerKey(HANDSHAKES_PER_MINUTE / 60, HANDSHAKES_PER_MINUTE, MAX_KNOCKED)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each resource limit, as limit name -> (used, maximum)."""
        return {"knocked_addresses": (len(self._buckets), MAX_KNOCKED)}

    def may(self, ip: str, now: float) -> bool:
        """Take a token for one handshake with ``ip``. Return False if the rate limit is exceeded."""
        if ipaddress.ip_address(ip).is_loopback:
            return True
        bucket = self._buckets.of(ip)
        return bucket.take(now)
