"""Fuzz targets for the boxes of knocks. A mutated knock never opens, so one target seals what it is given."""

from __future__ import annotations

from random import Random

from fuzz.script import Script, written
from kits.group_kit import NOW_MS
from kits.knock_kit import ADA, BEN, HOME, box_of, knock_of, sealed
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.discovery.provider import worth_a_dial
from kukuri_sidecar.proto.knocks.box import VALID_MS, Box
from kukuri_sidecar.proto.knocks.visits import Visits
from kukuri_sidecar.wire import bencode
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.keys import seal_boxes
from kukuri_sidecar.wire.knock import MAX_ADDRESSES, MAX_KNOCKS, Knock, decode_box, encode_body

_EMPTY = box_of()
_SIGNED_FOR = b"kukuri-sidecar/knock/1\x00" + ADA.endpoint_id


def knock_box(data: bytes) -> None:
    """Decode the value of a box."""
    try:
        knocks = decode_box(data)
    except DecodeError:
        return
    assert len(knocks) <= MAX_KNOCKS
    assert bencode.encode(knocks) == data


def knock_read(data: bytes) -> None:
    """A stranger has written the box. A visitor's knock must still get through."""
    box, visits, item = Box(ADA, 0), Visits(BEN, Random(0)), _EMPTY._replace(value=bencode.Encoded(data))
    box.read(item, 0, NOW_MS)
    visits.dial_failed(ADA.endpoint_id)
    item = visits.rewrite(ADA.endpoint_id, item, NOW_MS + 1, [HOME], (b"", b""), is_request=False)
    assert box.read(item, 0, NOW_MS) == [knock_of(BEN, NOW_MS + 1)]


def knock_bodies(data: bytes) -> None:
    """A stranger signs and seals any bodies."""
    box, script, knocks = Box(ADA, 0), Script(data), []
    while script and len(knocks) < MAX_KNOCKS:
        body = script.piece()
        public, boxes = seal_boxes(BEN.sign(_SIGNED_FOR + body) + body, [ADA.endpoint_id], bytes(32))
        knocks.append(public + boxes[ADA.endpoint_id])
    item = box_of(*knocks)
    for knock in box.read(item, 0, NOW_MS):
        assert knock.sender == BEN.endpoint_id
        assert abs(knock.at_ms - NOW_MS) <= VALID_MS
        assert len(worth_a_dial(knock.addresses, [HOME])) <= MAX_ADDRESSES
    assert not box.read(item, 0, NOW_MS)


KNOCKS = {one.__name__: one for one in (knock_box, knock_read, knock_bodies)}


def knock_seeds() -> dict[str, list[bytes]]:
    """Return the first inputs by target."""
    addresses = (HOME, SocketAddr("2a00:1450::1", 1), SocketAddr("192.168.1.2", 2))
    plain = encode_body(knock_of(BEN))
    full = encode_body(Knock(BEN.endpoint_id, NOW_MS + 1, True, addresses, bytes(16), b"hello"))
    longer = b"\x97" + plain[1:] + b"\x81\xa1k\x91\xc0"  # with a field of a later version
    boxes = [bytes(box_of(*one).value) for one in ([], [sealed(BEN)], [b"?", sealed(BEN), bytes(48)])]
    return {
        "knock_box": boxes,
        "knock_read": boxes,
        "knock_bodies": [written(plain), written(full, plain), written(longer)],
    }
