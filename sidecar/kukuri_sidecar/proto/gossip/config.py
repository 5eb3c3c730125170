"""Parameters of the gossip protocols, each with the origin of its default.

The defaults are wire-compatible with iroh-gossip v0.101.0 and outperform its parameters in simulations
(``tests/sim``).
"""

from __future__ import annotations

from msgspec import Struct, field

from kukuri_sidecar.errors import LocalProtocolError

MIN_MAX_MESSAGE_BYTES = 512  # The smallest ``max_message_bytes`` that iroh-gossip accepts (src/proto.rs:72).
# We probe for a partition by testing whether a peer lacks a message. The message must be at least this old,
# so that it has had time to reach every connected topic member.
MIN_PROBE_AGE_S = 3.0


class MembershipConfig(Struct, frozen=True):
    """HyParView parameters. Compare iroh-gossip src/proto/hyparview.rs:197-222."""

    active_view: int = 5  # Maximum number of neighbors (HyParView paper, p. 9).
    passive_view: int = 30  # Maximum number of backup peers (HyParView paper, p. 9).
    # Initial TTL of a ForwardJoin ("active random walk length", HyParView paper, p. 9).
    active_walk_hops: int = 6
    # TTL at which a ForwardJoin adds its peer to the passive view (HyParView paper, p. 9).
    passive_walk_hops: int = 3
    shuffle_walk_hops: int = 6  # Initial TTL of a Shuffle (HyParView paper, p. 9).
    shuffle_active: int = 3  # Neighbors listed in each Shuffle (HyParView paper, p. 9).
    shuffle_passive: int = 4  # Passive peers listed in each Shuffle (HyParView paper, p. 9).
    shuffle_interval_s: float = 60.0  # Time between two Shuffles, as in iroh-gossip.
    request_timeout_s: float = 0.5  # How long a Neighbor request waits for its answer, as in iroh-gossip.

    # We try to fill a free neighbor slot after this delay. Further attempts back off exponentially.
    first_refill_s: float = 0.1
    # Maximum delay between attempts to fill free neighbor slots. iroh-gossip has no such timer and retries
    # only after the next Shuffle.
    refill_interval_s: float = 10.0
    # Shuffle interval just after we join a topic or lose a neighbor. It doubles after each Shuffle. Once the
    # active view is full, ``shuffle_interval_s`` applies instead.
    first_shuffle_s: float = 1.0
    # After this long without news, which is three Shuffles, a topic shuffles only at the longer interval.
    # Ours: a Shuffle a minute in each of ten idle topics costs over 100 MB a day.
    calm_after_s: float = 150.0
    calm_shuffle_interval_s: float = 1_800.0
    # We remember this many peers that we refused as neighbors. They are all looking for a neighbor, so we
    # introduce them to each other.
    max_seekers: int = 8
    seeker_s: float = 30.0  # A peer that we refused as a neighbor is remembered for this long.
    # To resist eclipse attacks, we protect this many neighbors from eviction. We prefer to protect those that
    # we chose ourselves.
    protected: int = 2
    # Minimum interval between our replies to one peer's Neighbor messages.
    answer_interval_s: float = 1.0
    # After sending a Join, we keep the connection open this long for the answer. The timeout is needed
    # because a peer outside the topic never answers.
    join_grace_s: float = 5.0

    # Limit on unanswered Neighbor requests (twice the active view), so that a flood of ForwardJoins cannot
    # make us dial every peer.
    max_pending: int = 10
    # We contact at most this many bootstrap peers at once. An RPC call to join a topic cannot list more.
    max_joining: int = 64
    # We ignore a peer's address list if its encoding exceeds this size. Our own list takes at most 256 bytes,
    # but an iroh-gossip peer may send a longer one.
    max_peer_data_bytes: int = 1_024
    # Size limit of our encoded address list. A Shuffle carries 8 such lists and must fit into one frame.
    max_own_data_bytes: int = 256
    # We truncate the peer list of a received Shuffle or ShuffleReply to this length. iroh-gossip sends 8.
    max_nodes_per_message: int = 16
    # We keep this many former passive peers as a fallback, in case the whole passive view fails.
    max_reserve: int = 128
    # The passive view holds at most this many peers from one public /24 (IPv4) or /48 (IPv6), so that an
    # attacker cannot fill it from one network.
    max_passive_per_network: int = 2
    # Limit on passive peers learned from one sender, so that no single peer can fill the passive view.
    max_passive_per_source: int = 8
    joins_per_peer_s: float = 0.1  # A peer's Joins above this rate evict nobody and are not forwarded.
    joins_burst: int = 3
    # High-priority Neighbor requests above this rate count as low priority, so they cannot evict a neighbor.
    high_requests_per_peer_s: float = 0.2
    high_requests_burst: int = 5
    # Rate limits are tracked for this many peers; the least recently seen peer is evicted.
    max_peer_buckets: int = 1_024


class BroadcastConfig(Struct, frozen=True):
    """PlumTree parameters. Compare iroh-gossip src/proto/plumtree.rs:291-334."""

    # Initial wait between an IHave and our Graft; iroh-gossip always waits 0.08 s.
    graft_timeout_s: float = 0.3
    # Initial delay before we retry an unanswered Graft with another peer; iroh-gossip always waits 0.04 s.
    graft_retry_s: float = 0.15
    # The Graft timeout never drops below this value, which is enough for a local network.
    min_graft_timeout_s: float = 0.02
    # The timeout is capped so that a lost payload is fetched before the user notices the delay.
    max_graft_timeout_s: float = 0.4
    min_graft_retry_s: float = 0.04  # This minimum equals iroh-gossip's fixed retry interval.
    # When an eager neighbor leaves, we switch to the shorter ``cut_graft_timeout_s`` for this long.
    cut_s: float = 1.0
    # The Graft timeout just after an eager neighbor has left. It is short because that neighbor may have been
    # the only peer that pushed payloads to us.
    cut_graft_timeout_s: float = 0.04
    # We multiply the median delay between an IHave and its payload by this factor to get the Graft timeout.
    # The result approximates the delay's 95th percentile.
    graft_spread: float = 4.0
    # Graft timers are rounded up to a multiple of this interval, so that several fire in one wake-up.
    graft_tick_s: float = 0.005
    dispatch_s: float = 0.005  # IHave announcements are batched for this long, as in iroh-gossip.
    # Batching delay for non-urgent IHaves. An IHave is not urgent if we expect its recipient to get the
    # payload from another peer.
    late_dispatch_s: float = 1.0
    # They leave sooner once so many wait, so that a broken tree delays few messages of a busy topic.
    late_dispatch_ids: int = 8
    # We pick one message per interval of this length, and only its duplicates trigger Prunes. Without this
    # limit, as in iroh-gossip, concurrent messages can prune different links and disconnect the tree.
    steer_s: float = 0.5
    # Replaces ``steer_s`` while we flood messages to all neighbors, as we do under light traffic. Flooding
    # does not use the broadcast tree, so the tree needs fewer updates.
    calm_steer_s: float = 5.0
    # After a Prune, duplicates from that neighbor get no further Prune for this long: they were in flight.
    prune_again_s: float = 0.2
    # A lazy neighbor replaces an eager neighbor if its path from the publisher is this many hops shorter.
    # iroh-gossip uses 7, but 2 did best in simulations.
    optimize_hops: int = 2
    # A lazy neighbor must have the shorter path for this many payloads in a row to replace an eager neighbor.
    # iroh-gossip switches at once, so with many publishers its tree keeps changing and payloads get lost.
    optimize_after: int = 3
    # Unlike standard PlumTree, we push small payloads to lazy neighbors too. These extra pushes are limited
    # to this many bytes per second. That is enough for up to 32 floods a second.
    copies_bytes_s: float = 32_768.0
    # A payload that follows its publisher's tree is free of that limit. This one is for its copies on lazy
    # links that the tree may not need (see ``source_trees.py``).
    spare_copies_bytes_s: float = 32_768.0
    # Payloads up to this size fit into one packet, so we send them in place of IHaves (see ``copies.py``).
    max_copied_bytes: int = 1_024
    # We announce up to this many recent message ids to a new neighbor, so that it can catch up.
    max_offered: int = 1_000
    cache_s: float = 30.0  # Payloads are cached for this long to answer Grafts, as in iroh-gossip.
    seen_s: float = 90.0  # Message ids are kept for this long to detect duplicates, as in iroh-gossip.
    evict_interval_s: float = 1.0  # Expired payloads and ids are removed this often, as in iroh-gossip.

    # Forwarded messages may use only this share of the limits on one peer's announcements and Grafts, so that
    # a flood cannot crowd out the messages that the forwarder publishes itself.
    forwarded_share: float = 0.8
    # Rate limit on the message ids that one peer announces; the burst is one second's worth.
    ids_per_peer_s: float = 2_000.0
    max_missing_per_peer: int = 2_000
    max_missing_per_topic: int = 10_000
    max_missing: int = 20_000  # Limit on announced payloads that have not arrived, summed over all topics.
    # We remember at most this many peers that announced the same missing payload. That is ample, because we
    # normally have only five neighbors.
    max_sources_per_id: int = 16
    missing_s: float = 10.0  # We stop waiting for a payload this long after its first announcement.
    max_grafts_per_peer: int = 20  # Limit on our unanswered Grafts to one peer.
    graft_answers_s: float = 200.0  # We answer at most this many Grafts per second from one peer.
    max_graft_answers: int = 3  # A peer may fetch the same payload by Graft this many times.
    # Limit on the (peer, message id) counters that enforce ``max_graft_answers``; the oldest are evicted.
    max_answer_records: int = 2_000
    # Limit on remembered message ids of all topics: enough for 90 s at 1,300 messages a second.
    max_seen: int = 120_000
    # Size of the payload cache that all topics share. It holds about 17,000 payloads of 256 bytes, counting
    # 220 bytes of overhead for each.
    max_cache_bytes: int = 8 * 1024 * 1024
    # Rate limits are tracked for this many peers; the least recently seen peer is evicted.
    max_strangers: int = 256

    def share(self, hops: int) -> float:
        """Return the share of a per-peer limit that messages with this hop count may use."""
        return self.forwarded_share if hops else 1.0


class ProbeConfig(Struct, frozen=True):
    """Parameters for detecting network partitions of a topic. The defaults were chosen by simulation."""

    interval_s: float = 20.0
    # We suspect a partition if a peer lacks a message that we have seen. The message must be at least this
    # old, so that it has had time to reach every connected member.
    min_age_s: float = MIN_PROBE_AGE_S
    # We suspect a partition if a peer does not know one of our recent messages. That message must be younger
    # than this, because peers forget message ids after 90 s.
    max_age_s: float = 80.0
    # Without recent messages we cannot detect a partition. So in an idle topic we send a Join to a
    # non-neighbor at this interval, in case that peer is in another partition.
    quiet_interval_s: float = 60.0
    # In an idle topic we send periodic Joins to heal partitions. We stop once we have this many neighbors.
    quiet_neighbors: int = 3
    join_interval_s: float = 5.0  # Minimum time between two Joins that are sent to heal a partition.
    # We remember this many current and former neighbors per topic, to reach them again after a network
    # partition. The oldest are evicted.
    max_remembered: int = 256
    # We remember this many discovered peers per topic, and contact them to detect network partitions. The
    # oldest are evicted.
    max_discovered: int = 64


class GossipCoreConfig(Struct, frozen=True):
    """Gossip configuration of one node. A topic can have its own ``max_message_bytes``."""

    membership: MembershipConfig = field(default_factory=MembershipConfig)
    broadcast: BroadcastConfig = field(default_factory=BroadcastConfig)
    probe: ProbeConfig = field(default_factory=ProbeConfig)
    # A message body must be shorter than this. The default is iroh-gossip's (src/proto.rs:69).
    max_message_bytes: int = 4_096
    max_pinned: int = 64
    max_blocked: int = 1_024

    def __post_init__(self) -> None:
        if self.max_message_bytes < MIN_MAX_MESSAGE_BYTES:
            raise LocalProtocolError(f"max_message_bytes is below {MIN_MAX_MESSAGE_BYTES}")
