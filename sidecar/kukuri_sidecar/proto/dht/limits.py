"""Rate limits for the datagrams that we send and for the queries that we answer.

libtorrent bans an IP address that sends it more than 50 datagrams in 10 s, and other DHT implementations have
similar limits. To stay below these limits even in a burst, we keep sliding windows per destination.
"""

from __future__ import annotations

from math import inf

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.dht.config import DhtCoreConfig

SHORT_S = 1.0
LONG_S = 10.0
# At most this many destination hosts are tracked. That is ample, because the global rate limits let us send
# to only about 1,300 hosts per 10 s window.
MAX_HOSTS = 2_048
# Maximum number of hosts served per 10 s window; queries from further hosts are dropped.
MAX_SOURCES = 1_024
MAX_BLOCKED = 1_024


class SendLimits:
    """Rate limits for the datagrams that we send.

    One token bucket limits all our queries. Sliding windows limit the queries and answers sent to each IP.
    """

    __slots__ = ("_bucket", "_config", "_sent", "_sweep_at")

    def __init__(self, config: DhtCoreConfig) -> None:
        # Key: a destination IP address. Value: the send times of our latest datagrams to that address.
        self._sent: dict[str, list[float]] = {}
        self._sweep_at = inf
        self.configure(config)

    def configure(self, config: DhtCoreConfig) -> None:
        """Apply new rate limits, keeping the record of datagrams already sent to each host."""
        self._config = config
        self._bucket = TokenBucket(config.queries_per_s, config.queries_per_s)

    def __len__(self) -> int:
        return len(self._sent)

    def query_at(self, host: str, now: float) -> float:
        """Return the earliest time, ``now`` or later, at which the rate limits allow a query to ``host``."""
        return max(self._host_at(host, now), self.any_query_at(now))

    def any_query_at(self, now: float) -> float:
        """Return the same for a host that we have not asked lately."""
        return now + self._bucket.wait_s(now)

    def count_query(self, host: str, now: float) -> None:
        """Record that we are sending ``host`` a query. Call ``query_at`` first to check the rate limits."""
        self._bucket.take(now)
        self._count(host, now)

    def take_answer(self, host: str, now: float) -> bool:
        """Return whether the rate limit for ``host`` allows an answer now; if so, count it as sent."""
        if self._host_at(host, now) > now:
            return False
        self._count(host, now)
        return True

    def deadline(self) -> float:
        """Return when ``sweep`` should next remove idle hosts."""
        return self._sweep_at

    def sweep(self, now: float) -> None:
        """Remove the hosts to which nothing was sent for 10 s."""
        self._sent = {host: times for host, times in self._sent.items() if now < times[-1] + LONG_S}
        self._sweep_at = now + LONG_S if self._sent else inf

    def _host_at(self, host: str, now: float) -> float:
        times = self._sent.get(host)
        if times is None:
            return now if len(self._sent) < MAX_HOSTS else self._sweep_at
        at = now
        for count, window_s in ((self._config.host_per_s, SHORT_S), (self._config.host_per_10_s, LONG_S)):
            if len(times) >= count:
                at = max(at, times[-count] + window_s)
        return at

    def _count(self, host: str, now: float) -> None:
        times = self._sent.setdefault(host, [])
        times.append(now)
        if len(times) > self._config.host_per_10_s:
            del times[0]
        if self._sweep_at == inf:
            self._sweep_at = now + LONG_S


class ServeLimits:
    """Rate limits for serving other nodes: queries per IP address per 10 s, and total response bandwidth.

    As in libtorrent, an address that exceeds its limit is ignored for five minutes.
    """

    __slots__ = ("_blocked", "_bytes", "_config", "_counts", "_window_ends")

    def __init__(self, config: DhtCoreConfig) -> None:
        self._counts: dict[str, int] = {}
        self._window_ends = -inf
        self._blocked: BoundedMap[str, float] = BoundedMap(MAX_BLOCKED)
        self.configure(config)

    def configure(self, config: DhtCoreConfig) -> None:
        """Apply new limits. Blocked addresses stay blocked."""
        self._config = config
        self._bytes = TokenBucket(config.serve_bytes_per_s, 3 * config.serve_bytes_per_s)

    def take_query(self, host: str, now: float) -> bool:
        """Count a query from ``host``; return False if the rate limits require dropping the query."""
        if now >= self._window_ends:
            self._counts.clear()
            self._window_ends = now + LONG_S
        if self._blocked:
            if now < self._blocked.get(host, -inf):
                return False
            self._blocked.pop(host, None)
        count = self._counts.get(host, 0) + 1
        if count == 1 and len(self._counts) >= MAX_SOURCES:
            return False
        self._counts[host] = count
        if count > self._config.host_queries_per_10_s:
            self._blocked.add(host, now + self._config.block_s)
            return False
        return True

    def take_bytes(self, size: int, now: float) -> bool:
        """Deduct ``size`` bytes from the bandwidth budget for answers; return False if too little is left."""
        return self._bytes.take(now, size)

    def deadline(self) -> float:
        """Return when ``sweep`` must reset the query counts per host; ``inf`` if there are no counts."""
        return self._window_ends if self._counts else inf

    def sweep(self) -> None:
        """Reset the query counts per host; call this when the 10 s window has ended."""
        self._counts = {}

    def fill(self) -> tuple[int, int]:
        """Return how many IP addresses queried us in the current window, and how many are blocked."""
        return len(self._counts), len(self._blocked)
