"""Knows the configured keepers, and which groups each has shown that it holds."""

from __future__ import annotations

from collections.abc import Container
from typing import TYPE_CHECKING

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.ticket import parse_peer

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.enrolment.choice import Choice, GroupFacts
    from kukuri_sidecar.rooms.groups.membership import Membership


class Roll:
    """A keeper shows that it holds a group by being its neighbour, or by its answer to a Check."""

    def __init__(self, peers: PeerPool) -> None:
        self.current: dict[EndpointId, PeerHint] = {}
        self.listed: dict[EndpointId, PeerHint] = {}  # With the former ones.
        self.copies = 0
        # What each keeper has shown on its latest connection; False if it has stopped being a neighbour.
        self.shown: dict[EndpointId, dict[TopicId, bool]] = {}
        self.called: set[EndpointId] = set()  # Those that we have tried to connect to without a request.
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

    def facts(self, membership: Membership, lost: Container[EndpointId] = ()) -> GroupFacts:
        """Return what decides about a group's keepers. Those in ``lost`` do not count as copies."""
        from kukuri_sidecar.rooms.enrolment.choice import GroupFacts
        from kukuri_sidecar.rooms.enrolment.removals import has_opted_out, has_removed_keeper

        group, settings, active = membership.group, membership.topic.settings, self.of(membership)
        mark = settings.enrolling
        return GroupFacts(
            missing=self.copies - sum(one in self.current and one not in lost for one in active),
            has_any=bool(membership.people.keepers),
            has_listed=bool(active),
            has_removed=has_removed_keeper(group, 0),
            has_opted_out=has_opted_out(group, self.current, self.listed),
            is_declined=settings.no_keeper,
            is_marked=mark is not None,
            is_wished=mark is not None and not has_removed_keeper(group, mark),
            is_home=bool(settings.account),
        )

    def choices(
        self, membership: Membership, lost: Container[EndpointId] = (), *, can_invite: bool = False
    ) -> dict[EndpointId, Choice]:
        """Return what a member is to do about each keeper that it does not leave alone."""
        from kukuri_sidecar.rooms.enrolment.choice import Choice, KeeperFacts, choose

        group, topic = membership.group, membership.topic
        if not (topic.is_open and group.is_in) or group.keys.is_keeper:
            return {}
        facts = self.facts(membership, lost)._replace(can_invite=can_invite)
        found: dict[EndpointId, Choice] = {}
        for key in self.listed:
            keeper = KeeperFacts(
                is_current=key in self.current,
                is_in=_is_keeper(membership, key),
                is_in_doubt=self.is_in_doubt(key, membership),
                was_removed=any(one.removals for one in group.log.devices_with(key)),
                was_tried=key in self.shown or key in self.called,
            )
            if (choice := choose(facts, keeper)) is not Choice.LEAVE_ALONE:
                found[key] = choice
        return found

    def is_short(self, membership: Membership) -> bool:
        """Return whether a group has a keeper of either list, but too few current ones."""
        active = self.of(membership)
        return bool(active) and sum(one in self.current for one in active) < self.copies

    def is_superseded(self, keeper: bytes, membership: Membership) -> bool:
        """Return whether a keeper is a former one beside a current one, so its removal ends nothing."""
        active = self.of(membership)
        return (
            keeper in active
            and keeper not in self.current
            and any(one in self.current for one in active)
            and self.facts(membership).follows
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
