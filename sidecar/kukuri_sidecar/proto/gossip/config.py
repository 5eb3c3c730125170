"""Every constant of the gossip core, with its source.

"Upstream" is iroh-gossip v0.101.0, "p. n" a page of the HyParView or PlumTree paper, and "ours" marks what
only this project has. The defaults are wire-compatible with upstream and do better than its policy in its own
simulator (``tests/sim``). ``UPSTREAM`` is upstream's policy, for comparison.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from kukuri_sidecar.errors import LocalProtocolError

MIN_MAX_MESSAGE_BYTES = 512  # iroh-gossip src/proto.rs:72
MIN_PROBE_AGE_S = 3.0  # by then a message should have reached every member


@dataclass(frozen=True, slots=True)
class MembershipConfig:
    """HyParView parameters. Compare iroh-gossip src/proto/hyparview.rs:197-222."""

    active_view: int = 5  # as in the HyParView paper, p. 9
    passive_view: int = 30  # as in the HyParView paper, p. 9
    active_walk_hops: int = 6  # "active random walk length" in the HyParView paper, p. 9
    passive_walk_hops: int = 3  # "passive random walk length" in the HyParView paper, p. 9
    shuffle_walk_hops: int = 6  # as in the HyParView paper, p. 9
    shuffle_active: int = 3  # as in the HyParView paper, p. 9
    shuffle_passive: int = 4  # as in the HyParView paper, p. 9
    shuffle_interval_s: float = 60.0  # iroh-gossip's default
    request_timeout_s: float = 0.5  # iroh-gossip's default

    # Policies that iroh-gossip does not have
    parallel_requests: bool = True  # send requests for all free slots at once; upstream sends one per event
    first_refill_s: float = 0.1  # first delay before we ask peers again to fill free neighbor slots
    refill_interval_s: float = 10.0  # that delay grows up to this; iroh-gossip waits for the next shuffle
    first_shuffle_s: float = 1.0  # while neighbor slots are free, shuffle after this delay, doubled each time
    # A former member sends Neighbor, not Join, and is then offered what it missed.
    return_as_member: bool = True
    # For simulations: imitate iroh-gossip, where an accepted peer stays pending and blocks a free slot.
    answers_stay_pending: bool = False
    # How many refused peers we remember, to introduce them to each other: they all need a neighbor.
    max_seekers: int = 8
    seeker_s: float = 30.0  # how long a refused peer is remembered
    # Neighbors that no inbound request can evict, preferably of our own choice: against eclipse attacks.
    protected: int = 2
    # A repeated Neighbor gets no answer for this long, or two peers could answer each other for ever.
    answer_interval_s: float = 1.0
    # How long the connection is kept for the answer to a Join; a peer outside the topic never answers.
    join_grace_s: float = 5.0

    # Limits on state that remote peers can grow
    max_pending: int = 10  # twice the active view: a storm of ForwardJoins must not make us dial every peer
    max_joining: int = 64  # bootstrap peers contacted at once; as many as the RPC API accepts
    # Larger peer data is ignored; ours has at most 256 bytes, upstream has no limit.
    max_peer_data_bytes: int = 1_024
    max_own_data_bytes: int = 256  # a Shuffle carries the data of 8 peers and must fit into a frame
    max_nodes_per_message: int = 16  # peers read from a Shuffle or ShuffleReply; upstream sends 8
    max_reserve: int = 128  # peers evicted from the passive view, as a fallback after a mass failure
    # Limit per public /24 or /48, so that an attacker cannot fill the passive view from one network.
    max_passive_per_network: int = 2
    max_passive_per_source: int = 8  # so that one peer cannot fill the view with its own suggestions
    joins_per_peer_s: float = 0.1  # one Join per 10 s
    joins_burst: int = 3  # lets a peer rejoin at once after a few crashes
    # Neighbor(High) above this rate is treated as Low, which evicts no neighbor.
    high_requests_per_peer_s: float = 0.2
    high_requests_burst: int = 5
    max_peer_buckets: int = 1_024  # peers whose rates are remembered; the least recently seen is forgotten


@dataclass(frozen=True, slots=True)
class BroadcastConfig:
    """PlumTree parameters. Upstream's values are in iroh-gossip src/proto/plumtree.rs:291-334."""

    adaptive_graft: bool = True  # learn both timeouts from the delays of payloads; with False they stay fixed
    # Initial wait between an IHave and our Graft; iroh-gossip always waits 0.08 s.
    graft_timeout_s: float = 0.3
    # Initial wait between two Grafts, later half the learned timeout; iroh-gossip always waits 0.04 s.
    graft_retry_s: float = 0.15
    min_graft_timeout_s: float = 0.02  # long enough on a local network
    max_graft_timeout_s: float = 0.4  # a lost payload must be repaired before a reader notices
    min_graft_retry_s: float = 0.04  # iroh-gossip's fixed value
    cut_s: float = 1.0  # how long the shorter Graft timeout below applies after an eager neighbor left
    cut_graft_timeout_s: float = 0.04  # short, because the neighbor that would have sent the payload is gone
    graft_spread: float = 4.0  # timeout = this times the median delay, which is about the 95th percentile
    graft_tick_s: float = 0.005  # timers are rounded up to a multiple of this, to share wake-ups
    dispatch_s: float = 0.005  # iroh-gossip: how long announcements are collected before they are sent
    late_dispatch_s: float = 1.0  # delay of announcements to neighbors that get the payload elsewhere
    steer_s: float = 0.5  # one message per interval may change the tree; in iroh-gossip every message may
    calm_steer_s: float = 5.0  # replaces ``steer_s`` while all neighbors get copies of each payload
    # A lazy neighbor that delivers a new payload becomes eager, as in the paper but not in iroh-gossip.
    adopt_deliverer: bool = True
    spare_holders: bool = True  # do not send a payload to a peer that announced it; upstream does
    # Switch to a path that is this many hops shorter. iroh-gossip uses 7; 2 did best in simulations.
    optimize_hops: int = 2
    # That shorter path must be seen for this many payloads in a row. Otherwise, with many publishers, each
    # would change the tree in its favor, and payloads would be missed. Upstream: 1.
    optimize_after: int = 3
    # Byte budget for copies: 32 flooded messages a second, or about 250 that follow source trees.
    copies_bytes_s: float = 32_768.0
    max_copied_bytes: int = 1_024  # only payloads that fit into one packet are copied
    # How many recent payloads are announced to a new neighbor, in case it missed them.
    max_offered: int = 1_000
    cache_s: float = 30.0  # as in iroh-gossip
    seen_s: float = 90.0  # as in iroh-gossip
    evict_interval_s: float = 1.0  # as in iroh-gossip

    # Limits on state that remote peers can grow
    ids_per_peer_s: float = 2_000.0  # announced ids; the burst is one second's worth
    max_missing_per_peer: int = 2_000
    max_missing_per_topic: int = 10_000
    max_missing: int = 20_000  # over all topics
    max_sources_per_id: int = 16  # three times the active view; more sources do not make a repair more likely
    missing_s: float = 10.0  # an announced payload that has not arrived by then is given up
    max_grafts_per_peer: int = 16  # unanswered Grafts at a time
    graft_answers_s: float = 200.0  # payloads sent to one peer per second in answer to Grafts
    max_graft_answers: int = 3  # how often the same payload is sent to the same peer
    max_answer_records: int = 2_000  # (peer, id) pairs counted for the line above; the oldest are forgotten
    max_seen: int = 120_000  # over all topics; 90 s at 1,300 messages a second
    max_cache_bytes: int = 8 * 1024 * 1024  # over all topics; 12 s at 1,000 messages of 256 B a second
    max_strangers: int = 256  # peers whose rates are remembered; the least recently seen is forgotten


@dataclass(frozen=True, slots=True)
class ProbeConfig:
    """Partition probe, see ``probe``; all values are ours and come from simulations."""

    enabled: bool = True
    interval_s: float = 20.0
    min_age_s: float = MIN_PROBE_AGE_S  # a younger message may not have reached every member yet
    max_age_s: float = 80.0  # older ids will soon be forgotten by the peers that have seen them
    # Interval of Joins to remembered peers in a topic that has no message to probe with.
    quiet_interval_s: float = 60.0
    quiet_neighbors: int = 3  # those Joins stop at this many neighbors
    join_interval_s: float = 5.0  # minimum time between two Joins of the probe
    max_remembered: int = 256  # peers per topic; the oldest are forgotten
    max_discovered: int = 64  # peers per topic from PeersDiscovered; the oldest are forgotten


@dataclass(frozen=True, slots=True)
class GossipCoreConfig:
    """Gossip configuration of one node. A topic can have its own ``max_message_bytes``."""

    membership: MembershipConfig = field(default_factory=MembershipConfig)
    broadcast: BroadcastConfig = field(default_factory=BroadcastConfig)
    probe: ProbeConfig = field(default_factory=ProbeConfig)
    max_message_bytes: int = 4_096  # iroh-gossip src/proto.rs:69; a message body must be shorter than this
    max_pinned: int = 64
    max_blocked: int = 1_024

    def __post_init__(self) -> None:
        if self.max_message_bytes < MIN_MAX_MESSAGE_BYTES:
            raise LocalProtocolError(f"max_message_bytes is below {MIN_MAX_MESSAGE_BYTES}")


UPSTREAM = GossipCoreConfig(
    membership=MembershipConfig(
        parallel_requests=False,
        first_refill_s=float("inf"),
        first_shuffle_s=float("inf"),
        return_as_member=False,
        answers_stay_pending=True,
        max_seekers=0,
        protected=0,
        max_reserve=0,
        max_pending=1_000,
        max_passive_per_source=30,
        high_requests_burst=1_000,
    ),
    broadcast=BroadcastConfig(
        adaptive_graft=False,
        graft_timeout_s=0.08,
        graft_retry_s=0.04,
        cut_s=0.0,
        steer_s=0.0,
        adopt_deliverer=False,
        spare_holders=False,
        max_offered=0,
        optimize_hops=7,
        optimize_after=1,
    ),
    probe=ProbeConfig(enabled=False),
)
"""Policy of iroh-gossip v0.101.0, as far as simulations need it. The limits on remote peers stay ours."""
