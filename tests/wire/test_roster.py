"""The roster's keys and value."""

from __future__ import annotations

import hashlib

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import bencode, hpke
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import sign_item
from kukuri_sidecar.wire.roster import MAX_MEMBERS, members_in, roster_item, roster_keys

TOPIC = TopicId(bytes(range(32)))
KEYS = roster_keys(TOPIC, None, 0x12345)
IDS = [SecretKey(bytes([number]) * 32).endpoint_id for number in range(MAX_MEMBERS + 1)]
EPHEMERAL = b"e" * 32


def test_the_keys_are_the_documented_ones() -> None:
    hashed = b"kukuri-sidecar/rendezvous/roster/1\0" + TOPIC + bytes(32) + bytes.fromhex("0000000000012345")
    seeds = hashlib.sha512(hashed).digest()
    assert (KEYS.owner.endpoint_id, KEYS.seed) == (SecretKey(seeds[:32]).endpoint_id, seeds[32:])


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_so_many_members_are_written_and_read(over: int) -> None:
    ids = IDS[: MAX_MEMBERS + over]
    foreign = sign_item(KEYS.owner, bencode.encode(hpke.seal(KEYS.seed, b"".join(ids), EPHEMERAL)), 1)
    assert members_in(KEYS, foreign) == ids[:MAX_MEMBERS]
    assert (roster_item(KEYS, ids, 1, EPHEMERAL) == foreign) is (over <= 0)


def test_another_secret_neither_finds_nor_reads_it() -> None:
    other = roster_keys(TOPIC, b"secret", 0x12345)
    assert other.owner.endpoint_id != KEYS.owner.endpoint_id
    with pytest.raises(DecodeError):
        members_in(other, roster_item(KEYS, IDS, 1, EPHEMERAL))


@pytest.mark.parametrize(
    "value", [7, b"", bytes(200), hpke.seal(KEYS.seed, bytes(33), EPHEMERAL)], ids=range(4)
)
def test_other_values_are_no_roster(value: int | bytes) -> None:
    with pytest.raises(DecodeError):
        members_in(KEYS, sign_item(KEYS.owner, bencode.encode(value), 1))
