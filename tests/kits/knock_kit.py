"""Keys, knocks and boxes for the tests of knocks."""

from __future__ import annotations

from kits.group_kit import NOW_MS
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.knock import Knock, box_item, seal_knock
from kukuri_sidecar.wire.mutable_item import MutableItem

HOME = SocketAddr("93.184.216.34", 4433)


def device(number: int) -> SecretKey:
    return SecretKey(number.to_bytes(32))


ADA, BEN, CEM = map(device, (1, 2, 3))


def knock_of(sender: SecretKey, at_ms: int = NOW_MS, *, is_answer: bool = False) -> Knock:
    return Knock(sender.endpoint_id, at_ms, is_answer, (HOME,))


def sealed(sender: SecretKey, at_ms: int = NOW_MS, to: SecretKey = ADA) -> bytes:
    return seal_knock(knock_of(sender, at_ms), sender, to.endpoint_id, bytes(32))


def box_of(*knocks: bytes, seq: int = NOW_MS, owner: SecretKey = ADA) -> MutableItem:
    return box_item(owner.endpoint_id, knocks, seq)
