"""Asks the configured keepers for each group that wants one, and offers them those that they have lost."""

from __future__ import annotations

from collections.abc import Callable, Container
from contextlib import suppress
from functools import partial
from math import inf
from typing import Literal

import anyio

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.direct.messenger import Messenger
from kukuri_sidecar.node.topics.joining import Joining
from kukuri_sidecar.proto.group.keyring import random_bytes
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.rooms.enrolment.choice import Choice
from kukuri_sidecar.rooms.enrolment.removals import has_removed_keeper
from kukuri_sidecar.rooms.enrolment.roll import Roll
from kukuri_sidecar.rooms.groups.membership import Membership
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.wire.enrolment import Request, Step, encode_request, hash_key, key_proof, make_claim, rank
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
    """Works on one group at a time. ``TopicSettings.enrolling`` marks those that the host has enrolled."""

    def __init__(self, groups: Groups, messenger: Messenger, roll: Roll) -> None:
        self.invite_to_home: Invite | None = None  # Set while the account is unlocked.
        self._groups, self._messenger, self._roll = groups, messenger, roll
        self._answers: dict[TopicId, dict[EndpointId, Answer]] = {}
        self._woken = Bell()
        self._surveyed: set[TopicId] = set()
        self._is_resting, self._is_hurried = False, True

    @property
    def is_busy(self) -> bool:
        """Whether a keeper is being asked, or is about to be."""
        return self._woken.is_rung or not self._is_resting

    def wake(self) -> None:
        """Ask without further delay, also those who have refused."""
        self._is_hurried = True
        self._woken.ring()

    def attend(self, topic_ids: set[TopicId]) -> None:
        """Take the groups that have too few keepers, or one that may have lost them."""
        self._surveyed = topic_ids
        self._woken.ring()

    def is_refused(self, topic_id: TopicId) -> bool:
        """Return whether a keeper has answered the latest offer of a group, and has not taken it."""
        return any(one != "away" for one in self._answers.get(topic_id, {}).values())

    async def enrol(self, membership: Membership) -> None:
        """Save that a group wants a keeper."""
        await membership.saved()
        group, facts = membership.group, self._roll.facts(membership)
        if facts.has_listed and facts.has_opted_out and (invite := self._inviter(membership)):
            invite(group.wall_ms())  # Nobody gets it: it tells all admins that the removal is over.
        membership.topic.amend(no_keeper=False)
        await _mark(membership, len(group.log.entries))
        self.wake()

    async def claim(self, membership: Membership, keeper: EndpointId) -> None:
        """Have a keeper that has lost its table serve a group again. No other can read the access key."""
        topic, key = membership.topic, membership.group.keys.secret[ID_BYTES:]
        claim = make_claim(topic.topic_id, key, hash_key(topic.topic_id, key), self._groups.peers.own_id)
        send = self._send if keeper in self._roll.listed else self._deliver
        if await send(keeper, claim) == "yes" and topic.is_open:
            self._groups.topics.swarm.streams.ask_for_proof(topic.topic_id, keeper)
            topic.part(Joining).call(keeper)

    async def troubles(self, membership: Membership, deadline: float) -> dict[EndpointId, str]:
        """Return a finding's code for each keeper that has not taken a group, has lost it, or is full."""
        topic_id, peers = membership.topic.topic_id, self._groups.peers
        found = {
            keeper: "keeper_unreachable" if answer == "away" else "keeper_refused"
            for keeper, answer in self._answers.get(topic_id, {}).items()
            if keeper not in membership.topic.join.neighbors
        }
        for keeper in [one for one in membership.people.keepers if one in self._roll.current]:
            wait_s = min(
                deadline - anyio.current_time(), patience_s(DIAGNOSIS_S, peers.expected_rtt_s(keeper))
            )
            answer = await self._send(keeper, self._question(membership), wait_s)
            if answer == "full":
                found[keeper] = "keeper_full"
            # A neighbour says no while it saves its admission, and so does an app that acts as a keeper.
            elif answer == "no" and membership.group.is_in and keeper not in membership.topic.join.neighbors:
                found[keeper] = "keeper_refused"
        return found

    async def run(self) -> None:
        """Ask after each ``wake``, and ever more rarely while a group lacks a keeper."""
        retry_s, retry_at = FIRST_RETRY_S, inf
        while True:
            repeats = self._is_hurried or anyio.current_time() >= retry_at
            if repeats:
                retry_s, retry_at = FIRST_RETRY_S if self._is_hurried else min(2 * retry_s, LAST_RETRY_S), inf
            self._woken.clear()
            self._is_resting = self._is_hurried = False
            if not await self._ask_for_all(repeats=repeats):
                retry_s, retry_at = FIRST_RETRY_S, inf
            elif retry_at == inf:
                retry_at = anyio.current_time() + retry_s * (1 - self._groups.context.rng.random() / 4)
            self._is_resting = True
            if not await self._woken.wait(deadline=retry_at):
                retry_at = -inf

    async def _ask_for_all(self, *, repeats: bool) -> bool:
        """Make one round, and return whether anything is left for the next."""
        wanting = {
            key: one
            for key, one in self._groups.open.items()
            if key in self._surveyed or self._answers.get(key) or _is_marked(one)
        }
        self._answers = {key: self._answers.get(key, {}) for key in wanting}
        away, has_failed = set[EndpointId](), False
        # The home comes first, as the account may soon be locked.
        for one in sorted(wanting.values(), key=lambda one: not one.topic.settings.account):
            try:
                await self._ask_in_turn(one, away, repeats=repeats)
            except SidecarError:  # The disk, or our right to invite, may be back next time.
                has_failed = True
        calls = [call for one in wanting.values() for call in self._choices(one).items()]
        for keeper, choice in dict.fromkeys(calls):
            if keeper not in away and (choice is Choice.CALL_ONCE or (choice is Choice.CALL and repeats)):
                await self._call(keeper)
        is_left = has_failed or any(choice is Choice.CALL for _, choice in calls)
        return is_left or any(self._answers.values()) or any(map(_is_marked, wanting.values()))

    async def _call(self, keeper: EndpointId) -> None:
        """Connect, and name no group. The connection then idles out, unless the keeper lists one of ours."""
        peers = self._groups.peers
        self._roll.called.add(keeper)
        if hint := self._roll.current.get(keeper):
            peers.learn(hint, "bootstrap")
            peers.leases.hold(keeper, self)
            try:
                with suppress(SidecarError):
                    await peers.dial(keeper, ANSWER_S)
            finally:
                peers.leases.release(keeper, self)

    async def _ask_in_turn(self, membership: Membership, away: set[EndpointId], *, repeats: bool) -> None:
        group, topic, roll = membership.group, membership.topic, self._roll
        answers, asked, lost = self._answers[topic.topic_id], set[EndpointId](), set[EndpointId]()
        mark = topic.settings.enrolling

        async def ask(keeper: EndpointId) -> None:
            asked.add(keeper)
            answer = answers.get(keeper)
            if repeats or not answer or (answer == "away" and self._groups.peers.connection(keeper)):
                answer = "away" if keeper in away else await self._offer(membership, keeper, lost)
            if answers.get(keeper) != answer and self._groups.follower and topic.settings.account:
                self._groups.follower.wake()
            answers[keeper] = answer
            if answer == "yes":
                del answers[keeper]
            elif answer == "away":  # If it is in the log, it has probably saved the group.
                away.add(keeper)
            elif _is_marked(membership):  # A passing refusal must not spread a group by itself.
                lost.add(keeper)

        async def add() -> None:
            for keeper in sorted(roll.current, key=partial(rank, topic.topic_id)):
                if keeper not in asked and self._may_add(membership, keeper, lost):
                    await ask(keeper)

        await add()  # This comes first, as a keeper that is away would outlast an unlock.
        for keeper in roll.of(membership):
            if keeper not in asked and self._choices(membership).get(keeper) is Choice.CHECK:
                await ask(keeper)
        await add()
        held = [one for one in roll.of(membership) if one in roll.current and one in asked - answers.keys()]
        is_done = len(held) >= max(roll.copies, 1)
        for keeper in list(answers):
            if keeper not in asked or (is_done and keeper not in group.roster.active):
                del answers[keeper]
        if (
            mark is not None
            and mark == topic.settings.enrolling
            and (is_done or has_removed_keeper(group, mark))
        ):
            await _mark(membership, None)

    def _choices(self, membership: Membership, lost: Container[EndpointId] = ()) -> dict[EndpointId, Choice]:
        """Call this anew after each wait, as other admins may be at work too."""
        return self._roll.choices(membership, lost, can_invite=self._inviter(membership) is not None)

    def _may_add(self, membership: Membership, keeper: EndpointId, lost: set[EndpointId]) -> bool:
        return self._choices(membership, lost).get(keeper) is Choice.INVITE

    async def _offer(self, membership: Membership, keeper: EndpointId, lost: set[EndpointId]) -> Answer:
        is_in = keeper in membership.group.roster.active
        if is_in and (answer := await self._check(membership, keeper)) != "no":
            return answer
        return await self._attempt(membership, keeper, lost)

    async def _check(self, membership: Membership, keeper: EndpointId) -> Answer:
        topic = membership.topic
        if (answer := await self._send(keeper, self._question(membership))) == "away":
            return answer
        shown = self._roll.shown.setdefault(keeper, {})
        if answer == "no":
            shown.pop(topic.topic_id, None)
        else:
            shown[topic.topic_id] = True
        if self._groups.follower and topic.settings.account:
            self._groups.follower.wake()
        return "no" if answer == "no" else "yes"

    def _question(self, membership: Membership) -> Request:
        proof = key_proof(membership.group.keys.secret[ID_BYTES:], self._groups.peers.own_id)
        return Request(Step.CHECK, membership.topic.topic_id, proof=proof)

    async def _attempt(self, membership: Membership, keeper: EndpointId, lost: set[EndpointId]) -> Answer:
        group, topic = membership.group, membership.topic
        was_in, size = keeper in group.roster.active, len(group.log.entries)
        if (answer := await self._send(keeper, Request(Step.ASK, topic.topic_id))) != "yes":
            return answer
        if keeper in group.roster.active:  # It needs only the log.
            seed = random_bytes(group.rng)
        elif not was_in and self._may_add(membership, keeper, lost) and (invite := self._inviter(membership)):
            _, seed = invite(group.wall_ms() + int(1000 * ATTEMPT_S))
            await membership.commit(is_chore=True)
        else:
            return "no"
        offer, wait_s = Request(Step.OFFER, topic.topic_id, group.keys.secret[ID_BYTES:], seed), FIRST_CHECK_S
        with anyio.move_on_after(ATTEMPT_S):
            while topic.is_open and group.is_in and not has_removed_keeper(group, size):
                if (answer := await self._send(keeper, offer)) == "yes" and topic.is_open:
                    self._groups.topics.swarm.streams.ask_for_proof(topic.topic_id, keeper)
                await anyio.sleep(wait_s)
                wait_s = min(2 * wait_s, LAST_CHECK_S)
                if keeper in group.roster.active and await self._check(membership, keeper) == "yes":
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
        peers, hint = self._groups.peers, self._roll.listed.get(keeper)
        if hint is None or peers.reputation.refuses(keeper):
            return "away"
        peers.learn(hint, "bootstrap")
        return await self._deliver(keeper, request, timeout_s)

    async def _deliver(self, keeper: EndpointId, request: Request, timeout_s: float = ANSWER_S) -> Answer:
        message = self._messenger.send(keeper, encode_request(request), timeout_s)
        try:
            await message.done.wait()
        finally:
            message.withdraw()
        if (error := message.error) is None:
            return "yes"
        return "full" if error.kind == "refused" else _ANSWERS.get(error.details.get("reason"), "away")


def _is_marked(membership: Membership) -> bool:
    return membership.topic.settings.enrolling is not None


async def _mark(membership: Membership, enrolling: int | None) -> None:
    topic = membership.topic
    topic.amend(enrolling=enrolling)
    if not topic.is_left:
        await topic.save()
