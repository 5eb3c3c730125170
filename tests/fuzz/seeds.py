"""First inputs of a target: matching vectors for parsers, scripts with messages for state machines."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import cache
from typing import Any

from aioquic import tls
from aioquic.buffer import BufferWriter

from fuzz.accounts import home_seeds
from fuzz.contents import content_seeds
from fuzz.groups import group_seeds
from fuzz.knocks import knock_seeds
from fuzz.local_input import local_seeds
from fuzz.parsers import PARSERS, sealed_roster
from fuzz.script import written
from fuzz.streams import STREAM_SEEDS
from kits.blob_kit import response
from kits.quic_packets import client_initial, crypto
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.rooms.backup.archive import Member, packed
from kukuri_sidecar.rpc.methods import METHODS
from kukuri_sidecar.wire import delivery, direct, reconcile, requests, room_files, signals
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.bao import LAST_CHUNK
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.blob_request import Get, encode_blob_ticket, encode_get
from kukuri_sidecar.wire.collection import encode_names
from kukuri_sidecar.wire.endpoint_info import EndpointData, sign_endpoint_data
from kukuri_sidecar.wire.hello_message import DuplicateIdStatus, HelloAnswer, encode_hello
from kukuri_sidecar.wire.history import HistoryPage, HistoryRequest, encode_history, position_at
from kukuri_sidecar.wire.hole_punch_message import HolePunchMessage, encode_whereabouts
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.relay_frames import SUBPROTOCOL_V2
from kukuri_sidecar.wire.shown_settings import ShownSettings, encode_settings
from kukuri_sidecar.wire.state import own_prefix, seal_write
from kukuri_sidecar.wire.tracker_record import seal_record, sign_record
from samples.decoders import BLOB_BYTES, BLOB_HASH, BYTES, TEXT, slot
from samples.dns_queries import encode_question
from samples.vector_files import load

MAX_SEEDS = 40  # per target; atheris finds the others


def seeds(name: str) -> list[bytes]:
    """Return the first inputs of a target: vectors that a parser accepts, or scripts for a state machine."""
    if name in SEEDS:
        return SEEDS[name]
    if name in PARSERS:
        takes = BYTES.get(name) or _of_text(TEXT.get(name.removeprefix("text_"), _nothing))
        return _some([data for data in _leaves() if _accepts(takes, data)])
    kind, parser = MESSAGES[name]
    return [
        written(*kind, data, 0) for data in _some([one for one in _leaves() if _accepts(BYTES[parser], one)])
    ]


REQUEST = b'{"jsonrpc":"2.0","id":1,"method":"%b","params":{"topic":"a","endpoint_id":"b"}}\n'
SECRET = SecretKey(bytes(32))
_RECORD = sign_record(slot(), SECRET, [SECRET.endpoint_id], [])
_TLS = [
    bytes.fromhex(message)
    for vector in load("iroh")["vectors"]
    if (message := (vector["inputs"] | vector["expected"]).get("handshake_message"))
]
_SERVER_HELLO = BufferWriter()
tls.push_server_hello(
    _SERVER_HELLO,
    tls.ServerHello(
        bytes(32), b"", 0x1301, 0, key_share=(tls.Group.X25519, SECRET.endpoint_id), supported_version=0x0304
    ),
)
_PARAMETERS = _TLS[1].partition(bytes.fromhex("0039008d"))[2][:0x8D]  # of a real server's EncryptedExtensions
_FRAMES = [
    bytes.fromhex(frames)
    for frames in (
        "0a0003616263 0b020161 0e0404026162",  # STREAM: data, an end, an offset
        "02020000 02 0300000001010101 01",  # ACK, with ECN, PING
        "040001 03 050001 06000401020304",  # RESET_STREAM, STOP_SENDING, CRYPTO
        "07036b6579 107fffffff 11007fffffff 1240ff 1340ff 1401 150001 1601 1701",  # NEW_TOKEN, limits
        "18020008" + "07" * 24 + "1900",  # NEW_CONNECTION_ID, RETIRE_CONNECTION_ID
        "1a0102030405060708 1b0102030405060708",  # PATH_CHALLENGE, PATH_RESPONSE
        "1c00000161 1d000161 1e 3103616263",  # CONNECTION_CLOSE, HANDSHAKE_DONE, DATAGRAM
    )
]
_OF_PEERS = [
    written(way, frames) for way in (0, 1) for frames in (*_FRAMES, *(crypto(0, one) for one in _TLS))
]
_SOAP = [text.encode() for text in load("port_mapping")["upnp"].values()]
_PACKET = sign_endpoint_data(SECRET, EndpointData((), ("https://r.example/",)), 1).to_relay_payload()
_Z32 = encode_zbase32(SECRET.endpoint_id)
_PATH = f"/{_Z32}".encode()
_PROVIDER = EndpointAddr(SECRET.endpoint_id, (SocketAddr("192.0.2.1", 1),), ("https://r.example/",))
SEEDS = {
    "backup": [
        b"".join(packed([Member(name, 2, [b"{}"])]))[:4_096]
        for name in ("identity.json", f"blobs/folders-1/{'a' * 64}.files/庭/{'ばら' * 9}")
    ],
    "blob_request": [
        encode_get(Get(BLOB_HASH, edges, b"", children))
        for edges in ((0,), (1, 2, 16, 33), LAST_CHUNK)
        for children in ((), ((1, LAST_CHUNK), (3, (16,))))
    ],
    "collection": [b"\x03" + encode_names(["d/a.txt", "d/写真/.b", name]) for name in ("d/c", "d/../nul")],
    "collection_child": [response(bytes(size), (0,))[:99] for size in (0, 5, BLOB_BYTES)],
    "blob_size": [response(bytes(BLOB_BYTES), LAST_CHUNK)],
    "blob_response": [response(bytes(BLOB_BYTES), (16,))],
    "text_blob_ticket": [encode_blob_ticket(_PROVIDER, BLOB_HASH).encode()],
    "settings": [encode_settings(ShownSettings())],
    "hello": [encode_hello(HelloAnswer(1, DuplicateIdStatus.NONE, 2, 3))],
    "delivery": [
        body
        for message in (
            delivery.Hello(True, False, 4096, 2),
            delivery.Status((delivery.Report(bytes(36), True, 1, 3, 2, 5),)),
            delivery.Request(bytes(36), ((2, 3),)),
            delivery.Page((b"ab", b"c")),
            delivery.Verdicts(((bytes(32), None),)),
            delivery.Present(((28, bytes(120)),)),
            delivery.Greeting(True),
        )
        for body in delivery.encode_delivery(message, 4096)
    ],
    "requests": [
        requests.encode_note(requests.MemberNote(kind, bytes(16), bytes(16), 4096, 1, name, b"hello"))
        for kind, name in ((requests.NoteKind.REQUEST, "quote"), (requests.NoteKind.ANSWER, ""))
    ],
    "signals": [
        signals.encode_repeat(7, signals.MAGIC + bytes(8) + signals.encode_value(value))
        for value in (signals.LiveValue(1, 2, "", b"frame"), signals.LiveValue(1, 2, "clé", b"{}"))
    ],
    "enrolment": [b"\0" + bytes(32), b"\1" + bytes(range(96)), b"\2" + bytes(40), b"\3" + bytes(80)],
    "direct": [
        direct.encode_direct(direct.DirectGreeting(1)),
        direct.encode_direct(direct.DirectWelcome(1, 2)),
        direct.encode_direct(direct.DirectMessage(2, "b", "a", b"hello")),
        direct.encode_direct(direct.DirectReceipt(2, direct.DirectStatus.BUSY, 4096)),
    ],
    "history": [
        encode_history(
            HistoryRequest(TopicId(bytes(32)), 1, position_at(2), 3, 4, 5, 6, ((bytes(36), 7, 8),))
        ),
        encode_history(HistoryPage(TopicId(bytes(32)), 1, False, (bytes(120), bytes(200)))),
    ],
    "reconcile": [
        reconcile.encode_reconcile(message)
        for head in [(TopicId(bytes(32)), 1)]
        for message in (
            reconcile.Survey(*head, 0, b"", b"\x02"),
            reconcile.Outline(*head, True, 2, (), (position_at(2), position_at(1))),
            reconcile.Outline(
                *head, False, 2, tuple(reconcile.Subrange(low, 3, bytes(16)) for low in (b"b", b"")), ()
            ),
            reconcile.Get(*head, 1, 4096, ((b"c", b"d"), (b"a", b"b"))),
            reconcile.Entries(*head, True, b"r", (bytes(120), bytes(200))),
        )
    ],
    "room_files_frame": [
        room_files.encode_frame(room_files.Ask(bytes(32), 1)),
        room_files.encode_frame(
            room_files.Tell(
                bytes(32), 2, [room_files.Reference(b"s" * 17, bytes(46), bytes(32), [bytes(73)])]
            )
        ),
    ],
    "room_files_question": [bytes(82), b"\x01" * 122],
    "room_files_tickets": [
        b'{"ticket":"%b"}' % encode_blob_ticket(EndpointAddr(SECRET.endpoint_id, (), ()), bytes(32)).encode()
    ],
    "state": [
        seal_write(TopicAccess(TopicId(bytes(32))), SECRET, changes, 1, int)
        for changes in ({b"a": b"milk"}, {b"a": None, own_prefix(SECRET.endpoint_id) + b"b": b""})
    ],
    "pkarr_roster": [(SECRET.endpoint_id + b"https://relay.example/").ljust(640, b"\0")],
    "roster": [sealed_roster(SECRET.endpoint_id)],
    "roster_plaintext": [SECRET.endpoint_id, SECRET.endpoint_id * 5],
    "text_relay_url": [b"https://user@R.example.:443/a/%2e./b c?d#e", b"http://[fe80::1%25a]:3340/"],
    "whereabouts": [encode_whereabouts(HolePunchMessage(1, True, None, (SocketAddr("192.0.2.1", 1),)))],
    "dns_bound": [encode_question("_iroh.key.example", 1)],
    "tracker_record": [_RECORD],
    "tracker_sealed": [seal_record(slot(), _RECORD, bytes(96))],
    "rpc_line": [REQUEST % method.encode() for method in METHODS],
    "text_http_date": [b"Sun, 06 Nov 1994 08:49:37 GMT"],
    "upnp": _SOAP,
    "upnp_fault": _SOAP,
    "upnp_host": _SOAP,
    "upnp_status": _SOAP,
    "quic_header": [
        client_initial(crypto(0, b"\x01"))[:60] + bytes(1_140),
        *(
            bytes([first]) + b"\0\0\0\1" + b"\x08" * 18 + bytes(40) for first in (0xE0, 0xF0)
        ),  # Handshake, Retry
        bytes.fromhex("80000000000000000000016b3343cf"),  # version negotiation
        bytes([0x40]) + bytes(40),
    ],
    "transport_parameters": [_PARAMETERS],
    "tls_message": [*_TLS, bytes(_SERVER_HELLO)],
    "websocket": [
        bytes.fromhex("00 8203616263 890161 8a00 880203e8"),
        bytes.fromhex("00 02016100 0000 8001620281827e0080") + bytes(128),
        bytes.fromhex("01 828300000000616263 898100000000 61 888200000000 03e8"),
    ],
    "quic_strangers": [
        written(0x80, crypto(0, _TLS[0])),
        written(0x80, crypto(0, _TLS[0][:100]), 0x84, crypto(100, _TLS[0][100:])),
        *(written(0x80, frames) for frames in _FRAMES),
        written(2, client_initial(crypto(0, b"\x01"))),
    ],
    "quic_servers": [
        written(0x80, crypto(0, bytes(_SERVER_HELLO))),
        *(written(0x80, frames) for frames in _FRAMES),
    ],
    "quic_peers": _OF_PEERS,
    "quic_short_ways": _OF_PEERS,
    "pkarr_server": [
        b"PUT %b HTTP/1.1\r\nhost: a\r\nif-match: 1\r\ncontent-length: %d\r\n\r\n%b"
        % (_PATH, len(_PACKET), _PACKET),
        b"PUT /pkarr%b HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n"
        % (_PATH, len(_PACKET), _PACKET),
        b"GET %b HTTP/1.1\r\nhost: a\r\nif-modified-since: Sun, 06 Nov 1994 08:49:37 GMT\r\n\r\n" % _PATH,
        b"GET / HTTP/1.1\r\nhost: a\r\n\r\nHEAD / HTTP/1.1\r\nhost: a\r\n\r\nOPTIONS / HTTP/1.0\r\n\r\n",
        b"PUT / HTTP/1.1\r\nhost: a\r\nexpect: 100-continue\r\ncontent-length: 3\r\n\r\nabc",
    ],
    "dns_server": [
        written(0, _PACKET[72:], 0x80, encode_question(f"_iroh.{_Z32}.a.example", 1)),
        written(
            0,
            _PACKET[72:],
            0xC0,
            encode_question(f"{_Z32}.b.example", 1),
            0x80,
            encode_question("a.example", 1),
        ),
    ],
    "relay_server": [
        b"GET /generate_204 HTTP/1.1\r\nhost: a\r\nx-iroh-challenge: ts_a\r\n\r\n",
        b"GET /ping HTTP/1.1\r\nhost: a\r\n\r\n",
        b"GET /relay HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
        b"sec-websocket-key: YQ==\r\nsec-websocket-protocol: %b\r\n\r\n"
        % SUBPROTOCOL_V2.encode()
        + bytes.fromhex("828300000000616263 898100000000 61 888200000000 03e8"),
    ],
    "quic_parameters": [bytes([flags]) + _PARAMETERS for flags in range(4)],
    "stream_head": STREAM_SEEDS,
    "account_home": home_seeds(),
    **local_seeds(),
    **group_seeds(),
    **knock_seeds(),
    **content_seeds(),
}
"""Inputs that no vector contains."""

MESSAGES = {
    "gossip_state": ((0x20, 1, 11, 0), "gossip"),
    "dht_state": ((4, 1), "krpc"),
    "local_state": ((3,), "local_record"),
    "relay_client_state": ((0x20, 0x30), "relay_frame"),
    "relay_server_state": ((0x30,), "relay_frame"),
}
"""The script's prefix for a received message, and the group of vectors with such messages."""


@cache
def _leaves() -> list[bytes]:
    """Return every string of the vectors as text and, if it is hex, as bytes; the shortest first."""
    found: dict[bytes, None] = {}
    below: list[Any] = [
        load(file) for file in ("gossip", "iroh", "mainline", "tracker", "port_mapping")
    ]  # Any: JSON
    while below:
        value = below.pop()
        if isinstance(value, dict):
            below += value.values()
        elif isinstance(value, list):
            below += value
        elif isinstance(value, str) and 0 < len(value) <= 4_096:
            found[value.encode()] = None
            with suppress(ValueError):
                found[bytes.fromhex(value)] = None
    return sorted(found, key=lambda data: (len(data), data))


def _some(found: list[bytes]) -> list[bytes]:
    """Return a selection of short and long inputs."""
    return found[:: len(found) // MAX_SEEDS + 1]


def _accepts(decode: Callable[[bytes], object], data: bytes) -> bool:
    try:
        decode(data)
    except (DecodeError, UnicodeDecodeError):
        return False
    return True


def _of_text(decode: Callable[[str], object]) -> Callable[[bytes], object]:
    return lambda data: decode(data.decode())


def _nothing(text: str) -> object:
    raise DecodeError("nothing", 0, text[:0])
