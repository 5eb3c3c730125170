"""Methods for the node's identity, addresses and tickets."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta
from msgspec.structs import asdict

from kukuri_sidecar.assembly.identity_rotation import find_key, require_own_key
from kukuri_sidecar.common_types import EndpointIdHex, Params, Result
from kukuri_sidecar.errors import EnvLocked, HostIdentity, ModeMismatch, StorageError
from kukuri_sidecar.events import NodeStatus
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.registry import rpc


class NodeInfoResult(NodeStatus, Result):
    """Identity, addresses and network state of this node."""


class IdentityRotateParams(Params):
    """Params of `identity.rotate`."""

    pow_bits: Annotated[
        int,
        Meta(
            ge=0,
            le=24,
            description="Find a key with a proof of work of this many bits, which nodes with "
            "`admission.pow_bits` may require. Each bit doubles the time; 16 bits take some seconds. 0: "
            "no proof of work.",
        ),
    ] = 0


class IdentityRotateResult(Result):
    """Result of `identity.rotate`: the node's new and previous endpoint ids."""

    endpoint_id: Annotated[EndpointIdHex, Meta(description="The new endpoint id.")]
    previous_endpoint_id: Annotated[
        EndpointIdHex, Meta(description="The old endpoint id, which is no longer reachable.")
    ]


class NodeTicketParams(Params):
    """Params of `node.ticket`."""

    kind: Annotated[
        Literal["iroh", "address"],
        Meta(
            description="`iroh`: an iroh endpoint ticket with all addresses. `address`: the short form "
            "`<id>@host:port` with one address."
        ),
    ] = "iroh"
    include: Annotated[
        Literal["all", "direct", "relay"],
        Meta(
            description="Which addresses to include: `direct` (IP addresses), `relay` (the relay URL) or "
            "`all`."
        ),
    ] = "all"


class NodeTicketResult(Result):
    """Result of `node.ticket`. A ticket is a string that lets others connect to this node."""

    ticket: Annotated[str | None, Meta(description="The ticket; null if no suitable address is known yet.")]
    reason: Annotated[
        str | None, Meta(description="Why there is no ticket, as English text; null if there is one.")
    ]


class NodeSetOfflineParams(Params):
    """Params of `node.set_offline`."""

    offline: Annotated[bool, Meta(description="true: leave the network. false: come back.")]


class NodeSetOfflineResult(Result):
    """Result of `node.set_offline`."""

    changed: Annotated[bool, Meta(description="false: the switch was in this position already.")]


@rpc("node.set_offline", errors=(EnvLocked,))
async def node_set_offline(call: Call, params: NodeSetOfflineParams) -> NodeSetOfflineResult:
    """Take this node off the network, or bring it back.

    Going offline closes all connections and releases the port at the router. After the answer, the node sends
    nothing and asks no provider. Topics stay joined, and history, state and stored files go on working.
    Coming back dials the peers at once.

    The call sets the configuration field `offline` for this process. Pass that field to `initialize` to start
    offline.
    """
    configured = await call.server.configure({"offline": params.offline}, persist=False, dry_run=False)
    return NodeSetOfflineResult(changed=bool(configured.changed))


@rpc("node.info")
def node_info(call: Call) -> NodeInfoResult:
    """Return identity, addresses and network state of this node."""
    return NodeInfoResult(**asdict(call.server.node.local.status()))


@rpc("node.ticket")
def node_ticket(call: Call, params: NodeTicketParams) -> NodeTicketResult:
    """Return a ticket: a string that lets others connect to this node.

    Users can share a ticket over any channel, such as a chat message or a QR code. A ticket is accepted
    wherever a peer is expected, for instance in `peer.connect` and `topic.join`. Just after start-up, the
    node may not know its addresses yet. In that case `ticket` is null; retry after a `node.changed` event.
    """
    ticket, reason = call.server.node.local.ticket(params.kind, params.include)
    return NodeTicketResult(ticket=ticket, reason=reason)


@rpc("identity.rotate", errors=(HostIdentity, StorageError, ModeMismatch))
async def identity_rotate(call: Call, params: IdentityRotateParams) -> IdentityRotateResult:
    """Replace the node's key, and with it its endpoint id. This cannot be undone.

    The node leaves its topics and closes its connections, then rejoins and reconnects under the new id. It
    keeps its configuration, topics, files and per-peer settings. Queued messages are reported as `failed`,
    running requests fail with `cancelled`, and metrics reset to zero. `node.changed` also reports the new id.

    Old tickets stop working, and the records published under the old id expire. An observer can still link
    the two ids by their IP address.

    If the application supplied the key as `secret_key_hex`, the call fails with `host_identity`. Start a new
    process with another key instead. If the node is in a group, the call fails with `mode_mismatch`.
    """
    require_own_key(call.server.node)
    if call.server.node.groups.open or call.server.node.topics.has_unrestored_group():
        raise ModeMismatch(
            "a new key would lock this node out of its groups or its account: leave them first"
        )
    before = call.server.node.endpoint_id
    node = await call.server.rotate(call, await find_key(params.pow_bits))
    return IdentityRotateResult(endpoint_id=node.endpoint_id.hex(), previous_endpoint_id=before.hex())
