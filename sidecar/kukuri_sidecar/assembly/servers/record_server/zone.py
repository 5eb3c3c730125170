"""Serves the TXT records of signed pkarr packets over DNS, under the configured origin domains.

iroh queries ``_iroh.<z-base-32 key>.<origin>``; other names in a packet are served as well. Source:
iroh-dns-server 1.4.1 src/dns/node_zone_handler.rs.
"""

from __future__ import annotations

from collections.abc import Sequence

import anyio
from anyio import to_thread

from kukuri_sidecar.assembly.servers.record_server.store import PacketStore
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.dns_library import dns, parse_query
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.dns_message import MAX_MESSAGE_BYTES, TxtRecord, decode_message
from kukuri_sidecar.wire.pkarr import parse_key

# Negative responses have a short TTL, so that clients see a newly published record quickly.
NO_TTL_S = 10
MAX_HOSTS = 16_384  # The query rate limiter tracks at most this many client IP addresses.
# We rate-limit UDP responses per client IP. This caps a reflection attack at 60 KB/s per victim.
ANSWERS_PER_S = 100.0
_TCP_BYTES = 65_535
_IN, _SOA, _TXT = dns.rdataclass.IN, dns.rdatatype.SOA, dns.rdatatype.TXT


class Zone:
    """Answers DNS queries for subdomains of ``origins``, using the signed DNS records in ``store``."""

    def __init__(self, store: PacketStore, origins: Sequence[str]) -> None:
        """``origins`` are domain names, with or without a final dot."""
        self._store = store
        zones = [origin.lower().removesuffix(".") for origin in origins]
        self._origins = {zone: _soa(zone) for zone in zones}
        self._askers = BucketPerKey(ANSWERS_PER_S, ANSWERS_PER_S, MAX_HOSTS)

    async def answer(self, data: bytes, host: str, by_udp: bool) -> bytes | None:
        """Return the response to a DNS message, or None if the message is not a valid query.

        A UDP client over the rate limit gets a truncated response. That makes it retry over TCP, where its
        address cannot be spoofed.
        """
        try:
            query = parse_query(data)
        except DecodeError:
            return None
        if query.question[0].rdclass not in (_IN, dns.rdataclass.ANY):
            return None
        if by_udp and not self._askers.of(host).take(anyio.current_time()):
            return _truncated(query)
        response = await self._respond(query)
        # dnspython raises a limit below 512 bytes, as that of a client without EDNS, to 512.
        max_bytes = min(max(query.payload, 1), MAX_MESSAGE_BYTES) if by_udp else _TCP_BYTES
        try:
            return response.to_wire(max_size=max_bytes, want_shuffle=False)
        except dns.exception.TooBig:
            return _truncated(query)

    async def _respond(self, query: dns.message.Message) -> dns.message.Message:
        response, (question,) = _response_to(query), query.question
        # The same spelling as that of the names in a pkarr packet.
        labels = [label.decode("latin-1").lower().replace(".", "\\.") for label in question.name[:-1]]
        name = ".".join(labels)
        zone = next((one for one in self._origins if f".{name}".endswith(f".{one}")), None)
        if zone is None:
            response.set_rcode(dns.rcode.REFUSED)
            return response
        rcode, records = await self._find(name, question.rdtype, zone)
        response.flags |= dns.flags.AA
        response.set_rcode(rcode)
        if records:
            texts = [dns.rdtypes.ANY.TXT.TXT(_IN, _TXT, record.strings) for record in records]
            ttl_s = min(record.ttl_s for record in records)
            response.answer.append(dns.rrset.from_rdata_list(question.name, ttl_s, texts))
        else:  # The SOA record says how long an empty response may be cached (RFC 2308).
            is_asked = (name, question.rdtype) == (zone, _SOA)
            (response.answer if is_asked else response.authority).append(self._origins[zone])
        return response

    async def _find(self, name: str, type_: int, zone: str) -> tuple[dns.rcode.Rcode, list[TxtRecord]]:
        """Return the response code and the TXT records for the queried name.

        A name that has subdomains but no records of its own gets NOERROR, not NXDOMAIN (RFC 8020).
        """
        if name == zone:
            return dns.rcode.NOERROR, []
        inner = name.removesuffix(f".{zone}")
        # Reject names that contain an escaped dot. No endpoint has such a name.
        if "\\" in inner:
            return dns.rcode.NXDOMAIN, []
        try:
            key = parse_key(inner.rpartition(".")[2])
        except DecodeError:
            return dns.rcode.NXDOMAIN, []
        packet = await to_thread.run_sync(self._store.get, key)
        if packet is None:
            return dns.rcode.NXDOMAIN, []
        apex = encode_zbase32(key)
        records = decode_message(packet.dns).records
        if inner != apex and not any(f".{record.name}".endswith(f".{inner}") for record in records):
            return dns.rcode.NXDOMAIN, []
        if type_ not in (_TXT, dns.rdatatype.ANY):
            return dns.rcode.NOERROR, []
        # Skip empty TXT records, which DNS does not allow.
        return dns.rcode.NOERROR, [one for one in records if one.name == inner and one.strings]


def _soa(zone: str) -> dns.rrset.RRset:
    # The zone's name is a dummy primary server, because we do not support zone transfers.
    fields = f"{zone}. hostmaster.{zone}. 1 3600 600 86400 {NO_TTL_S}"
    return dns.rrset.from_text(f"{zone}.", NO_TTL_S, _IN, _SOA, fields)


def _response_to(query: dns.message.Message) -> dns.message.Message:
    return dns.message.make_response(query, our_payload=MAX_MESSAGE_BYTES, pad=0)


def _truncated(query: dns.message.Message) -> bytes:
    """Return an empty response with the TC flag, after which the client repeats its query by TCP."""
    response = _response_to(query)
    response.flags |= dns.flags.TC
    return response.to_wire()
