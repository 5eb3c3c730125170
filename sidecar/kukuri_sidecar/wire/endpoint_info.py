"""Codec for the DNS TXT records in which an iroh endpoint publishes its addresses.

In a pkarr packet, the records are named ``_iroh.<endpoint id in z-base-32>``. In DNS, an origin domain
follows that name. Each record has a TTL of 30 s and holds one attribute: ``relay=...``, ``addr=...`` or
``user-data=...``.

Source: iroh 1.0.3 iroh-dns/src/attrs.rs, endpoint_info.rs.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError, LocalProtocolError
from kukuri_sidecar.wire.addr import SocketAddr, is_relay_url
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.dns_message import (
    MAX_STRING_BYTES,
    DnsMessage,
    TxtRecord,
    decode_message,
    encode_answer,
)
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.pkarr import SignedPacket, sign_packet

TTL_S = 30  # TTL of the published records, the same as iroh's DEFAULT_PKARR_TTL
MAX_USER_DATA_BYTES = 245  # the 255 bytes of a TXT string, minus "user-data="
# Size limit for the DNS message that we publish. At this size, a DHT response can carry the message and 20
# node addresses without IP fragmentation.
MAX_OWN_DNS_BYTES = 500


class EndpointData(NamedTuple):
    """The addresses that an endpoint publishes. They are its own claims, and may be wrong even if signed."""

    addresses: tuple[SocketAddr, ...] = ()
    relay_urls: tuple[str, ...] = ()
    user_data: str | None = None


def record_name(endpoint_id: EndpointId, origin: str = "") -> str:
    """Return the DNS name of an endpoint's records: ``_iroh.<key>``, followed by ``origin`` if given."""
    name = f"_iroh.{encode_zbase32(endpoint_id)}"
    return f"{name}.{origin.removesuffix('.')}" if origin else name


def sign_endpoint_data(
    secret: SecretKey, data: EndpointData, timestamp_us: int, *, ttl_s: int = TTL_S
) -> SignedPacket:
    """Encode ``data`` as TXT records in a signed pkarr packet, in iroh's order: relays, addresses, user data.

    While the DNS message exceeds 500 bytes, we drop the last address, or the last relay if no address is
    left. Raises LocalProtocolError for an unusable relay URL or more than 245 bytes of user data. Avoid ``=``
    in a value, because iroh truncates the value there.
    """
    if not all(map(is_relay_url, data.relay_urls)):
        raise LocalProtocolError(f"no relay URLs: {data.relay_urls}")
    if data.user_data is not None and len(data.user_data.encode()) > MAX_USER_DATA_BYTES:
        raise LocalProtocolError(f"user data above {MAX_USER_DATA_BYTES} bytes")
    name = record_name(secret.endpoint_id)
    addresses = list(data.addresses)
    relays = [url for url in data.relay_urls if len(f"relay={url}") <= MAX_STRING_BYTES]
    while True:
        texts = _texts(relays, addresses, data.user_data)
        dns = encode_answer([TxtRecord(name, ttl_s, (text,)) for text in texts])
        if len(dns) <= MAX_OWN_DNS_BYTES:
            return sign_packet(secret, dns, timestamp_us)
        # This never pops from an empty list: a message without addresses and relays always fits. It takes at
        # most 338 of the 500 bytes allowed.
        (addresses or relays).pop()


def parse_packet(packet: SignedPacket) -> EndpointData:
    """Return the addresses of the endpoint that signed ``packet``. Raises DecodeError("dns")."""
    return parse_records(decode_message(packet.dns), record_name(packet.public_key))


def parse_records(message: DnsMessage, name: str) -> EndpointData:
    """Parse an endpoint's addresses from the TXT records named ``name``, ignoring all other records.

    As in iroh, invalid values are skipped, and the strings of one record are joined. Unknown keys are skipped
    too, whereas iroh drops the whole packet.
    """
    addresses: dict[SocketAddr, None] = {}
    relay_urls: dict[str, None] = {}
    user_data: str | None = None
    for record in message.records:
        if record.name != name:
            continue
        try:
            key, _, value = b"".join(record.strings).decode().partition("=")
        except UnicodeDecodeError:
            continue
        if key == "relay" and is_relay_url(value):
            relay_urls[value] = None
        elif key == "addr" and (addr := _socket_addr(value)) is not None:
            addresses[addr] = None
        elif key == "user-data" and user_data is None and len(value.encode()) <= MAX_USER_DATA_BYTES:
            user_data = value
    return EndpointData(tuple(addresses), tuple(relay_urls), user_data)


def _texts(relays: Iterable[str], addresses: Iterable[SocketAddr], user_data: str | None) -> list[bytes]:
    texts = [f"relay={url}" for url in relays] + [f"addr={addr}" for addr in addresses]
    if user_data is not None:
        texts.append(f"user-data={user_data}")
    return [text.encode() for text in texts]


def _socket_addr(text: str) -> SocketAddr | None:
    """Parse an ``addr`` value; None for a custom transport (``<hex id>_<hex data>``) or invalid text."""
    try:
        return SocketAddr.parse(text)
    except DecodeError:
        return None
