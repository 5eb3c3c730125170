"""The gossip connections of each peer: one is used for sending, the others are only read until they close.

A new connection usually means that the peer has lost the old one, so the newest is used for sending. When two
peers dial each other at the same time this rule would make them choose different connections; both then use
the one that the lower endpoint id dialled.
"""

from __future__ import annotations

from kukuri_sidecar.node.peers.records import supersedes
from kukuri_sidecar.node.topics.gossip_link import GossipLink
from kukuri_sidecar.wire.ids import EndpointId


class Links:
    """Tracks each peer's gossip connections. This class never closes a connection; the caller must."""

    def __init__(self, own_id: EndpointId) -> None:
        self._own_id = own_id
        self._written: dict[EndpointId, GossipLink] = {}
        # Each peer's duplicate connections, oldest first. We still read from them but do not write to them.
        self._spares: dict[EndpointId, list[GossipLink]] = {}

    @property
    def peers(self) -> tuple[EndpointId, ...]:
        """The peers to which we have a gossip connection."""
        return tuple(self._written)

    @property
    def written(self) -> tuple[GossipLink, ...]:
        """The connections that we write to, one per peer."""
        return tuple(self._written.values())

    def get(self, peer: EndpointId) -> GossipLink | None:
        """Return the connection on which we send to the peer, or None if the peer is not connected."""
        return self._written.get(peer)

    def spares(self, peer: EndpointId) -> tuple[GossipLink, ...]:
        """Return the peer's spare links, on which we still receive but no longer send."""
        return tuple(self._spares.get(peer, ()))

    def of(self, peer: EndpointId) -> tuple[GossipLink, ...]:
        """Return all gossip connections to the peer, including the receive-only connections."""
        written = self._written.get(peer)
        return (*([written] if written else ()), *self.spares(peer))

    def is_spare(self, link: GossipLink) -> bool:
        """Return whether the link is a spare, on which we still receive but no longer send."""
        return link in self._spares.get(link.peer, ())

    def is_outdated(self, link: GossipLink) -> bool:
        """Return whether both we and the peer have switched from ``link`` to a newer link."""
        written = self._written.get(link.peer)
        return self.is_spare(link) and written is not None and supersedes(written.connection, link.connection)

    def add(self, link: GossipLink) -> GossipLink | None:
        """Add a link, and return the link that becomes receive-only as a result, if any.

        We send on only one link per peer. ``_replaces`` decides between the old link and the new link.
        """
        older = self._written.get(link.peer)
        if older is None:
            self._written[link.peer] = link
            return None
        loser = older if self._replaces(link, older) else link
        self._written[link.peer] = link if loser is older else older
        self._spares.setdefault(link.peer, []).append(loser)
        return loser

    def remove(self, link: GossipLink) -> bool:
        """Remove a connection; return True if it was the connection on which we send to the peer.

        In that case, sending moves to the peer's newest open connection.
        """
        spares = self._spares.get(link.peer, [])
        if link in spares:
            spares.remove(link)
        was_written = self._written.get(link.peer) is link
        if was_written:
            del self._written[link.peer]
            heirs = [spare for spare in spares if not spare.connection.is_closed]
            if heirs:
                spares.remove(heirs[-1])
                heirs[-1].is_finishing = False
                self._written[link.peer] = heirs[-1]
        if not spares:
            self._spares.pop(link.peer, None)
        return was_written

    def _replaces(self, new: GossipLink, old: GossipLink) -> bool:
        later, earlier = new.connection, old.connection
        if earlier.is_closed or old.is_finishing or later.inbound == earlier.inbound:
            return True
        return supersedes(later, earlier) or later.inbound == (new.peer < self._own_id)
