"""RPC methods that let the application act as a discovery provider, which gets its requests as events."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta, field

from kukuri_sidecar.common_types import Params, PeerText, ProviderKind, Result
from kukuri_sidecar.errors import InvalidPeer, Refused
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.values import read_peer
from kukuri_sidecar.rpc.registry import rpc

ProviderName = Annotated[
    str,
    Meta(
        pattern="^[a-z0-9][a-z0-9_.-]{0,31}$",
        max_length=32,
        description="Name of the provider, chosen by the application.",
    ),
]


class ProviderRegisterParams(Params):
    """Params of `provider.register`."""

    name: ProviderName
    kinds: Annotated[
        Annotated[list[ProviderKind], Meta(min_length=1, max_length=4)],
        Meta(
            description="The questions that it answers. `resolve`: at which addresses is an endpoint? "
            "`publish`: store the ticket of this node, and give it to others who ask for its endpoint id. "
            "`rendezvous`: who else is in a topic? `admission`: may an unknown peer connect?"
        ),
    ]


class ProviderRegisterResult(Result):
    """The provider is registered; it receives questions as `provider.request` events."""

    replaced: Annotated[
        bool,
        Meta(
            description="true: a provider of the same name was replaced. Its open questions are asked again."
        ),
    ]


class ProviderUnregisterParams(Params):
    """Params of `provider.unregister`."""

    name: ProviderName


class ProviderUnregisterResult(Result):
    """The provider receives no more questions."""

    was_registered: Annotated[bool, Meta(description="true: a provider of this name was registered.")]


class ProviderRespondParams(Params):
    """Params of `provider.respond`."""

    request_id: Annotated[int, Meta(description="`request_id` of the `provider.request` event.")]
    items: Annotated[
        Annotated[list[PeerText], Meta(max_length=64)],
        Meta(
            description="The peers found, as tickets or `<id>@host:port` with IP addresses, not host names. "
            "For `resolve`: the endpoint in question. For `rendezvous`: members of the topic. For "
            "`publish` and `admission`: leave it empty."
        ),
    ] = field(default_factory=list)
    done: Annotated[
        bool, Meta(description="true: this is the last answer to the question. false: more answers follow.")
    ] = True
    error: Annotated[
        Annotated[str, Meta(min_length=1, max_length=256)] | None,
        Meta(
            description="Why the question cannot be answered, for the log; the provider counts as failed "
            "with `refused`. For `admission`: refuse the peer."
        ),
    ] = None


class ProviderRespondResult(Result):
    """The answer was valid."""

    taken: Annotated[
        bool,
        Meta(
            description="false: the answer came too late, as the question has timed out or is no longer "
            "needed. Stop working on it."
        ),
    ]


@rpc("provider.register")
def provider_register(call: Call, params: ProviderRegisterParams) -> ProviderRegisterResult:
    """Register a discovery provider: the application itself answers questions about peers.

    It may use its own server or directory for this. Providers work in addition to the built-in sources.
    Questions come as `provider.request` events, so subscribe to these first; answer them with
    `provider.respond` within 10 s. A provider that does not answer does not affect the other sources. At most
    8 providers can be registered. If the application loses its state, such as a reloaded web page, register
    the same name again: open questions are repeated.

    A provider of the kind `admission` is asked about every unknown peer that connects to this node. Answer
    with `error` to refuse the peer. Any other answer admits it, and so does no answer within 1 s. Until then
    the peer takes part in no topic.
    """
    providers = call.server.node.providers
    owed = providers.register(params.name, params.kinds, call.server.ask)
    call.after_answer(lambda: providers.repeat(owed or ()))
    return ProviderRegisterResult(replaced=owed is not None)


@rpc("provider.respond", errors=(InvalidPeer,))
def provider_respond(call: Call, params: ProviderRespondParams) -> ProviderRespondResult:
    """Answer a `provider.request` event, with one or several answers.

    If one item is invalid, the whole answer is rejected; `index` in the error details names the item, and the
    question stays open. An answer that comes too late is not an error, see `taken`.
    """
    taken = call.server.node.providers.respond(
        params.request_id,
        [read_peer(text, index) for index, text in enumerate(params.items)],
        is_last=params.done,
        failure=None if params.error is None else Refused(params.error, reason=params.error),
    )
    return ProviderRespondResult(taken=taken)


@rpc("provider.unregister")
def provider_unregister(call: Call, params: ProviderUnregisterParams) -> ProviderUnregisterResult:
    """Remove a provider. Its open questions count as failed with `offline`."""
    return ProviderUnregisterResult(was_registered=call.server.node.providers.unregister(params.name))
