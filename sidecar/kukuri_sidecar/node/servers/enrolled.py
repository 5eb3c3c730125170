"""Takes the groups that apps offer to a keeper, and serves each within its quota."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from hmac import compare_digest
from math import ceil, inf
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypeVar

import anyio
from msgspec.structs import replace

from kukuri_sidecar.errors import DecodeError, SidecarError, UnknownTopic
from kukuri_sidecar.node.node import Node
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.room_files.space import space_at
from kukuri_sidecar.node.servers.allowances import Allowances, network_of
from kukuri_sidecar.node.servers.enrolled_table import USED_STEP_MS, EnrolledTable, Row
from kukuri_sidecar.node.servers.keeper_reasons import OTHER_IDENTITY, REASONS
from kukuri_sidecar.node.servers.kept_rooms import is_stored
from kukuri_sidecar.node.servers.refusals import Figures, Refusals
from kukuri_sidecar.node.topics.inviting import group_request
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.direct import DirectStatus
from kukuri_sidecar.wire.enrolment import Request, Step, decode_request
from kukuri_sidecar.wire.group_keys import NONCE_BYTES, GroupKeys
from kukuri_sidecar.wire.ids import SHORT_HEX_DIGITS, EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.node.servers.expiry import Expiry

QUOTA_BYTES = 256 << 20
# Each kind of data has a fixed fraction of the quota, so that pictures never push out messages.
FILES_PART, HISTORY_PART, STATE_PART, LOG_PART = 2, 4, 8, 32
OPEN_BELOW = 0.8  # The rest of the total is for the growth of the groups that are there.
WAIT_S = 50.0  # With the time to erase it, a group that does not admit us is gone within a minute.
POLL_S, MEASURE_S = 2.0, 30.0
JOINED_TOGETHER = 32  # A join takes many turns of the event loop, and returning members make each one long.
NAMED_GROUPS = 10  # In one line of the log.

_T = TypeVar("_T")
_log = logging.getLogger(__name__)


class Terms(NamedTuple):
    """The operator's options. Without ``quota_bytes``, each group keeps the quota that it has."""

    is_open: bool = False
    quota_bytes: int | None = None
    total_bytes: int | None = None
    expire_days: int | None = None


class Enrolled:
    """Implements ``enrolment.service.Desk``. Call ``load``, join the operator's own rooms, and ``resume``."""

    def __init__(self, node: Node, folder: Path, terms: Terms, refusals: Refusals) -> None:
        self.rows: dict[TopicId, Row] = {}
        self.foreign: list[TopicId] = []  # As last measured, these have admitted only other keepers.
        self._node, self._folder, self._terms = node, folder, terms
        storage_key = node.profile.storage_key if node.profile else None
        self._table, self._thread = EnrolledTable(folder, storage_key), anyio.CapacityLimiter(1)
        self._allowances = Allowances(node.context)
        self._expiry: Expiry | None = None
        self._deleted: set[TopicId] = set()
        self._changing: set[TopicId] = set()  # These are being joined or erased.
        self._files_bytes: dict[TopicId, int] = {}
        self._has_space = False  # Also until the saved groups have their places.
        self._space: dict[str, float] = {}  # The last measurement, as metrics.
        self._refuse, self._resumed = refusals.add, anyio.Event()

    async def load(self) -> None:
        """Read the table, and answer from now on. Raises StorageError."""
        self._deleted = await self._call(self._table.banned)
        for row in await self._call(self._table.read, "kept", "waiting", "deleting"):
            row.quota_bytes = self._terms.quota_bytes or row.quota_bytes
            self._add(row)
        if self.rows and self._terms.quota_bytes:
            await self._call(self._table.update, list(self.rows.values()))
        if days := self._terms.expire_days:
            from kukuri_sidecar.node.servers.expiry import Expiry

            self._expiry = Expiry(self._node, self.rows, days, self._table, self._call)
        else:
            with _logged():
                await self._call(self._table.forget_idle)
        self._node.enrolment.desk = self

    async def resume(self) -> list[str]:
        """Serve the saved groups, and return why some are not served."""
        problems, rows = list[str](), list(self.rows.values())

        async def join(row: Row) -> None:
            try:
                await self._join(row)
            except SidecarError as exc:
                problems.append(f"the enrolled group {_named([row.group_id])} is not served: {exc.message}")
            if row.state == "waiting":
                self._node.enrolment.start_task(partial(self._await_admission, row))

        for at in range(0, len(rows), JOINED_TOGETHER):
            async with anyio.create_task_group() as tasks:
                for row in rows[at : at + JOINED_TOGETHER]:
                    tasks.start_soon(join, row)
        self._resumed.set()
        if self.rows or self._terms.is_open:
            with _logged():
                await self._measure()
            self._node.enrolment.start_task(self._watch)
        if self.foreign:
            problems.insert(0, f"{OTHER_IDENTITY}: {_named(self.foreign)}")
        return problems

    async def hand_over(self, group_id: TopicId) -> None:
        """Make a group one of the operator's own rooms, with its data. Raises StorageError."""
        while group_id in self._changing:  # noqa: ASYNC110 - too rare for an event
            await anyio.sleep(0.1)
        if row := self.rows.get(group_id):
            with self._change(row):
                await self._call(self._table.move, group_id, None)
                self._forget(row)
                with suppress(UnknownTopic):
                    await self._node.topics.release(group_id)

    def figures(self) -> Figures:
        """Return the metrics of the enrolled groups."""
        waiting = self._allowances.waiting
        return {"groups": len(self.rows) - waiting, "groups_waiting": waiting, **self._space}

    def shortages(self) -> list[str]:
        """Return why a keeper that should take new groups takes none from anybody."""
        node = self._node
        has_place = len(node.history.open) + len(self._changing) < node.context.config.limits.topics
        found = [] if self._has_space else ["total" if self._space else "starting"]
        return found + ["max-topics"] * (not has_place) if self._terms.is_open else []

    # --- callers -------------------------------------------------------------------------------------------

    def answer(
        self, peer: EndpointId, payload: bytes, done: Callable[[bool | DirectStatus], None]
    ) -> DirectStatus | None:
        """Answer a request, as ``Carrier.deliver`` does."""
        try:
            request = decode_request(payload)
        except DecodeError:
            return DirectStatus.NOT_LISTENING
        if self._expiry:
            self._expiry.called(peer, request.group_id)
        is_check = request.step is Step.CHECK
        if is_check and self._resumed.is_set():
            return self._check(peer, request.group_id)

        async def check() -> None:
            await self._resumed.wait()  # An early no would have all members offer their groups again.
            done(self._check(peer, request.group_id))

        async def consider() -> None:
            try:
                is_taken = await self._consider(peer, request)
            except SidecarError as exc:
                is_taken = self._refuse("error", exc.message)
            done(is_taken)

        self._node.enrolment.start_task(check if is_check else consider)
        return None

    def link_changed(self, link: Link) -> None:
        """Bound a network's peers. The pool's bound spares members, which here anybody can become."""
        current = self._node.peers.links.get(link.peer) if self.rows or self._terms.is_open else None
        if self._expiry and current:
            self._expiry.called(link.peer)
        network = network_of(current.connection) if current else None
        if not self._allowances.takes_peer(link.peer, network) and current:
            self._refuse("network-peers")
            current.connection.close(0, "too many peers")

    def _check(self, peer: EndpointId, group_id: TopicId) -> DirectStatus:
        row = self.rows.get(group_id)
        if not self._serves(peer, group_id) or (row and row.state != "kept"):
            return DirectStatus.NOT_LISTENING
        return DirectStatus.BUSY if row and self._is_full(row) else DirectStatus.DELIVERED

    def _serves(self, peer: EndpointId, group_id: TopicId) -> bool:
        membership = self._node.groups.open.get(group_id)
        return membership is not None and membership.group.is_in and peer in membership.group.roster.active

    async def _consider(self, peer: EndpointId, request: Request) -> bool:
        node, group_id = self._node, request.group_id
        has_data = await self._call(is_stored, self._folder, group_id)
        if group_id in self._changing:
            return self._refuse("conflict")
        if row := self.rows.get(group_id):
            is_taken = request.step is Step.ASK or await self._renew(row, request)
            return is_taken or self._refuse("conflict" if self._space else "starting")
        # A quota or an expiry would delete the data of a room that is, or was, in the operator's file.
        if has_data or node.topics.find(group_id):
            return self._serves(peer, group_id) or self._refuse("conflict")
        if not (connection := node.peers.connection(peer)):
            return False
        if group_id in self._deleted:
            return self._refuse("deleted")
        if not self._terms.is_open:
            return self._refuse("closed")
        network = network_of(connection)
        if reason := next(iter(self.shortages()), None) or self._allowances.refusal(peer, network):
            return self._refuse(reason)
        if request.step is Step.OFFER:
            quota_bytes, now_ms = self._terms.quota_bytes or QUOTA_BYTES, node.context.wall_ms()
            self._add(row := Row(group_id, request.access_key, peer, network, quota_bytes, now_ms, "waiting"))
            try:
                with self._change(row):
                    await self._call(self._table.add, row)
                    await self._join(row, request.seed)
            finally:
                node.enrolment.start_task(partial(self._await_admission, row))
        return True

    async def _renew(self, row: Row, offer: Request) -> bool:
        """Try a further invitation while we are not in the group. Nothing that is saved changes."""
        membership = self._node.groups.open.get(row.group_id)
        if not (membership and compare_digest(offer.access_key, row.access_key)):
            return False
        if not membership.group.is_in and membership.group.keys.ticket != offer.seed:
            with self._change(row):
                await self._join(row, offer.seed)
        return True

    # --- groups --------------------------------------------------------------------------------------------

    async def _join(self, row: Row, seed: bytes = b"") -> None:
        node, secret = self._node, row.group_id + row.access_key
        keys = GroupKeys(secret, is_keeper=True, ticket=seed, nonce=os.urandom(NONCE_BYTES))
        request = replace(
            group_request(keys, None, [], (), node.context.config),
            history={"forever": True, "max_bytes": row.quota_bytes // HISTORY_PART},
            state_bytes=row.quota_bytes // STATE_PART,
            mirror_bytes=0 if node.room_files.keeper_bytes == 0 else row.quota_bytes // FILES_PART,
            is_passive=True,
        )
        await node.topics.join(request, partial(self._bound_log, row))

    def _bound_log(self, row: Row, topic: Topic) -> None:
        """A keeper that takes no more records would miss removals, so it stops serving the group."""
        log = self._node.groups.open[row.group_id].group.log

        async def pause() -> None:
            with _logged():
                await self._node.topics.leave(row.group_id, forget=False)

        def may_grow() -> bool:
            if is_full := log.spent.total() >= row.quota_bytes // LOG_PART:
                log.may_grow = lambda: False
                _log.warning("the log of group %s is full, so it is not served", _named([row.group_id]))
                self._node.enrolment.start_task(pause)
            return not is_full

        log.may_grow = may_grow
        may_grow()

    def _is_full(self, row: Row) -> bool:
        node, group_id = self._node, row.group_id
        history, state = node.history.open.get(group_id), node.shared_states.open.get(group_id)
        return (
            not (history and state and node.groups.open[group_id].topic.is_open)
            or self._has_used_quota(group_id)
            or any(
                not one.is_writable or one.database.has_commit_failed for one in (history.store, state.store)
            )
            or node.groups.open[group_id].access.trouble is not None
        )

    def _has_used_quota(self, group_id: TopicId) -> bool:
        history, state = self._node.history.open.get(group_id), self._node.shared_states.open.get(group_id)
        if not (history and state):
            return False
        return history.store.size_bytes >= history.store.limits.permanent_bytes or state.is_full

    def _is_foreign(self, group_id: TopicId) -> bool:
        membership = self._node.groups.open.get(group_id)
        if membership is None or membership.group.is_in:
            return False
        keepers = {one.key for one in membership.group.log.devices if one.kind == "keeper"}
        return bool(keepers) and membership.group.device.endpoint_id not in keepers

    async def _await_admission(self, row: Row) -> None:
        membership = self._node.groups.open.get(row.group_id)
        with anyio.move_on_after(WAIT_S):
            while membership and not membership.group.is_in and self.rows.get(row.group_id) is row:
                await membership.changed.wait()
                await anyio.sleep(0.01)  # The event stays set once the group is released.
        while self.rows.get(row.group_id) is row:
            with _logged():
                if membership and membership.group.is_in:
                    await membership.commit()
                    await self._call(self._table.move, row.group_id, "kept")
                    self._allowances.count(row, -1)
                    row.state = "kept"
                    self._allowances.count(row, 1)
                    _log.info("group %s has enrolled", row.group_id.short())
                    return
                await self._erase(row, is_refused=False)
            await anyio.sleep(POLL_S)

    async def _erase(self, row: Row, *, is_refused: bool) -> None:
        if row.group_id in self._changing:  # All callers come again.
            return
        with self._change(row):
            if row.state == "expired":
                await self._call(self._table.move, row.group_id, "waiting")
                with suppress(
                    UnknownTopic
                ):  # A paused keeper says no farewell, so the log goes on listing it.
                    await self._node.topics.leave(row.group_id, forget=False)
            with suppress(UnknownTopic):
                await self._node.topics.leave(row.group_id)
            await self._call(self._table.move, row.group_id, "deleted" if is_refused else None)
            self._forget(row)
            if is_refused:
                self._deleted.add(row.group_id)

    async def _watch(self) -> None:
        while True:
            for _ in range(int(MEASURE_S / POLL_S)):
                await anyio.sleep(POLL_S)
                with _logged():
                    for doomed in await self._call(self._table.read, "deleting"):
                        if row := self.rows.get(doomed.group_id):
                            await self._erase(row, is_refused=True)
                    if self._deleted:  # `rooms --allow` may have lifted a ban.
                        self._deleted = await self._call(self._table.banned)
                    if self._expiry:
                        await self._expiry.save_visits()
            with _logged():
                await self._measure()
            if self._expiry:
                await self._expire(self._expiry)

    async def _expire(self, expiry: Expiry) -> None:
        with _logged():
            await expiry.count(MEASURE_S)
        for row in list(self.rows.values()):
            if self.rows.get(row.group_id) is not row or row.group_id in self._changing:
                continue
            if expiry.is_due(row):
                row.state = "expired"  # If erasing fails halfway, no visit can take that back.
            if row.state == "expired":
                with _logged():
                    await self._erase(row, is_refused=False)
                    _log.warning(
                        "group %s is erased, as no member has visited it within --expire %s",
                        row.group_id.short(),
                        self._terms.expire_days,
                    )

    async def _measure(self) -> None:
        """Add up what the groups take, and save when they were used."""
        node, index = self._node, self._node.room_files.rooms.index
        kept = [one for one, row in self.rows.items() if row.state == "kept"]
        self.foreign = [*filter(self._is_foreign, kept)]
        if full := [*filter(self._has_used_quota, kept)]:
            self._refuse("quota", _named(full))
        self._files_bytes = await index.run(index.held_bytes)
        size, used, now_ms = 0, [], node.context.wall_ms()
        for group_id, row in self.rows.items():
            if membership := node.groups.open.get(group_id):
                copies = node.history.open.get(group_id), node.shared_states.open.get(group_id)
                size += sum(one.store.size_bytes for one in copies if one)
                size += membership.group.log.spent.total() + self._files_bytes.get(group_id, 0)
                used_ms = now_ms if membership.topic.join.neighbors else membership.topic.expected_ms
                if used_ms >= row.used_ms + USED_STEP_MS:
                    row.used_ms = used_ms
                    used.append(row)
        space, had_space = await self._call(space_at, self._folder, size), self._has_space
        limit = OPEN_BELOW * min(self._terms.total_bytes or inf, space.free - space.reserve)
        self._has_space = size < limit
        self._space = {"groups_full": len(full), "used_bytes": size, "limit_bytes": ceil(max(0, limit))}
        if had_space and not self._has_space:
            _log.warning("%s", REASONS["total"])
        if used:
            await self._call(self._table.update, used)

    def _add(self, row: Row) -> None:
        self.rows[row.group_id] = row
        self._allowances.count(row, 1)
        self._node.room_files.rooms.index.apart.add(row.group_id)

    def _forget(self, row: Row) -> None:
        del self.rows[row.group_id]
        self._allowances.count(row, -1)
        self._node.room_files.rooms.index.apart.discard(row.group_id)

    @contextmanager
    def _change(self, row: Row) -> Iterator[None]:
        self._changing.add(row.group_id)
        try:
            yield
        finally:
            self._changing.discard(row.group_id)

    async def _call(self, job: Callable[..., _T], *arguments: object) -> _T:
        return await anyio.to_thread.run_sync(job, *arguments, limiter=self._thread)


def _named(groups: Sequence[TopicId]) -> str:
    """Return ids as `rooms --delete` takes them. No password leads to a group's id, unlike a topic's."""
    named = ", ".join(one.hex()[:SHORT_HEX_DIGITS] for one in groups[:NAMED_GROUPS])
    return f"{named} and {len(groups) - NAMED_GROUPS} more" if len(groups) > NAMED_GROUPS else named


@contextmanager
def _logged() -> Iterator[None]:
    try:
        yield
    except SidecarError as exc:
        _log.warning("enrolment: %s", exc.message)
