"""Graft timeouts that adapt to the measured delay between an IHave and its payload.

iroh-gossip's fixed timeouts (80 and 40 ms) cause duplicates when a topic has many publishers.
"""

from __future__ import annotations

from kukuri_sidecar.proto.gossip.config import BroadcastConfig
from kukuri_sidecar.wire.ids import MessageId

SAMPLES = 64  # The Graft timeouts are computed from this many recent delays between IHave and payload.
# The Graft timeout is a weighted average of the configured and the measured value. The configured value
# weighs as much as this many samples.
PRIOR = 32
# We recompute the Graft timeouts only after this many new samples, because finding the median costs 3 µs.
REFRESH_EVERY = 8
# If less than this fraction of payloads arrives after the IHave, an announced but missing payload is probably
# lost. We then use the minimum Graft timeout.
RARE = 1 / 16
# We remember this many payloads that we fetched by Graft. If the regular eager push still arrives, its delay
# becomes a sample for the Graft timeout.
MAX_REMEMBERED_REPAIRS = 256


class GraftTiming:
    """Estimates how long to wait before the first Graft (``timeout_s``) and between Grafts (``retry_s``).

    The timeout is a multiple of the median delay from IHave to payload. Using the 95th percentile would
    create a feedback loop. After a link breaks, the longest delays include other nodes' Graft timeouts, so
    all timeouts would grow to the maximum.
    """

    __slots__ = ("_config", "_count", "_late", "_patience_s", "_repairs", "_samples", "retry_s")

    def __init__(self, config: BroadcastConfig) -> None:
        self._config = config
        self._samples: list[float] = []
        self._count = 0
        # Key: the id of a payload that we fetched by Graft. Value: the arrival time of its first IHave.
        self._repairs: dict[MessageId, float] = {}
        self._late = 1.0  # Moving average of the share of payloads that arrived after their IHave.
        self._patience_s = config.graft_timeout_s
        self.retry_s = config.graft_retry_s

    @property
    def timeout_s(self) -> float:
        """How long to wait for an announced payload before requesting it with a Graft."""
        if self._late < RARE and self._config.adaptive_graft:
            return self._config.min_graft_timeout_s
        return self._patience_s

    def came_first(self) -> None:
        """Count a payload that arrived before any IHave for it, which lowers the share of late payloads."""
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
        self._repairs[message_id] = heard_at
        if len(self._repairs) > MAX_REMEMBERED_REPAIRS:
            del self._repairs[next(iter(self._repairs))]

    def came_again(self, message_id: MessageId, now: float) -> None:
        """Handle a duplicate payload.

        If we fetched the payload by Graft, this duplicate is the eager push that we stopped waiting for. Its
        delay becomes a sample for the Graft timeout.
        """
        heard_at = self._repairs.pop(message_id, None)
        if heard_at is not None:
            self.add(now - heard_at)

    def add(self, delay_s: float) -> None:
        """Record the delay between a payload's first IHave and its unrequested arrival."""
        if not self._config.adaptive_graft:
            return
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
