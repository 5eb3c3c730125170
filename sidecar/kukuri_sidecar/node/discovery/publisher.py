"""Publishes our address record to one destination (a "sink"), such as the DHT.

The record is republished periodically, after an address change and after a failure.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from math import inf
from typing import cast

import anyio
from msgspec import Struct

from kukuri_sidecar.common_types import Sink as SinkName
from kukuri_sidecar.errors import (
    Cancelled,
    DialTimeout,
    InternalError,
    LimitReached,
    NoAddresses,
    Offline,
    SidecarError,
)
from kukuri_sidecar.events import Emit, PublishedEvent
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.net.own_line import LOOKUP_ROUND_TRIPS, own_line
from kukuri_sidecar.node.discovery.provider import Policy, Sink, disclosure_of, policy_of
from kukuri_sidecar.node.discovery.public_records import PublicRecords, places_of
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.wire.endpoint_info import EndpointData

# Addresses change in bursts, so we debounce publishing. The delay is random between these two bounds.
DEBOUNCE_MIN_S = 0.5
DEBOUNCE_MAX_S = 1.0
# We republish within these shares of the interval, so that nodes started together do not publish together.
SOONEST, LATEST = 0.9, 0.99
# The first retry comes soon, because a common cause of failure is that the DHT is still bootstrapping.
RETRY_MIN_S = 1.0
RETRY_MAX_S = 600.0
# This timeout is generous: storing a record on the public DHT takes 2 to 10 s.
PUBLISH_TIMEOUT_S = 60.0
SOON_S = 4.0  # iroh's pkarr relay needs this long to grant another write.
# Ours: a change that only some of a sink's servers have stored is repeated this often, with growing pauses.
MAX_REPEATS = 3

# If publishing fails with one of these error kinds, our record has not been sent to anyone.
NOTHING_SENT = (Offline.kind, LimitReached.kind)

OwnData = Callable[[Policy], EndpointData]

_log = logging.getLogger(__name__)


class Publication(Struct, frozen=True):
    """Result of one attempt to publish our address record.

    ``error`` is the error kind if it failed. ``next_at_ms`` is the time of the next attempt, if scheduled.
    """

    sink: str
    ok: bool
    stored: int
    error: str | None
    next_at_ms: int | None


class Publishing(Struct, frozen=True):
    """Configures which addresses we publish to a discovery service, and how often at least."""

    policy: Policy
    interval_s: float
    # If True, address changes are published at once, without debouncing. This suits mDNS, where publishing
    # costs only one datagram.
    is_urgent: bool = False


class SinkDisclosure(Struct, frozen=True):
    """Tells the user what we publish to one discovery service, such as the DHT.

    ``policy`` names the address types (direct, relay) that we may publish. ``effective`` omits the types for
    which we have no address.
    """

    sink: str
    policy: Policy
    effective: Policy
    # The addresses and relays that we last sent to this destination. It is None until we first publish.
    sent: EndpointData | None
    last_sent_ms: int | None
    visible_to: str
    kept_s: float | None
    is_outdated: bool = False  # True for an earlier record that can still be read.


class RecordPublisher:
    """Schedules the publishing of our address record to one destination (``sink``), such as the DHT.

    ``own_data(policy)`` returns the addresses and relays to publish, which may be none.
    """

    def __init__(
        self,
        sink: Sink,
        publishing: Publishing,
        own_data: OwnData,
        *,
        emit: Emit,
        rng: Rng,
        instants: Instants,
        public: PublicRecords | None = None,
    ) -> None:
        self._public = public or PublicRecords()
        self._sink = sink
        self._publishing = publishing
        self._own_data = own_data
        self._emit = emit
        self._rng = rng
        self._instants = instants
        # The addresses and relays that we last tried to publish, whether or not we succeeded.
        self._published = EndpointData()
        # True if ``sink`` may still store our address record. Only then is there anything to withdraw.
        self._may_be_stored = False
        # The last address record that left this process, as (contents, send time in Unix ms).
        self._sent: tuple[EndpointData, int] | None = None
        self._failures = 0
        self._repeats_left = MAX_REPEATS
        self._is_sending = self._has_ended = False
        self._due = inf
        self._earlier = Bell()
        self._asked: list[anyio.Event] = []
        self._last: Publication | None = None

    @property
    def name(self) -> str:
        """The name of the destination that we publish to, such as ``dht``."""
        return self._sink.name

    @property
    def is_due(self) -> bool:
        """Whether the record is being sent, or will be within ``SOON_S``."""
        return self._is_sending or self._due < anyio.current_time() + SOON_S

    @property
    def shows_relay(self) -> bool:
        """Whether the latest record names a relay and was stored."""
        return bool(self._last and self._last.ok and self._published.relay_urls)

    async def run(self) -> None:
        """Publish our address record at each scheduled time, until cancelled."""
        asked: list[anyio.Event] = []
        try:
            while True:
                while anyio.current_time() < self._due:
                    await self._earlier.next(deadline=self._due)
                asked, self._asked = self._asked, []
                self._due, self._is_sending = inf, True
                self._last = await self._publish()
                self._is_sending = False
                for event in asked:
                    event.set()
        finally:
            self._last, self._has_ended = Publication(self.name, False, 0, Offline.kind, None), True
            for event in (*asked, *self._asked):
                event.set()

    def disclosed(self) -> SinkDisclosure:
        """Describe our last published record and who can read it, for the privacy report."""
        disclosure = disclosure_of(self._sink)
        policy = self._publishing.policy
        data, sent_ms = self._sent or (None, None)
        return SinkDisclosure(
            sink=self.name,
            policy=policy,
            effective=policy_of(self._own_data(policy)),
            sent=data,
            last_sent_ms=sent_ms,
            visible_to=disclosure.visible_to,
            kept_s=disclosure.kept_s,
        )

    def changed(self) -> None:
        """If our addresses have changed since we last published them, republish within a second."""
        policy = self._publishing.policy
        data = self._own_data(policy)
        # With ``auto``, the data is empty only until the home relay is chosen.
        must_withdraw = data == EndpointData() and policy != "auto" and not self._is_sending
        if data != self._published or (must_withdraw and self._is_readable()):
            pause = DEBOUNCE_MIN_S + (DEBOUNCE_MAX_S - DEBOUNCE_MIN_S) * self._rng.random()
            self._advance(anyio.current_time() + (0.0 if self._publishing.is_urgent else pause))

    def change(self, publishing: Publishing) -> None:
        """Change which addresses we publish and how often. Newly excluded addresses are withdrawn soon."""
        sooner = publishing.interval_s < self._publishing.interval_s and self._due < inf
        self._publishing = publishing
        if sooner:
            self._advance(anyio.current_time() + self._pause_s())
        self.changed()

    def forgotten(self) -> None:
        """Republish our address record, because the discovery service no longer has it."""
        self._published, self._may_be_stored = EndpointData(), False
        self.changed()

    async def withdraw(self) -> None:
        """Try to withdraw our record by publishing empty data. Call this only after ``run`` has ended."""
        if self._may_be_stored or self._is_readable():
            await self._send(EndpointData())

    async def publish(self) -> Publication:
        """Publish now and return the result, which has the error ``offline`` if ``run`` ends first."""
        if not self._has_ended:
            done = anyio.Event()
            self._asked.append(done)
            self._advance(anyio.current_time())
            await done.wait()
        assert self._last is not None  # noqa: S101 - ``run`` assigns ``_last`` before it sets ``done``
        return self._last

    def _is_readable(self) -> bool:
        """Return whether the sink may serve a record, also one from before its source was restarted."""
        now, places = anyio.current_time(), places_of(self.name, disclosure_of(self._sink))
        return any(place in places for place, _ in self._public.readable(self._instants.at_ms(now, now)))

    def _advance(self, due: float) -> None:
        if due < self._due:
            self._due = due
            self._earlier.ring()

    def _pause_s(self) -> float:
        return self._publishing.interval_s * (SOONEST + (LATEST - SOONEST) * self._rng.random())

    async def _publish(self) -> Publication:
        data = self._own_data(self._publishing.policy)
        if data != self._published:
            self._published, self._repeats_left = data, MAX_REPEATS
        is_empty = data == EndpointData()
        if is_empty and not (self._may_be_stored or self._is_readable()):
            self._failures = 0
            return Publication(self.name, False, 0, NoAddresses.kind, None)
        self._may_be_stored = True
        stored, error = await self._send(data)
        now = anyio.current_time()
        if error is None:
            self._failures = 0
            self._may_be_stored = not is_empty
            pause = inf if is_empty else self._pause_s()
            if self._repeats_left and disclosure_of(self._sink).failed:
                pause = min(pause, SOON_S * 2 ** (MAX_REPEATS - self._repeats_left))
                self._repeats_left -= 1
            else:
                self._repeats_left = 0
        else:
            self._failures += 1
            most_s = min(RETRY_MAX_S, self._publishing.interval_s)
            pause = backoff(self._failures, self._rng, least_s=RETRY_MIN_S, most_s=most_s)
        # ``min`` avoids postponing a publication that was requested while this one ran.
        self._due = min(self._due, now + pause)
        next_at_ms = self._instants.at_ms(self._due, now) if self._due < inf else None
        publication = Publication(self.name, not error, stored, error, next_at_ms)
        self._emit(PublishedEvent(cast("SinkName", self.name), publication.ok, error, publication.next_at_ms))
        return publication

    async def _send(self, data: EndpointData) -> tuple[int, str | None]:
        """Publish ``data``; return (number of stored copies, error kind or None)."""
        stored, error = 0, cast("str | None", Cancelled.kind)
        try:
            stored, error = await self._try_to_send(data)
        finally:  # A write that is cancelled may have arrived, too.
            if error not in NOTHING_SENT:
                now, disclosure = anyio.current_time(), disclosure_of(self._sink)
                self._sent = said, now_ms = disclosure.said or data, self._instants.at_ms(now, now)
                self._public.sent(self.name, disclosure, said, now_ms, is_stored=error is None)
        return stored, error

    async def _try_to_send(self, data: EndpointData) -> tuple[int, str | None]:
        try:
            with own_line().fail_after(PUBLISH_TIMEOUT_S, 2 * LOOKUP_ROUND_TRIPS):
                return await self._sink.publish(data), None
        except SidecarError as exc:
            _log.info("our record was not published (%s): %s", self.name, exc.message)
            return 0, exc.kind
        except TimeoutError:
            return 0, DialTimeout.kind
        except Exception:  # A bug in one publishing destination must not stop the node.
            _log.exception("publishing by %s failed", self.name)
            return 0, InternalError.kind
