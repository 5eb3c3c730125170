"""A group's requests to join at this node: those of others on the disk and for the host, and its own."""

from __future__ import annotations

from functools import partial
from math import inf
from typing import Protocol

import anyio

from kukuri_sidecar.common_types import RequestState
from kukuri_sidecar.errors import UnknownMember
from kukuri_sidecar.events import GroupChangedEvent, GroupJoinRequestEvent, JoinRequest
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.node.topics.joining import Joining
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.group.applications import greeting_of
from kukuri_sidecar.proto.group.asking import with_greeting
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.holding import Holder, SharedPlaces
from kukuri_sidecar.rooms.groups import request_file
from kukuri_sidecar.rooms.groups.applicant import Applicant
from kukuri_sidecar.rooms.groups.names import log_name, requests_name
from kukuri_sidecar.rooms.history.history import History
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import Application
from kukuri_sidecar.wire.ids import EndpointId

RETRY_S = 5.0  # A failing disk is tried again at this interval.
NO_REQUEST = "this device has no open request: see join_requests of group.members"
DECLINED = "an admin has declined or removed this device: send it a personal invitation, from topic.invite"


class Member(Protocol):
    """What ``membership.Membership`` provides."""

    group: Group
    topic: Topic

    @property
    def is_log_saved(self) -> bool:
        """Whether the disk has all records."""

    def use_keys(self, keys: GroupKeys) -> None:
        """Replace the keys."""

    def greet(self, peer: EndpointId) -> None:
        """Begin the exchange with a connected peer anew."""

    def wake(self) -> None:
        """Soon poll the exchange, and call ``follow_own`` and ``follow_others``."""


class Node(Protocol):
    """What ``service.Groups`` provides."""

    peers: PeerPool
    history: History
    shared_places: SharedPlaces | None


class JoinRequests:
    """Only a group with an invitation that needs approval has one."""

    def __init__(self, membership: Member, service: Node, exchange: Exchange) -> None:
        self._membership, self._group, self._topic = membership, membership.group, membership.topic
        self._exchange, self._wake, self._peers = exchange, membership.wake, service.peers
        self._profile, self._writer = service.history.disk.profile, service.history.disk.writer
        self._name = requests_name(self._topic.topic_id)
        service.shared_places = service.shared_places or SharedPlaces()
        self.holder = Holder(self._group, service.shared_places)
        self.holder.has_disk = self._profile is not None
        self._is_saving = self._is_released = False
        self._save_at = -inf
        self._written: int | None = 0  # The ``_version`` that the file has.
        self._listed: dict[bytes, tuple[Application, JoinRequest]] = {}
        self._told: dict[bytes, Application] = {}  # What the host has heard of.
        self._told_at = 0, False, False
        self._applicant: Applicant | None = None
        self._own_keys, self._own_view = self._group.keys, tuple[object, ...]()
        self._log_size = len(self._group.log.entries)
        self._told_defers = self._group.defers
        self._is_refusal_old = self._group.keys.refusal is not None  # It is from an earlier run.

    # --- for the host --------------------------------------------------------------------------------------

    @property
    def held(self) -> dict[bytes, Application]:
        """The requests on which no admin has decided, by device."""
        return self.holder.held

    @property
    def is_full(self) -> bool:
        """Whether this device is an admin's, and has no place for a further request."""
        return self.holder.is_full and self._group.is_admin

    @property
    def own_state(self) -> RequestState | None:
        """How far this device's own request has come; None unless it waits for an admin's decision."""
        return self._applicant.request if self._applicant and self._group.standing == "waiting" else None

    def listed(self) -> list[JoinRequest]:
        """Return who awaits this admin's decision, the earliest first."""
        before, self._listed = self._listed, {}
        for device, one in self.held.items() if self._group.is_admin else ():
            known = before.get(device)
            if known is None or known[0] is not one:  # Opening a greeting takes a key exchange.
                greeting = greeting_of(self._group, one)
                known = one, JoinRequest(device.hex(), greeting, one.door.hex(), one.asked_ms)
            self._listed[device] = known
        return [shown for _, shown in self._listed.values()]

    def approve(self, device: bytes) -> None:
        """Let an applicant in, and dial it; ``commit`` must follow. Raises UnknownMember and LimitReached."""
        if application := self.held.get(device):
            self._group.approve(application)
            if self._topic.is_open:
                self._topic.part(Joining).call(EndpointId(device))
        elif device not in self._group.roster.active:
            raise UnknownMember(DECLINED if self._group.rulings.is_declined(device) else NO_REQUEST)

    def greet(self, greeting: str) -> None:
        """Replace the greeting of this device's own request, if it has one. ``Topic.save`` must follow."""
        if self._applicant:
            self._membership.use_keys(with_greeting(self._group.keys, greeting, self._group.wall_ms()))
            self.follow_own()

    # --- for the membership --------------------------------------------------------------------------------

    async def load(self) -> None:
        """Read what an earlier run has saved."""
        if self._profile:
            self.holder.restore(await self._writer.call(request_file.read, self._profile, self._name))
            is_current = len(self.holder.saved) == len(self.held)
            self._written = self._version() if is_current else None

    def joined(self) -> None:
        """Have an applicant ask at once."""
        self.follow_own()
        if self._applicant and self._topic.is_open:
            self._applicant.ask()

    def follow_own(self) -> None:
        """Begin or end being an applicant, and pass on what the peers have answered."""
        group, topic, size = self._group, self._topic, len(self._group.log.entries)
        if self._own_view != (view := (group.keys, group.lent_request, size)):
            self._own_view = view
            self._set_applying(group.defers or group.own_application() is not None)
        if applicant := self._applicant:
            answers = list(self._exchange.take_answers())
            if (old := self._own_keys) is not group.keys:
                is_left_open = old.is_held and not old.refusal and old.door != group.keys.door
                group.keys.is_earlier_held = old.is_earlier_held or is_left_open
                applicant.start_over()
                answers.clear()
            if answers:
                if self._is_refusal_old and {"held", "busy"}.issuperset(answers):
                    group.refusal = None  # It may have been false, and must not last for ever.
                self._is_refusal_old = False
            for answer in answers:
                applicant.heard(answer)
            if size > self._log_size and topic.is_open:
                applicant.got_records(self._exchange.sessions)
            if "held" in answers:  # This request has taken the earlier one's place.
                group.keys.is_earlier_held = False
        self._own_keys, self._log_size = group.keys, size
        if self._told_defers != group.defers:
            self._told_defers = group.defers
            if group.standing == "waiting":  # Any other standing has its own event.
                self._changed()
        # The periodic save of the topics writes this.
        group.keys.refusal = (
            group.refusal if applicant and group.refusal in ("declined", "withdrawn") else None
        )

    def follow_others(self) -> None:
        """Save the requests, and tell an admin's host of them. Call it while no record is being saved."""
        if not self._is_saving:
            self._save()
        self._tell_host()

    def close(self) -> None:
        """Stop asking, and save what has come since the last write began."""
        if self._applicant:
            self._applicant.stop()
        self._save()

    def release(self) -> None:
        """Write nothing further, and give back the shared places."""
        self._is_released = True
        self._topic.context.timer_queue.cancel(self)
        self.holder.clear()

    # --- private methods -----------------------------------------------------------------------------------

    def _set_applying(self, is_applying: bool) -> None:
        topic = self._topic
        if is_applying == (self._applicant is not None):
            return
        applicant = None
        if self._applicant:
            self._applicant.stop(lingers=True)
            self._group.keys.is_held = self._group.keys.is_earlier_held = False
        else:
            request: RequestState = "held" if self._group.keys.is_held else "unsent"
            applicant = Applicant(topic, self._peers, self._membership.greet, self._own_changed, request)
        self._applicant = applicant
        topic.ask_through(applicant)
        if topic.is_open and applicant:
            topic.part(Joining).search()
            applicant.ask()
        elif topic.is_open:
            topic.part(Joining).take_part()

    def _own_changed(self, request: RequestState) -> None:
        self._group.keys.is_held = request == "held"  # The periodic save of the topics writes this.
        self._changed()

    def _changed(self) -> None:
        self._topic.context.emit(GroupChangedEvent(self._topic.topic_id.hex(), self._group.standing, []))

    def _version(self) -> int:
        return self.holder.changes if self.held else 0

    def _save(self) -> None:
        holder, version = self.holder, self._version()
        if not self._profile or self._is_released or version == self._written:
            return
        # A request must stay in the file until the log's file has the decision on it.
        if not self._membership.is_log_saved:
            if self._profile.troubles.get(log_name(self._topic.topic_id)) and not holder.is_disk_failing:
                self._answer_again(is_failing=True)
        elif anyio.current_time() >= self._save_at:
            entries = holder.entries()
            self._is_saving, self._written = True, version
            job = partial(request_file.write, self._profile, self._name, entries)
            self._writer.submit(job, partial(self._saved, entries))

    def _saved(self, entries: list[tuple[Application, int]], trouble: Trouble | Exception | None) -> None:
        if isinstance(trouble, Exception):
            raise trouble
        self._is_saving = False
        if self._is_released:
            return
        if trouble:
            self._written, self._save_at = None, anyio.current_time() + RETRY_S
            self._topic.context.timer_queue.set(self, self._save_at, lambda _: self._wake())
        else:
            self.holder.saved = {one.request.device: one for one, _ in entries}
        self._answer_again(is_failing=trouble is not None)

    def _answer_again(self, *, is_failing: bool) -> None:
        self.holder.is_disk_failing = is_failing
        self._exchange.judge_applications_again()
        self._wake()

    def _tell_host(self) -> None:
        held, is_full = self.held, self.is_full
        is_shown = bool(held) and self._group.is_admin
        before, self._told_at = self._told_at, (self.holder.changes, is_shown, is_full)
        if before == self._told_at:
            return
        told, self._told = self._told, dict(held) if is_shown else {}
        shown = zip(self._told.items(), self.listed(), strict=True)
        if fresh := [request for (device, one), request in shown if told.get(device) is not one]:
            self._topic.context.emit(GroupJoinRequestEvent(self._topic.topic_id.hex(), fresh))
        if told.keys() - self._told.keys() or before[2] != is_full:
            self._changed()
