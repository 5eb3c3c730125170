"""The event about the person's account."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta

from kukuri_sidecar.common_types import EndpointIdHex
from kukuri_sidecar.events.base import Event

AccountStanding = Annotated[
    Literal["waiting", "active", "held", "removed", "expired", "used", "withdrawn", "full", "in_doubt"]
    | None,
    Meta(
        description="null: this device has no account. `waiting`: it has yet to reach another device or the "
        "keeper. `active`: its groups follow. `held`: it gets no groups until `account.add` releases it. The "
        "others are as in `group.members`; call `account.leave` to start again."
    ),
]
Unlocked = Annotated[bool, Meta(description="true: this device can link, remove and release devices.")]


class AccountChangedEvent(Event, tag="account.changed"):
    """The result of `account.get` has changed."""

    standing: AccountStanding
    unlocked: Unlocked


class AccountFetchingEvent(Event, tag="account.fetching"):
    """Progress of `account.fetch`. `topic.syncing` and `blob.progress` report on each group and file."""

    endpoint_id: EndpointIdHex
    rooms_done: Annotated[int, Meta(description="The groups that are finished, whole or not.")]
    rooms: Annotated[int, Meta(description="The groups that the other device is in.")]
    files_done: Annotated[int, Meta(description="The files that this device has by now.")]
    files: Annotated[int, Meta(description="The files that have been found so far.")]
