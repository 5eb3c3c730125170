"""Graft timeouts that adapt to the measured delay between an IHave and its payload.

If a timeout is too short, we request a payload that is already on its way and receive it twice. iroh-gossip's
fixed timeouts (80 and 40 ms) have this problem in topics with many publishers.
"""

from __future__ import annotations

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.gossip.config import BroadcastConfig
from kukuri_sidecar.wire.ids import MessageId

SAMPLES = 64  # The Graft timeouts are computed from this many recent delays between IHave and payload.
# The Graft timeout moves from its configured value toward the measured value as samples arrive. It is halfway
# there after this many samples.
PRIOR = 32
# Updating the Graft timeouts requires sorting the samples, so we wait until we have this many new samples.
REFRESH_EVERY = 8
# Threshold for the fraction of payloads that arrive after their IHave. Below it, a missing payload is
# probably lost rather than late, so we use the minimum Graft timeout.
RARE = 1 / 16
# We remember this many payloads that we fetched by Graft. If the regular eager push still arrives, its delay
# tells us how long we should have waited.
MAX_REMEMBERED_REPAIRS = 256


class GraftTiming:
    """Estimates how long to wait before the first Graft (``timeout_s``) and between Grafts (``retry_s``).

    The timeout is a multiple of the median delay from IHave to payload. The median ignores the longest
    delays, which can include other nodes' Graft timeouts. If those delays counted, nodes would keep raising
    each other's timeouts.
    """

    __slots__ = ("_config", "_count", "_late", "_patience_s", "_repairs", "_samples", "retry_s")

    def __init__(self, config: BroadcastConfig) -> None:
        self._config = config
        self._samples: list[float] = []
        self._count = 0
        # Key: the id of a payload that we fetched by Graft. Value: the arrival time of its first IHave.
        self._repairs: BoundedMap[MessageId, float] = BoundedMap(MAX_REMEMBERED_REPAIRS)
        self._late = 1.0  # Moving average of the share of payloads that arrived after their IHave.
        self._patience_s = config.graft_timeout_s
        self.retry_s = config.graft_retry_s

    @property
    def timeout_s(self) -> float:
        """How long to wait for an announced payload before requesting it with a Graft."""
        if self._late < RARE:
            return self._config.min_graft_timeout_s
        return self._patience_s

    def came_first(self) -> None:
        """Record that a payload arrived before its IHave, which lowers the moving average ``_late``."""
        self._late -= self._late / SAMPLES

    def came_late(self) -> None:
        """Count a payload that arrived after its IHave, which raises the share of late payloads."""
        self._late += (1 - self._late) / SAMPLES

    @property
    def repairs(self) -> int:
        """Number of payloads that we fetched by Graft and whose regular eager push may still arrive."""
        return len(self._repairs)

    def repaired(self, message_id: MessageId, heard_at: float) -> None:
        """Record that we fetched a payload by Graft. ``heard_at`` is the time of its first IHave."""
        self._repairs.add(message_id, heard_at)

    def came_again(self, message_id: MessageId, now: float) -> None:
        """Use a duplicate payload to adapt the Graft timeout.

        If we fetched the original by Graft, the duplicate is the eager push that we gave up waiting for. Its
        arrival time shows how long we should have waited.
        """
        heard_at = self._repairs.pop(message_id, None)
        if heard_at is not None:
            self.add(now - heard_at)

    def add(self, delay_s: float) -> None:
        """Record one sample of the delay between an IHave and the arrival of its payload."""
        if len(self._samples) < SAMPLES:
            self._samples.append(delay_s)
        else:
            self._samples[self._count % SAMPLES] = delay_s
        self._count += 1
        if self._count % REFRESH_EVERY == 0:
            self._refresh()

    def _refresh(self) -> None:
        config = self._config
        observed = sorted(self._samples)[len(self._samples) // 2] * config.graft_spread
        wanted = (self._count * observed + PRIOR * config.graft_timeout_s) / (self._count + PRIOR)
        self._patience_s = min(config.max_graft_timeout_s, max(config.min_graft_timeout_s, wanted))
        self.retry_s = max(config.min_graft_retry_s, self._patience_s / 2)
