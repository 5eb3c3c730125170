"""Tickets are found whatever stands around them."""

import pytest

from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.blob_request import encode_blob_ticket
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.room_files import tickets_in


@pytest.mark.parametrize("between", ["", "v\4", "7", "blob", "blobaa", "z" * 3_000], ids=len)
def test_letters_around_tickets_of_every_length_hide_none(between):
    tickets = [
        encode_blob_ticket(
            EndpointAddr(
                EndpointId(bytes([51 * at]) + b"e" * 31), (), (f"https://r{'e' * at}.test/",) if at else ()
            ),
            BlobHash(bytes([100 + at]) * 32),
            is_collection=at % 2 == 1,
        )
        for at in range(6)
    ]
    assert [*tickets_in(between.join(["", *tickets, ""]).encode()).values()] == tickets
    assert not any(tickets_in(one[:-1].encode()) for one in tickets)
