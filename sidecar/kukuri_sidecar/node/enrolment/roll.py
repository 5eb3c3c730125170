"""Knows the configured keepers, and which groups each has shown that it holds."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.ticket import parse_peer

if TYPE_CHECKING:
    from kukuri_sidecar.node.groups.membership import Membership


class Roll:
    """A keeper shows that it holds a group by being its neighbour, or by its answer to a Check."""

    def __init__(self, peers: PeerPool) -> None:
        self.current: dict[EndpointId, PeerHint] = {}
        self.listed: dict[EndpointId, PeerHint] = {}  # With the former ones.
        self.copies = 0
        # What each keeper has shown on its latest connection; False if it has stopped being a neighbour.
        self.shown: dict[EndpointId, dict[TopicId, bool]] = {}
        self._peers = peers

    def configure(self, config: Config) -> None:
        """Follow the configuration."""
        self.current.clear()
        self.listed.clear()
        for text in (*config.former_keepers, *config.keepers):
            if (hint := parse_peer(text)).endpoint_id != self._peers.own_id:
                self.listed[hint.endpoint_id] = hint
                self._peers.learn(hint, "bootstrap")
                if text in config.keepers:
                    self.current[hint.endpoint_id] = hint
        self.copies = min(config.keeper_copies, len(self.current))

    def of(self, membership: Membership) -> list[EndpointId]:
        """Return a group's active keepers of either list."""
        return [key for key in self.listed if _is_keeper(membership, key)]

    def is_short(self, membership: Membership) -> bool:
        """Return whether a group has a keeper of either list, but too few current ones."""
        active = self.of(membership)
        return bool(active) and sum(one in self.current for one in active) < self.copies

    def is_superseded(self, keeper: bytes, membership: Membership) -> bool:
        """Return whether a keeper is a former one beside a current one, so its removal ends nothing."""
        from kukuri_sidecar.node.enrolment.removals import has_opted_out

        active = self.of(membership)
        return (
            keeper in active
            and keeper not in self.current
            and any(one in self.current for one in active)
            and not has_opted_out(membership.group, self.current, self.listed)
        )

    def lacks(self, keeper: EndpointId, membership: Membership) -> bool:
        """Return whether a keeper has not shown the group when we last met it."""
        if keeper not in self.shown or keeper in membership.topic.join.neighbors:
            return False
        is_shown = self.shown[keeper].get(membership.topic.topic_id)
        return is_shown is None or (not is_shown and self._peers.connection(keeper) is not None)

    def is_in_doubt(self, keeper: EndpointId, membership: Membership) -> bool:
        """Return whether to send a Check. A former keeper may be gone for good, so it has to show up."""
        if keeper not in self.current:
            return self.lacks(keeper, membership)
        topic = membership.topic
        return keeper not in topic.join.neighbors and not self.shown.get(keeper, {}).get(topic.topic_id)


def _is_keeper(membership: Membership, key: bytes) -> bool:
    grant = membership.group.roster.active.get(key)
    return grant is not None and grant.kind == "keeper"
