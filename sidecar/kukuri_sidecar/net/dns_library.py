"""Imports dnspython, without its optional features. That is slow, so import this module in a thread."""

from __future__ import annotations

import sys
from contextlib import suppress
from io import StringIO

import dns

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.left_out import left_out
from kukuri_sidecar.wire.dns_message import FLAG_RESPONSE, HEADER, bound_message

# The real module looks for installed packages, and then dnspython loads HTTP/3 and trio.
with left_out({"dns._features": {"have": lambda _: False}}):
    vars(dns)["_features"] = sys.modules["dns._features"]
    import dns.asyncquery
    import dns.resolver

# dnspython imports record types by name, which PyInstaller cannot follow.
import dns.rdtypes.ANY.OPT
import dns.rdtypes.ANY.SOA
import dns.rdtypes.ANY.TXT
import dns.rdtypes.IN.A
import dns.rdtypes.IN.AAAA

__all__ = ["dns", "parse_query", "parse_resolv_conf"]

_ADDITIONAL_RECORDS = 2  # a query needs at most EDNS and a signature

# Look up every type that ``bound_message`` lets through, or its first use would import on the event loop.
for _kind in ("IN A", "IN AAAA", "IN OPT", "IN TXT", "CLASS0 TYPE0"):
    _class, _type = _kind.split()
    dns.rdata.get_rdata_class(dns.rdataclass.from_text(_class), dns.rdatatype.from_text(_type))  # type: ignore[no-untyped-call]


def parse_query(data: bytes) -> dns.message.Message:
    """Parse a client's query, which must have one question. Raises DecodeError("dns")."""
    _, flags, *counts, additional = HEADER.unpack_from(data.ljust(HEADER.size))
    if flags & FLAG_RESPONSE or counts != [1, 0, 0] or additional > _ADDITIONAL_RECORDS:
        raise DecodeError("dns", 2, "no plain question")
    try:
        return dns.message.from_wire(bound_message(data))
    except dns.exception.DNSException as exc:
        raise DecodeError("dns", 0, str(exc)) from exc


def parse_resolv_conf(text: str) -> list[str]:
    """Return the servers that a ``resolv.conf`` names; an IPv6 address may have a scope."""
    hosts: list[str] = []
    # dnspython rejects a whole file for one bad line, which the system's resolver skips.
    for line in text.splitlines():
        with suppress(dns.exception.DNSException, ValueError):
            settings = _Settings(configure=False)
            settings.read_resolv_conf(StringIO(line))
            hosts += map(str, settings.nameservers)
    return hosts


class _Settings(dns.resolver.BaseResolver):
    def reset(self) -> None:
        """Skip the default search domain, which fails on a machine whose name is no valid DNS name."""
        self.nameserver_ports, self.port = {}, 53
