"""Finds the enrolled groups that no member has visited for ``--expire`` days. In doubt it counts less."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.servers.enrolled_table import USED_STEP_MS, EnrolledTable, Idle, Row
from kukuri_sidecar.rooms.groups.service import group_of
from kukuri_sidecar.wire.ids import EndpointId, TopicId

DAY_S = 86_400
SAVE_S = 300  # A stop loses at most so much of the count.


class Expiry:
    """Its clock adds up the keeper's own pauses, so no stop, suspension or wrong date moves it."""

    def __init__(
        self,
        node: Node,
        rows: Mapping[TopicId, Row],
        days: int,
        table: EnrolledTable,
        call: Callable[..., Awaitable[Any]],
    ) -> None:
        self._node, self._rows, self._days, self._table, self._call = node, rows, days, table, call
        self._clock_s = self._saved_s = self._silent_s = 0.0
        self._visited_s: dict[TopicId, float] = {}
        self._saved: dict[TopicId, Idle] = {}  # Only idle groups, so that busy ones cost no write.
        self._callers: set[EndpointId] = set()
        self._named: set[TopicId] = set()
        self._has_news = self._is_resumed = False

    async def _resume(self) -> None:
        """Go on with the counts of an earlier run, once the groups are joined."""
        if self._is_resumed:
            return
        self._clock_s, self._saved = await self._call(self._table.read_idle)
        self._saved_s, self._is_resumed = self._clock_s, True
        for group_id, idle in self._saved.items():
            row, membership = self._rows.get(group_id), group_of(self._node.topics.get(group_id))
            # A run of 0.7.0 shows a visit only in ``used_ms``, and only for a group that it serves.
            if row and row.used_ms == idle.used_ms and membership and membership.topic.is_open:
                self._visited_s[group_id] = idle.visited_s

    def called(self, peer: EndpointId, group_id: TopicId | None = None) -> None:
        """Note a caller. One that names a group may be a member whom a full log does not list."""
        self._callers.add(peer)
        if group_id and group_id in self._rows:
            self._named.add(group_id)
        self._has_news = True

    async def save_visits(self) -> None:
        """End the saved counts of visited groups, before a kill can hide that. Raises StorageError."""
        await self._resume()
        if self._has_news:
            self._has_news = False
            if visited := [one for one in self._saved if self._is_visited(one)]:
                await self._save({}, visited)

    async def count(self, passed_s: float) -> None:
        """Add a time for which the keeper has run. Raises StorageError."""
        await self._resume()
        self._callers.update(self._node.peers.links.peers)
        self._silent_s += passed_s
        if self._callers:
            # After a whole day without any caller, it is likelier that nobody could reach the keeper.
            self._clock_s += self._silent_s if self._silent_s <= DAY_S else 0
            self._silent_s = 0
        self._visited_s = {
            one: self._clock_s if self._is_visited(one) else self._visited_s.get(one, self._clock_s)
            for one in self._rows
        }
        self._callers, self._named = set(self._node.peers.links.peers), set()
        before_ms = self._node.context.wall_ms() - USED_STEP_MS  # From then on, a visit changes ``used_ms``.
        idle = {
            one: Idle(visited_s, self._rows[one].used_ms)
            for one, visited_s in self._visited_s.items()
            if visited_s < self._clock_s and self._rows[one].used_ms <= before_ms
        }
        ended = [one for one, saved in self._saved.items() if idle.get(one) != saved]
        if ended or self._clock_s >= self._saved_s + SAVE_S:
            await self._save({one: new for one, new in idle.items() if self._saved.get(one) != new}, ended)

    def is_due(self, row: Row) -> bool:
        """Return whether a group is to be erased now."""
        idle_s = self._clock_s - self._visited_s.get(row.group_id, self._clock_s)
        return row.state == "kept" and idle_s >= self._days * DAY_S and not self._is_visited(row.group_id)

    def _is_visited(self, group_id: TopicId) -> bool:
        membership = group_of(self._node.topics.get(group_id))
        if membership is None or group_id in self._named:  # Without the log, any caller may be a member.
            return True
        active = membership.group.roster.active
        return membership.group.standing != "removed" and any(
            active[peer].kind != "keeper" for peer in self._callers.intersection(active)
        )

    async def _save(self, begun: dict[TopicId, Idle], ended: list[TopicId]) -> None:
        await self._call(self._table.save_idle, self._clock_s, begun, ended)
        for group_id in ended:
            del self._saved[group_id]
        self._saved |= begun
        self._saved_s = self._clock_s
