"""The bytes of rulings, and the promise that they need nothing new of a release."""

import json
from importlib import import_module
from pathlib import Path
from typing import get_args

import msgspec
import pytest
from blake3 import blake3

from kits.ruling_kit import PLAIN_LIFE, plain_life
from kukuri_sidecar.proto.group.log import Log
from kukuri_sidecar.proto.group.roster import Roster
from kukuri_sidecar.proto.group.rulings import Rulings
from kukuri_sidecar.wire import group_log
from kukuri_sidecar.wire.group_log import Share
from kukuri_sidecar.wire.rulings import (
    MAX_DECLINED,
    RULING,
    AdminsOnly,
    Decline,
    Door,
    Expiry,
    Hide,
    ReadOnly,
    as_share,
    ruling_of,
)
from wire.ruling_vectors import vectors

VECTORS = json.loads((Path(__file__).parents[1] / "vectors" / "rulings.json").read_text())
SUBJECT = bytes(32)
ITEMS = {
    "9200c3": ReadOnly(True),
    "9201c2": AdminsOnly(False),
    "9202c3": Hide(True),
    "9303c3c4020102": Door(True, b"\1\2"),
    "920490": Decline(),
    "9405c31807": Expiry(True, 24, 7),
    "920491c420" + "07" * 32: Decline((b"\7" * 32,)),
}


def read(item):
    return ruling_of(Share(RULING, SUBJECT, bytes.fromhex(item)))


@pytest.mark.parametrize(("item", "ruling"), ITEMS.items())
def test_an_item_has_the_bytes_of_the_wire_page_and_may_have_further_fields(item, ruling):
    assert as_share(SUBJECT, ruling) == Share(RULING, SUBJECT, bytes.fromhex(item))
    assert read(item) == read(f"{int(item[:2], 16) + 1:x}{item[2:]}a178") == ruling
    assert ruling_of(Share(SUBJECT, SUBJECT, bytes.fromhex(item))) is None


@pytest.mark.parametrize(
    "item",
    [
        *("", "90", "9100", "9205c3", "92ffc3", "920001", "9200c3c3", "8100c3", "92a1ffc3", "920491c40100"),
        *("9204ddffffffff", "9303c3c6ffffffff", pytest.param("9300c3" + "91" * 50_000, id="deep")),
    ],
)
def test_an_unknown_or_malformed_item_is_no_ruling(item):
    assert read(item) is None


def test_damaged_items_raise_nothing(rng):
    for _ in range(2_000):
        item = bytearray.fromhex(rng.choice([*ITEMS]))
        item[rng.randrange(len(item))] = rng.randrange(256)
        if (ruling := read(item.hex())) is not None:
            assert ruling_of(as_share(SUBJECT, ruling)) == ruling


@pytest.mark.parametrize("count", [MAX_DECLINED - 1, MAX_DECLINED, MAX_DECLINED + 1])
def test_a_decline_names_a_bounded_number_of_devices(count):
    ruling = Decline((SUBJECT,) * (count - 1))
    assert ruling_of(as_share(SUBJECT, ruling)) == (ruling if count <= MAX_DECLINED else None)


def test_the_vectors_are_written_and_read_as_they_were():
    assert vectors() == VECTORS
    assert blake3(b"kukuri-sidecar/group/1/idruling").hexdigest() == VECTORS["ruling"]
    log, records = Log(bytes.fromhex(VECTORS["group_id"])), [*map(bytes.fromhex, VECTORS["records"])]
    assert all(map(log.add, records))
    assert [one.hex() for one in Rulings(Roster(log)).hidden] == VECTORS["hidden"]
    bodies = [msgspec.msgpack.decode(one)[3] for one in records]
    assert [msgspec.msgpack.decode(one[3])[0] for one in bodies if one[:2] == [7, RULING]] == [
        0,
        1,
        2,
        3,
        4,
        3,
    ]


def test_the_kinds_fields_and_roles_of_records_change_only_with_the_logs_version():
    """Every release refuses any other, and then misses all later removals. Write a ruling if you can."""
    assert group_log.LOG_VERSION == 1
    kinds = (group_log.Record, group_log.Request, group_log.Marks, *get_args(group_log.Body))
    assert [(one.__struct_config__.tag, " ".join(one.__struct_fields__)) for one in kinds] == [
        (None, "parents by office body signature"),
        (None, "key device person nonce signatures"),
        (None, "grant before_ms until_ms sessions stamp writes"),
        (0, "owner device commitment"),
        (1, "key invited_as uses expires_ms proof"),
        (2, "via request"),
        (3, "admissions"),
        (4, "person"),
        (5, "grants marks is_exact"),
        (6, "commitment sender boxes earlier chain"),
        (7, "epoch sender boxes"),
        (8, "grant time_ms session seq message_id"),
        (9, "person"),
    ]
    assert get_args(group_log.InvitedAs) == ("member", "keeper", "device")


def test_a_group_without_rulings_sends_the_bytes_of_earlier_releases():
    assert plain_life(lambda name: import_module(f"kukuri_sidecar.{name}")) == PLAIN_LIFE
