"""Examines one topic. It checks the network only if no neighbour answers."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

import anyio
from msgspec.structs import replace

from kukuri_sidecar.assembly.diagnostics import checks
from kukuri_sidecar.assembly.diagnostics.check_runner import diagnose
from kukuri_sidecar.assembly.diagnostics.findings import BootstrapPeer, Found
from kukuri_sidecar.assembly.diagnostics.look import look
from kukuri_sidecar.assembly.diagnostics.probes import (
    MAX_HOSTS,
    POLL_INTERVAL_S,
    SETTLE_S,
    ProbeContext,
    dial_peer,
)
from kukuri_sidecar.assembly.diagnostics.topic_advice import Finding, finding
from kukuri_sidecar.assembly.diagnostics.topic_data import (
    data_findings,
    is_overdue,
    signal_findings,
    version_findings,
    without_profile,
)
from kukuri_sidecar.assembly.diagnostics.topic_keepers import KeeperCheck
from kukuri_sidecar.assembly.diagnostics.topic_meeting import meeting_findings, of_advice
from kukuri_sidecar.assembly.insight.insight import Insight, NodeView
from kukuri_sidecar.common_types import Standing
from kukuri_sidecar.errors import Offline
from kukuri_sidecar.events import DiagnosticsResultEvent
from kukuri_sidecar.net.offline import GATE
from kukuri_sidecar.node.topics.comparison import Comparison
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.patience import Fixed, patience_s
from kukuri_sidecar.rooms.replication.part import copies_of
from kukuri_sidecar.wire.ids import EndpointId

if TYPE_CHECKING:
    from kukuri_sidecar.proto.group.group import Group

ANSWER_S = 4.0  # Neighbours get this long to answer, which exceeds the wait for their offers.
NETWORK_CHECKS = (
    *("captive_portal", "udp.egress", "clock.skew", "dns.resolver", "limits"),
    *("dht.bootstrap", "pkarr.relays", "relay.each", "local.multicast", "nat.type"),
)
_SHUT_OUT: dict[Standing | None, str] = {
    "removed": "removed",
    "in_doubt": "in_doubt",
    "expired": "invitation_expired",
    "used": "invitation_used",
    "withdrawn": "invitation_withdrawn",
    "full": "group_full",
    "declined": "join_declined",
}
_DECLINED_AS_REMOVED = Finding(
    "join_declined",
    "This device was removed from the group.",
    "Ask an admin for a personal invitation. No link that needs approval lets it in again.",
)
_WITHDRAWN_BUT_HELD = Finding(
    "invitation_withdrawn",
    "The invitation that was opened last is withdrawn, but an admin may still approve an earlier request.",
    "Open the invitation of the earlier request again. If that is withdrawn too, ask an admin for a new one.",
)
_ANSWERED = {"held": "awaiting_approval", "busy": "requests_full"}


class TopicDiagnosis:
    """One run: ``probe``, and then read ``findings``."""

    def __init__(
        self,
        node: NodeView,
        insight: Insight,
        topic: Topic,
        standing: Callable[[], Standing | None],
        unknown_guests: Callable[[], list[EndpointId]],
    ) -> None:
        context = node.context
        self.of_enrolment: list[Finding] = []
        self.of_files: list[Finding] = []
        self.is_unsent = False
        self.awaited: list[EndpointId] = []  # The account's device that asks for approval in our place.
        self.split_from: list[EndpointId] = []  # The account's devices that are another person here.
        self.group: Group | None = None
        self._node, self._insight, self._topic, self._standing = node, insight, topic, standing
        self._around = ProbeContext(context.secret.endpoint_id, node, context.rng, context.wall_ms)
        self._unknown_guests = unknown_guests
        self._began_at = anyio.current_time()
        self._checks: list[DiagnosticsResultEvent] = []
        self._dials: dict[EndpointId, BootstrapPeer] = {}
        self._was_silent = False
        self._keepers = KeeperCheck(node.peers, topic)

    async def probe(self, timeout_s: float) -> None:
        """Collect evidence, for no longer than it takes or than ``timeout_s``."""
        deadline = self._began_at + timeout_s
        async with anyio.create_task_group() as tasks:
            if timeout_s and not self._certain():
                tasks.start_soon(self._keepers.probe, deadline)
                tasks.start_soon(self._ask_for_writes, deadline)
            await self._probe_members(deadline)

    async def _ask_for_writes(self, deadline: float) -> None:
        """The comparison rests after a while, so its last answers may be outdated."""

        def has_answers() -> bool:
            overdue = [one for one in copies_of(self._topic) if is_overdue(one, self._began_at)]
            for copy in overdue:
                copy.unsent.hurry()
            return not overdue

        await _until(has_answers, min(deadline, self._began_at + ANSWER_S))

    async def _probe_members(self, deadline: float) -> None:
        await self._ask_neighbors(deadline)
        if self._is_explained() or anyio.current_time() >= deadline:
            return
        async with anyio.create_task_group() as tasks:

            async def end_early() -> None:
                await _until(self._is_explained, deadline + 1)
                tasks.cancel_scope.cancel()

            tasks.start_soon(end_early)
            with suppress(Offline), GATE.passing(Offline):
                await self._ask_network(deadline)
            tasks.cancel_scope.cancel()
        if not self._was_silent:
            await self._ask_neighbors(deadline)

    def findings(self) -> list[Finding]:
        """Return the findings, the likeliest cause first."""
        found = _merged([*self._findings(), *self.of_enrolment, *self.of_files])
        refusing = {peer for one in found if one.code == "keeper_refused" for peer in one.peers}
        explained = [
            one for one in found if one.code == "peer_not_in_room" and refusing.issuperset(one.peers)
        ]
        found = [one for one in found if one not in explained]
        if refusing and found[0].code == "alone":
            found.sort(key=lambda one: one.code != "keeper_refused")
        full = {peer for one in found if one.code == "keeper_full" for peer in one.peers}
        return [one for one in found if not (one.code == "not_saved" and full.issuperset(one.peers))]

    def _findings(self) -> Iterator[Finding]:
        node, topic = self._node, self._topic
        if guests := self._unknown_guests():
            yield finding("invitation_unknown", guests)
        if certain := self._certain():
            yield from map(self._certain_finding, certain)
        else:
            yield from self._connection_findings()
            yield from signal_findings(node, topic)
        if self.split_from:
            yield finding("persons_differ", self.split_from)
        if narrow := [
            peer for peer in topic.join.neighbors if (one := node.peers.connection(peer)) and one.is_narrow
        ]:
            yield finding("mtu_too_small", narrow)
        yield from data_findings(node, topic)
        if self.is_unsent and (ephemeral := without_profile(node, topic)):
            yield finding("no_profile", ephemeral)
        found = Found(look(self._around, self._insight))
        for check in (checks.identity_unique, checks.messages, checks.clock_skew):
            if advice_id := check(found).advice_id:
                yield of_advice(advice_id)
        yield from version_findings(topic)

    def _connection_findings(self) -> Iterator[Finding]:
        node, topic = self._node, self._topic
        if topic.topic_id in node.peers.shares.starved(anyio.current_time()):
            yield finding("max_peers_reached")
        if full := self._keepers.full():
            yield finding("keeper_full", full)
        if shut_out := self._behind_foreign_relays():
            yield replace(of_advice("foreign_relay"), peers=shut_out)
        if not topic.join.neighbors:
            dials = {peer: one for peer, one in self._dials.items() if peer not in full}
            yield from meeting_findings(node, topic, self._checks, dials)
        elif self._was_silent and not self._is_heard():
            yield from (
                of_advice(one.advice_id) for one in self._checks if one.advice_id and one.status == "fail"
            )
            yield finding("neighbors_silent", topic.join.neighbors)
        if unreachable := self._keepers.unreachable():  # It follows the faults of our own network.
            yield finding("keeper_unreachable", unreachable)

    def _behind_foreign_relays(self) -> tuple[EndpointId, ...]:
        """Return the keepers that we may not call, and without any neighbour also such members."""
        peers, topic, pkarr = self._node.peers, self._topic, self._node.rendezvous.pkarr
        known = dict.fromkeys([*topic.join.candidates, *(pkarr.listed(topic.topic_id) if pkarr else ())])
        missed = (one for one in known if not topic.join.neighbors or topic.is_keeper(one))
        return tuple(
            one for one in missed if not peers.connection(one) and peers.foreign_relays.shut_out(one)
        )

    def _certain(self) -> list[str]:
        """Return the codes of the causes that need no probe."""
        applicant = self._topic.applicant
        codes = [
            "working_offline" if self._node.context.config.offline else None,
            None if self._topic.is_open else "paused",
            _SHUT_OUT.get(self._standing()) or (_ANSWERED.get(applicant.request) if applicant else None),
            "other_device_asks" if self.awaited else None,
        ]
        return [code for code in codes if code]

    def _certain_finding(self, code: str) -> Finding:
        if code == "join_declined" and self.group and self.group.was_removed:
            return _DECLINED_AS_REMOVED
        if code == "invitation_withdrawn" and self.group and self.group.keys.is_earlier_held:
            return _WITHDRAWN_BUT_HELD
        return finding(code, self.awaited if code == "other_device_asks" else ())

    def _is_heard(self) -> bool:
        connections = map(self._node.peers.connection, self._topic.join.neighbors)
        return any(one and one.heard_at >= self._began_at for one in connections)

    def _is_explained(self) -> bool:
        return bool(self._certain()) or self._is_heard()

    async def _ask_neighbors(self, deadline: float) -> None:
        node, topic = self._node, self._topic
        if self._certain() or not topic.join.neighbors:
            return

        def has_settled() -> bool:
            sidecars = filter(node.topics.streams.speaks, topic.join.neighbors)
            return not topic.join.neighbors or (
                self._is_heard()
                and all(topic.part(Comparison).version_of(peer) for peer in sidecars)
                and all(copy.catch_up.synced for copy in copies_of(topic))
            )

        node.endpoint.ping_all()
        connections = filter(None, map(node.peers.connection, topic.join.neighbors))
        rtt_s = min((one.rtt_s or 0.0 for one in connections), default=None)
        silent_at = anyio.current_time() + patience_s(ANSWER_S, rtt_s)
        await _until(has_settled, min(deadline, silent_at))
        self._was_silent = anyio.current_time() >= silent_at and not self._is_heard()

    async def _ask_network(self, deadline: float) -> None:
        topic = self._topic

        async def dial(peer: EndpointId) -> None:
            with anyio.CancelScope(deadline=deadline):
                self._dials[peer] = await dial_peer(self._around, peer)

        async with anyio.create_task_group() as tasks:
            for peer in topic.join.likeliest(MAX_HOSTS):
                if peer not in topic.join.neighbors:
                    tasks.start_soon(dial, peer)
            self._checks = await diagnose(
                self._around,
                lambda: look(self._around, self._insight),
                lambda _: None,
                request_id=None,
                wanted=NETWORK_CHECKS,
                timeout_s=Fixed(deadline - anyio.current_time()),
                without=("peers", "topics"),
            )
        # A member that we have just reached needs a moment to become a neighbour.
        is_reached = any(one.error is None for one in self._dials.values())
        ends_at = max(topic.opened_at + SETTLE_S, anyio.current_time() + is_reached * ANSWER_S / 2)
        await _until(lambda: False, min(deadline, ends_at))


async def _until(is_true: Callable[[], bool], deadline: float) -> None:
    while not is_true() and anyio.current_time() < deadline:  # noqa: ASYNC110 - it watches several services
        await anyio.sleep(POLL_INTERVAL_S)


def _merged(findings: Iterable[Finding]) -> list[Finding]:
    """Make one finding of those that say the same about several peers."""
    merged: dict[str, Finding] = {}
    for one in findings:
        first = merged.get(one.message)
        merged[one.message] = (
            replace(first, peers=tuple(dict.fromkeys(first.peers + one.peers))) if first else one
        )
    return list(merged.values())
