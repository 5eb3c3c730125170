"""Looks up endpoint addresses in DNS, in iroh's format: TXT records of ``_iroh.<z-base-32 key>.<origin>``.

DNS answers are neither signed nor dated, so a forged answer can waste a dial. Our own record appears in DNS
only if we publish it to a pkarr relay that also serves DNS. Source: iroh 1.4.1 src/address_lookup/dns.rs.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import aclosing
from functools import partial

import anyio
from anyio import to_thread

from kukuri_sidecar.errors import RateLimited, SidecarError
from kukuri_sidecar.net.dns import look_up_txt
from kukuri_sidecar.net.name_servers import system_servers
from kukuri_sidecar.net.udp import Address
from kukuri_sidecar.node.discovery.parallel import as_answered
from kukuri_sidecar.node.discovery.provider import MAX_RELAYS, Disclosure, Discovered, worth_a_dial
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData, parse_records, record_name
from kukuri_sidecar.wire.ids import EndpointId

LOOKUPS_PER_S = 5.0  # Our outgoing DNS lookups are limited to this rate.
LOOKUPS_BURST = 20.0


class DnsRecords:
    """Looks up an endpoint in DNS, querying every domain in ``origins`` in parallel.

    If ``servers`` is empty, the system's DNS servers are used.
    """

    def __init__(
        self,
        origins: tuple[str, ...],
        servers: tuple[SocketAddr, ...],
        own_addresses: Callable[[], tuple[SocketAddr, ...]],
        rng: Rng,
        tally: Tally,
        *,
        timeout_s: float,
        fallback: tuple[SocketAddr, ...] = (),
    ) -> None:
        tally.forget()
        self._origins = origins
        self._servers = servers
        self._fallback = fallback
        self._own_addresses = own_addresses
        self._rng = rng
        self._tally = tally
        self._timeout_s = timeout_s
        self._pace = TokenBucket(LOOKUPS_PER_S, LOOKUPS_BURST)

    @property
    def name(self) -> str:
        """The name of this discovery source in events and results."""
        return "dns"

    def disclosure(self) -> Disclosure:
        """Describe who sees the endpoint ids in our DNS queries, for the privacy report."""
        asked = ", ".join(map(str, self._servers)) or "the system's DNS servers"
        origins = ", ".join(self._origins)
        seen = f"{asked} see our IP address, and with {origins} the endpoint ids that we look up"
        if public := ", ".join(server.host for server in self._fallback):
            seen += f"; if they all fail, the public resolvers {public} see these and the hosts we look up"
        return Disclosure(seen)

    async def resolve(self, endpoint_id: EndpointId) -> AsyncIterator[Discovered]:
        """Yield the endpoint's addresses from each configured DNS domain as the responses arrive.

        Raises RateLimited if we exceed our own lookup rate, and DnsFailure if every query fails.
        """
        now = anyio.current_time()
        if not self._pace.take(now):
            wait_ms = round(1000 * self._pace.wait_s(now))
            raise RateLimited("too many look-ups by DNS", retry_after_ms=wait_ms)
        questions = [partial(self._ask, endpoint_id, origin) for origin in self._origins]
        failures: list[SidecarError] = []
        async with aclosing(as_answered(questions)) as answers:
            async for answer in answers:
                if isinstance(answer, SidecarError):
                    failures.append(answer)
                    continue
                yield Discovered(
                    endpoint_id=endpoint_id,
                    addresses=worth_a_dial(answer.addresses, self._own_addresses()),
                    relay_urls=answer.relay_urls[:MAX_RELAYS],
                    provenance=self.name,
                )
        if failures and len(failures) == len(questions):
            raise failures[0]

    async def _ask(self, endpoint_id: EndpointId, origin: str) -> EndpointData:
        name = record_name(endpoint_id, origin.lower())
        servers: Sequence[Address] = self._servers
        if not servers:
            servers = await to_thread.run_sync(system_servers, abandon_on_cancel=True)
        message = await look_up_txt(
            name,
            servers,
            timeout_s=self._timeout_s,
            rng=self._rng,
            tally=self._tally,
            fallback=self._fallback,
        )
        return parse_records(message, name) if message else EndpointData()
