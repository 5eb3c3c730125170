"""Presents all custom discovery backends (from the application or plugins) as one source, "provider"."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Iterable
from contextlib import aclosing
from itertools import zip_longest
from typing import TypeVar

from kukuri_sidecar.errors import Offline, SidecarError
from kukuri_sidecar.node.discovery.provider import MAX_ADDRESSES, MAX_RELAYS, Disclosure, Discovered
from kukuri_sidecar.node.providers.registry import ProviderAnswer, ProviderRegistry
from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import encode_ticket

NAME = "provider"

_ItemT = TypeVar("_ItemT")

_log = logging.getLogger(__name__)


class ProviderSource:
    """Queries all custom discovery providers in parallel. We trust them, so private addresses are kept."""

    def __init__(self, registry: ProviderRegistry, own_id: EndpointId, keepers: tuple[str, ...] = ()) -> None:
        """``keepers`` names the custom discovery providers to which we publish our addresses.

        When that list changes, ``Discovery`` replaces this object and publishes our addresses again.
        """
        self._registry = registry
        self._own_id = own_id
        self._keepers = keepers

    @property
    def name(self) -> str:
        """The name of this discovery source in events and results."""
        return NAME

    def disclosure(self) -> Disclosure:
        """List the custom discovery providers for the privacy report.

        We cannot know who they share our data with.
        """
        asked = ", ".join(self._registry.names("resolve"))
        return Disclosure(
            observable=f"these providers hear whom we look for: {asked}" if asked else None,
            visible_to=f"whomever these providers tell: {', '.join(self._keepers)}",
        )

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        """Query all custom discovery providers, and yield the merged addresses after each new result.

        If nothing is found and a provider failed, the first error is raised.
        """
        # The results so far, by provider name. The inner dicts serve as ordered sets.
        addresses: dict[str, dict[SocketAddr, None]] = {}
        relays: dict[str, dict[str, None]] = {}
        failures: list[SidecarError] = []
        async with aclosing(self._registry.ask("resolve", endpoint_id)) as answers:
            async for answer in answers:
                if _has_failed(answer, failures):
                    continue
                for hint in answer.items:
                    places = (SocketAddr(*host) for host in hint.hosts[:MAX_ADDRESSES])
                    _add(addresses.setdefault(answer.provider, {}), places, MAX_ADDRESSES)
                    _add(relays.setdefault(answer.provider, {}), hint.relay_urls, MAX_RELAYS)
                if answer.items:
                    yield Discovered(
                        endpoint_id,
                        _in_turn(addresses.values(), MAX_ADDRESSES),
                        _in_turn(relays.values(), MAX_RELAYS),
                        NAME,
                    )
        if failures and not addresses:
            raise failures[0]

    async def publish(self, data: EndpointData) -> int:
        """Send our addresses to the custom discovery providers; return how many stored them.

        The addresses are encoded as an iroh ticket. Raises an error if no provider stored them.
        """
        stored = 0
        failures: list[SidecarError] = []
        ticket = ticket_of(self._own_id, data)
        async with aclosing(self._registry.ask("publish", self._own_id, ticket=ticket)) as answers:
            async for answer in answers:
                if not _has_failed(answer, failures):
                    stored += answer.is_last
        if not stored:
            raise failures[0] if failures else Offline("no provider keeps our ticket any more")
        return stored


def ticket_of(own_id: EndpointId, data: EndpointData) -> str | None:
    """Encode our id, addresses and relays as an iroh ticket; return None if ``data`` is empty."""
    if not (data.addresses or data.relay_urls):
        return None
    return encode_ticket(EndpointAddr(own_id, data.addresses, data.relay_urls))


def _has_failed(answer: ProviderAnswer, failures: list[SidecarError]) -> bool:
    if answer.failure is None:
        return False
    _log.info("provider %s: %s", answer.provider, answer.failure.message)
    failures.append(answer.failure)
    return True


def _add(known: dict[_ItemT, None], items: Iterable[_ItemT], most: int) -> None:
    for item in items:
        if len(known) < most:
            known[item] = None


def _in_turn(lists: Iterable[Iterable[_ItemT]], most: int) -> tuple[_ItemT, ...]:
    """Take up to ``most`` distinct items from the lists round-robin, so no list crowds out the others."""
    rows = zip_longest(*lists)
    distinct = dict.fromkeys(item for row in rows for item in row if item is not None)
    return tuple(distinct)[:most]
