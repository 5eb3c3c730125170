"""Events about the node itself and its process."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, Struct

from kukuri_sidecar.common_types import (
    Address,
    CheckId,
    CheckStatus,
    EndpointIdHex,
    LogLevel,
    Nat,
    Online,
    TopicIdHex,
)
from kukuri_sidecar.events.base import Event
from kukuri_sidecar.figures import Overall, State


class NodeStatus(Struct):
    """The fields that `node.info` and `node.changed` share."""

    endpoint_id: Annotated[
        EndpointIdHex, Meta(description="Endpoint id of this node: its public key, by which others know it.")
    ]
    online: Annotated[
        Online,
        Meta(
            description="`online`: a peer or relay on the internet is connected. `local_only`: there is a "
            "network, but no such connection yet. `offline`: no network."
        ),
    ]
    udp_blocked: Annotated[
        bool,
        Meta(
            description="true: this network lets no UDP through, so peers can be reached only through relays "
            "(`relay.urls`)."
        ),
    ]
    working_offline: Annotated[
        bool,
        Meta(description="true: the application has switched this node offline, see `node.set_offline`."),
    ]
    bound: Annotated[list[str], Meta(description="Local UDP sockets, as `host:port`.")]
    addresses: Annotated[
        list[Address], Meta(description="Addresses at which others may be able to dial this node directly.")
    ]
    relay_url: Annotated[
        str | None, Meta(description="URL of the relay through which others can reach this node; null: none.")
    ]
    nat: Annotated[
        Nat,
        Meta(
            description="NAT between this node and the internet. `none`: it has a public address. "
            "`endpoint_independent`: one public port for all peers, so hole punching usually works. "
            "`address_dependent`: another port for each peer, so it usually fails. `unknown`: not "
            "determined yet."
        ),
    ]
    alpns: Annotated[list[str], Meta(description="Protocols (ALPN) that this node accepts.")]
    version: Annotated[str, Meta(description="Version of the sidecar.")]
    api_version: Annotated[int, Meta(description="Version of this API that the sidecar speaks.")]


class NodeChangedEvent(NodeStatus, Event, tag="node.changed"):
    """Addresses, relay or network state of this node have changed.

    The fields are the same as in the result of `node.info`. At most one such event is sent per second.
    """


class IdentityDuplicateEvent(Event, tag="identity.duplicate"):
    """Two running processes use the same endpoint id, usually because a profile folder was copied.

    Each process receives only some of the messages. Stop one process, or give it a new profile folder. This
    event repeats at most once every 5 minutes.
    """

    endpoint_id: Annotated[EndpointIdHex, Meta(description="The id that is used twice: ours or a peer's.")]
    reported_by: Annotated[
        EndpointIdHex | None,
        Meta(
            description="The peer that claims this about our own id; the claim cannot be verified. null: "
            "this node was itself connected to both processes of a peer."
        ),
    ]


class HealthChangedEvent(Event, tag="health.changed"):
    """The health of the node or of one of its components has changed. `health.get` returns the details."""

    overall: Annotated[Overall, Meta(description="Health of the whole node, as in `health.get`.")]
    online: Annotated[Online, Meta(description="Network state, as in `health.get`.")]
    changed: Annotated[
        dict[str, State],
        Meta(description="The new state of each component that has changed, by its name in `health.get`."),
    ]


class DiagnosticsResultEvent(Event, tag="diagnostics.result"):
    """A `diagnostics.run` request has finished one check. The final response repeats this result."""

    request_id: Annotated[str | int | None, Meta(description="`id` of the `diagnostics.run` request.")]
    id: Annotated[CheckId, Meta(description="The check.")]
    status: Annotated[
        CheckStatus,
        Meta(
            description="`ok`, `warn`: works with limitations, `fail`: a problem was found, `skipped`: the "
            "check does not apply, or an earlier problem prevents it."
        ),
    ]
    evidence: Annotated[str, Meta(description="What was observed, as English text.")]
    advice_id: Annotated[
        str | None,
        Meta(description="Stable name of the advice, for translations; null if there is nothing to do."),
    ]
    advice: Annotated[
        str | None, Meta(description="What the user can do, as English text; null if there is nothing to do.")
    ]


class ProfileProgressEvent(Event, tag="profile.progress"):
    """A backup is being written or restored. Each call reports up to five times a second."""

    request_id: Annotated[str | int | None, Meta(description="`id` of the call.")]
    bytes: Annotated[int, Meta(description="Bytes done so far.")]
    size: Annotated[int, Meta(description="The expected total. It equals `bytes` in the last event.")]


class LogEvent(Event, tag="log"):
    """A new log line. Sent only to subscriptions that name the type `log`."""

    level: Annotated[LogLevel, Meta(description="Severity.")]
    module: Annotated[str, Meta(description="Part of the sidecar that wrote it.")]
    message: Annotated[
        str, Meta(description="English text. It never contains messages of topics or secrets.")
    ]
    repeated: Annotated[int, Meta(description="How often the same line has occurred in a row.")]


class LaggedEvent(Event, tag="lagged"):
    """Events were dropped because the application read too slowly. `seq` identifies the first of them.

    If `topic_id` is null, the application may have missed state changes. Resynchronise with `health.get`,
    `peer.list` and `topic.list`.
    """

    topic_id: Annotated[
        TopicIdHex | None,
        Meta(description="The topic of the lost events; null for events that belong to no topic."),
    ]
    missed: Annotated[int, Meta(description="Number of lost events.")]
