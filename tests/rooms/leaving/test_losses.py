"""Why a leave is refused (docs/reference/topics.md#leaving and docs/reference/groups.md#leaving)."""

from typing import get_args

import pytest

from kits.group_kit import admitted, founded, invited, level
from kits.named_rows import table
from kukuri_sidecar.common_types import LossReason
from kukuri_sidecar.errors import LastCopy
from kukuri_sidecar.proto.file_handover import is_orphan
from kukuri_sidecar.rooms.leaving import losses
from kukuri_sidecar.rooms.leaving.losses import LAST_ADMIN, LAST_READER, OWNERS_KEY, Reader
from kukuri_sidecar.terminal import chat_group

OWNER = Reader(b"desktop", b"ada", is_owner=True, is_admin=True, has_key=True)
RECOVERED = OWNER._replace(key=b"laptop")
LINKED = OWNER._replace(key=b"phone", has_key=False)
ADMIN = Reader(b"ben's", b"ben", is_owner=False, is_admin=True, has_key=True)
MEMBER = Reader(b"cem's", b"cem", is_owner=False, is_admin=False, has_key=True)
GUEST = MEMBER._replace(key=b"dan's", person=b"dan")
EXPORTED = {"is_key_elsewhere": True}


@table(
    "own, others, facts, lost",
    {
        "a member among members": (MEMBER, [GUEST], {}, []),
        "the last reader": (MEMBER, [], {}, [LAST_READER]),
        "the last reader of nothing": (MEMBER, [], {"has_content": False}, []),
        "the other device goes too": (MEMBER, [GUEST], {"going": [GUEST.key]}, [LAST_READER]),
        "the other person goes too": (MEMBER, [GUEST], {"going": [GUEST.person]}, [LAST_READER]),
        "one of two others goes too": (MEMBER, [GUEST, ADMIN], {"going": [GUEST.key]}, []),
        "an owner alone leaves nobody without an admin": (OWNER, [], {"has_content": False}, []),
        "an export has no messages": (OWNER, [], EXPORTED, [LAST_READER]),
        "the only owner": (OWNER, [MEMBER], {}, [OWNERS_KEY, LAST_ADMIN]),
        "an admin does not replace the key": (OWNER, [MEMBER, ADMIN], {}, [OWNERS_KEY]),
        "nor does an owner who has not shown hers": (
            OWNER,
            [ADMIN._replace(is_owner=True)],
            {},
            [OWNERS_KEY],
        ),
        "a linked device does not replace the key": (OWNER, [LINKED], {}, [OWNERS_KEY]),
        "the owner has exported her key": (OWNER, [MEMBER], EXPORTED, []),
        "a device has joined with her key": (OWNER, [MEMBER, RECOVERED], {}, []),
        "that device goes too": (OWNER, [ADMIN, RECOVERED], {"going": [RECOVERED.key]}, [OWNERS_KEY]),
        "no key brings back a removed person": (
            OWNER,
            [MEMBER],
            EXPORTED | {"going": [OWNER.person]},
            [OWNERS_KEY, LAST_ADMIN],
        ),
        "the owner's last device has no key to lose": (LINKED, [MEMBER], {}, [LAST_ADMIN]),
        "the account has that key": (LINKED, [MEMBER], EXPORTED, []),
        "the last admin": (ADMIN, [MEMBER], {}, [LAST_ADMIN]),
        "an admin's export does not help": (ADMIN, [MEMBER], EXPORTED, [LAST_ADMIN]),
        "another admin stays": (ADMIN, [MEMBER, LINKED], {}, []),
        "the other admin goes too": (ADMIN, [MEMBER, OWNER], {"going": [OWNER.key]}, [LAST_ADMIN]),
    },
)
def test_what_a_group_loses(own, others, facts, lost):
    usual = {"going": (), "has_content": True, "is_key_elsewhere": False}
    assert losses.of_group(own, others, **usual | facts) == lost


@table(
    "has_unsent, has_files, is_out, lost",
    {
        "all is sent": (False, False, False, []),
        "writes": (True, False, False, [losses.UNSENT]),
        "files": (False, True, False, [losses.FILES]),
        "both": (True, True, False, [losses.UNSENT, losses.FILES]),
        "removed, and all is sent": (False, False, True, []),
        "removed, so staying is no remedy": (True, True, True, [losses.UNSENDABLE, losses.UNSENDABLE_FILES]),
    },
)
def test_what_only_this_device_holds(has_unsent, has_files, is_out, lost):
    assert losses.of_writes(has_unsent=has_unsent, has_files=has_files, is_out=is_out) == lost


@table(
    "is_private, remove_blobs, is_at_stake",
    {
        "a public topic's are still served": (False, False, False),
        "unless they are removed": (False, True, True),
        "a private topic's are not": (True, False, True),
    },
)
def test_whose_files_are_at_stake(is_private, remove_blobs, is_at_stake):
    assert losses.risks_files(is_private=is_private, remove_blobs=remove_blobs) == is_at_stake


@table(
    "has_settings, is_sent, has_last_key, reasons",
    {
        "an empty account": (False, False, False, []),
        "settings that nobody has": (True, False, False, ["unsent"]),
        "settings that are sent": (True, True, False, []),
        "the last key of a group": (False, True, True, ["last_admin"]),
        "both": (True, False, True, ["unsent", "last_admin"]),
    },
)
def test_what_an_account_loses(has_settings, is_sent, has_last_key, reasons):
    lost = losses.of_account(has_settings=has_settings, is_sent=is_sent, has_last_key=has_last_key)
    assert losses.reasons_of(lost) == reasons


def test_a_refusal_has_each_remedy_and_each_reason_once():
    losses.refuse([])
    lost = [losses.FILES, OWNERS_KEY, LAST_ADMIN]
    with pytest.raises(LastCopy, match="discard") as refusal:
        losses.refuse(lost)
    assert refusal.value.details == {"reasons": ["files", "last_admin"]}
    assert all(one.text in refusal.value.message for one in lost)


def test_the_readers_are_the_devices_of_the_log():
    ada = founded()
    phone, ben, cem, keeper = (admitted(ada, role) for role in ("device", "member", "member", "keeper"))
    ada.appoint(ada.roster.active[ben.device.endpoint_id].person)
    level(ada, phone, ben, cem, keeper)
    flags = {
        ada: (True, True, True),
        phone: (True, True, False),
        ben: (False, True, True),
        cem: (False, False, True),
    }
    readers = {one: Reader(one.device.endpoint_id, one.own.person.key, *flags[one]) for one in flags}
    for group, reader in readers.items():
        own, others = losses.readers_of(group)
        assert (own, sorted(others)) == (reader, sorted(one for one in readers.values() if one != reader))
        assert losses.is_owners_device(group) == reader.is_owner
    waiting = invited(ada)
    assert (losses.readers_of(keeper), losses.readers_of(waiting)) == (None, None)
    assert not losses.is_owners_device(waiting)


SIBLING = MEMBER._replace(key=b"cem's laptop", has_key=False)


@table(
    "others, going, has_open_link, stays",
    {
        "only other people": ([GUEST], [], False, False),
        "another device": ([GUEST, SIBLING], [], False, True),
        "that device goes too": ([SIBLING], [SIBLING.key], False, False),
        "the person goes": ([SIBLING], [MEMBER.person], True, False),
        "an open link": ([], [], True, True),
    },
)
def test_whether_a_person_stays(others, going, has_open_link, stays):
    siblings = losses.siblings_of(MEMBER, others, going)
    assert losses.stays(MEMBER, siblings, going, has_open_link=has_open_link) == stays


def flags(names, true):
    return {name: name in true.split() for name in names.split()}


@table(
    "sibling, true, is_safe",
    {
        "a linked device lacks it": (SIBLING, "", False),
        "a device that has it": (SIBLING._replace(has_key=True), "", True),
        "exported": (SIBLING, "is_exported", True),
        "we have joined with it": (SIBLING, "came_by_key", True),
        "in the account": (SIBLING, "is_in_account", True),
    },
)
def test_where_a_persons_key_is_safe(sibling, true, is_safe):
    assert losses.is_key_safe([sibling], **flags("is_exported came_by_key is_in_account", true)) == is_safe


@table(
    "true, reads_all",
    {
        "by a plain link": ("", False),
        "the first device": ("is_first", True),
        "handed over": ("has_handover", True),
        "by the account": ("account_hands_over", True),
        "by the account, and still waiting": ("account_hands_over awaits_handover", False),
    },
)
def test_which_device_reads_all_private_messages(true, reads_all):
    names = "is_first has_handover account_hands_over awaits_handover"
    assert losses.reads_all(**flags(names, true)) == reads_all


@table(
    "true, has_reader",
    {
        "only for this device": ("is_of_person", False),
        "also for another": ("is_of_person knew_sibling knew_removal", True),
        "for a key that is safe": ("is_of_person is_key_safe", True),
        "not for the key after a removal": ("is_of_person is_key_safe knew_removal", False),
        "for an earlier person": ("knew_sibling is_key_safe", False),
    },
)
def test_who_else_reads_a_private_message(true, has_reader):
    names = "is_of_person knew_sibling is_key_safe knew_removal"
    assert losses.has_other_reader(**flags(names, true)) == has_reader


@table(
    "own, true, lost",
    {
        "the last key": (MEMBER, "", [losses.LAST_KEY]),
        "the key is safe": (MEMBER, "is_key_safe", []),
        "this device lacks the key": (SIBLING, "", []),
        "the owner's key has its own reason": (OWNER, "", []),
        "messages": (OWNER, "has_last_messages", [losses.PRIVATE_MESSAGES]),
        "both": (MEMBER, "has_last_messages", [losses.LAST_KEY, losses.PRIVATE_MESSAGES]),
    },
)
def test_what_a_person_loses(own, true, lost):
    assert losses.of_person(own, **flags("is_key_safe has_last_messages", true)) == lost


@table(
    "are_adders_in, counts",
    {
        "its adder has gone": ([False], True),
        "its adder is in": ([True], False),
        "one of two adders is in": ([False, True], False),
    },
)
def test_which_files_may_depend_on_a_keeper(are_adders_in, counts):
    assert is_orphan(are_adders_in=are_adders_in) == counts


@table(
    "tickets, insists, lost",
    {
        "it has none alone": ([], False, []),
        "it has one": (["blob"], False, None),
        "the host insists": (["blob"], True, [losses.KEEPERS_FILES]),
    },
)
def test_what_a_keepers_removal_loses(tickets, insists, lost):
    if lost is None:
        with pytest.raises(LastCopy, match="not removed"):
            losses.of_keeper(tickets, insists=insists)
    else:
        assert losses.of_keeper(tickets, insists=insists) == lost


def test_the_terminal_has_words_for_each_reason():
    assert set(chat_group.LOSSES) == set(get_args(LossReason))
