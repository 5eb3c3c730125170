"""Whose entries and which records count at a leave (docs/reference/topics.md#leaving)."""

from kits.group_kit import admitted, founded, level
from kits.named_rows import table
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.receipts import is_unsent
from kukuri_sidecar.rooms.replication.orphans import Saved, authors_of
from kukuri_sidecar.wire.rulings import Hide


def leave(ada, ben, cem):
    ben.leave()


def remove(ada, ben, cem):
    ada.end(ada.find(ben.device.endpoint_id))


def hide(ada, ben, cem):
    ada.rule(ada.find(ben.device.endpoint_id)[0].person.key, Hide(True))


def remove_us(ada, ben, cem):
    ada.end(ada.find(cem.device.endpoint_id))


def owner_leaves(ada, ben, cem):
    ada.leave()


@table(
    "steps, has_said_so, counts",
    {
        "a member": ([], False, False),
        "it has left": ([leave], False, True),
        "it has said that it leaves": ([], True, True),
        "it was removed": ([remove], False, False),
        "it was removed after saying so": ([remove], True, False),
        "it was removed after it had left": ([leave, remove], False, False),
        "it was hidden after it had left": ([leave, hide], False, False),
        "we were removed": ([leave, remove_us], False, False),
        "nobody else is in": ([leave, owner_leaves], False, False),
    },
)
def test_whose_entries_count_like_our_own(steps, has_said_so, counts):
    ada = founded()
    ben, cem = admitted(ada), admitted(ada)
    for step in steps:
        level(ada, ben, cem)
        step(ada, ben, cem)
    level(ada, ben, cem)
    author = ben.device.endpoint_id
    assert (author in authors_of(GroupAccess(cem), [author] * has_said_so)) == counts


def test_a_hidden_person_who_has_returned_cannot_say_that_it_leaves():
    ada = founded()
    ben = admitted(ada)
    level(ada, ben)
    ada.rulings.hidden = frozenset([ben.own.person.key])
    ada.log.rulings[Hide] = {}
    assert authors_of(GroupAccess(ada), [ben.device.endpoint_id]) == set()


def test_a_keeper_takes_over_nothing():
    ada = founded()
    ben, keeper = admitted(ada), admitted(ada, "keeper")
    ben.leave()
    level(ada, ben, keeper)
    assert authors_of(GroupAccess(ada), []) == set()  # She is the last reader.
    assert authors_of(GroupAccess(keeper), []) == set()


def test_a_proof_holds_only_for_the_authors_that_it_was_saved_with():
    assert Saved.decode(b"") == Saved.decode(b"\xc1") == Saved()
    assert Saved(digest=b"other", sent=7).proof_for(frozenset([b"ben"])) == (0, b"")


UNHEARD = {"is_in": True, "has_had_others": True, "has_others": True, "is_heard": False, "was_heard": False}


@table(
    "facts, counts",
    {
        "nobody has heard": ({}, True),
        "a member has heard": ({"is_heard": True, "was_heard": True}, False),
        "the one who has heard is gone": ({"was_heard": True}, True),
        "and nobody else is in": ({"was_heard": True, "has_others": False}, False),
        "the only other has been removed unheard": ({"has_others": False}, True),
        "there has never been another": ({"has_others": False, "has_had_others": False}, False),
        "this device is out": ({"is_in": False}, False),
    },
)
def test_which_changes_are_unsent(facts, counts):
    assert is_unsent(**UNHEARD | facts) == counts
