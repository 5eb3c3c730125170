"""RPC methods to subscribe to events.

Most RPC methods are imported lazily. These are imported at start-up, because a client may call them before
its ``initialize`` request.
"""

from __future__ import annotations

import re
from typing import Annotated

from msgspec import Meta

from kukuri_sidecar.common_types import Params, Result, TopicIdText
from kukuri_sidecar.errors import UnknownSubscription
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.event_queue import TYPE_NAMES, matches
from kukuri_sidecar.rpc.methods.values import invalid, read_topic_ids
from kukuri_sidecar.rpc.registry import rpc

EventPattern = Annotated[
    str,
    Meta(
        max_length=64,
        description="An event type such as `peer.state`, or a prefix with `*` for a group such as "
        "`topic.*`. A pattern that matches no type is named in `warnings` of the result. One with other "
        "characters than lower-case letters, `_` and `.` is refused with `invalid_params`.",
    ),
]
Credit = Annotated[int, Meta(ge=0, le=(1 << 31) - 1)]


class EventsSubscribeParams(Params):
    """Params of `events.subscribe`."""

    types: Annotated[
        Annotated[list[EventPattern], Meta(max_length=64)] | None,
        Meta(description="The event types to receive; null: all except `log`."),
    ] = None
    topic_ids: Annotated[
        Annotated[list[TopicIdText], Meta(max_length=64)] | None,
        Meta(
            description="Receive only the events of these topics. Events that belong to no topic are not "
            "affected. null: all topics."
        ),
    ] = None
    subscription: Annotated[
        int | None,
        Meta(
            description="Resume this subscription instead of creating one; leave out `types`, "
            "`topic_ids` and `cursor_prefix`, as its filter cannot change."
        ),
    ] = None
    after_seq: Annotated[
        Annotated[int, Meta(ge=0)] | None,
        Meta(
            description="Only with `subscription`: `seq` of the last event that the application has "
            "processed. null: send all events that are still stored."
        ),
    ] = None
    credit: Annotated[
        Credit | None,
        Meta(
            description="Turns on flow control: the node sends this many events, and further ones as "
            "`events.grant` allows. null: no flow control, or no change if the subscription is resumed. The "
            "Node and Python clients set this themselves."
        ),
    ] = None
    warnings: Annotated[
        Annotated[list[str], Meta(max_length=64)] | None,
        Meta(description="Ignored, so that the result of this method can be passed back to resume."),
    ] = None
    cursor_prefix: Annotated[
        Annotated[str, Meta(max_length=256)] | None,
        Meta(
            description="Receive `topic.entry` only from the cursors whose names begin with this. They then "
            "read stored messages at the pace of this subscription. null: from all cursors."
        ),
    ] = None
    passive: Annotated[
        bool,
        Meta(
            description="true: only watch, as a debugging tool does. The subscription counts for no receipt, "
            "listener or pace, and takes no room from the others. If it falls behind, it gets `lagged`. Up "
            "to 4 can exist beside the 8 others. Ignored if the subscription is resumed."
        ),
    ] = False


class EventsSubscribeResult(Result):
    """Result of `events.subscribe`. The subscription's events start after this response."""

    subscription: Annotated[
        int,
        Meta(
            description="Number of the subscription, which every one of its events carries. Numbers are "
            "never reused."
        ),
    ]
    warnings: Annotated[
        list[str],
        Meta(
            description="One line in English for each pattern in `types` that matches no event, and for an "
            "empty `types` or `topic_ids`."
        ),
    ]


class EventsGrantParams(Params):
    """Params of `events.grant`."""

    subscription: Annotated[int, Meta(description="The number that `events.subscribe` returned.")]
    credit: Annotated[Credit, Meta(description="How many more events the node may send.")]


class EventsGrantResult(Result):
    """Result of `events.grant`."""


class EventsUnsubscribeParams(Params):
    """Params of `events.unsubscribe`."""

    subscription: Annotated[int, Meta(description="The number that `events.subscribe` returned.")]


class EventsUnsubscribeResult(Result):
    """Result of `events.unsubscribe`. The subscription sends no events after this response."""

    last_seq: Annotated[
        int, Meta(description="`seq` of the last event that matched the filter; 0 if there was none.")
    ]
    missed: Annotated[
        int,
        Meta(
            description="Number of events up to `last_seq` that were neither sent nor counted by a `lagged` "
            "event."
        ),
    ]


@rpc("events.subscribe", early=True, errors=(UnknownSubscription,))
def events_subscribe(call: Call, params: EventsSubscribeParams) -> EventsSubscribeResult:
    """Receive events as `event` notifications. At most 16 subscriptions can exist.

    To receive every event, subscribe before you call `initialize`. The events of a new subscription start
    after the response to this call.

    To resume an existing subscription, for instance after a page reload, pass `subscription` and `after_seq`.
    That subscription is still active, so some events may arrive before the response. Ignore them: after the
    response, the node replays everything since `after_seq`.

    The node keeps the last 4096 events of each subscription, sent or unsent. If some requested events are no
    longer stored, the replay starts with a `lagged` event that says how many are missing.

    An application that reads stdout into a queue of its own should pass the size of that queue as `credit`.
    The node then keeps up to 4096 additional events that it has already sent.
    """
    feed = call.server.feed
    number = params.subscription
    warnings = _warnings(params.types or [])
    if params.types == []:
        warnings.append("`types` is empty, so no event matches: leave it out to get all")
    if params.topic_ids == []:
        warnings.append("`topic_ids` is empty, so no event of a topic matches: leave it out to get all")
    if number is None:
        if params.after_seq is not None:
            raise invalid("after_seq", "it belongs to a subscription")
        topic_ids = params.topic_ids and [topic_id.hex() for topic_id in read_topic_ids(params.topic_ids)]
        number = feed.subscribe(params.types, topic_ids, params.cursor_prefix, is_passive=params.passive)
    elif params.types is not None or params.topic_ids is not None or params.cursor_prefix is not None:
        raise invalid("subscription", "its filter cannot change: unsubscribe and subscribe anew")
    else:
        feed.resume(number, params.after_seq or 0, wall_ms())
    if params.credit is not None:
        feed.set_credit(number, params.credit)
    call.after_answer(lambda: feed.release(number))
    return EventsSubscribeResult(number, warnings)


@rpc("events.grant", early=True, errors=(UnknownSubscription,))
def events_grant(call: Call, params: EventsGrantParams) -> EventsGrantResult:
    """Let a subscription with flow control send more events. You can send this as a notification.

    Every event uses one credit, `lagged` included. Grant one for each event that the application has read.
    Without credit, events wait in the node as if stdout were not read, but responses and other subscriptions
    continue. When the process exits, it sends the waiting events regardless of credit.
    """
    call.server.feed.grant(params.subscription, params.credit)
    return EventsGrantResult()


@rpc("events.unsubscribe", early=True, errors=(UnknownSubscription,))
def events_unsubscribe(call: Call, params: EventsUnsubscribeParams) -> EventsUnsubscribeResult:
    """End a subscription. None of the subscription's events arrive after the response to this call."""
    last_seq, missed = call.server.feed.unsubscribe(params.subscription)
    return EventsUnsubscribeResult(last_seq=last_seq, missed=missed)


def _warnings(patterns: list[str]) -> list[str]:
    """Warn of patterns that a later version might know, and refuse those that no version will."""
    warnings = []
    for index, pattern in enumerate(patterns):
        if warning := _warning(pattern):
            if not re.match(r"[a-z_.]*\*?$", pattern):
                raise invalid(f"types[{index}]", warning)
            warnings.append(warning)
    return warnings


def _warning(pattern: str) -> str | None:
    """Name the most similar valid pattern if ``pattern`` matches no event type."""
    names = list(TYPE_NAMES.values())
    if any(matches([pattern], name) for name in names):
        return None
    from kukuri_sidecar.rpc.mistakes import did_you_mean

    groups = dict.fromkeys(f"{name.partition('.')[0]}.*" for name in names if "." in name)
    advice = did_you_mean(pattern, [*names, *groups]) or f"the types are {', '.join(sorted(names))}"
    return f"no event type matches {pattern!r}; {advice}"
