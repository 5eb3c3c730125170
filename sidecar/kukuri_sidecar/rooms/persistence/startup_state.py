"""The initial state of a node: loaded from disk, or taken over from the old node in an identity rotation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.authors import AuthorLists
from kukuri_sidecar.node.peers.opinions import Opinion
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.remembered import RememberedTopic
from kukuri_sidecar.node.topics.traces import Traces
from kukuri_sidecar.proto.dht.saved import SavedNode
from kukuri_sidecar.rooms.persistence.memory import Memory, RememberedBan
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey


class Opened(Struct, frozen=True):
    """Start-up details for the ``initialize`` response.

    ``locked`` names the configuration fields that are read-only because environment variables set them.
    """

    identity: identity.Origin
    locked: tuple[str, ...]
    warnings: tuple[str, ...]
    restored_topics: int
    applied: tuple[bool, ...]  # for each patch of the start


class StartupState(Struct, frozen=True, kw_only=True):
    """Everything that a node knows before it connects to the first peer."""

    secret: SecretKey
    settings: Settings
    opened: Opened
    profile: Profile | None
    files: Memory | None
    book: AddressBook  # The node starts with a copy.
    freshness: Freshness
    opinions: Mapping[EndpointId, Opinion]
    authors: AuthorLists
    bans: Sequence[RememberedBan]
    dht: Mapping[bool, SavedNode]  # the saved DHT state per address family; the key is True for IPv6
    topics: Sequence[RememberedTopic]
    saved_topics: Sequence[RememberedTopic]  # all entries of the files, also those that are not restored
    traces: Traces
    # Ids of the topics to join for this run only. They appear in ``topics`` but are not saved to disk.
    transient_topics: frozenset[str] = frozenset()
    wanted: tuple[EndpointId, ...] = ()  # peers that the application asked to connect to in this run
    kept: tuple[EndpointId, ...] = ()  # peers that the application asked us to dial after every restart
    is_server: bool = False
    is_ephemeral: bool = False  # The host has asked for a node that remembers nothing.

    @property
    def unrestored(self) -> Sequence[RememberedTopic]:
        """The saved topics for which ``limits.topics`` has no place."""
        restored = {one.topic_id for one in self.topics}
        return [one for one in self.saved_topics if one.topic_id not in restored]
