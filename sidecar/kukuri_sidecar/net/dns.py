"""DNS client that, like iroh, sends staggered queries to all servers and uses the first answer.

dnspython makes each query; the schedule is ours, because its resolver asks one server after the other. Each
query has its own socket, so an attacker must guess both the source port and the query id to forge an answer.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import cache, partial
from typing import TYPE_CHECKING

import anyio
from anyio import to_thread

from kukuri_sidecar.errors import DecodeError, DnsFailure
from kukuri_sidecar.net.own_line import own_line
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.dns_message import FLAG_RESPONSE, TYPE_A, TYPE_AAAA, TYPE_TXT, DnsMessage

if TYPE_CHECKING:
    from kukuri_sidecar.net.dns_exchange import Exchange
    from kukuri_sidecar.net.udp import Address

# A lookup sends its queries this many seconds after it starts (iroh 1.4.1 address_lookup/dns.rs
# DNS_STAGGERING_MS).
STARTS_S = (0.0, 0.2, 0.3, 0.6, 1.0, 2.0, 3.0)
# Each delay varies randomly by up to this fraction (iroh-dns src/dns.rs MAX_JITTER_PERCENT).
JITTER = 0.2
# Queries switch to TCP after this long without a UDP answer, because a firewall may block only UDP.
TCP_FROM_S = 1.0

_NO_ERROR, _NAME_ERROR, _REFUSED = 0, 3, 5  # response codes


async def look_up_txt(
    name: str,
    servers: Sequence[Address],
    *,
    timeout_s: float,
    rng: Rng,
    tally: Tally,
    fallback: Sequence[Address] = (),
) -> DnsMessage | None:
    """Query ``servers`` and return the first response that has TXT records.

    Returns None if every server reports that no records exist. Raises DnsFailure if a server failure leaves
    the result unknown. ``timeout_s`` applies to each query.

    If none of the ``servers`` works, the lookup is repeated with the ``fallback`` servers.
    """
    await _load_library()
    look_up = await _LookUp(name, TYPE_TXT, servers, timeout_s, rng, tally).run()
    if fallback and not look_up.is_answered:
        second = await _LookUp(name, TYPE_TXT, fallback, timeout_s, rng, tally).run(until_first=True)
        if second.is_answered:
            return second.message()
    if look_up.found is None and look_up.failures:
        server, reason = next(iter(look_up.failures.items()))
        raise DnsFailure(f"DNS server {server} for {name}: {reason}", server=server, reason=reason)
    return look_up.message()


async def look_up_ips(name: str, servers: Sequence[Address], *, timeout_s: float, rng: Rng) -> list[str]:
    """Resolve ``name`` to IP addresses, IPv4 first. On timeout, return the addresses found so far."""
    await _load_library()
    look_ups = [_LookUp(name, type_, servers, timeout_s, rng, Tally()) for type_ in (TYPE_A, TYPE_AAAA)]
    with own_line().move_on_after(timeout_s):
        async with anyio.create_task_group() as tasks:
            for look_up in look_ups:
                tasks.start_soon(partial(look_up.run, until_first=True))
    return [ip for look_up in look_ups if look_up.found for ip in look_up.found.ips()]


async def _load_library() -> None:
    if not _exchange_class.cache_info().currsize:
        await to_thread.run_sync(_exchange_class, abandon_on_cancel=True)


@cache
def _exchange_class() -> type[Exchange]:
    """Import dnspython, which a node that never makes a lookup does without."""
    from kukuri_sidecar.net.dns_exchange import Exchange

    return Exchange


class _LookUp:
    """One DNS lookup: sends staggered queries for a name to the servers in round-robin order."""

    def __init__(
        self, name: str, type_: int, servers: Sequence[Address], timeout_s: float, rng: Rng, tally: Tally
    ) -> None:
        self._name = name
        self._type = type_
        self._servers = servers
        self._timeout_s = timeout_s
        self._rng = rng
        self._tally = tally
        self._has_udp = False
        self.is_answered = False  # True once any server has answered, even with "no such record"
        self.found: Exchange | None = None
        # Key: a server's IP address. Value: why the last query to that server failed.
        self.failures: dict[str, str] = {}
        # These servers gave a definitive negative answer and are not queried again.
        self._final: set[Address] = set()

    async def run(self, *, until_first: bool = False) -> _LookUp:
        """Run the lookup and return ``self``.

        If ``until_first`` is set, stop at the first response, even if it says that no records exist.
        """
        async with anyio.create_task_group() as tasks:
            for index, start_s in enumerate(STARTS_S):
                tasks.start_soon(self._ask, index, start_s, tasks.cancel_scope, until_first)
        return self

    def message(self) -> DnsMessage | None:
        """Return the TXT records that were found, if any."""
        return DnsMessage(0, FLAG_RESPONSE, self.found.texts()) if self.found else None

    async def _ask(
        self, index: int, start_s: float, everything: anyio.CancelScope, until_first: bool
    ) -> None:
        """Wait ``start_s``, then query one server. Cancel the other queries if this completes the lookup."""
        await anyio.sleep(start_s * (1 + JITTER * (2 * self._rng.random() - 1)))
        server = self._servers[index % len(self._servers)]
        if server in self._final:
            return
        try:
            with own_line().fail_after(self._timeout_s):
                exchange = await self._exchange(server, by_tcp=start_s >= TCP_FROM_S and not self._has_udp)
        except TimeoutError:
            self.failures[server[0]] = "timeout"
        except ConnectionError:  # this includes ECONNRESET, Windows' error for a closed UDP port
            self.failures[server[0]] = "Connection refused"
        except (OSError, anyio.EndOfStream, anyio.IncompleteRead, anyio.BrokenResourceError) as exc:
            self.failures[server[0]] = getattr(exc, "strerror", None) or "connection closed"
        except DecodeError as exc:
            self.failures[server[0]] = exc.reason
        else:
            self._judge(server, exchange)
            is_enough = self.found or (until_first and self.is_answered)
            if is_enough or len(self._final) == len(set(self._servers)):
                everything.cancel()
        if server[0] in self.failures:
            self._tally.missed(server[0], DnsFailure.kind)
        else:
            self._tally.answered(server[0], anyio.current_time())

    def _judge(self, server: Address, exchange: Exchange) -> None:
        if exchange.rcode in (_NO_ERROR, _NAME_ERROR):
            self.failures.pop(server[0], None)
            self.is_answered = True
            if exchange.texts() if self._type == TYPE_TXT else exchange.ips():
                self.found = exchange
                return
        else:
            self.failures[server[0]] = f"rcode {exchange.rcode}"
        if exchange.rcode in (_NO_ERROR, _NAME_ERROR, _REFUSED):
            self._final.add(server)

    async def _exchange(self, server: Address, *, by_tcp: bool) -> Exchange:
        exchange = _exchange_class()(self._name, self._type, self._rng.getrandbits(16), server, self._tally)
        if not by_tcp:
            with suppress(PermissionError):  # a local firewall blocks UDP, so fall back to TCP
                is_whole = await exchange.by_udp()
                self._has_udp = True
                if is_whole:
                    return exchange
        await exchange.by_tcp()
        return exchange
