"""Plain inputs for the decisions about a room's files, and tables of named rows."""

from kukuri_sidecar.rooms.blobs.records import Stored
from kukuri_sidecar.rooms.room_files.mentions import Named
from kukuri_sidecar.rooms.room_files.receipts import Receipt
from kukuri_sidecar.wire.access import TopicAccess

ROOM, OTHER_ROOM, FILE = "aa", "bb", b"f" * 32
NOW_MS, HOUR_MS = 1_798_000_000_000, 3_600_000
ADA, BEN, CEM = b"Ada", b"Ben", b"Cem"  # We are Ada.
LAPTOP, PHONE, TABLET, KEEPER = (bytes([number]) * 32 for number in range(4))  # The first two are Ben's.

ADDED = {"topics": (ROOM,), "added_in": (ROOM,)}
FETCHED = {"topics": (ROOM,)}
SPARE = {"spare_in": (ROOM,)}
PUBLIC = {"topics": ("",), "added_in": ("",), "audiences": ("public",)}


class Roster(TopicAccess):
    """A group as Ada sees it. ``now`` has the devices that have come to belong to another person."""

    is_admitted, has_persons, own_persons = True, True, (ADA,)

    def __init__(self, *, is_admitted=True, gone=(), now=None):
        self.is_admitted, self._gone = is_admitted, gone
        self._first = {LAPTOP: BEN, PHONE: BEN, TABLET: CEM}
        self._now = self._first | (now or {})

    def person_of(self, device):
        return self._now.get(device)

    def persons_of(self, device):
        return (self._now[device],) if device in self._now else ()

    def devices_of(self, person):
        return [device for device, owner in self._first.items() if owner == person]

    def has_gone(self, author):
        return author in self._gone


def held(size=1, audiences=(ROOM,), **uses):
    return Stored(size, 0, None, audiences, **uses).held()


def named(**fields):
    return Named(FILE, [b"5"], None, False, False, None, None)._replace(**fields)


def receipt(holder=LAPTOP, age_ms=0):
    return Receipt(holder, NOW_MS - age_ms)
