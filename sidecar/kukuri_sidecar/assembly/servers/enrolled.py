"""Takes the groups that apps offer to a keeper, and serves each within its quota."""

from __future__ import annotations

import dataclasses
import logging
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from hmac import compare_digest
from math import ceil, inf
from typing import TYPE_CHECKING, NamedTuple, TypeVar

import anyio
from msgspec.structs import replace

from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.servers.allowances import Allowances, network_of
from kukuri_sidecar.assembly.servers.enrolled_adoption import Unclaimed, find_unclaimed
from kukuri_sidecar.assembly.servers.enrolled_register import BANNED, Register
from kukuri_sidecar.assembly.servers.enrolled_table import (
    FILES_PART,
    HISTORY_PART,
    LOG_PART,
    STATE_PART,
    USED_STEP_MS,
    Row,
)
from kukuri_sidecar.assembly.servers.keeper_reasons import OTHER_IDENTITY, REASONS, UNCLAIMED
from kukuri_sidecar.assembly.servers.kept_rooms import is_stored, remove_files
from kukuri_sidecar.assembly.servers.refusals import Figures, Refusals
from kukuri_sidecar.errors import DecodeError, SidecarError, StorageError, UnknownTopic
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.inviting import group_request
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.groups.service import group_of
from kukuri_sidecar.rooms.history.history import history_of
from kukuri_sidecar.rooms.replication.part import copies_of
from kukuri_sidecar.rooms.room_files.space import space_at
from kukuri_sidecar.rooms.shared_state.service import state_of
from kukuri_sidecar.wire.direct import DirectStatus
from kukuri_sidecar.wire.enrolment import Request, Step, decode_request, hash_key, key_proof, open_claim
from kukuri_sidecar.wire.group_keys import NONCE_BYTES, GroupKeys
from kukuri_sidecar.wire.ids import ID_BYTES, SHORT_HEX_DIGITS, EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.assembly.servers.expiry import Expiry

QUOTA_BYTES = 256 << 20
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

    def __init__(self, node: Node, profile: Profile, terms: Terms, refusals: Refusals) -> None:
        self.rows: dict[TopicId, Row] = {}
        self.unclaimed: dict[TopicId, Unclaimed] = {}
        self.foreign: list[TopicId] = []  # As last measured, these have admitted only other keepers.
        self._node, self._profile, self._folder, self._terms = node, profile, profile.path, terms
        self._register, self._thread = Register(profile.path, profile.storage_key), anyio.CapacityLimiter(1)
        self._table = self._register.table
        self._allowances = Allowances(node.context)
        self._expiry: Expiry | None = None
        self._deleted: set[TopicId] = set()
        self._own: set[TopicId] | None = None  # The marked hand-overs; None if nothing has ever enrolled.
        self._changing: set[TopicId] = set()  # These are being joined or erased.
        self._files_bytes: dict[TopicId, int] = {}
        self._has_space = False  # Also until the saved groups have their places.
        self._space: dict[str, float] = {}  # The last measurement, as metrics.
        self._refuse, self._resumed = refusals.add, anyio.Event()

    async def load(
        self, quota_of: Callable[[TopicId, int], int], expire_days: Callable[[bool], int | None]
    ) -> None:
        """Read the table and the marks, and answer from now on. Raises StorageError.

        ``quota_of`` gets a saved group and its former quota, and returns the one in force.
        ``expire_days`` is told whether there are groups, and returns the expiry in force; it may block.
        """
        entries = await self._call(self._register.read)
        self.unclaimed = await self._call(find_unclaimed, self._folder, entries, quota_of)
        standings = {one: entry.standing for one, entry in entries.items()}
        for group_id, standing in standings.items():
            row, claim = entries[group_id].row, entries[group_id].claim
            if row and claim and standing in ("waiting", "kept", "deleting"):
                row.quota_bytes = quota_of(group_id, claim.quota_bytes)
                row.state = "deleting" if standing == "deleting" else row.state
                self._add(row)
            elif standing == "deleting":
                self._doom(group_id)
        for group_id in self.unclaimed:  # The operator's rooms would push out its files.
            self._node.room_files.rooms.index.apart.add(group_id)
        self._deleted = {one for one in standings if standings[one] in BANNED}
        has_table = await self._call(self._table.exists)
        if entries or has_table:
            self._own = {one for one in standings if standings[one] == "own"}
        await self._settle()
        days = await self._call(expire_days, bool(self.rows or self.unclaimed))
        self._terms = self._terms._replace(expire_days=days)
        if days:
            from kukuri_sidecar.assembly.servers.expiry import Expiry

            self._expiry = Expiry(self._node, self.rows, days, self._table, self._call)
        else:
            with _logged():
                await self._call(self._table.forget_idle)
        self._node.enrolment.desk = self

    async def resume(self) -> list[str]:
        """Serve the saved groups, and return why some are not served."""
        problems, rows = list[str](), [one for one in self.rows.values() if one.access_key]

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
        if self._is_in_use:
            with _logged():
                await self._measure()
            self._node.enrolment.start_task(self._watch)
        if self.unclaimed:
            problems.insert(0, f"{UNCLAIMED}: {_named([*self.unclaimed])}")
        if self.foreign:
            problems.insert(0, f"{OTHER_IDENTITY}: {_named(self.foreign)}")
        return problems

    async def hand_over(self, group_id: TopicId, *, is_group: bool) -> None:
        """Make a topic one of the operator's own rooms, with its data. Raises StorageError."""
        while group_id in self._changing:  # noqa: ASYNC110 - too rare for an event
            await anyio.sleep(0.1)
        with self._change(group_id):
            if group_id in self.rows or group_id in self.unclaimed or group_id in self._deleted:
                await self._call(self._register.decide, group_id, "own")
                self._forget(group_id)
                self._deleted.discard(group_id)
                with suppress(UnknownTopic):
                    await self._node.topics.release(group_id)
            elif is_group and self._own is not None and group_id not in self._own:
                with _logged():  # It may have expired, and an older copy would bring back its row.
                    await self._call(self._register.decide, group_id, "own")

    @property
    def _is_in_use(self) -> bool:
        return bool(self.rows or self.unclaimed or self._terms.is_open)

    def figures(self) -> Figures:
        """Return the metrics of the enrolled groups."""
        waiting = self._allowances.waiting
        groups = {"groups": len(self.rows) - waiting, "groups_waiting": waiting}
        groups["groups_outdated"] = sum(one in self.rows for one in self._node.groups.outdated())
        return {**groups, "groups_unclaimed": len(self.unclaimed), **self._space}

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
            return self._check(peer, request)

        async def check() -> None:
            await self._resumed.wait()  # An early no would have all members offer their groups again.
            done(self._check(peer, request))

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
        current = self._node.peers.links.get(link.peer) if self._is_in_use else None
        if self._expiry and current:
            self._expiry.called(link.peer)
        network = network_of(current.connection) if current else None
        if not self._allowances.takes_peer(link.peer, network) and current:
            self._refuse("network-peers")
            current.connection.close(0, "too many peers")

    def _check(self, peer: EndpointId, check: Request) -> DirectStatus:
        row, membership = self.rows.get(group_id := check.group_id), group_of(self._node.topics.get(group_id))
        if check.proof and membership and not (row and row.state != "kept"):
            proof = key_proof(membership.group.keys.secret[ID_BYTES:], peer)
            if not compare_digest(check.proof, proof):
                self._refuse("wrong-key", _named([group_id]))
                return DirectStatus.NOT_LISTENING
        if not self._serves(peer, group_id) or (row and row.state != "kept"):
            return DirectStatus.NOT_LISTENING
        return DirectStatus.BUSY if row and self._is_full(row) else DirectStatus.DELIVERED

    def _serves(self, peer: EndpointId, group_id: TopicId) -> bool:
        membership = group_of(self._node.topics.get(group_id))
        return membership is not None and membership.group.is_in and peer in membership.group.roster.active

    async def _consider(self, peer: EndpointId, request: Request) -> bool:
        node, group_id = self._node, request.group_id
        if request.step is Step.CLAIM:
            return await self._consider_claim(peer, request)
        has_data = await self._call(is_stored, self._folder, group_id)
        if group_id in self._changing:
            return self._refuse("conflict")
        if row := self.rows.get(group_id):
            is_taken = request.step is Step.ASK or await self._renew(row, request)
            return is_taken or self._refuse("conflict" if self._space else "starting")
        if unclaimed := self.unclaimed.get(group_id):
            return request.step is Step.ASK or await self._adopt(peer, request, unclaimed)
        # A quota or an expiry would delete the data of a room that is, or was, in the operator's file.
        if has_data or node.topics.find(group_id):
            return self._serves(peer, group_id) or self._refuse("conflict", _named([group_id]))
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
                with self._change(group_id):
                    await self._call(self._register.enrol, row)
                    await self._join(row, request.seed)
            finally:
                node.enrolment.start_task(partial(self._await_admission, row))
        return True

    async def _consider_claim(self, peer: EndpointId, claim: Request) -> bool:
        """It never enrols a group. Recovering devices ask all keepers, so an unknown one is not logged."""
        group_id = claim.group_id
        if group_id in self._changing:
            return False
        if unclaimed := self.unclaimed.get(group_id):
            access_key = open_claim(claim, unclaimed.mark.key_hash, peer) or b""
            return await self._adopt(peer, claim._replace(access_key=access_key), unclaimed)
        if not (row := self.rows.get(group_id)) or row.state != "kept":
            return False
        # Another caller may have been quicker, or our first answer was lost.
        access_key = open_claim(claim, hash_key(group_id, row.access_key), peer) or b""
        return compare_digest(access_key, row.access_key)

    async def _adopt(self, peer: EndpointId, offer: Request, unclaimed: Unclaimed) -> bool:
        """Serve a group again. It is never `waiting`, as that would erase it after a failure."""
        node, group_id = self._node, offer.group_id
        if not unclaimed.is_claimed_by(offer):
            return self._refuse("wrong-key", _named([group_id]))
        if not self._resumed.is_set():
            return self._refuse("starting")
        connection, quota_bytes = node.peers.connection(peer), unclaimed.quota_bytes
        network = network_of(connection) if connection else None
        row = Row(group_id, offer.access_key, peer, network, quota_bytes, node.context.wall_ms(), "kept")
        with self._change(group_id):
            try:
                await self._join(row, offer.seed)
                await self._call(self._register.enrol, row)
            except SidecarError:
                with suppress(UnknownTopic):
                    await node.topics.release(group_id)
                raise
            del self.unclaimed[group_id]
            self._add(row)
        _log.info("group %s is served again", group_id.short())
        return True

    async def _renew(self, row: Row, offer: Request) -> bool:
        """Try a further invitation while we are not in the group. Nothing that is saved changes."""
        membership = group_of(self._node.topics.get(row.group_id))
        if not (membership and compare_digest(offer.access_key, row.access_key)):
            return False
        if not membership.group.is_in and membership.group.keys.ticket != offer.seed:
            with self._change(row.group_id):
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
            discard=True,  # A lower quota has been confirmed.
        )
        await node.topics.join(request, partial(self._bound_log, row))

    def _bound_log(self, row: Row, topic: Topic) -> None:
        """A keeper that takes no more records would miss removals, so it stops serving the group."""
        log = group_of.require(topic).group.log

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
        topic = self._node.topics.get(row.group_id)
        membership, history, state = group_of(topic), history_of(topic), state_of(topic)
        return (
            not (history and state and membership and membership.topic.is_open)
            or self._has_used_quota(row.group_id)
            or any(
                not one.is_writable or one.database.has_commit_failed for one in (history.store, state.store)
            )
            or membership.saver.trouble is not None
        )

    def _has_used_quota(self, group_id: TopicId) -> bool:
        topic = self._node.topics.get(group_id)
        history, state = history_of(topic), state_of(topic)
        if not (history and state):
            return False
        return history.store.size_bytes >= history.store.limits.permanent_bytes or state.is_full

    def _is_foreign(self, group_id: TopicId) -> bool:
        membership = group_of(self._node.topics.get(group_id))
        if membership is None or membership.group.is_in:
            return False
        keepers = {one.key for one in membership.group.log.devices if one.kind == "keeper"}
        return bool(keepers) and membership.group.device.endpoint_id not in keepers

    async def _await_admission(self, row: Row) -> None:
        membership = group_of(self._node.topics.get(row.group_id))
        with anyio.move_on_after(WAIT_S):
            while membership and not membership.group.is_in and self.rows.get(row.group_id) is row:
                if group_of(membership.topic):
                    await membership.changed.next()
                await anyio.sleep(0.01)  # A released group rings no more, and its row goes a moment later.
        while self.rows.get(row.group_id) is row:
            with _logged():
                if membership and membership.group.is_in:
                    await membership.commit(is_chore=True)
                    await self._call(self._register.enrol, dataclasses.replace(row, state="kept"))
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
        node, group_id = self._node, row.group_id
        with self._change(group_id):
            if row.state == "expired":
                with suppress(StorageError):  # On a full disk, only erasing makes room for the table.
                    await self._call(self._table.move, group_id, "waiting")
                # A paused keeper says no farewell, so the log goes on listing it.
                with suppress(UnknownTopic):
                    await node.topics.leave(group_id, forget=False)
            try:
                await node.topics.leave(group_id)
            except UnknownTopic:  # It was never joined, or an earlier attempt has stopped halfway.
                if row.state != "waiting" or await self._call(is_stored, self._folder, group_id):
                    await self._call(remove_files, self._profile, group_id)
                    await node.room_files.erase(group_id)
            if is_refused:
                await self._call(self._register.decide, group_id, "deleted")
                self._deleted.add(group_id)
            else:
                await self._call(self._register.forget, group_id)
            self._forget(group_id)

    async def _follow_bans(self) -> None:
        """Do what `rooms --delete`, `--ban` and `--allow` have saved."""
        bans = await self._call(self._register.bans)
        self._deleted = set(bans)
        for group_id in bans:  # Even a `deleted` one has a row if it enrolled just as it was banned.
            if group_id in self.unclaimed and group_id not in self._changing:
                self._doom(group_id)
            if row := self.rows.get(group_id):
                with _logged():
                    await self._erase(row, is_refused=True)

    async def _settle(self) -> None:
        if self._register.is_behind:
            with _logged():
                await self._call(
                    self._register.settle, {one: row.quota_bytes for one, row in self.rows.items()}
                )

    async def _watch(self) -> None:
        while True:
            for _ in range(int(MEASURE_S / POLL_S)):
                await anyio.sleep(POLL_S)
                with _logged():
                    await self._follow_bans()
                    if self._expiry:
                        await self._expiry.save_visits()
            await self._settle()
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
        size, used = sum(one.size_bytes for one in self.unclaimed.values()), []
        now_ms = node.context.wall_ms()
        for group_id, row in self.rows.items():
            if membership := group_of(node.topics.get(group_id)):
                size += sum(one.exchange.store.size_bytes for one in copies_of(membership.topic))
                size += membership.group.log.spent.total() + self._files_bytes.get(group_id, 0)
                used_ms = now_ms if membership.topic.join.neighbors else membership.topic.expected_ms
                if used_ms >= row.used_ms + USED_STEP_MS:
                    row.used_ms = used_ms
                    used.append(row)
        space, had_space = await self._call(space_at, self._folder, size), self._has_space
        limit = OPEN_BELOW * min(self._terms.total_bytes or inf, space.free - space.reserve)
        self._has_space = size < limit
        self._space = {"groups_full": len(full), "used_bytes": size}
        if limit < inf:  # A disk without a free byte looks like one that does not tell.
            self._space["limit_bytes"] = ceil(max(0, limit))
        if had_space and not self._has_space:
            _log.warning("%s", REASONS["total"])
        if used:
            await self._call(self._table.update, used)

    def _add(self, row: Row) -> None:
        self.rows[row.group_id] = row
        self._allowances.count(row, 1)
        self._node.room_files.rooms.index.apart.add(row.group_id)

    def _doom(self, group_id: TopicId) -> None:
        """Give a deleted group without a row one in memory, by which it is erased."""
        self.unclaimed.pop(group_id, None)
        self._add(Row(group_id, b"", b"", None, 0, 0, "deleting"))

    def _forget(self, group_id: TopicId) -> None:
        self.unclaimed.pop(group_id, None)
        if row := self.rows.pop(group_id, None):
            self._allowances.count(row, -1)
        self._node.room_files.rooms.index.apart.discard(group_id)

    @contextmanager
    def _change(self, group_id: TopicId) -> Iterator[None]:
        self._changing.add(group_id)
        try:
            yield
        finally:
            self._changing.discard(group_id)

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
