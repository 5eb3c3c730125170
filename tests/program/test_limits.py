"""`metrics.get` reports every limit that can be reached; this file lists all others."""

from __future__ import annotations

import ast
import re
from pathlib import Path

from rpc.process import Host

PACKAGE = Path(__file__).parents[2] / "sidecar" / "kukuri_sidecar"

STATELESS = ("wire.", "common_types.", "rpc.framing.", "rpc.messages.", "node.config")
"""Formats: their limits apply to a single value, nothing accumulates."""

OTHER_PROGRAMS = (
    "net.dns_server.",
    "net.http_server.",
    "assembly.servers.record_server.",
    "assembly.servers.dht_server.",
    "assembly.servers.relay_server.",
    "proto.relay.server.",
    "terminal.",
)
"""`serve` and the commands for users have no `metrics.get`."""

UNITS = ("_s", "_ms", "_us", "_chars")
"""Times and lengths of texts."""

OF_ONE = """
    rooms.room_files.only_kept.MAX_TICKETS
    rooms.account.fetching.MAX_UNREADABLE node.discovery.public_records.MAX_LISTED
    node.discovery.publisher.MAX_REPEATS
    rooms.backup.archive.MAX_TOPICS rooms.backup.unfetched.MAX_COUNTED rooms.replication.unsent.MAX_COMPARED
    rooms.shared_state.replica.MAX_WRITERS rooms.groups.shared_key.MAX_LEFT
    proto.quic.full_packets.MAX_AWAITED proto.quic.bounded.MAX_FLIGHTS proto.quic.bounded.MAX_EXTRA_BYTES
    rooms.streams.limits.MAX_STREAMS_PER_CONNECTION rooms.streams.limits.MAX_PUBLIC_STREAMS_PER_PEER
    rooms.streams.limits.MAX_CONNECTIONS_PER_PEER rpc.methods.streams.MAX_ALPN_BYTES
    rpc.methods.streams.MAX_LISTED_PEERS
    rooms.history.lookout.MAX_ASKED rooms.history.content.MAX_DEPTH rooms.history.content.MAX_DIGITS
    node.topics.private_sessions.MAX_TRIED rpc.methods.filters.MAX_INDEXED_FIELDS
    rpc.methods.history.MAX_READ_AUTHORS rpc.methods.filters.MAX_SENDERS
    rooms.history.folding.MAX_EMOJIS rooms.history.queries.folds.MAX_SCANNED
    rooms.history.queries.folds.MAX_MERGED
    rooms.history.queries.folds.MAX_KNOWN_EMOJIS
    rooms.history.queries.read_marks.MAX_CACHED_BYTES rooms.history.queries.read_marks.MAX_QUESTIONS
    rooms.history.queries.read_marks.MAX_PLACES rooms.history.queries.known_counts.MAX_KNOWN_COUNTS
    rooms.blobs.records.MAX_PATHS rooms.blobs.providers.MAX_PROVIDERS rooms.blobs.uploads.MAX_UPLOADS_PER_PEER
    rpc.methods.blobs.MAX_INLINE_BYTES proto.presence.records.MAX_STATE_BYTES
    rpc.methods.blobs.max_bytes rooms.blobs.wanted.max_bytes
    node.topics.recorder.MAX_KEPT_ENVELOPE_BYTES proto.direct.limits.MAX_QUEUED_PER_PEER
    node.topics.publisher.MAX_SENT_AT_ONCE proto.delivery.answers.MAX_OPEN_REQUESTS
    proto.delivery.clocks.MAX_ROUTES proto.delivery.cursor.MAX_STEPS proto.delivery.log.MAX_MARKS
    proto.delivery.number_set.MAX_RANGES proto.delivery.state.MAX_VIEWS proto.delivery.repair.MAX_SCANNED
    proto.delivery.state.max_message_bytes proto.delivery.topic.MAX_AUTHORS proto.delivery.clocks.MAX_DOUBTS
    proto.history.pull.MAX_OPEN_SURVEYS rooms.history.timeline.cursors.MAX_WAITING_BYTES
    node.topics.publish_queue.MAX_STORED_BYTES proto.history.state_exchange.MAX_PUSH_BYTES
    proto.group.keyring.MAX_EARLIER rooms.room_files.references.MAX_UNSAVED
    proto.group.exchange.MAX_OFFERED_BYTES proto.group.exchange.MAX_KNOCKS proto.group.gaps.MAX_REFUSED
    proto.group.holding.MAX_APPLICATIONS proto.group.holding.MAX_VERSIONS
    proto.group.holding.MAX_SHARED_PLACES
    node.peers.absences.MAX_NAMED node.topics.reunion.MAX_NOTED node.peers.dial_backoff.MAX_TRIED
    net.hosts.MAX_AWAITED_LOOKUPS net.hosts.MAX_KEPT_NAMES node.discovery.pkarr_pace.MAX_PACED_RELAYS
    node.storage.profile.MAX_BACKUPS rooms.room_files.answers.MAX_QUESTION_BYTES
    rooms.requests.limits.MAX_SERVED_PER_PEER rooms.requests.limits.MAX_SERVED_BYTES_PER_PEER
    rooms.requests.limits.MAX_UNSENT_PER_PEER rpc.methods.requests.MAX_NAMES
    net.clock.MAX_DRIFT_MS net.hosts.MAX_ADDRESSES_PER_NAME net.http.MAX_BODY_BYTES
    net.http.MAX_CONNECTIONS net.name_servers.MAX_SERVERS net.datagram_transports.MAX_DRAIN_BATCHES
    net.quic.MAX_UNREAD net.udp.MAX_DATAGRAM_BYTES net.udp.MAX_RUN_BYTES net.udp.MAX_SEGMENTS
    net.movable_timer.MAX_FUTILE_RINGS assembly.servers.allowances.MAX_NETWORKS
    net.upnp.MAX_DEVICES net.upnp.MAX_PORTS proto.quic.address_discovery.MAX_DATAGRAMS
    net.websocket.MAX_SMALL_FRAMES assembly.diagnostics.checks.MAX_TOPICS_SHOWN
    assembly.diagnostics.probes.MAX_HOSTS proto.local.cache.MAX_PER_SENDER
    proto.local.responder.MAX_EXTRA_DELAYS net.relay_link.MAX_WAITING node.peers.admission.MAX_KEPT
    node.peers.address_book.MAX_RELAYS_PER_ORIGIN node.peers.address_book.MAX_ADDRESSES_PER_ORIGIN
    node.peers.address_book.MAX_ORIGINS node.peers.dial.MAX_PLACES node.discovery.provider.MAX_ADDRESSES
    node.discovery.provider.MAX_RELAYS node.dht.findings.MAX_FINDS_WAITING
    node.peers.hole_puncher.MAX_OBSERVERS proto.quic.connection.MAX_NOTE_BYTES proto.quic.punching.MAX_ASKS
    proto.quic.punching.MAX_NUMBER proto.quic.punching.MAX_UNANSWERED
    assembly.insight.health.MAX_FAILURES
    node.reachability.own_addresses.MAX_OWN_ADDRESSES node.storage.profile.MAX_FILE_BYTES
    node.providers.registry.MAX_ITEMS node.discovery.plugins.MAX_UNHEARD
    node.rendezvous.candidate_dialer.MAX_PER_HOST node.rendezvous.candidate_dialer.MAX_REMEMBERED
    node.rendezvous.candidate_dialer.MAX_WAITING node.rendezvous.tracker_scheme.MAX_JOIN_PEERS
    node.rendezvous.tracker_scheme.MAX_READ_RECORDS node.rendezvous.tracker_scheme.MAX_SLOT_RECORDS
    node.topics.swarm.MAX_NODES_PER_MESSAGE proto.backoff.MAX_DOUBLINGS proto.dht.client.MAX_BLAMED
    proto.dht.closest_cache.MAX_NODES proto.dht.config.max_copies proto.dht.config.max_datagram_bytes
    proto.dht.config.max_peers_per_infohash proto.dht.client.MAX_SILENT proto.dht.probe.MAX_PROBED_HOSTS
    proto.dht.engine.MAX_BOOTSTRAP_ADDRS proto.dht.lookup.MAX_CANDIDATES
    proto.dht.lookup.MAX_NODES_PER_ANSWER proto.dht.lookup.MAX_QUESTIONS
    proto.dht.routing_table.MAX_FAILURES proto.dht.routing_table.MAX_SPARES
    proto.dht.query_responder.MAX_PEERS_PER_ANSWER proto.dht.tasks.MAX_PEERS_PER_LOOKUP
    proto.dht.tasks.MAX_VARIANTS_PER_LOOKUP proto.dht.writes.MAX_SENDS proto.gossip.config.max_graft_answers
    proto.gossip.config.max_copied_bytes proto.gossip.config.max_nodes_per_message
    proto.gossip.config.max_offered proto.gossip.config.max_own_data_bytes
    proto.gossip.config.max_passive_per_network proto.gossip.config.max_passive_per_source
    proto.gossip.config.max_peer_data_bytes proto.gossip.config.max_sources_per_id
    proto.gossip.plumtree.MAX_ROUND proto.quic.admission.MAX_RESET_BYTES proto.quic.bounded.MAX_CRYPTO_BYTES
    proto.quic.bounded.MAX_CRYPTO_RANGES proto.quic.bounded.MAX_RANGES proto.quic.bounded.MAX_SIZES
    proto.quic.congestion.MAX_RANDOM_LOSS proto.quic.signal_queue.MAX_WAITING
    proto.quic.connection.MAX_REASON_BYTES proto.quic.limits.max_candidates proto.quic.paths.MAX_TRIALS
    proto.quic.limits.max_datagram_bytes
    proto.quic.limits.max_half_open_per_ip proto.quic.limits.max_stream_backlog_bytes
    proto.quic.limits.max_unread_streams proto.quic.rpk.MAX_DATAGRAM_FRAME_BYTES rpc.dispatch.MAX_BATCH
    rpc.feed.MAX_PASSIVE_BYTES rpc.waiting_signals.MAX_SIGNALS rpc.waiting_signals.MAX_FRAMES
    proto.quic.migration.MAX_PROBED proto.quic.migration.MAX_RESPONSES proto.quic.multipath.MAX_ANNOUNCED
"""
"""Limits per message, connection, lookup, search, file or server; `fill` reports the number of those."""

KEPT_FULL = """
    proto.history.expiry.MAX_TERMS rooms.replication.orphans.MAX_LEAVERS
    node.peers.narrow_paths.MAX_ADDRESSES net.source_addresses.MAX_PEERS
    rooms.shared_state.layouts.MAX_LAYOUT_BYTES rooms.signals.limits.MAX_SENDERS
    node.storage.writer.MAX_READ_FILES proto.quic.endpoint.MAX_UNREACHED
    node.storage.writer.MAX_OPEN_FILES node.peers.address_book.MAX_PEERS node.peers.records.MAX_RECORDS
    node.peers.address_book.MAX_STRANGERS node.topics.remembered.MAX_MEMBERS_PER_TOPIC
    rooms.persistence.memory.MAX_PEERS rooms.persistence.memory.MAX_RECORDS
    rooms.persistence.memory.MAX_TOPICS
    assembly.insight.rates.MAX_NOTES proto.dht.saved.MAX_SAVED_NODES proto.latencies.MAX_KEPT
    proto.tally.MAX_SERVERS proto.history.limits.max_bytes proto.history.limits.max_messages
    rpc.methods.state.max_bytes rpc.methods.kept_files.max_bytes rooms.room_files.constants.MAX_KEEPERS
    rooms.room_files.index.MAX_CURSORS rooms.room_files.index.MAX_ANCHORS rooms.room_files.index.MAX_FILES
    rpc.methods.history.max_bytes rpc.methods.history.max_messages proto.direct.limits.MAX_IDS
    rooms.requests.limits.MAX_KNOWN_MEMBERS rooms.room_files.index.MAX_TOPIC_NAMES
    rooms.blobs.store.MAX_PARTIALS node.topics.gate.MAX_ROLES rooms.history.store.MAX_CACHED_SOURCES
    proto.group.strangers.MAX_UNCOUNTED_BYTES proto.group.strangers.MAX_CLAIMS
    rooms.room_files.mentions.MAX_UNHELD rooms.room_files.spares.MAX_SPARES node.peers.exposure.MAX_GUESTS
"""
"""Limits of caches and saved data, which are normally full."""


def modules(pattern: str) -> dict[str, ast.Module]:
    """Parse only the modules whose text has the pattern, as all would take seconds."""
    return {
        ".".join(path.relative_to(PACKAGE).with_suffix("").parts): ast.parse(text)
        for path in PACKAGE.rglob("*.py")
        if re.search(pattern, text := path.read_text())
    }


def bounds(tree: ast.Module) -> set[str]:
    """Return the `MAX_…` of a module and the `max_…` fields of its classes."""
    found = set()
    for node in tree.body:
        targets = node.targets if isinstance(node, ast.Assign) else [getattr(node, "target", None)]
        names = [target.id for target in targets if isinstance(target, ast.Name)]
        found |= {name for name in names if name.startswith("MAX_")}
        if isinstance(node, ast.ClassDef):
            fields = [one.target for one in node.body if isinstance(one, ast.AnnAssign)]
            found |= {one.id for one in fields if isinstance(one, ast.Name) and one.id.startswith("max_")}
    return found


def told(name: str, tree: ast.Module) -> set[str]:
    """Return the limits that the `fill` functions of a module refer to."""
    imported = {
        alias.name: node.module
        for node in tree.body
        if isinstance(node, ast.ImportFrom) and node.module
        for alias in node.names
    }
    fills = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef) and node.name == "fill"]
    found = set()
    for node in (node for fill in fills for node in ast.walk(fill)):
        if isinstance(node, ast.Name) and node.id.startswith("MAX_"):
            home = imported.get(node.id, f"kukuri_sidecar.{name}")
            found.add(f"{home.removeprefix('kukuri_sidecar.')}.{node.id}")
        elif isinstance(node, ast.Attribute) and node.attr.startswith("max_"):
            found.add(node.attr)
    return found


def elsewhere(bound: str) -> bool:
    name = bound.rpartition(".")[2].lower()
    return (
        bound.startswith((*STATELESS, *OTHER_PROGRAMS))
        or name.endswith(UNITS)
        or name in ("max_message_bytes", "max_payload_bytes")  # of a topic, reported by `topic.list`
    )


def test_every_bound_is_told() -> None:
    trees = modules(r"\nMAX_|\n    max_|= MAX_\w+ =")
    known = set().union(*(told(name, tree) for name, tree in modules("def fill").items()))
    silent = {
        f"{name}.{bound}"
        for name, tree in trees.items()
        for bound in bounds(tree)
        if f"{name}.{bound}" not in known and bound not in known
    }
    listed = {*OF_ONE.split(), *KEPT_FULL.split()}
    missing = {bound for bound in silent - listed if not elsewhere(bound)}
    assert missing == set(), "give each a row in its service's `fill`, or say here why it has none"
    assert listed - silent == set(), "these are told, or are no more"


def rows(name: str, tree: ast.Module) -> set[str]:
    """Return the names that the `fill` functions of a module give to their limits."""
    fills = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef) and node.name == "fill"]
    texts = [
        key.value
        for fill in fills
        for node in ast.walk(fill)
        if isinstance(node, ast.Dict)
        for key in node.keys
        if isinstance(key, ast.Constant)
    ]
    return {f"dht_{text}" if name.startswith("proto.dht.") else str(text) for text in texts}


OF_ONE_PEER = {"quic.streams", "quic.stream_backlog", "dials_per_address"}
OF_ONE_ANSWER = {"output_bytes"}


def test_a_running_node_tells_them_all_by_the_names_of_its_errors() -> None:
    trees = modules(r"def fill|LimitReached\(")
    with Host() as host:
        config = {
            "net": {"bind_v4": "127.0.0.1:0", "bind_v6": None},
            "enable_dns": False,
            "enable_pkarr": False,
            "enable_local": False,
        }
        host.result("initialize", api_version=1, ephemeral=True, config=config)
        host.result("topic.join", topic="x")
        limits = host.result("metrics.get")["limits"]
    named = set().union(*(rows(name, tree) for name, tree in trees.items()))
    assert set(limits) == {name for name in named if not name.startswith("local_")}  # disabled
    assert [name for name, level in limits.items() if not 0 <= level["used"] <= level["max"]] == []
    in_errors = {
        keyword.value.value
        for tree in trees.values()
        for node in ast.walk(tree)
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "LimitReached"
        for keyword in node.keywords
        if keyword.arg == "limit" and isinstance(keyword.value, ast.Constant)
    }
    assert in_errors - OF_ONE_PEER - OF_ONE_ANSWER <= set(limits)
