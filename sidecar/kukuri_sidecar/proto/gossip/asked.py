"""Remembers who owes us an answer to a Join or Neighbor, so that a late answer is still taken for one."""

from __future__ import annotations

from math import inf

from kukuri_sidecar.proto.gossip.config import MembershipConfig
from kukuri_sidecar.wire.ids import EndpointId

# Ours: a slow answer counts only this long, so that one slow dial does not delay a later repair.
SLOW_FOR_S = 10.0
# Ours: above the longest round trip that we cater for, 20 s. Some questions never get an answer.
LATEST_ANSWER_S = 30.0


class Asked:
    """The latest ``config.max_joining`` open questions, and how long answers take at present."""

    __slots__ = ("_config", "_questions", "_slow_until", "_slowest_s")

    def __init__(self, config: MembershipConfig) -> None:
        self._config = config
        self._questions: dict[EndpointId, float] = {}  # When we last asked each peer, oldest first.
        self._slowest_s, self._slow_until = 0.0, -inf

    def __len__(self) -> int:
        return len(self._questions)

    def note(self, peer: EndpointId, now: float) -> None:
        """Remember that we have asked ``peer``."""
        self.forget(peer)
        self._questions[peer] = now
        if len(self._questions) > self._config.max_joining:
            self.forget(next(iter(self._questions)))

    def forget(self, peer: EndpointId) -> None:
        """Expect no answer from ``peer``."""
        self._questions.pop(peer, None)

    def answered(self, peer: EndpointId, now: float) -> bool:
        """Close the question to ``peer``; return False if there is none."""
        took_s = now - self._questions.pop(peer, -inf)
        if took_s > LATEST_ANSWER_S:
            return False
        before_s = self._slowest_s if now < self._slow_until else 0.0
        if took_s >= before_s / 2:
            self._slowest_s, self._slow_until = max(before_s, took_s), now + SLOW_FOR_S
        return True

    def patience_s(self, now: float) -> float:
        """Return how long to wait before asking another peer. Asking too soon wins more than we can keep."""
        config = self._config
        if now >= self._slow_until or self._slowest_s <= config.request_timeout_s:
            return config.request_timeout_s
        return min(2 * self._slowest_s, config.join_grace_s)
