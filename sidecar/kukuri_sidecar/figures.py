"""Structs for the metrics and the health of a node.

``assembly.insight`` fills in these structs. RPC responses and diagnostics use them directly.
"""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, Struct


def counter(text: str) -> Meta:
    """Return the field metadata of a counter: a metric that only grows while the process runs."""
    return Meta(description=text, extra={"type": "counter"})


def gauge(text: str) -> Meta:
    """Return the field metadata of a gauge: a metric that can rise and fall."""
    return Meta(description=text, extra={"type": "gauge"})


def alias(text: str) -> Meta:
    """Return the field metadata of a metric that duplicates another metric under a second name."""
    return Meta(description=text)


def by(label: str, text: str) -> Meta:
    """Return the metadata for a field that holds a dict of metrics. ``text`` describes the field.

    Each dict entry becomes one Prometheus sample. For example, if ``label`` is "source", the key "dht" is
    exported as ``{source="dht"}``.
    """
    return Meta(description=text, extra={"label": label})


# --- Structs that hold the node's metrics ----------------------------------------------------------------


class Latency(Struct):
    """How long something took, in milliseconds. The percentiles cover the last 128 measurements."""

    count: Annotated[int, counter("Number of measurements.")]
    p50: Annotated[int | None, gauge("Median; null: nothing measured yet.")]
    p95: Annotated[int | None, gauge("95th percentile; null: nothing measured yet.")]
    last: Annotated[int | None, gauge("Latest measurement; null: none yet.")]


class DhtFigures(Struct):
    """Mainline DHT metrics, combined for IPv4 and IPv6."""

    queries: Annotated[int, counter("Queries sent, one packet each.")]
    responses: Annotated[int, counter("Responses received to these queries.")]
    timeouts: Annotated[int, counter("Queries that were not answered.")]
    errors: Annotated[int, counter("Queries that were answered with an error.")]
    nodes_good: Annotated[int, gauge("Nodes in the routing table that have answered recently.")]
    nodes_dubious: Annotated[int, gauge("All other nodes in the routing table.")]
    network_size: Annotated[
        int | None, gauge("Estimated number of nodes in the whole DHT; null: not known yet.")
    ]
    publishes_ok: Annotated[
        int, counter("Records and topic announcements that were stored by at least one DHT node.")
    ]
    publishes_failed: Annotated[int, counter("Records and topic announcements that no DHT node stored.")]
    requests_served: Annotated[int, counter("Queries of other nodes that this node answered.")]
    requests_limited: Annotated[
        int, counter("Queries of other nodes that were ignored because of the rate limit.")
    ]


class LookupFigures(Struct):
    """Lookup metrics for one discovery source: `dns` servers, `pkarr` relays or the `local` network."""

    queries: Annotated[
        int,
        counter(
            "Queries sent: to DNS servers, to pkarr relays over HTTPS, or by multicast on the local network."
        ),
    ]
    ok: Annotated[int, counter("Answers received, including those that say that nothing was found.")]
    failed: Annotated[int, counter("Queries that could not be sent, were refused or timed out.")]
    last_ok_ms: Annotated[int | None, gauge("Unix time in milliseconds of the last answer; null: none yet.")]


class RendezvousFigures(Struct):
    """Metrics for rendezvous, which discovers new members of a topic."""

    lookups: Annotated[int, counter("Searches started.")]
    candidates: Annotated[int, counter("Possible members found: addresses or endpoint ids.")]
    meetings: Annotated[
        int, counter("Possible members that could be contacted, or that were found by endpoint id.")
    ]
    announces: Annotated[int, counter("Successful publications of this node as a member of a topic.")]
    merges: Annotated[
        int,
        counter(
            "Times that a topic had split into separate groups of members and another group was found again."
        ),
    ]


class ConnectionFigures(Struct):
    """Peer connection metrics. Two connections to the same peer count as one."""

    active: Annotated[int, gauge("Connected peers.")]
    direct: Annotated[int, gauge("Connected peers that are reached directly.")]
    relay: Annotated[int, gauge("Connected peers that are reached through a relay.")]
    inbound: Annotated[int, gauge("Connected peers that opened the connection themselves.")]
    failures: Annotated[dict[str, int], by("kind", "Failed connection attempts, by error kind.")]
    handshake_p50_ms: Annotated[
        int | None,
        gauge("Median time from the start of a dial to the connection, in milliseconds; null: none yet."),
    ]
    handshake_p95_ms: Annotated[
        int | None,
        gauge(
            "95th percentile of the time from the start of a dial to the connection, in "
            "milliseconds; null: none yet."
        ),
    ]


ConfigOrigin = Literal["default", "bundle", "user", "host", "env"]


class BootstrapFigures(Struct):
    """Metrics for the configured `bootstrap_peers`."""

    source: Annotated[
        ConfigOrigin,
        Meta(
            description="The configuration layer that sets `bootstrap_peers`, see `origins` of `config.get`."
        ),
    ]
    dialed: Annotated[int, gauge("How many of them were dialled or are connected.")]
    connected: Annotated[int, gauge("How many of them are connected.")]


class GossipFigures(Struct):
    """Gossip metrics, summed over all current and former topics."""

    joins: Annotated[int, counter("Topics joined.")]
    published: Annotated[int, counter("Messages sent by the application.")]
    received: Annotated[int, counter("Different messages received.")]
    duplicates: Annotated[int, counter("Further copies of messages that were already received.")]
    invalid: Annotated[int, counter("Messages rejected.")]
    bytes_in: Annotated[int, counter("Bytes received for topics.")]
    bytes_out: Annotated[int, counter("Bytes sent for topics.")]
    eager: Annotated[
        int, gauge("Neighbours that get every message at once (PlumTree eager push), summed over all topics.")
    ]
    lazy: Annotated[
        int,
        gauge(
            "Neighbours that only get the ids of new messages (PlumTree lazy push), summed over all topics."
        ),
    ]
    grafts: Annotated[int, counter("Messages that had to be requested, because only their id had arrived.")]
    prunes: Annotated[int, counter("Times that a neighbour was asked to send only the ids of new messages.")]


class SignalFigures(Struct):
    """Metrics for signals, summed over all current and former topics."""

    sent: Annotated[int, counter("Signals sent by the application.")]
    unreached: Annotated[int, counter("The sum of `listeners` less `reached` over those signals.")]
    repeated: Annotated[int, counter("Last values that were sent again to one listener, reliably.")]
    received: Annotated[int, counter("Signals received and passed on as events.")]
    dropped: Annotated[int, counter("Signals received from a peer above its rate limits, and dropped.")]


class RpcFigures(Struct):
    """Metrics for the JSON-RPC connection between the application and the sidecar."""

    requests: Annotated[int, counter("Requests and notifications received from the application.")]
    errors: Annotated[int, counter("Requests answered with an error.")]
    events: Annotated[int, counter("Events sent to the application, without `lagged`.")]
    lagged: Annotated[int, counter("Events lost because the application read too slowly.")]
    queue_bytes: Annotated[int, gauge("Bytes that wait until the application reads them.")]


class BandwidthFigures(Struct):
    """Bandwidth metrics: traffic over the last 5 seconds, and messages delayed for lack of bandwidth."""

    up_bytes_per_s: Annotated[int, gauge("Bytes sent per second.")]
    down_bytes_per_s: Annotated[int, gauge("Bytes received per second.")]
    delayed: Annotated[int, counter("Messages that had to wait before they were sent to a neighbour.")]
    shed: Annotated[
        int,
        counter("Messages of others that were not passed on to a neighbour in full, only announced to it."),
    ]


class ProcessFigures(Struct):
    """Resource usage of the sidecar process."""

    rss_bytes: Annotated[int | None, gauge("Resident memory in bytes; null except on Linux.")]
    cpu_ms: Annotated[int, counter("Processor time used by all threads, in milliseconds.")]
    hashed_bytes: Annotated[
        int, counter("Bytes of files above 16 KiB that were hashed to add them, or to find false data.")
    ]
    hashed_fallback_bytes: Annotated[
        int, counter("Those of `hashed_bytes` that took the fallback, which needs a minute per GB.")
    ]
    open_fds: Annotated[int | None, gauge("Open file descriptors; null on Windows.")]
    tasks: Annotated[int, gauge("Tasks on the event loop.")]
    loop_lag_p99_ms: Annotated[
        int, gauge("99th percentile of the delay of the event loop over the last 5 minutes, in milliseconds.")
    ]


class Level(Struct):
    """How much of a limited resource is in use."""

    used: Annotated[
        int,
        gauge(
            "Current value. If there are several objects of the kind, such as queues, that of "
            "the fullest one."
        ),
    ]
    max: Annotated[int, gauge("Maximum.")]


class Figures(Struct):
    """All metrics. Counters only grow while the process runs; subtract two readings to get a rate."""

    since_ms: Annotated[int, gauge("Unix time in milliseconds at which the counters started.")]
    peers_discovered: Annotated[int, counter("Peers found by discovery or named by other peers.")]
    dht_queries: Annotated[int, alias("Same as `dht.queries`.")]
    dns_queries: Annotated[int, alias("Same as `dns.queries`.")]
    connection_attempts: Annotated[
        int, counter("Connection attempts; one attempt tries all addresses of a peer.")
    ]
    successful_connections: Annotated[int, counter("Connection attempts that succeeded.")]
    discovery_latency: Annotated[
        int | None,
        alias(
            "Milliseconds that the last successful search for a peer took, by its id or by a topic's name; "
            "null: none yet. Of a search by name, only the look-up that first finds a member counts."
        ),
    ]
    message_count: Annotated[int, counter("Messages delivered to the application.")]
    discovery_latency_ms: Annotated[
        dict[str, Latency], by("source", "How long it took to find a peer, by discovery source.")
    ]
    dht: DhtFigures
    dns: LookupFigures
    pkarr: LookupFigures
    local: LookupFigures
    rendezvous: RendezvousFigures
    connections: ConnectionFigures
    bootstrap: BootstrapFigures
    gossip: GossipFigures
    signals: SignalFigures
    rpc: RpcFigures
    bandwidth: BandwidthFigures
    process: ProcessFigures
    limits: Annotated[
        dict[str, Level],
        by("limit", "Usage of every limit, by the name that the error `limit_reached` gives in `limit`."),
    ]


# --- Structs that describe the node's health -------------------------------------------------------------

State = Literal["disabled", "idle", "starting", "ok", "degraded", "failed"]
Overall = Literal["ok", "degraded", "down"]


class Component(Struct):
    """Health of one part of the node."""

    state: Annotated[
        State,
        Meta(description="State of this part; `components` explains the values."),
    ]
    since_ms: Annotated[
        int, Meta(description="Unix time in milliseconds since which it has been in this state.")
    ]
    detail: Annotated[str, Meta(description="Explanation, as English text.")]
    last_error: Annotated[
        str | None, Meta(description="Error kind while there is a problem, otherwise null.")
    ]


class Components(Struct):
    """The parts of the node, each with its state. `ok`: works. `idle`: nothing to do, and no problem.
    `starting`: not ready yet. `degraded`: works with limitations. `failed`: does not work. `disabled`:
    switched off.
    """

    dht: Annotated[Component, Meta(description="Mainline DHT: ok with at least 8 nodes that answer.")]
    dns: Annotated[
        Component,
        Meta(description="Search for peers by DNS: ok if a DNS server has answered within 10 minutes."),
    ]
    pkarr: Annotated[
        Component,
        Meta(description="Search for peers at pkarr relays: ok if one has answered within 10 minutes."),
    ]
    relay: Annotated[
        Component,
        Meta(description="The relays in `relay.urls`: ok while this node is connected to one of them."),
    ]
    local: Annotated[
        Component, Meta(description="Discovery on the local network: ok if multicast packets arrive.")
    ]
    udp: Annotated[Component, Meta(description="UDP: ok if packets are sent and received.")]
    peers: Annotated[Component, Meta(description="Connections: ok with at least one connected peer.")]
    topics: Annotated[Component, Meta(description="Topics: ok if every joined topic has a neighbour.")]
    messages: Annotated[
        Component,
        Meta(
            description="Message flow: degraded for a minute after events were lost or `topic.publish` was "
            "rate limited."
        ),
    ]
    storage: Annotated[Component, Meta(description="The profile: ok if the last write succeeded.")]
    rpc: Annotated[
        Component,
        Meta(
            description="The connection to the application: degraded or failed if the application reads too "
            "slowly or not at all."
        ),
    ]


class PeerHealth(Struct):
    """Summary of the connected peers in the health report."""

    connected: Annotated[int, Meta(description="Number of connected peers.")]
    direct: Annotated[int, Meta(description="How many of them are reached directly.")]
    relay: Annotated[int, Meta(description="How many of them are reached through a relay.")]
    max: Annotated[
        int, Meta(description="Maximum number of connected peers: `max_peers` and the extra places in use.")
    ]


class TopicHealth(Struct):
    """Number of topics in each state."""

    joined: Annotated[int, Meta(description="Topics with at least one neighbour.")]
    joining: Annotated[int, Meta(description="Topics that are looking for their first neighbour.")]
    isolated: Annotated[int, Meta(description="Topics without a neighbour; the search continues.")]
    paused: Annotated[int, Meta(description="Topics left with `forget: false`.")]


class MessageHealth(Struct):
    """Message rates, summed over all topics."""

    in_per_s_1m: Annotated[
        float, Meta(description="Messages received per second, averaged over the last minute.")
    ]
    out_per_s_1m: Annotated[
        float, Meta(description="Messages sent per second, averaged over the last minute.")
    ]
    last_received_ms: Annotated[
        int | None,
        Meta(description="Unix time in milliseconds of the last received message; null: none yet."),
    ]


class KnockHealth(Struct):
    """Knocks are sealed notes in the DHT, by which devices meet when one of them lacks a relay."""

    box: Annotated[
        Literal["unused", "ok", "spoiled"],
        Meta(
            description="The box in which others knock. `unused`: this node has no DHT, or neither a group "
            "nor a named peer to wait for. `spoiled`: somebody has frozen or overwritten it, so devices "
            "without a relay may not meet this one."
        ),
    ]
    knocking_at: Annotated[int, Meta(description="Number of absent peers at which this node knocks.")]


class Health(Struct):
    """Health of the node and of its parts."""

    overall: Annotated[
        Overall,
        Meta(
            description="`ok`: no problem. `degraded`: at least one component is `degraded` or `failed`. "
            "`down`: no peer can be reached."
        ),
    ]
    online: Annotated[
        Literal["offline", "local_only", "online"],
        Meta(
            description="`online`: a peer or relay on the internet is connected. `local_only`: there is a "
            "network, but no such connection yet. `offline`: no network."
        ),
    ]
    components: Components
    peers: PeerHealth
    topics: TopicHealth
    messages: MessageHealth
    knocks: KnockHealth
