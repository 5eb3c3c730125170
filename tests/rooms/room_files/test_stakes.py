"""Which files count for `unsent`, which a leave waits for, and who may hear of each."""

import pytest

from kits.group_kit import admitted, founded, level
from kits.named_rows import table
from kits.stakes_kit import (
    ADA,
    ADDED,
    BEN,
    CEM,
    FETCHED,
    FILE,
    HOUR_MS,
    KEEPER,
    LAPTOP,
    NOW_MS,
    OTHER_ROOM,
    PHONE,
    PUBLIC,
    ROOM,
    SPARE,
    TABLET,
    Roster,
    held,
    named,
    receipt,
)
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.rooms.room_files import stakes
from kukuri_sidecar.rooms.room_files.adders import Adder
from kukuri_sidecar.rooms.room_files.stakes import Leave, Naming, Stake
from kukuri_sidecar.rooms.room_files.unjoined import Stores, is_lost
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.blob_request import encode_blob_ticket
from kukuri_sidecar.wire.private_files import Lock, encode_private_ticket
from kukuri_sidecar.wire.room_files import ENTRY, MESSAGE

MEMBER, REMOVED = Roster(), Roster(is_admitted=False)
ELSEWHERE = {"topics": (OTHER_ROOM,), "added_in": (OTHER_ROOM,), "audiences": (OTHER_ROOM,)}
OLD = receipt(age_ms=HOUR_MS)


@table(
    "uses, is_written, is_owed",
    {
        "added here": (ADDED, False, True),
        "fetched and passed on": (FETCHED, True, False),
        "a spare copy": (SPARE, False, False),
        "added for everybody, and named by us": (PUBLIC, True, True),
        "added for everybody, and named by another": (PUBLIC, False, False),
        "fetched in public, and named by us": (PUBLIC | {"added_in": ()}, True, False),
        "added in another private room": (ELSEWHERE, True, False),
    },
)
def test_a_file_counts_for_unsent_if_this_device_has_added_it(uses, is_written, is_owed):
    assert stakes.is_owed(held(**uses), ROOM, is_written=is_written) == is_owed


@table(
    "uses, is_ours",
    {
        "fetched here": (FETCHED, True),
        "a spare copy": (SPARE, True),
        "added for everybody": (PUBLIC, True),
        "left only in another room": (ELSEWHERE, False),
    },
)
def test_a_file_that_was_removed_from_the_room_is_not_ours_to_offer(uses, is_ours):
    assert stakes.is_ours(held(**uses), ROOM) == is_ours


@table(
    "uses, is_added, access, is_at_stake",
    {
        "added here": (ADDED, False, MEMBER, True),
        "added with an earlier release": (FETCHED, True, MEMBER, True),
        "fetched": (FETCHED, False, MEMBER, False),
        "added for everybody, which outlasts the leave": (PUBLIC, True, MEMBER, False),
        "a spare copy": (SPARE, False, MEMBER, True),
        "a spare copy for another room": ({"spare_in": (OTHER_ROOM,)}, False, MEMBER, False),
        "a removed device's spare copy": (SPARE, False, REMOVED, False),
        "a removed device's own file": (ADDED, False, REMOVED, True),
    },
)
def test_a_leave_sees_to_own_files_and_spare_copies(uses, is_added, access, is_at_stake):
    assert stakes.is_at_stake(held(**uses), ROOM, access, is_added=is_added) == is_at_stake


@table(
    "receipts, access, is_settled",
    {
        "none": ({}, MEMBER, False),
        "a member's of the last hour": ({"member": receipt(age_ms=HOUR_MS - 1)}, MEMBER, True),
        "a member's of an hour ago": ({"member": OLD}, MEMBER, False),
        "from before the clock was set back": ({"member": receipt(age_ms=-HOUR_MS)}, MEMBER, False),
        "of a member that has gone": ({"member": receipt()}, Roster(gone=[LAPTOP]), False),
        "a keeper's, which must answer now": ({"keeper": receipt(KEEPER)}, MEMBER, False),
        "removed, with none": ({}, REMOVED, False),
        "removed, with a member's old one": ({"member": OLD}, REMOVED, True),
        "removed, with a keeper's old one": ({"keeper": receipt(KEEPER, HOUR_MS)}, REMOVED, True),
    },
)
def test_the_receipts_on_which_a_leave_relies_without_asking(receipts, access, is_settled):
    assert stakes.is_settled(named(**receipts), access, NOW_MS) == is_settled


@table(
    "uses, row, going, stake",
    {
        "added": (ADDED, {}, None, Stake(True, False)),
        "added, and only a keeper has it": (ADDED, {"keeper": receipt(KEEPER)}, None, Stake(True, False)),
        "added, and a member has it": (ADDED, {"member": OLD}, None, None),
        "a spare copy": (SPARE, {}, None, None),
        "leaving, added": (ADDED, {}, [], Stake(True, True)),
        "leaving, fetched": (FETCHED, {}, [], None),
        "leaving, added with an earlier release": (FETCHED, {"is_added": True}, [], Stake(False, True)),
        "leaving, added for everybody": (PUBLIC, {"is_written": True}, [], Stake(True, False)),
        "leaving, a spare copy": (SPARE, {}, [], Stake(False, True)),
        "leaving, an old receipt": (ADDED, {"member": OLD}, [], Stake(True, True)),
        "leaving, a recent receipt": (ADDED, {"member": receipt()}, [], None),
        "leaving with its holder": (ADDED, {"member": receipt()}, [LAPTOP], Stake(True, True)),
        "leaving with its holder's person": (ADDED, {"member": receipt()}, [BEN], Stake(True, True)),
        "leaving with others": (ADDED, {"member": receipt()}, [PHONE, CEM], None),
    },
)
def test_why_a_file_is_handed_over(uses, row, going, stake):
    leave = None if going is None else Leave(going, NOW_MS)
    assert stakes.stake_in(named(**row), held(**uses), ROOM, MEMBER, leave) == stake


ADDER = Adder(LAPTOP, NOW_MS - HOUR_MS - 1, is_void=False)


@table(
    "uses, row, access, leave, counts",
    {
        "away, and our receipt is old": (SPARE, {}, MEMBER, {}, True),
        "we have opened the file too": (SPARE | FETCHED, {}, MEMBER, {}, True),
        "we have given it no receipt": (SPARE, {"adders": []}, MEMBER, {}, False),
        "our receipt is an hour old": (SPARE, {}, MEMBER, {"now_ms": NOW_MS - 1}, False),
        "the clock was set back": (SPARE, {}, MEMBER, {"now_ms": NOW_MS - 3 * HOUR_MS}, False),
        "it has asked for a leave": (SPARE, {"adders": [ADDER._replace(is_void=True)]}, MEMBER, {}, False),
        "it has gone": (SPARE, {}, Roster(gone=[LAPTOP]), {}, False),
        "it goes with us": (SPARE, {}, MEMBER, {"going": [BEN]}, False),
        "it can be asked": (SPARE, {}, MEMBER, {"connected": [LAPTOP]}, False),
        "the room is no group": (SPARE, {}, TopicAccess(bytes(32)), {}, False),
        "we have added the file too": (SPARE | ADDED, {}, MEMBER, {}, False),
        "we have, with an earlier release": (SPARE | FETCHED, {"is_added": True}, MEMBER, {}, False),
    },
)
def test_when_an_adder_counts_as_a_holder(uses, row, access, leave, counts):
    file, leave = named(**{"adders": [ADDER]} | row), Leave((), NOW_MS)._replace(**leave)
    assert stakes.is_with_adder(file, held(**uses), ROOM, access, leave) == counts
    assert (stakes.stake_in(file, held(**uses), ROOM, access, leave) is None) == counts


def offered(*, parties=None, access=MEMBER, is_for_leave=False, is_encrypted=False, **row):
    naming = Naming(b"5", parties and frozenset(parties))
    return stakes.file_of(
        named(**row), naming, Stake(True, is_for_leave), access, NOW_MS, is_encrypted=is_encrypted
    )


@table(
    "facts, field, value",
    {
        "for all members": ({}, "parties", None),
        "in a private message": ({"parties": [ADA, BEN]}, "parties", {ADA, BEN}),
        "encrypted for Ben": ({"parties": [ADA, BEN], "is_encrypted": True}, "parties", {ADA, BEN}),
        "encrypted, and named without its person": ({"is_encrypted": True}, "parties", {ADA}),
        "a message may expire": ({}, "may_expire", True),
        "a value does not expire": ({"entry": b"5"}, "may_expire", False),
        "a member's receipt": ({"member": OLD}, "member", LAPTOP),
        "a keeper's receipt": ({"keeper": receipt(KEEPER)}, "keeper", KEEPER),
        "a keeper's old receipt": ({"keeper": OLD}, "is_recent", True),
        "leaving, a keeper's old receipt": ({"keeper": OLD, "is_for_leave": True}, "is_recent", False),
        "leaving, a keeper's recent receipt": (
            {"keeper": receipt(), "is_for_leave": True},
            "is_recent",
            True,
        ),
        "leaving, no receipt": ({"is_for_leave": True}, "is_unsent", True),
    },
)
def test_what_the_core_is_told_of_a_file(facts, field, value):
    assert getattr(offered(**facts), field) == value


@table(
    "parties, access, counts",
    {
        "for all members": (None, Roster(gone=[LAPTOP, PHONE, TABLET]), True),
        "to oneself": ([ADA], MEMBER, True),
        "one of the receiver's devices has gone": ([ADA, BEN], Roster(gone=[LAPTOP]), True),
        "both have gone": ([ADA, BEN], Roster(gone=[LAPTOP, PHONE]), False),
        "one has gone, and one is now somebody else's": (
            [ADA, BEN],
            Roster(gone=[LAPTOP], now={PHONE: CEM}),
            False,
        ),
        "one of two receivers has gone": ([ADA, BEN, CEM], Roster(gone=[TABLET]), True),
    },
)
def test_a_private_file_counts_until_its_receiver_has_gone(parties, access, counts):
    assert (offered(parties=parties, access=access) is not None) == counts


@table(
    "parties, device, may_hear",
    {
        "a file for all members": (None, TABLET, True),
        "the receiver": ({ADA, BEN}, PHONE, True),
        "a third member": ({ADA, BEN}, TABLET, False),
        "a device without a person": ({ADA, BEN}, KEEPER, False),
    },
)
def test_only_its_two_people_hear_of_a_private_file(parties, device, may_hear):
    assert stakes.is_party(MEMBER, parties, device) == may_hear


@pytest.fixture(scope="module")
def groups():
    ada = founded()
    groups = {"ada": ada, "ben": admitted(ada), "cem": admitted(ada)}
    level(*groups.values())
    return groups


@table(
    "messages, parties",
    {
        "to everybody": ([("ada", None, None)], None),
        "from us to Ben": ([("ada", "ben", None)], "ada ben"),
        "from Ben to us": ([("ben", "ada", None)], "ada ben"),
        "to Ben and to Cem": ([("ada", "ben", None), ("ada", "cem", None)], "ada ben cem"),
        "to Ben and to everybody": ([("ada", "ben", None), ("ada", None, None)], None),
        "between two others": ([("ben", "cem", None)], "ada"),
        "a private ticket, which Ben has posted": ([("ben", None, "cem")], "ada ben cem"),
    },
)
def test_the_parties_are_those_between_whom_a_file_has_passed(groups, messages, parties):
    persons = {name: one.own.person.key for name, one in groups.items()}

    def sealed(author, receiver, locked_for):
        group = groups[author]
        ticket = encode_blob_ticket(EndpointAddr(group.device.endpoint_id), FILE)
        text = encode_private_ticket(Lock(bytes(32), persons[locked_for]), ticket) if locked_for else ticket
        numbers = {"ts_ms": NOW_MS, "session": 7, "seq": 1, "to_person": persons.get(receiver)}
        content = GroupAccess(group).seal(group.device, text.encode(), group.rng.getrandbits, **numbers)
        level(*groups.values())
        return content

    contents = [b"no envelope", *(sealed(*one) for one in messages)]
    found = stakes.parties_of(GroupAccess(groups["ada"]), FILE, contents)
    assert found == (parties and {persons[name] for name in parties.split()})


def test_only_a_group_has_private_files():
    assert stakes.parties_of(TopicAccess(bytes(32)), FILE, []) is None


READ, NEVER_READ = (7, 9), (0, 0)


@table(
    "uses, row, cursors, would_lose",
    {
        "added and named": (ADDED, named(), READ, True),
        "a member has it": (ADDED, named(member=receipt()), READ, False),
        "a spare copy": (SPARE, named(), READ, True),
        "fetched": (FETCHED, named(), READ, False),
        "added with an earlier release": (FETCHED, named(is_added=True), READ, True),
        "nothing names it": (ADDED, None, READ, False),
        "its message has expired": (ADDED, named(messages=[b"4"]), READ, False),
        "only its first message has expired": (ADDED, named(messages=[b"5", b"4"]), READ, True),
        "an old value names it": (ADDED, named(messages=[], entry=b"1"), READ, True),
        "an unread message may name it": (ADDED, None, (6, 9), True),
        "an unread value may name it": (ADDED, None, (7, 8), True),
        "fetched, and a message is unread": (FETCHED, None, (0, 9), False),
        "an earlier release may have added it": (FETCHED, None, NEVER_READ, True),
    },
)
def test_what_the_leave_of_a_room_that_is_not_joined_would_lose(uses, row, cursors, would_lose):
    stores = Stores(MEMBER, *READ, floor=b"5")
    read = dict(zip((MESSAGE, ENTRY), cursors, strict=True))
    assert is_lost(held(**uses), row, ROOM, stores, read, NOW_MS) == would_lose
