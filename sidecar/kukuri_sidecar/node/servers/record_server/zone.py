"""Serves the TXT records of signed pkarr packets over DNS, under the configured origin domains.

iroh queries ``_iroh.<z-base-32 key>.<origin>``; other names in a packet are served as well. Source:
iroh-dns-server 1.4.1 src/dns/node_zone_handler.rs.
"""

from __future__ import annotations

from collections.abc import Sequence

import anyio
from anyio import to_thread

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.servers.record_server.store import PacketStore
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.dns_message import TYPE_TXT, TxtRecord, decode_message
from kukuri_sidecar.wire.dns_query import (
    ANY,
    Question,
    Rcode,
    decode_question,
    encode_answer_to,
    encode_truncated,
)
from kukuri_sidecar.wire.pkarr import parse_key

# Negative responses have a short TTL, so that clients see a newly published record quickly.
NO_TTL_S = 10
MAX_HOSTS = 16_384  # The query rate limiter tracks at most this many client IP addresses.
# We rate-limit UDP responses per client IP. This caps a reflection attack at 60 KB/s per victim.
ANSWERS_PER_S = 100.0


class Zone:
    """Answers DNS queries for subdomains of ``origins``, using the signed DNS records in ``store``."""

    def __init__(self, store: PacketStore, origins: Sequence[str]) -> None:
        """``origins`` are domain names, with or without a final dot."""
        self._store = store
        self._origins = [origin.lower().removesuffix(".") for origin in origins]
        self._askers = BucketPerKey(ANSWERS_PER_S, ANSWERS_PER_S, MAX_HOSTS)

    async def answer(self, data: bytes, host: str, by_udp: bool) -> bytes | None:
        """Return the response to a DNS message, or None if the message is not a valid query.

        A UDP client over the rate limit gets a truncated response. That makes it retry over TCP, where its
        address cannot be spoofed.
        """
        try:
            question = decode_question(data)
        except DecodeError:
            return None
        if by_udp and not self._askers.of(host).take(anyio.current_time()):
            return encode_truncated(question)
        zone = next((one for one in self._origins if f".{question.name}".endswith(f".{one}")), None)
        if zone is None:
            return encode_answer_to(question, rcode=Rcode.REFUSED)
        rcode, records = await self._find(question, zone)
        return encode_answer_to(question, records, rcode=rcode, zone=zone, zone_ttl_s=NO_TTL_S, by_udp=by_udp)

    async def _find(self, question: Question, zone: str) -> tuple[Rcode, list[TxtRecord]]:
        """Return the response code and the TXT records for the queried name.

        A name that has subdomains but no records of its own gets NOERROR, not NXDOMAIN (RFC 8020).
        """
        if question.name == zone:
            return Rcode.NO_ERROR, []
        inner = question.name.removesuffix(f".{zone}")
        # Reject names that contain an escaped dot. No endpoint has such a name, and we cannot encode it.
        if "\\" in inner:
            return Rcode.NAME_ERROR, []
        try:
            key = parse_key(inner.rpartition(".")[2])
        except DecodeError:
            return Rcode.NAME_ERROR, []
        packet = await to_thread.run_sync(self._store.get, key)
        if packet is None:
            return Rcode.NAME_ERROR, []
        apex = encode_zbase32(key)
        records = decode_message(packet.dns).records
        if inner != apex and not any(f".{record.name}".endswith(f".{inner}") for record in records):
            return Rcode.NAME_ERROR, []
        if question.type not in (TYPE_TXT, ANY):
            return Rcode.NO_ERROR, []
        # Skip empty TXT records, which DNS does not allow.
        found = [one for one in records if one.name == inner and one.strings]
        return Rcode.NO_ERROR, [one._replace(name=question.name) for one in found]
