"""Asks keepers that have lost their table to serve the home again, while the secret is recovering it."""

from __future__ import annotations

from math import inf

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.rooms.enrolment.service import Enrolment
from kukuri_sidecar.rooms.groups.membership import Membership
from kukuri_sidecar.wire.ids import EndpointId

FIRST_CLAIM_S = 3.0  # Ours: a keeper that serves the home has usually answered by then.
LAST_UNLOCKED_S, LAST_LOCKED_S = 30.0, 300.0  # Ours: while the account is unlocked, its user is waiting.


class Claiming:
    """Has no timer, as the account works every few seconds while it recovers."""

    def __init__(self, home: Membership, enrolment: Enrolment, tasks: TaskGroup) -> None:
        self._home, self._enrolment, self._tasks = home, enrolment, tasks
        # For each keeper, when the pause before its next claim began, and its length.
        self._pauses: dict[EndpointId, tuple[float, float]] = {}

    def look(self, *, is_unlocked: bool) -> None:
        """Send a claim to each keeper whose pause is over."""
        topic, now = self._home.topic, anyio.current_time()
        longest_s = LAST_UNLOCKED_S if is_unlocked else LAST_LOCKED_S
        for keeper in dict.fromkeys((*self._enrolment.roll.listed, *topic.bootstrap)):
            began_at, pause_s = self._pauses.setdefault(keeper, (now, FIRST_CLAIM_S))
            if now >= began_at + min(pause_s, longest_s) and keeper not in topic.join.neighbors:
                self._pauses[keeper] = inf, pause_s
                self._tasks.start_soon(self._claim, keeper, min(2 * pause_s, LAST_LOCKED_S))

    async def _claim(self, keeper: EndpointId, next_pause_s: float) -> None:
        await self._enrolment.applicant.claim(self._home, keeper)
        self._pauses[keeper] = anyio.current_time(), next_pause_s
