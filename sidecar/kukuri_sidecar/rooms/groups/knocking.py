"""Answers for all groups what the node's knocks ask of them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from kukuri_sidecar.rooms.groups.service import Groups, group_of
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.knock import group_tag

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.groups.membership import Membership


class GroupKnocks:
    """Implements ``KnockingGroups`` of ``node.rendezvous.knocks``."""

    def __init__(self, groups: Groups, is_resting: Callable[[TopicId], bool]) -> None:
        self.on_change = groups.on_change
        self._groups, self._is_resting = groups, is_resting

    def has_any(self) -> bool:
        """Return whether a group is joined and not paused."""
        return any(self._joined())

    def all_rest(self) -> bool:
        """Return whether none of those is awake."""
        return all(self._is_resting(one.topic.topic_id) for one in self._joined())

    def seeks(self, peer: EndpointId) -> bool:
        """Return whether a group wants to meet the peer."""
        return any(self._seeking(peer))

    def asks(self, peer: EndpointId) -> bool:
        """Return whether one of those has not let this device in yet."""
        return any(not one.group.is_in for one in self._seeking(peer))

    def greeting(self, peer: EndpointId, turn: int) -> tuple[bytes, bytes]:
        """Return the tag and the Hello of one group. Those that have the same need take turns."""
        seeking = list(self._seeking(peer))
        if not (chosen := [one for one in seeking if not one.group.is_in] or seeking):
            return b"", b""
        one = chosen[turn % len(chosen)]
        return group_tag(one.group.keys.secret, self._groups.peers.own_id), one.knocking_hello(peer)

    def hear(self, peer: EndpointId, tag: bytes, hello: bytes) -> None:
        """Give a knock to the group that its tag names."""
        if one := next(
            (one for one in self._joined() if group_tag(one.group.keys.secret, peer) == tag), None
        ):
            one.hear_knock(peer, hello)

    def _joined(self) -> Iterator[Membership]:
        return (one for one in self._groups.open.values() if one.topic.is_open)

    def _seeking(self, peer: EndpointId) -> Iterator[Membership]:
        topics = self._groups.topics
        found = filter(None, (group_of(topics.get(one)) for one in topics.known_in(peer)))
        return (one for one in found if one.topic.is_open and one.seeks(peer))
