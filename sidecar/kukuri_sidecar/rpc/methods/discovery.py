"""RPC methods to look up endpoints, to publish our own addresses, and to list what the node discloses."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Annotated, Literal

from msgspec import Meta

from kukuri_sidecar.assembly.insight.privacy import describe
from kukuri_sidecar.common_types import (
    MAX_TIMEOUT_MS,
    EndpointIdHex,
    EndpointIdText,
    Params,
    Policy,
    Result,
    Scheme,
    Sink,
    Source,
    TopicIdHex,
)
from kukuri_sidecar.errors import NoAddresses, Offline
from kukuri_sidecar.proto.patience import Fixed
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.values import MS_PER_S, literal, read_endpoint_id
from kukuri_sidecar.rpc.registry import rpc

if TYPE_CHECKING:
    from kukuri_sidecar.node.discovery.publisher import SinkDisclosure

# Further calls wait for a slot, because the DHT and the providers refuse look-ups beyond their own limits.
PARALLEL_RESOLVES = 32
_slots = asyncio.Semaphore(PARALLEL_RESOLVES)


class DiscoveryResolveParams(Params):
    """Params of `discovery.resolve`."""

    endpoint_id: Annotated[
        EndpointIdText,
        Meta(
            description="The endpoint to find: its id, `<id>@host:port` or ticket. The param may also be "
            "called `node_id`."
        ),
    ]
    sources: Annotated[
        Annotated[list[Source], Meta(min_length=1, max_length=8)] | None,
        Meta(
            description="Where to search: `dht` (Mainline DHT), `dns`, `pkarr` (pkarr relays over HTTPS), "
            "`local` (local network), `provider` (providers registered by the application). null: all "
            "sources that are enabled."
        ),
    ] = None
    timeout_ms: Annotated[
        int, Meta(ge=1, le=MAX_TIMEOUT_MS, description="Time limit of the whole search, in milliseconds.")
    ] = 10_000
    until: Annotated[
        Literal["first", "all"],
        Meta(
            description="`first`: return as soon as one source has found the endpoint. `all`: wait until "
            "every source has finished."
        ),
    ] = "first"


class ResolvedAddress(Result):
    """One address at which the endpoint may be reachable."""

    address: Annotated[str, Meta(description="`host:port`, IPv6 in brackets.")]
    sources: Annotated[list[Source], Meta(description="The sources that reported this address.")]


class DiscoveryResolveResult(Result):
    """The addresses that discovery found for the endpoint. They are unverified until a dial succeeds."""

    endpoint_id: Annotated[EndpointIdHex, Meta(description="The endpoint that was searched for.")]
    addresses: Annotated[
        list[ResolvedAddress], Meta(description="Addresses at which it may be dialled directly.")
    ]
    relay_urls: Annotated[list[str], Meta(description="URLs of the relays through which it may be dialled.")]
    latency_ms: Annotated[dict[str, int], Meta(description="By source: milliseconds until its first result.")]
    source_errors: Annotated[
        dict[str, str], Meta(description="By source: the error kind, if it failed or found nothing.")
    ]


class DiscoveryPublishParams(Params):
    """Params of `discovery.publish`."""

    sinks: Annotated[
        Annotated[list[Sink], Meta(max_length=8)] | None,
        Meta(
            description="Where to publish: `dht` (Mainline DHT), `pkarr` (pkarr relays, which also answer "
            "DNS queries), `local` (local network), `provider` (providers registered by the application). "
            "null: everywhere that is enabled."
        ),
    ] = None


class SinkResult(Result):
    """The result of publishing this node's addresses to one destination, such as the DHT."""

    sink: Annotated[Sink, Meta(description="The place, as in the params.")]
    ok: Annotated[bool, Meta(description="true: the record is stored there.")]
    stored: Annotated[
        int, Meta(description="Number of DHT nodes, relays, networks or providers that store the record.")
    ]
    error: Annotated[
        str | None,
        Meta(
            description="Error kind if the publication failed. `offline`: this place is disabled or "
            "unreachable. `no_addresses`: this node has no address that `publish.*` allows to publish."
        ),
    ]
    next_at_ms: Annotated[
        int | None,
        Meta(
            description="Unix time in milliseconds of the next automatic publication; null if none is "
            "scheduled."
        ),
    ]


class DiscoveryPublishResult(Result):
    """Result of `discovery.publish`, with one outcome per destination."""

    sinks: Annotated[list[SinkResult], Meta(description="One entry per place, in the order of the params.")]


class PublishedRecord(Result):
    """The address record that this node has published to one destination, such as the DHT."""

    sink: Annotated[Sink, Meta(description="The place, as in `discovery.publish`.")]
    policy: Annotated[
        Policy, Meta(description="The configured policy, see `publish.*` in the configuration.")
    ]
    effective: Annotated[
        Policy,
        Meta(
            description="What the policy permits at the moment, with `auto` resolved to one of the other "
            "values."
        ),
    ]
    data: Annotated[
        list[str],
        Meta(
            description="Content of the record that was sent last: `endpoint_id`, then addresses and relay "
            "URLs."
        ),
    ]
    visible_to: Annotated[str, Meta(description="Who can read the record, as English text.")]
    kept_ms: Annotated[
        int | None,
        Meta(
            description="How long the record stays readable after it was last sent, in milliseconds; null: "
            "unknown, the receivers decide."
        ),
    ]
    last_sent_ms: Annotated[
        int | None,
        Meta(description="Unix time in milliseconds when the record was last sent; null: not yet."),
    ]
    outdated: Annotated[
        bool,
        Meta(
            description="true: an earlier record that the node no longer publishes, but that can still be "
            "read. Its `policy` is `none`. It is listed until it expires or the node ends."
        ),
    ]


class TopicDisclosure(Result):
    """How members of one topic can find this node."""

    topic_id: TopicIdHex
    rendezvous: Annotated[
        list[Scheme],
        Meta(description="The rendezvous schemes in use, see `rendezvous.schemes` of `topic.join`."),
    ]
    pkarr: Annotated[
        bool, Meta(description="Whether members also meet at pkarr relays (`rendezvous.pkarr`).")
    ]


class PrivacyDescribeResult(Result):
    """What this node discloses about itself, to whom and for how long."""

    published: Annotated[
        list[PublishedRecord],
        Meta(description="The records that this node publishes, one per place, and then the outdated ones."),
    ]
    observable: Annotated[
        list[str],
        Meta(description="What others can observe besides the published records, one English sentence each."),
    ]
    topics: Annotated[list[TopicDisclosure], Meta(description="All joined topics.")]
    withdraw: Annotated[str, Meta(description="How published data disappears again, as English text.")]


@rpc("discovery.resolve", errors=(NoAddresses, Offline), waits=True)
async def discovery_resolve(call: Call, params: DiscoveryResolveParams) -> DiscoveryResolveResult:
    """Look up the current addresses of an endpoint, querying all enabled discovery sources in parallel.

    `peer.connect` and `topic.join` do this automatically for an endpoint id without an address. Each result
    is also sent immediately as a `discovery.peer_found` event, tagged with this request's id. `source_errors`
    lists the sources that failed. The call fails with `no_addresses` only if no source finds anything.
    """
    endpoint_id = read_endpoint_id(params.endpoint_id)
    asked_by = call.request_id
    async with _slots:
        resolved = await call.server.node.discovery.resolve(
            endpoint_id,
            params.sources,
            timeout_s=Fixed(params.timeout_ms / MS_PER_S),
            until_first=params.until == "first",
            request_id=asked_by if isinstance(asked_by, str | int) else None,
        )
    return DiscoveryResolveResult(
        endpoint_id=endpoint_id.hex(),
        addresses=[
            ResolvedAddress(address=str(address), sources=[literal(source) for source in sources])
            for address, sources in resolved.addresses.items()
        ],
        relay_urls=list(resolved.relay_urls),
        latency_ms={source: round(MS_PER_S * s) for source, s in resolved.latency_s.items()},
        source_errors=resolved.source_errors,
    )


@rpc("discovery.publish", errors=(NoAddresses, Offline), waits=True)
async def discovery_publish(call: Call, params: DiscoveryPublishParams) -> DiscoveryPublishResult:
    """Publish this node's addresses now, so that others can find it by its endpoint id.

    This is rarely needed. The node publishes automatically, both periodically and when its addresses change.
    """
    publications = await call.server.node.discovery.publish(params.sinks)
    return DiscoveryPublishResult(
        sinks=[
            SinkResult(
                sink=literal(one.sink),
                ok=one.ok,
                stored=one.stored,
                error=one.error,
                next_at_ms=one.next_at_ms,
            )
            for one in publications
        ]
    )


@rpc("privacy.describe")
def privacy_describe(call: Call) -> PrivacyDescribeResult:
    """Describe what the node discloses about itself, to whom and for how long.

    The result lists what the node actually sent, not just what the configuration permits. An application can
    show it on a privacy page.
    """
    privacy = describe(call.server.node)
    return PrivacyDescribeResult(
        published=[_published(one) for one in privacy.published],
        observable=list(privacy.observable),
        topics=[
            TopicDisclosure(
                topic_id=topic_id.hex(), rendezvous=list(schemes), pkarr=topic_id in privacy.at_pkarr
            )
            for topic_id, schemes in privacy.topics
        ],
        withdraw="records expire by themselves; there is no central deletion",
    )


def _published(one: SinkDisclosure) -> PublishedRecord:
    sent = one.sent
    return PublishedRecord(
        sink=literal(one.sink),
        policy=one.policy,
        effective=one.effective,
        data=["endpoint_id", *map(str, sent.addresses), *sent.relay_urls] if sent is not None else [],
        visible_to=one.visible_to,
        kept_ms=None if one.kept_s is None else round(MS_PER_S * one.kept_s),
        last_sent_ms=one.last_sent_ms,
        outdated=one.is_outdated,
    )
