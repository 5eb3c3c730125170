"""Carries the requests of enrolment. It imports the implementation on first use."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.direct.carrier import Carrier
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.service import REACHES_MORE, NetworkChange
from kukuri_sidecar.rooms.enrolment.roll import Roll
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.enrolment.applicant import Applicant
    from kukuri_sidecar.wire.direct import DirectMessage, DirectStatus

ENROL_STREAM = TopicId(b"kukuri-sidecar/enrol/1".ljust(32, b"\0"))
REQUEST_BYTES = 512  # Ours: an offer takes 97, and the rest is for later versions.
SETTLE_S = 20.0  # Ours: by then a keeper is the neighbour in the groups that it holds.
KEEPERS_SHOW = (
    "new groups and the account are offered to these keepers, which then see the members, their addresses, "
    "and each message's author, time and size, but no content: {}"
)
FORMER_SHOW = (
    "these former keepers see the same of the groups that list them, and `account.join` asks them: {}"
)


class Desk(Protocol):
    """A keeper's side."""

    def answer(
        self, peer: EndpointId, payload: bytes, done: Callable[[bool | DirectStatus], None]
    ) -> DirectStatus | None:
        """Answer a request, as ``Carrier.deliver`` does."""

    def link_changed(self, link: Link) -> None:
        """Handle a connection that has opened or closed."""


class Enrolment(Carrier):
    """Must start after the saved topics are restored."""

    def __init__(self, groups: Groups) -> None:
        super().__init__(groups.context, groups.peers, ENROL_STREAM)
        self.desk: Desk | None = None
        self.roll = Roll(groups.peers)
        self.keepers = self.roll.current
        self._groups = groups
        self._applicant: Applicant | None = None
        self._is_running = self._is_booked = False
        self.roll.configure(groups.context.config)  # Restored groups dial them before this service starts.
        groups.on_change.connect(self._book_survey)
        groups.on_neighbor_down = self._neighbor_down

    @property
    def applicant(self) -> Applicant:
        """The app's side."""
        if self._applicant is None:
            from kukuri_sidecar.rooms.enrolment.applicant import Applicant

            self._applicant = Applicant(self._groups, self.messenger, self.roll)
            self.start_task(self._applicant.run)
        return self._applicant

    @property
    def max_payload_bytes(self) -> int:
        """The size of the largest request."""
        return REQUEST_BYTES

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Go on with the enrolments of an earlier run."""
        async with anyio.create_task_group() as self._tasks:
            if any(one.topic.settings.enrolling is not None for one in self._groups.open.values()):
                self.applicant.wake()
            self._is_running = True
            self._book_survey()
            task_status.started()
            try:
                await anyio.sleep_forever()
            finally:
                self._is_running = False
                self.context.timer_queue.cancel((self, "survey"))

    def configure(self, config: Config) -> None:
        """Follow the lists of keepers."""
        super().configure(config)
        self.roll.configure(config)
        self._groups.changed()
        self.network_changed(REACHES_MORE)

    def network_changed(self, change: NetworkChange) -> None:
        """Ask again at once."""
        if self._applicant and change & REACHES_MORE:
            self.roll.called.clear()  # A call without a network was no try.
            self._applicant.wake()

    def observable(self) -> Sequence[str]:
        """Name the configured keepers."""
        former = [one for one in self.roll.listed if one not in self.keepers]
        lists = (KEEPERS_SHOW, list(self.keepers)), (FORMER_SHOW, former)
        return [text.format(", ".join(one.hex() for one in ids)) for text, ids in lists if ids]

    def deliver(
        self, peer: EndpointId, message: DirectMessage, done: Callable[[bool | DirectStatus], None]
    ) -> DirectStatus | None:
        """The receipt is the answer, so a keeper never has to dial a caller."""
        from kukuri_sidecar.wire.direct import DirectStatus

        return self.desk.answer(peer, message.payload, done) if self.desk else DirectStatus.NOT_LISTENING

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size above which a received frame is discarded."""
        return self.messenger.max_frame_bytes

    def linked(self, link: Link) -> None:
        """Also tell the desk. A keeper may have lost its disk since we last met it."""
        super().linked(link)
        if link.peer in self.roll.listed:
            self.roll.shown[link.peer] = {}
            self._groups.changed()
        if self.desk:
            self.desk.link_changed(link)

    def unlinked(self, link: Link, reason: ConnectionLost, *, was_written: bool) -> None:
        """Also tell the desk."""
        super().unlinked(link, reason, was_written=was_written)
        if link.peer in self.roll.listed:
            self._groups.changed()
        if self.desk:
            self.desk.link_changed(link)

    def unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        """Also tell the account, as a keeper may have lost its key."""
        super().unreachable(peer, error)
        if peer in self.roll.listed and self._groups.follower:
            self._groups.follower.wake()

    def is_refused(self, topic_id: TopicId) -> bool:
        """Return whether a keeper has refused a group."""
        return self._applicant is not None and self._applicant.is_refused(topic_id)

    def _neighbor_down(self, topic_id: TopicId, peer: EndpointId) -> None:
        if peer in self.roll.listed:
            self.roll.shown.setdefault(peer, {})[topic_id] = False
            self._groups.changed()

    def _book_survey(self) -> None:
        """Later changes do not put it off, or a flapping link would do so for ever."""
        if self._is_running and self.roll.listed and not self._is_booked:
            self._is_booked = True
            self.context.timer_queue.set((self, "survey"), anyio.current_time() + SETTLE_S, self._survey)

    def _survey(self, _now: float) -> None:
        self._is_booked = False
        found = {topic_id for topic_id, one in self._groups.open.items() if self.roll.choices(one)}
        if found or self._applicant:
            self.applicant.attend(found)
