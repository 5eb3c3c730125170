"""Asks the configured keepers for each group that wants one, until one has saved it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from math import inf
from typing import Literal

import anyio
from msgspec.structs import replace

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.direct.messenger import Messenger
from kukuri_sidecar.node.groups.membership import Membership
from kukuri_sidecar.node.groups.service import Groups
from kukuri_sidecar.node.topics.joining import Joining
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.keyring import random_bytes
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.enrolment import Request, Step, encode_request, rank
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId, TopicId

# Ours: an invitation lasts only as long as its attempt, so not even a kill leaves one open.
ATTEMPT_S = 60.0
ANSWER_S = 30.0  # Ours: enough to look up a keeper that has moved, and to dial it.
DIAGNOSIS_S = 2.0  # Ours: a keeper that is away must not hold up a diagnosis for long.
FIRST_CHECK_S, LAST_CHECK_S = 0.25, 4.0
FIRST_RETRY_S, LAST_RETRY_S = 5.0, 900.0

Answer = Literal["yes", "full", "no", "away"]
Invite = Callable[[int], tuple[bytes, bytes]]
"""Takes the time of expiry, and returns the id and the seed of a keeper's invitation."""

_ANSWERS: dict[object, Answer] = {"busy": "full", "not_listening": "no"}


class Applicant:
    """Works on one group at a time. ``TopicSettings.enrolling`` marks those that want a keeper."""

    def __init__(self, groups: Groups, messenger: Messenger, keepers: Mapping[EndpointId, PeerHint]) -> None:
        self.invite_to_home: Invite | None = None  # Set while the account is unlocked.
        self._groups, self._messenger, self._keepers = groups, messenger, keepers
        self._answers: dict[TopicId, dict[EndpointId, Answer]] = {}
        self._woken = anyio.Event()
        self._is_resting = False

    @property
    def is_busy(self) -> bool:
        """Whether a keeper is being asked, or is about to be."""
        return self._woken.is_set() or not self._is_resting

    def wake(self) -> None:
        """Ask without further delay."""
        self._woken.set()

    async def enrol(self, membership: Membership) -> None:
        """Save that a group wants a keeper."""
        await membership.saved()
        await _mark(membership, len(membership.group.log.entries))
        self.wake()

    async def troubles(self, membership: Membership, deadline: float) -> dict[EndpointId, str]:
        """Return a finding's code for each keeper that has not taken a group, has lost it, or is full."""
        topic_id, peers = membership.topic.topic_id, self._groups.peers
        found = {
            keeper: "keeper_unreachable" if answer == "away" else "keeper_refused"
            for keeper, answer in self._answers.get(topic_id, {}).items()
        }
        for keeper in [one for one in membership.people.keepers if one in self._keepers]:
            wait_s = min(
                deadline - anyio.current_time(), patience_s(DIAGNOSIS_S, peers.expected_rtt_s(keeper))
            )
            answer = await self._send(keeper, Request(Step.CHECK, topic_id), wait_s)
            if answer == "full":
                found[keeper] = "keeper_full"
            # A neighbour says no while it saves its admission, and so does an app that acts as a keeper.
            elif answer == "no" and membership.group.is_in and keeper not in membership.topic.join.neighbors:
                found[keeper] = "keeper_refused"
        return found

    async def run(self) -> None:
        """Ask after each ``wake``, and ever more rarely while a group has no keeper."""
        retry_s, groups = FIRST_RETRY_S, self._groups.open
        while True:
            self._woken, self._is_resting, away = anyio.Event(), False, set[EndpointId]()
            wanting = {key: one for key, one in groups.items() if one.topic.settings.enrolling is not None}
            self._answers = {key: self._answers.get(key, {}) for key in wanting}
            # The home comes first, as the account may soon be locked.
            for one in sorted(wanting.values(), key=lambda one: not one.topic.settings.account):
                with suppress(SidecarError):  # The disk, or our right to invite, may be back next time.
                    await self._ask_in_turn(one, away)
            self._is_resting = True
            with anyio.move_on_after(
                retry_s * (1 - self._groups.context.rng.random() / 4) if wanting else inf
            ):
                await self._woken.wait()
            retry_s = FIRST_RETRY_S if self._woken.is_set() else min(2 * retry_s, LAST_RETRY_S)

    async def _ask_in_turn(self, membership: Membership, away: set[EndpointId]) -> None:
        group, topic = membership.group, membership.topic
        answers = self._answers[topic.topic_id]
        order = sorted(
            self._keepers, key=lambda one: (one not in group.roster.active, rank(topic.topic_id, one))
        )
        for keeper in order:
            if not (_is_wanted(membership) and (keeper in group.roster.active or self._inviter(membership))):
                break
            answer = "away" if keeper in away else await self._attempt(membership, keeper)
            if answer == "yes":
                answers.clear()
                return await _mark(membership, None)
            answers[keeper] = answer
            if answer == "away":
                away.add(keeper)
                if keeper in group.roster.active:  # It has probably saved the group, so we need no second.
                    break
        if has_removed_keeper(group, topic.settings.enrolling or 0):
            answers.clear()
            await _mark(membership, None)
        return None

    async def _attempt(self, membership: Membership, keeper: EndpointId) -> Answer:
        group, topic = membership.group, membership.topic
        if (answer := await self._send(keeper, Request(Step.ASK, topic.topic_id))) != "yes":
            return answer
        if keeper in group.roster.active:  # It needs only the log.
            seed = random_bytes(group.rng)
        elif _is_wanted(membership) and (invite := self._inviter(membership)):
            _, seed = invite(group.wall_ms() + int(1000 * ATTEMPT_S))
            await membership.commit()
        else:
            return "no"
        offer, wait_s = Request(Step.OFFER, topic.topic_id, group.keys.secret[ID_BYTES:], seed), FIRST_CHECK_S
        with anyio.move_on_after(ATTEMPT_S):
            while _is_wanted(membership):
                if (answer := await self._send(keeper, offer)) == "yes" and topic.is_open:
                    self._groups.topics.swarm.streams.ask_for_proof(topic.topic_id, keeper)
                await anyio.sleep(wait_s)
                wait_s = min(2 * wait_s, LAST_CHECK_S)
                check = Request(Step.CHECK, topic.topic_id)
                if keeper in group.roster.active and await self._send(keeper, check) in ("yes", "full"):
                    if topic.is_open and keeper not in topic.join.neighbors:
                        topic.part(Joining).call(keeper)
                    return "yes"
        return "no" if answer == "yes" else answer

    def _inviter(self, membership: Membership) -> Invite | None:
        if membership.topic.settings.account:
            return self.invite_to_home
        group = membership.group
        is_admin = group.own and group.roster.office_of(group.own.person)
        return partial(group.invite, "keeper", 1) if is_admin else None

    async def _send(self, keeper: EndpointId, request: Request, timeout_s: float = ANSWER_S) -> Answer:
        peers, hint = self._groups.peers, self._keepers.get(keeper)
        if hint is None or peers.reputation.refuses(keeper):
            return "away"
        peers.learn(hint, "bootstrap")
        message = self._messenger.send(keeper, encode_request(request), timeout_s)
        try:
            await message.done.wait()
        finally:
            message.withdraw()
        if (error := message.error) is None:
            return "yes"
        return "full" if error.kind == "refused" else _ANSWERS.get(error.details.get("reason"), "away")


def has_removed_keeper(group: Group, since: int) -> bool:
    """Return whether a keeper was removed after the first ``since`` records of the log."""
    keepers = (one for one in group.log.devices if one.kind == "keeper")
    return any(end.index >= since for one in keepers for end in one.removals)


def _is_wanted(membership: Membership) -> bool:
    topic = membership.topic
    return topic.is_open and not has_removed_keeper(membership.group, topic.settings.enrolling or 0)


async def _mark(membership: Membership, enrolling: int | None) -> None:
    topic = membership.topic
    topic.settings = replace(topic.settings, enrolling=enrolling)
    if not topic.is_left:
        await topic.save()
