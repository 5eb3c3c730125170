"""The saved receipts of a room's files."""

import pytest

from kits.named_rows import table
from kits.stakes_kit import FILE, KEEPER, LAPTOP, PHONE
from kukuri_sidecar.node.disk import Disk
from kukuri_sidecar.proto.file_handover import Change
from kukuri_sidecar.rooms.room_files.index import Index
from kukuri_sidecar.rooms.room_files.mentions import Mentions

pytestmark = pytest.mark.anyio
OTHER = b"o" * 32
MEMBERS, KEEPERS = (LAPTOP, 5), (KEEPER, 5)


async def room_with_receipts(index, name):
    room = Mentions(index, name * 32)
    changes = [Change(FILE, LAPTOP, False, True), Change(FILE, KEEPER, True, True)]
    await room.run(room.receipts.save, changes, 5)
    return room


@table(
    "method, arguments, result, left",
    {
        "another member's replaces it": (
            "save",
            ([Change(FILE, PHONE, False, True)], 6),
            None,
            ((PHONE, 6), KEEPERS),
        ),
        "its holder has dropped it": (
            "save",
            ([Change(FILE, LAPTOP, False, False)], 6),
            None,
            (None, KEEPERS),
        ),
        "the keeper has dropped it": (
            "save",
            ([Change(FILE, KEEPER, True, False)], 6),
            None,
            (MEMBERS, None),
        ),
        "another has dropped it": (
            "save",
            ([Change(FILE, PHONE, False, False)], 6),
            None,
            (MEMBERS, KEEPERS),
        ),
        "its holder relies on us": ("doubt", (FILE, LAPTOP, False), True, ((LAPTOP, 0), KEEPERS)),
        "its holder leaves": ("doubt", (FILE, LAPTOP, True), True, (None, KEEPERS)),
        "another relies on us": ("doubt", (FILE, PHONE, False), False, (MEMBERS, KEEPERS)),
        "its holder relies on us for another file": (
            "doubt",
            (OTHER, LAPTOP, True),
            False,
            (MEMBERS, KEEPERS),
        ),
        "its holder has gone": ("void_holders", ([LAPTOP],), None, (None, KEEPERS)),
        "nothing names the file": ("void_files", ([FILE],), None, (None, None)),
        "nothing names another file": ("void_files", ([OTHER],), None, (MEMBERS, KEEPERS)),
    },
)
async def test_what_ends_a_receipt_in_one_room(method, arguments, result, left):
    index = Index(Disk(None), lambda: 1_000)
    room, other = [await room_with_receipts(index, name) for name in (b"r", b"s")]
    assert await room.run(getattr(room.receipts, method), *arguments) == result
    assert await room.run(room.receipts.of, FILE) == left
    assert await other.run(other.receipts.of, FILE) == (MEMBERS, KEEPERS)


async def test_a_leave_checks_the_recent_receipts_of_members_newest_first():
    room = await room_with_receipts(Index(Disk(None), lambda: 1_000), b"r")
    await room.run(room.receipts.save, [Change(OTHER, PHONE, False, True)], 6)
    assert await room.run(room.receipts.of_members, 4) == [(OTHER, PHONE), (FILE, LAPTOP)]
    assert await room.run(room.receipts.of_members, 5) == [(OTHER, PHONE)]
