"""Eviction of peer records when there are too many."""

from __future__ import annotations

import pytest

from kukuri_sidecar.node.peers.records import MAX_RECORDS, PeerRecords, record_of
from kukuri_sidecar.wire.ids import EndpointId


def peer(number: int) -> EndpointId:
    return EndpointId(number.to_bytes(32, "big"))


@pytest.mark.parametrize("count", [MAX_RECORDS - 1, MAX_RECORDS, MAX_RECORDS + 1])
def test_the_oldest_that_is_idle(count: int) -> None:
    records = PeerRecords()
    record_of(records, peer(0)).connections.append(None)  # type: ignore[arg-type]  # any: it only counts
    for number in range(1, count):
        record_of(records, peer(number))
    assert len(records) == min(count, MAX_RECORDS)
    assert peer(0) in records
    assert (peer(1) in records) == (count <= MAX_RECORDS)


@pytest.mark.parametrize("wish", ["is_for_host", "is_kept"])
def test_whom_the_host_wants_is_dropped_last(wish: str) -> None:
    records = PeerRecords()
    for number in range(MAX_RECORDS):
        setattr(record_of(records, peer(number)), wish, number < 2)
    for number in range(MAX_RECORDS, 3 * MAX_RECORDS):
        record_of(records, peer(number))
    assert {peer(0), peer(1)} <= set(records)
    for record in records.values():
        setattr(record, wish, True)
    record_of(records, peer(9_999))
    assert len(records) == MAX_RECORDS
    assert peer(0) not in records
