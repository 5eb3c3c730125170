from __future__ import annotations

import sqlite3
from pathlib import Path

import pytest

from kukuri_sidecar.assembly.servers.record_server.store import KEPT_MS
from kukuri_sidecar.wire.endpoint_info import EndpointData, sign_endpoint_data
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.pkarr import SignedPacket


class Wall:
    def __init__(self) -> None:
        self.ms = 1_763_790_000_000

    def __call__(self) -> int:
        self.ms += 1
        return self.ms


@pytest.fixture
def wall() -> Wall:
    return Wall()


def packet(key: int, timestamp_us: int = 5, text: str = "") -> SignedPacket:
    data = EndpointData(user_data=text)
    return sign_endpoint_data(SecretKey(bytes([key] * 32)), data, timestamp_us)


def test_the_newest_packet_of_a_key_is_kept(open_store, wall: Wall) -> None:
    store = open_store(None, wall)
    old, new, other = packet(1, 4), packet(1, 5), packet(2, 3)
    for one in (old, new, other, old):
        assert store.put(one)
    assert store.get(new.public_key) == new
    assert store.get(other.public_key) == other
    assert store.get(packet(3).public_key) is None
    assert len(store) == 2


def test_of_two_packets_of_one_moment_the_larger_counts(open_store, wall: Wall) -> None:
    store = open_store(None, wall)
    small, large = sorted((packet(1, 4, "a"), packet(1, 4, "b")), key=lambda one: one.dns)
    store.put(large)
    store.put(small)
    assert store.get(large.public_key) == large


def test_a_writer_can_insist_on_what_it_replaces(open_store, wall: Wall) -> None:
    store = open_store(None, wall)
    assert not store.put(packet(1, 4), expected_us=3)
    store.put(packet(1, 4))
    assert not store.put(packet(1, 5), expected_us=3)
    assert store.put(packet(1, 5), expected_us=4)
    assert store.get(packet(1).public_key) == packet(1, 5)


@pytest.mark.parametrize(("count", "kept"), [(2, 2), (3, 3), (4, 3)])
def test_the_store_is_bounded_and_who_writes_stays(open_store, wall: Wall, count: int, kept: int) -> None:
    store = open_store(None, wall, max_packets=3)
    for key in range(count):
        store.put(packet(key, 1))
        store.put(packet(0, 2))  # this packet stays
    assert len(store) == kept
    assert store.get(packet(0).public_key)
    assert store.get(packet(count - 1).public_key)
    assert (store.get(packet(1).public_key) is None) is (count > 3)


def test_who_is_silent_for_a_week_is_forgotten(open_store, wall: Wall) -> None:
    store = open_store(None, wall)
    store.put(packet(1))
    written_ms = wall.ms - 1  # `put` read the clock again, to expire other packets
    wall.ms = written_ms + KEPT_MS - 2
    assert store.get(packet(1).public_key)
    assert store.get(packet(1).public_key) is None
    store.put(packet(2))
    assert len(store) == 1


def test_two_processes_share_a_file(open_store, tmp_path: Path, wall: Wall) -> None:
    writer, reader = open_store(tmp_path / "records", wall), open_store(tmp_path / "records", wall)
    writer.put(packet(1))
    assert reader.get(packet(1).public_key) == packet(1)
    writer.close()
    reader.close()
    assert len(open_store(tmp_path / "records", wall)) == 1


def test_a_file_that_is_no_store_is_refused(open_store, tmp_path: Path, wall: Wall) -> None:
    (tmp_path / "records").write_bytes(b"something else" * 100)
    with pytest.raises(sqlite3.DatabaseError):
        open_store(tmp_path / "records", wall)
