"""Identity rotation: restarts the node with a new key, keeping its topics, peers and configuration.

Other peers see the old endpoint id leave and a new endpoint id join.
"""

from __future__ import annotations

import os

import anyio
from msgspec.structs import replace

from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.errors import HostIdentity
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.rooms.persistence.memory import held_bans
from kukuri_sidecar.rooms.persistence.startup_state import StartupState
from kukuri_sidecar.wire.ids import DHT_ID_BYTES, DhtNodeId
from kukuri_sidecar.wire.keys import SecretKey


def require_own_key(node: Node) -> None:
    """Raise HostIdentity if the application supplied the secret key. We must not rotate such a key."""
    if node.opened.identity == "host":
        raise HostIdentity(
            "the application supplied the key: to change it, start a new process with another one"
        )


async def find_key(pow_bits: int) -> SecretKey:
    """Search for a key whose endpoint id has at least ``pow_bits`` of proof of work.

    Cancelling the call stops the search.
    """
    search = identity.KeySearch(pow_bits)
    if not pow_bits:
        # Without proof of work, generating a key is fast, so we do it inline. If we awaited a thread, the
        # next RPC request could run in the meantime and see the old identity.
        return search.run()
    try:
        return await anyio.to_thread.run_sync(search.run, abandon_on_cancel=True)
    finally:
        search.is_over = True


async def rotate_identity(node: Node, secret: SecretKey, deadline_s: float) -> Node:
    """Shut ``node`` down and return a new, not yet running node with the key ``secret``.

    The new node keeps the topics, per-peer settings, known addresses and configuration. Raises HostIdentity
    if the old key came from the application, and StorageError if the new key cannot be written. In both cases
    the old node keeps running.
    """
    require_own_key(node)
    async with node.live_config.lock:
        await anyio.to_thread.run_sync(identity.replace, node.profile, secret)
        state = _state_before_shutdown(node, secret)
        handlers = node.requests.handlers()
        await node.shutdown(deadline_s)
    successor = Node(_with_known_peers(state, node.peers), node.context.emit, node.context.host)
    node.profile = None  # the successor now owns the profile and will close it
    successor.history.adopt(node.history)
    successor.shared_states.adopt(node.shared_states)
    successor.blobs.adopt(node.blobs)
    successor.requests.adopt(handlers)
    successor.streams.adopt(node.streams)
    return successor


def _state_before_shutdown(node: Node, secret: SecretKey) -> StartupState:
    ours, topics, peers, dht = node.startup, node.topics, node.peers, node.dht
    remembered = topics.remembered(all_of_them=True)
    kept = {topic.topic_id for topic in topics.remembered()}
    return replace(
        ours,
        secret=secret,
        opened=replace(ours.opened, identity="ephemeral" if ours.profile is None else "created"),
        topics=remembered,
        saved_topics=list(node.autosave.topics.entries.values()) if node.autosave else (),
        transient_topics=frozenset(topic.topic_id for topic in remembered) - kept,
        wanted=peers.wanted_by_host,
        kept=tuple(peers.kept),
        # Keep the routing tables, but pick a new DHT node id. Reusing the id would let observers link our old
        # and new identities.
        dht={
            is_v6: replace(one, node_id=DhtNodeId(os.urandom(DHT_ID_BYTES)))
            for is_v6, one in dht.saved().items()
        },
    )


def _with_known_peers(state: StartupState, peers: PeerPool) -> StartupState:
    """Return a copy of ``state`` that carries peer addresses, settings and bans across a key rotation."""
    book, freshness = AddressBook(), Freshness(wall_ms)
    book.adopt(peers.book)
    freshness.restore(state.freshness.newest().items())
    bans = held_bans(peers.reputation, wall_ms)
    opinions, authors = peers.opinions.all(), peers.authors.chosen
    return replace(state, book=book, freshness=freshness, opinions=opinions, authors=authors, bans=bans)
