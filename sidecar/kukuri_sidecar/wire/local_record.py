"""Multicast DNS messages by which iroh nodes find each other, compatible with the Rust crate swarm-discovery.

A query asks for the PTR records of _irohv1._udp.local. Each node responds with these records, where ``<id>``
is its endpoint id in base32:

    PTR      _irohv1._udp.local        <id>._irohv1._udp.local (since swarm-discovery 0.6.5)
    SRV      <id>._irohv1._udp.local   port and host name <id>-<port>.local (one record per port)
    TXT      <id>._irohv1._udp.local   relay=<url>, user-data=<text>
    A, AAAA  <id>-<port>.local         IP address (in the additional section)

In mDNS, TTL 0 marks a goodbye: the node is leaving. But old releases of the crate send every record with TTL
0, so we treat a response as a goodbye only if its PTR record has TTL 0 and it lists no addresses. Rust nodes
ignore goodbyes.

We add two extensions, which Rust nodes also ignore:

1. A response lists the node's topics in the TXT attribute ``t``, as one hash per topic. Only a topic's
   members can recognise its hash. Other nodes learn just the number of topics.

       secret_hash = SHA-512(topic secret)[:32], or 32 zero bytes if the topic has no secret
       hash = BLAKE3("kukuri-sidecar/local/tag/1" + 0x00 + topic_id + secret_hash + endpoint_id)[:3]

2. A node normally stays silent once enough other nodes have answered a query. A query can name nodes that
   must answer anyway. Such a query carries an additional TXT record, whose attribute ``w`` holds a 3-byte
   salt and one hash per node.

       hash = BLAKE3("kukuri-sidecar/local/wanted/1" + 0x00 + salt + endpoint_id)[:3]

Sources: swarm-discovery 0.6.6 src/sender.rs, receiver.rs; iroh-mdns-address-lookup 0.6.1 src/lib.rs.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from blake3 import blake3

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import SocketAddr, is_relay_url
from kukuri_sidecar.wire.base_n import decode_base32, encode_base32
from kukuri_sidecar.wire.dns_message import (
    CLASS_IN,
    FLAG_RESPONSE,
    HEADER,
    MAX_RECORDS,
    MAX_STRING_BYTES,
    RECORD,
    TYPE_TXT,
    Reader,
    TxtRecord,
    write_name,
    write_txt,
)
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId, TopicId

# The largest UDP payload in one Ethernet frame. iroh's mDNS library, swarm-discovery, reads no more than
# this.
MAX_MESSAGE_BYTES = 1_472
TTL_S = 120  # The TTL of our mDNS records. This is the usual value, which Rust iroh nodes also use.
TAG_BYTES = 3
# We advertise at most this many topic hashes over mDNS. Their base64 encoding fits into two TXT strings.
MAX_TAGS = 120
# One mDNS query looks up at most this many endpoints, which is also our limit on concurrent dials.
MAX_WANTED = 8
# Every mDNS message about iroh nodes contains this label, so messages without it are dropped unparsed.
MARK = b"\x07_irohv1"

_SERVICE = "_irohv1._udp.local"
_HOSTS = ".local"
_TYPE_A, _TYPE_PTR, _TYPE_AAAA, _TYPE_SRV = 1, 12, 28, 33
_FLAG_AUTHORITATIVE = 0x0400
# The "unicast response" bit of a question's class (RFC 6762 section 5.4). We ignore it and always multicast.
_UNICAST_WANTED = 0x8000
_IP_BYTES = {_TYPE_A: 4, _TYPE_AAAA: 16}
_QUESTION_BYTES = 4
_TAGS_KEY = b"t="
_TAGS_PER_STRING = MAX_TAGS // 2
_RELAY_KEY = b"relay="
_WANTED_KEY = b"w="
_TAG_CONTEXT = b"kukuri-sidecar/local/tag/1\x00"
_WANTED_CONTEXT = b"kukuri-sidecar/local/wanted/1\x00"


class LocalRecord(NamedTuple):
    """What an endpoint announces on the local network. It is not signed."""

    endpoint_id: EndpointId
    addresses: tuple[SocketAddr, ...]
    relay_urls: tuple[str, ...] = ()  # an mDNS record carries at most one relay URL
    # Short hashes of the endpoint's topics; None for a plain iroh node, which does not announce topics.
    topic_tags: tuple[bytes, ...] | None = None


class LocalMessage(NamedTuple):
    """A parsed mDNS message: either a query (``is_question``) or a response with records."""

    is_question: bool = False
    records: tuple[LocalRecord, ...] = ()
    gone: tuple[EndpointId, ...] = ()  # endpoints that withdrew their records with an mDNS goodbye
    # Set only in queries: a salt, followed by a salted hash of each endpoint id that the sender is looking
    # for.
    wanted: tuple[bytes, ...] = ()

    def wants(self, endpoint_id: EndpointId) -> bool:
        """Return whether this mDNS query asks specifically for ``endpoint_id``."""
        return bool(self.wanted) and _wanted_tag(self.wanted[0], endpoint_id) in self.wanted[1:]


def topic_tag(topic_id: TopicId, secret: bytes | None, endpoint_id: EndpointId) -> bytes:
    """Return the 3-byte hash that advertises an endpoint's membership of a topic over mDNS.

    Only other members of the topic can recognise the hash.
    """
    proof = bytes(ID_BYTES) if secret is None else hashlib.sha512(secret).digest()[:ID_BYTES]
    return blake3(_TAG_CONTEXT + topic_id + proof + endpoint_id).digest(length=TAG_BYTES)


def encode_question(wanted: Iterable[EndpointId] = (), salt: bytes = bytes(TAG_BYTES)) -> bytes:
    """Encode an mDNS query that discovers iroh nodes on the local network.

    Not every node answers: a node stays silent once enough others have answered. ``wanted`` names up to
    ``MAX_WANTED`` nodes that should always answer.

    The query carries salted hashes of their ids, so observers cannot see whether two queries ask for the same
    node. ``salt`` must be 3 random bytes.
    """
    tags = [_wanted_tag(salt, endpoint_id) for endpoint_id in wanted][:MAX_WANTED]
    out, names = bytearray(HEADER.pack(0, 0, 1, 0, 0, bool(tags))), dict[str, int]()
    write_name(out, _SERVICE, names)
    out += _TYPE_PTR.to_bytes(2, "big") + CLASS_IN.to_bytes(2, "big")
    if tags:
        text = _WANTED_KEY + base64.b64encode(b"".join((salt, *tags)))
        write_txt(out, TxtRecord(_SERVICE, 0, (text,)), names)
    return bytes(out)


def is_question(data: bytes) -> bool:
    """Return whether ``data``, an mDNS message that we encoded, is a query and not a response."""
    return not data[2] & FLAG_RESPONSE >> 8


def encode_record(record: LocalRecord) -> bytes:
    """Encode the mDNS response that announces ``record``.

    The response lists the node's addresses and a hash of each topic that it has joined. One datagram has room
    for 16 addresses and 120 hashes.
    """
    message = _Message()
    label = encode_base32(record.endpoint_id)
    owner = f"{label}.{_SERVICE}"
    message.pointer(owner, TTL_S)
    ports = dict.fromkeys(address.port for address in record.addresses)
    for port in ports:
        message.service(owner, port, f"{label}-{port}{_HOSTS}")
    texts = [_RELAY_KEY + url.encode() for url in record.relay_urls[:1]]
    tags = record.topic_tags or ()
    if record.topic_tags is not None:
        texts += [
            _TAGS_KEY + base64.b64encode(b"".join(tags[at : at + _TAGS_PER_STRING]))
            for at in range(0, min(len(tags), MAX_TAGS) or 1, _TAGS_PER_STRING)
        ]
    texts = [text for text in texts if len(text) <= MAX_STRING_BYTES]
    if texts:
        message.record(owner, TYPE_TXT, b"".join(bytes((len(text),)) + text for text in texts))
    answers = message.count
    for host, port in record.addresses:
        packed = SocketAddr(host, port).packed
        type_ = _TYPE_A if len(packed) == _IP_BYTES[_TYPE_A] else _TYPE_AAAA
        message.record(f"{label}-{port}{_HOSTS}", type_, packed)
    return message.finish(answers)


def encode_goodbye(endpoint_id: EndpointId) -> bytes:
    """Encode the mDNS goodbye (a PTR record with TTL 0) that withdraws our record."""
    message = _Message()
    message.pointer(f"{encode_base32(endpoint_id)}.{_SERVICE}", 0)
    return message.finish(message.count)


def decode(data: bytes) -> LocalMessage:
    """Parse an mDNS message as the crate swarm-discovery does. Non-iroh messages give an empty result.

    Raises only DecodeError. Takes less than a millisecond per KiB, even for hostile input.
    """
    if len(data) > MAX_MESSAGE_BYTES:
        raise DecodeError("dns", MAX_MESSAGE_BYTES, f"more than {MAX_MESSAGE_BYTES} bytes")
    if len(data) < HEADER.size:
        raise DecodeError("dns", len(data), "ends inside the header")
    _, _, questions, answers, authorities, additional = HEADER.unpack_from(data)
    if questions + answers + authorities + additional > MAX_RECORDS:
        raise DecodeError("dns", 4, f"more than {MAX_RECORDS} records")
    reader = Reader(data)
    for _ in range(questions):
        name = reader.name()
        type_, class_ = divmod(int.from_bytes(reader.take(_QUESTION_BYTES), "big"), 1 << 16)
        if (name, type_, class_ & ~_UNICAST_WANTED) == (_SERVICE, _TYPE_PTR, CLASS_IN):
            return LocalMessage(is_question=True, wanted=_read_wanted(reader) if additional else ())
    found = _Answers()
    for _ in range(answers):
        found.answer(reader)
    for _ in range(authorities):
        reader.take(reader.head().size)
    for _ in range(additional):
        found.additional(reader)
    return found.message()


class _Message:
    """Builds an mDNS response record by record."""

    def __init__(self) -> None:
        self._out = bytearray(HEADER.size)
        self._names: dict[str, int] = {}
        self.count = 0

    def record(self, owner: str, type_: int, data: bytes) -> None:
        write_name(self._out, owner, self._names)
        self._out += RECORD.pack(type_, CLASS_IN, TTL_S, len(data)) + data
        self.count += 1

    def pointer(self, owner: str, ttl_s: int) -> None:
        self._named(_SERVICE, _TYPE_PTR, ttl_s, b"", owner)

    def service(self, owner: str, port: int, target: str) -> None:
        self._named(owner, _TYPE_SRV, TTL_S, bytes(4) + port.to_bytes(2, "big"), target)

    def finish(self, answers: int) -> bytes:
        """Return the encoded message.

        ``answers`` is the number of records in the answer section. The remaining records form the additional
        section.
        """
        flags = FLAG_RESPONSE | _FLAG_AUTHORITATIVE
        HEADER.pack_into(self._out, 0, 0, flags, 0, answers, 0, self.count - answers)
        return bytes(self._out)

    def _named(self, owner: str, type_: int, ttl_s: int, data: bytes, name: str) -> None:
        """Append a PTR or SRV record, whose RDATA is ``data`` followed by the domain name ``name``."""
        write_name(self._out, owner, self._names)
        head = len(self._out)
        self._out += RECORD.pack(type_, CLASS_IN, ttl_s, 0) + data
        write_name(self._out, name, self._names)
        size = len(self._out) - head - RECORD.size
        RECORD.pack_into(self._out, head, type_, CLASS_IN, ttl_s, size)
        self.count += 1


class _Answers:
    """Collects the DNS records of one mDNS response and groups them by endpoint."""

    def __init__(self) -> None:
        # Key: an SRV target host. Value: the (service instance name, port) of each SRV record for that host.
        self._services: dict[str, list[tuple[str, int]]] = {}
        # Key: a service instance name. Value: its addresses, in a dict that serves as an ordered set.
        self._addresses: dict[str, dict[SocketAddr, None]] = {}
        self._texts: dict[str, list[bytes]] = {}  # Key: a service instance name. Value: its TXT strings.
        self._ended: dict[str, None] = {}

    def answer(self, reader: Reader) -> None:
        name, type_, class_, ttl_s, size = reader.head()
        if class_ != CLASS_IN or type_ not in (_TYPE_PTR, _TYPE_SRV, TYPE_TXT):
            reader.take(size)
        elif type_ == TYPE_TXT:
            self._texts.setdefault(name, []).extend(reader.strings(size))
        elif type_ == _TYPE_PTR:
            target = reader.inner_name(size)
            if name == _SERVICE and not ttl_s:
                self._ended[target] = None
        else:
            port = int.from_bytes(reader.take(6)[4:], "big")
            self._services.setdefault(reader.inner_name(size - 6), []).append((name, port))

    def additional(self, reader: Reader) -> None:
        name, type_, class_, _, size = reader.head()
        data = reader.take(size)
        if class_ != CLASS_IN or len(data) != _IP_BYTES.get(type_):
            return
        for owner, port in self._services.get(name, ()):
            self._addresses.setdefault(owner, {})[SocketAddr.from_packed(data, port)] = None

    def message(self) -> LocalMessage:
        records = []
        for owner, addresses in self._addresses.items():
            endpoint_id = _endpoint_id(owner)
            if endpoint_id is not None:
                relay_urls, tags = _read_texts(self._texts.get(owner, ()))
                records.append(LocalRecord(endpoint_id, tuple(addresses), relay_urls, tags))
        gone = [_endpoint_id(owner) for owner in self._ended if owner not in self._addresses]
        return LocalMessage(False, tuple(records), tuple(one for one in gone if one is not None))


def _endpoint_id(owner: str) -> EndpointId | None:
    label, _, service = owner.partition(".")
    if service != _SERVICE:
        return None
    try:
        data = decode_base32(label)
    except DecodeError:
        return None
    return EndpointId(data) if len(data) == ID_BYTES else None


def _read_texts(texts: Sequence[bytes]) -> tuple[tuple[str, ...], tuple[bytes, ...] | None]:
    """Parse the TXT strings of an mDNS response into (relay URLs, topic hashes).

    Only the first relay URL is kept. The hashes are None if the endpoint does not advertise topics.
    """
    urls = (text.removeprefix(_RELAY_KEY) for text in texts if text.startswith(_RELAY_KEY))
    relay = next((url.decode("latin-1") for url in urls), "")
    lists = [text.removeprefix(_TAGS_KEY) for text in texts if text.startswith(_TAGS_KEY)]
    tags = dict.fromkeys(tag for text in lists for tag in _split_tags(text))
    return (relay,) if is_relay_url(relay) else (), tuple(tags)[:MAX_TAGS] if lists else None


def _wanted_tag(salt: bytes, endpoint_id: EndpointId) -> bytes:
    return blake3(_WANTED_CONTEXT + salt + endpoint_id).digest(length=TAG_BYTES)


def _read_wanted(reader: Reader) -> tuple[bytes, ...]:
    """Read the TXT record in which an mDNS query lists the endpoints that it is looking for.

    The record holds a random salt and a salted hash of each endpoint id. Returns ``(salt, *hashes)``, or an
    empty tuple for any other record.
    """
    with suppress(DecodeError):
        name, type_, _, _, size = reader.head()
        if (name, type_) == (_SERVICE, TYPE_TXT):
            (text, *_) = reader.strings(size) or (b"",)
            if text.startswith(_WANTED_KEY):
                return tuple(_split_tags(text.removeprefix(_WANTED_KEY)))[: 1 + MAX_WANTED]
    return ()


def _split_tags(text: bytes) -> Iterable[bytes]:
    try:
        data = base64.b64decode(text, validate=True)
    except binascii.Error:
        return ()
    return (data[at : at + TAG_BYTES] for at in range(0, len(data) - TAG_BYTES + 1, TAG_BYTES))
