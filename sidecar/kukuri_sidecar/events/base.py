"""What all events have in common."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated

from msgspec import Meta, Struct


class EventHeader(Struct):
    """The fields common to all events. Type-specific fields follow in the same JSON object."""

    subscription: Annotated[
        int,
        Meta(description="Number of the subscription that the event belongs to, from `events.subscribe`."),
    ]
    seq: Annotated[int, Meta(description="Number of the event within its subscription, counted from 1.")]
    ts_ms: Annotated[int, Meta(description="Unix time of the event in milliseconds.")]


class Event(Struct, tag_field="type"):
    """Base of all events. In JSON, the field `type` says which event it is."""


Emit = Callable[[Event], None]
"""A function that emits an event. It runs on the event loop and must not block."""

HandOver = Callable[[Event, Callable[[bool], None]], bool]
"""A function ``hand_over(event, done)`` that emits an event, or returns False if there is no subscriber.

After emitting, it calls ``done(True)`` if the event reached stdout, and ``done(False)`` otherwise.
"""
