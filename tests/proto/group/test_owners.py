"""Several owners, ranked by age (docs/wire/groups.md#owners)."""

import pytest

from kits.group_kit import admitted, contents, founded, invited, level, signed
from kits.named_rows import table
from kukuri_sidecar.errors import DecodeError, NotPermitted
from kukuri_sidecar.proto.group.asking import can_return
from kukuri_sidecar.proto.group.rehearsal import copy_of
from kukuri_sidecar.proto.group.versions import SAVED_CHANGES, Versions
from kukuri_sidecar.rooms.leaving import losses
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import LAST_MS, LOG_VERSION, End, Promote, encode_record


def person(group, of):
    return group.roster.active[of.device.endpoint_id].person


def roles(group, *others):
    return [group.roster.role_of(one.log.by_key[one.device.endpoint_id][0].person) for one in others]


def promote(owner, other, *rest):
    owner.promote(person(owner, other))
    level(owner, other, *rest)
    other.do_chores()
    level(owner, other, *rest)


@pytest.fixture
def club():
    """Ada has promoted Sue and then Tom; Uma was promoted by Sue without knowing of Tom."""
    ada = founded()
    named = {"ada": ada} | {name: admitted(ada) for name in ("sue", "tom", "uma", "admin", "member")}
    everybody = named.values()
    level(*everybody)
    ada.appoint(person(ada, named["admin"]))
    promote(ada, named["sue"], *everybody)
    promote(ada, named["tom"])
    promote(named["sue"], named["uma"])
    level(*everybody)
    return named


@table(
    "who, whom, may",
    {
        "the founder, a later owner": ("ada", "sue", True),
        "an earlier owner": ("sue", "tom", True),
        "a later owner": ("tom", "sue", False),
        "one of two at once": ("tom", "uma", False),
        "the other of them": ("uma", "tom", False),
        "an owner, the founder": ("sue", "ada", False),
        "an admin": ("admin", "tom", False),
        "an owner herself": ("sue", "sue", True),
        "the founder herself": ("ada", "ada", True),
    },
)
def test_who_can_end_an_owner(club, who, whom, may):
    actor, key = club[who], club[whom].own.person.key
    (grant,) = actor.roster.owners_with(key)
    forged = copy_of(actor)
    signer = forged.ownership or forged.own
    if may:
        actor.end(actor.find(key))
    else:
        with pytest.raises(NotPermitted, match="earlier owner"):
            actor.end(actor.find(key))
        with pytest.raises(DecodeError):
            forged._write(End((grant.id,), (), True), signer, forged.roster.office_of(signer.person))
    level(actor, club["member"])
    assert bool(club["member"].roster.owners_with(key)) != may


@pytest.mark.parametrize("role", ["admin", "member"])
def test_a_demoted_owner_stays_with_her_devices_and_her_key(club, role):
    ada, sue = club["ada"], club["sue"]
    (ada.make_admin if role == "admin" else ada.demote)(person(ada, sue))
    level(ada, sue)
    assert (roles(sue, sue), sue.is_in, sue.obstacle(sue.own.person)) == ([role], True, None)
    with pytest.raises(NotPermitted, match="only an owner"):
        sue.promote(person(sue, club["member"]))


def test_an_owner_lowers_neither_her_own_role_nor_that_of_an_earlier_one(club):
    tom = club["tom"]
    for change in (tom.make_admin, tom.demote):
        with pytest.raises(NotPermitted, match="by leaving"):
            change(tom.own.person)
        with pytest.raises(NotPermitted, match="earlier owner"):
            change(person(tom, club["sue"]))


def test_only_an_owners_key_promotes(club):
    admin, member = club["admin"], club["member"]
    with pytest.raises(DecodeError):
        member.log.add(signed(admin, Promote(person(admin, member).id), as_person=True))
    with pytest.raises(DecodeError):
        member.log.add(signed(club["ada"], Promote(member.own.person.id)))


def test_an_owner_steps_down_only_for_one_who_has_shown_her_key():
    ada = founded()
    sue = admitted(ada)
    for _ in range(2):
        with pytest.raises(NotPermitted, match="only owner"):
            ada.end([ada.own.person])
        assert ada.is_only_owner()
        ada.promote(person(ada, sue))
    promote(ada, sue)
    assert ada.is_only_owner([sue.device.endpoint_id])
    assert ada.would_step_down
    ada.leave()
    level(ada, sue)
    assert [sue.roster.role_of(one) for one in sue.roster.persons()] == ["owner"]
    assert sue.obstacle(sue.log.owner) == "withdrawn"
    sue.end([sue.log.owner])  # She can be removed like anybody who has left.


def test_an_owner_whom_an_admin_removes_meanwhile_returns_by_her_key():
    ada = founded()
    sue, admin = admitted(ada), admitted(ada)
    ada.appoint(person(ada, admin))
    level(ada, sue, admin)
    admin.end([person(admin, sue)])
    ada.promote(person(ada, sue))
    level(ada, sue, admin)
    assert (sue.standing, roles(ada, sue)) == ("removed", ["owner"])
    assert can_return(sue.roster, sue.device.endpoint_id, sue.keys)
    assert [ada.obstacle(one) for one in ada.log.persons_with(ada.log.owners[1].key)] == ["withdrawn", None]
    with pytest.raises(NotPermitted, match="invite her again"):
        ada.demote(ada.log.owners[1])


def test_a_person_with_two_grants_is_promoted_once_and_steps_down_with_both():
    ada = founded()
    guest = invited(ada, ticket=ada.invite("member", 1, LAST_MS)[1])
    for ticket in (guest.keys.ticket, ada.invite("member", 1, LAST_MS)[1]):
        guest.keys = GroupKeys(ada.keys.secret, is_keeper=False, ticket=ticket, person=guest.keys.person)
        request = guest.requests()[-1]
        ada.admit(ada.log.by_key[request.key][0], request)
    level(ada, guest)
    key = guest.own.person.key
    assert len(ada.roster.grants_of(key)) == 2
    promote(ada, guest)
    assert (len(ada.roster.owners_with(key)), guest.is_admin, guest.has_chores()) == (1, True, False)
    guest.leave()
    level(ada, guest)
    assert (ada.roster.grants_of(key), ada.doubts.listed()) == ([], [])


def test_an_owner_whose_office_has_ended_meanwhile_takes_a_new_one(club):
    sue, tom, admin = club["sue"], club["tom"], club["admin"]
    sue.promote(person(sue, admin))
    tom.demote(person(tom, admin))
    level(sue, tom, admin)
    assert not admin.is_admin
    admin.do_chores()
    assert (admin.is_admin, admin.has_chores()) == (True, False)


@pytest.mark.parametrize("carrier", ["ada", "member"])
def test_an_end_by_a_resigned_owners_backup_is_not_taken_from_her_own_device(club, carrier):
    ada, sue = club["ada"], club["sue"]
    backup = copy_of(ada)
    ada.leave()
    level(ada, sue)
    size = len(contents(backup))
    backup.end(backup.find(sue.own.person.key))
    taken = sue.log.add(
        encode_record(backup.log.entries[size].record), carrier=club[carrier].device.endpoint_id
    )
    assert (taken is None, sue.is_in) == (carrier == "ada",) * 2


def test_a_group_that_never_promotes_has_no_fence_and_a_second_promotion_adds_none(club):
    fences = [
        one
        for one in club["member"].log.entries
        if getattr(one.record.body, "boxes", b"") == b"\x93\x01\xc3\xc3"
    ]
    assert len(fences) == 1
    assert not club["member"].rulings.admins_only


@table(
    "who, version, is_refused",
    {
        "all are new": ("member", LOG_VERSION, False),
        "a member is older": ("member", 0, True),
        "a member is unknown": ("member", None, False),
        "an admin is unknown": ("admin", None, True),
        "a keeper is unknown": ("keeper", None, True),
        "the successor is unknown": ("successor", None, True),
        "a keeper is newer": ("keeper", LOG_VERSION + 300, False),
    },
)
def test_which_versions_keep_the_first_promotion_back(who, version, is_refused):
    ada = founded()
    named = {
        name: admitted(ada, "keeper" if name == "keeper" else "member")
        for name in ("member", "admin", "keeper", "successor")
    }
    ada.appoint(person(ada, named["admin"]))
    noted, versions = Versions(ada), Versions(ada)
    for name, one in named.items():
        if name != who or version is not None:
            noted.note(one.device.endpoint_id, version if name == who else LOG_VERSION)
    versions.load(noted.fresh)
    if is_refused:
        with pytest.raises(NotPermitted, match="force") as caught:
            versions.require_for_promotion(person(ada, named["successor"]).key)
        assert caught.value.details == {
            "needs": "update",
            "endpoint_ids": [named[who].device.endpoint_id.hex()],
        }
    else:
        versions.require_for_promotion(person(ada, named["successor"]).key)


def test_a_device_that_keeps_changing_its_version_fills_no_disk():
    ada = founded()
    versions, ben = Versions(ada), admitted(ada).device.endpoint_id
    for at in range(3 * SAVED_CHANGES + 1):
        versions.note(ben, at % 2)
        versions.note(bytes(32), at % 2)
    assert (len(versions.fresh), versions.older()) == (SAVED_CHANGES, [ben])


@table(
    "steps_down, is_heard, is_refused",
    {
        "unheard": (True, False, True),
        "heard": (True, True, False),
        "only a device leaves": (False, False, False),
    },
)
def test_when_stepping_down_is_refused(steps_down, is_heard, is_refused):
    assert (
        losses.of_stepping_down(steps_down=steps_down, is_heard=is_heard) == [losses.STAYS_OWNER] * is_refused
    )
