"""DNS client that, like iroh, sends staggered queries to all servers and uses the first answer.

Each query has its own socket, so an attacker must guess both the source port and the query id to forge an
answer. Answers are still treated as untrusted, and are parsed only by our own size-limited decoder.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

import anyio
from anyio.streams.buffered import BufferedByteReceiveStream

from kukuri_sidecar.errors import DecodeError, DnsFailure
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.tally import Tally
from kukuri_sidecar.wire.dns_message import (
    FLAG_RESPONSE,
    FLAG_TRUNCATED,
    MAX_MESSAGE_BYTES,
    RCODE_MASK,
    TYPE_A,
    TYPE_AAAA,
    TYPE_TXT,
    DnsMessage,
    decode_message,
)
from kukuri_sidecar.wire.dns_query import Rcode, encode_question

if TYPE_CHECKING:
    from kukuri_sidecar.net.udp import Address

# A lookup sends its queries this many seconds after it starts (iroh 1.4.1 address_lookup/dns.rs
# DNS_STAGGERING_MS).
STARTS_S = (0.0, 0.2, 0.3, 0.6, 1.0, 2.0, 3.0)
# Each delay varies randomly by up to this fraction (iroh-dns src/dns.rs MAX_JITTER_PERCENT).
JITTER = 0.2
# Queries switch to TCP after this long without a UDP answer, because a firewall may block only UDP.
TCP_FROM_S = 1.0

_LENGTH_BYTES = 2  # over TCP, each DNS message has a length prefix (RFC 1035 section 4.2.2)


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
    look_up = await _LookUp(name, TYPE_TXT, servers, timeout_s, rng, tally).run()
    if fallback and not look_up.is_answered:
        second = await _LookUp(name, TYPE_TXT, fallback, timeout_s, rng, tally).run(until_first=True)
        if second.is_answered:
            return second.found
    if look_up.found is None and look_up.failures:
        server, reason = next(iter(look_up.failures.items()))
        raise DnsFailure(f"DNS server {server} for {name}: {reason}", server=server, reason=reason)
    return look_up.found


async def look_up_ips(name: str, servers: Sequence[Address], *, timeout_s: float, rng: Rng) -> list[bytes]:
    """Resolve ``name`` to packed IP addresses, IPv4 first. On timeout, return the addresses found so far."""
    look_ups = [_LookUp(name, type_, servers, timeout_s, rng, Tally()) for type_ in (TYPE_A, TYPE_AAAA)]
    with anyio.move_on_after(timeout_s):
        async with anyio.create_task_group() as tasks:
            for look_up in look_ups:
                tasks.start_soon(partial(look_up.run, until_first=True))
    return [ip for look_up in look_ups if look_up.found for ip in look_up.found.ips]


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
        self.found: DnsMessage | None = None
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

    async def _ask(
        self, index: int, start_s: float, everything: anyio.CancelScope, until_first: bool
    ) -> None:
        """Wait ``start_s``, then query one server. Cancel the other queries if this completes the lookup."""
        await anyio.sleep(start_s * (1 + JITTER * (2 * self._rng.random() - 1)))
        server = self._servers[index % len(self._servers)]
        if server in self._final:
            return
        try:
            with anyio.fail_after(self._timeout_s):
                message = await self._exchange(server, by_tcp=start_s >= TCP_FROM_S and not self._has_udp)
        except TimeoutError:
            self.failures[server[0]] = "timeout"
        except ConnectionError:  # this includes ECONNRESET, Windows' error for a closed UDP port
            self.failures[server[0]] = "Connection refused"
        except (OSError, anyio.EndOfStream, anyio.IncompleteRead, anyio.BrokenResourceError) as exc:
            self.failures[server[0]] = getattr(exc, "strerror", None) or "connection closed"
        except DecodeError as exc:
            self.failures[server[0]] = exc.reason
        else:
            self._judge(server, message)
            is_enough = self.found or (until_first and self.is_answered)
            if is_enough or len(self._final) == len(set(self._servers)):
                everything.cancel()
        if server[0] in self.failures:
            self._tally.missed(server[0], DnsFailure.kind)
        else:
            self._tally.answered(server[0], anyio.current_time())

    def _judge(self, server: Address, message: DnsMessage) -> None:
        rcode = message.flags & RCODE_MASK
        if rcode in (Rcode.NO_ERROR, Rcode.NAME_ERROR):
            self.failures.pop(server[0], None)
            self.is_answered = True
            if message.records if self._type == TYPE_TXT else message.ips:
                self.found = message
                return
        else:
            self.failures[server[0]] = f"rcode {rcode}"
        if rcode in (Rcode.NO_ERROR, Rcode.NAME_ERROR, Rcode.REFUSED):
            self._final.add(server)

    async def _exchange(self, server: Address, *, by_tcp: bool) -> DnsMessage:
        id_ = self._rng.getrandbits(16)
        question = encode_question(self._name, id_, self._type)
        if not by_tcp:
            try:
                message = await self._by_udp(server, question, id_)
            except PermissionError:  # a local firewall blocks UDP, so fall back to TCP
                pass
            else:
                self._has_udp = True
                if not message.flags & FLAG_TRUNCATED:
                    return message
        message = await _by_tcp(server, question, self._tally)
        if not self._answers(message, id_):
            raise DecodeError("dns", 0, "the answer to another question")
        return message

    async def _by_udp(self, server: Address, question: bytes, id_: int) -> DnsMessage:
        family = socket.AF_INET6 if ":" in server[0] else socket.AF_INET
        with socket.socket(family, socket.SOCK_DGRAM) as udp:
            udp.setblocking(False)
            udp.connect(server)  # from now on the system drops datagrams from other senders
            self._tally.asked()
            udp.send(question)
            while True:
                await anyio.wait_readable(udp)
                try:
                    message = decode_message(udp.recv(MAX_MESSAGE_BYTES + 1))
                except (DecodeError, BlockingIOError):
                    continue  # a malformed datagram may be forged, so keep waiting for the real answer
                if self._answers(message, id_):
                    return message

    def _answers(self, message: DnsMessage, id_: int) -> bool:
        return bool(message.flags & FLAG_RESPONSE) and (message.id, message.question) == (id_, self._name)


async def _by_tcp(server: Address, question: bytes, tally: Tally) -> DnsMessage:
    async with await anyio.connect_tcp(*server) as stream:
        tally.asked()
        await stream.send(len(question).to_bytes(_LENGTH_BYTES, "big") + question)
        answers = BufferedByteReceiveStream(stream)
        size = int.from_bytes(await answers.receive_exactly(_LENGTH_BYTES), "big")
        if size > MAX_MESSAGE_BYTES:
            raise DecodeError("dns", 0, f"more than {MAX_MESSAGE_BYTES} bytes")
        return decode_message(await answers.receive_exactly(size))
