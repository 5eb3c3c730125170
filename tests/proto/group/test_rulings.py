"""Which rulings apply, what they may take of the log, and two grants for one person."""

from contextlib import suppress
from random import Random

import pytest

from kits.group_kit import admitted, contents, founded, level, signed
from kits.ruling_kit import applicant, key_of, promote, returned
from kukuri_sidecar.errors import LimitReached, LocalProtocolError, NotPermitted, SidecarError
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.log import ENTRY_BYTES, Entry
from kukuri_sidecar.proto.group.rehearsal import copy_of
from kukuri_sidecar.proto.group.restrictions import restriction_of
from kukuri_sidecar.proto.group.rulings import Rulings
from kukuri_sidecar.wire.group_keys import ADMIN_BYTES, MAX_DECLINE_BYTES, RESERVE_BYTES
from kukuri_sidecar.wire.group_log import Share, encode_record
from kukuri_sidecar.wire.rulings import (
    MAX_DECLINED,
    RULING,
    AdminsOnly,
    Door,
    Hide,
    ReadOnly,
    as_share,
)


class Story:
    """Ada owns the group, Fay and Gus are admins, Ben is a member, and a stranger has asked to join."""

    def __init__(self, seed=1):
        self.ada = ada = founded(seed)
        self.fay, self.gus, self.ben = (admitted(ada) for _ in range(3))
        self.stranger, self.application = applicant(ada)
        promote(ada, self.fay, self.gus)
        self.keys = {name: key_of(getattr(self, name)) for name in ("ada", "fay", "gus", "ben")}
        self.keys |= {"first": self.keys["ben"], "stranger": self.application.request.person}
        self.meet()

    def meet(self):
        level(self.ada, self.fay, self.gus, self.ben)

    def tell(self, story):
        """Each step is "who does [whom]". Nobody hears of another's until "meet", or the end."""
        for step in [*story.split(", "), "meet"]:
            self.meet() if step == "meet" else self.do(*step.split())
        return self

    def do(self, who, verb, whom="ben"):
        group, key, is_on = getattr(self, who), self.keys[whom], not verb.startswith("un")
        match verb.removeprefix("un"):
            case "mutes":
                group.rule(key, ReadOnly(is_on))
            case "hides":
                group.rule(key, Hide(is_on))
            case "hushes":
                group.rule(group.log.group_id, AdminsOnly(is_on))
            case "opens":
                group.rule(self.application.door, Door(is_on))
            case "removes":
                group.end(group.find(key))
            case "promotes":
                # Like `group.set_role`, this leaves out the owner and those who have gone.
                person = next(iter(group.roster.grants_of(group.find(key)[0].person.key)), None)
                if person and person is not group.log.owner:
                    group.appoint(person)
            case "demotes":
                group.demote(group.find(key)[0])
            case "leaves":
                group.leave()
            case "approves":
                group.approve(self.application)
            case "relinks":
                group.open_door()
            case "declines":
                group.decline([bytes(32), self.application.request.device])
            case "readmits" | "restores":
                self.ben = returned(group, self.ben, self.ben.keys.person * (verb == "restores"))
                self.keys["ben"] = key_of(self.ben)
            case _:
                raise AssertionError(verb)

    def verdicts(self, group):
        rulings, ben = group.rulings, self.keys["ben"]
        found = {
            "read_only": rulings.is_read_only(ben),
            "hidden": ben in rulings.hidden,
            "admins_only": rulings.admins_only,
            "closed": not rulings.open_doors,
            "declined": rulings.is_declined(self.application.request.device),
            "in": self.application.request.device in group.roster.active,
        }
        return " ".join(name for name, is_so in found.items() if is_so)


CASES = {
    # 1: it must count
    "fay mutes": "read_only",
    "fay mutes, fay hushes, meet, ada demotes fay": "read_only admins_only",
    "fay mutes, fay hushes, fay unopens, fay declines, ada demotes fay": "",
    "fay hushes, meet, fay unhushes, ada removes fay": "admins_only",
    # 2: offices
    "fay mutes, ada promotes": "",
    "fay mutes, meet, ada promotes, ada demotes": "",
    "ada promotes, meet, ada demotes, fay mutes": "",
    "ada promotes, ada demotes, meet, fay mutes": "read_only",
    "fay removes, fay hides, ada promotes": "read_only hidden",
    # 3: hiding
    "fay hides": "",
    "fay hides, fay removes": "",
    "fay removes, fay hides": "read_only hidden",
    "ben leaves, meet, fay hides": "read_only hidden",
    "fay removes, fay hides, meet, gus unhides": "",
    "fay removes, ada demotes fay, meet, ada hides": "",
    "fay removes, ada demotes fay, meet, ada hides, ada removes": "",
    # 4: the latest
    "fay mutes, meet, gus unmutes": "",
    "fay mutes, gus unmutes, gus unmutes": "read_only",
    "fay mutes, fay unmutes, gus mutes, gus unmutes": "",
    "fay hushes, gus unhushes": "admins_only",
    "fay hushes, gus unhushes, meet, ada unhushes": "",
    "fay unopens, meet, gus opens": "closed",
    # 5: requests
    "fay declines": "declined",
    "fay declines, fay unopens": "closed",
    "fay declines, gus unopens, gus relinks": "",
    "fay declines, fay unopens, fay relinks, fay declines": "declined",
    "fay declines, meet, gus unopens, gus relinks, ada demotes gus": "declined",
    "fay approves, fay removes stranger, fay unopens, fay relinks": "declined",
    "fay declines, gus approves": "in",
    "fay declines, meet, gus approves": "in",
    "fay approves, fay removes stranger, gus approves, ada declines": "declined",
    # inheritance
    "fay mutes, ben leaves, fay readmits": "read_only",
    "fay mutes, ben leaves, fay readmits, ben leaves, fay readmits": "read_only",
    "fay mutes, ben leaves, fay readmits, fay unmutes": "",
    "fay mutes, ben leaves, fay readmits, fay unmutes, ben leaves, fay readmits": "",
    "fay mutes, ben leaves, fay readmits, meet, ada promotes": "",
    "ada mutes, ben leaves, ada readmits, ada promotes, meet, ben leaves, ada readmits": "",
    "ada promotes, meet, ben leaves, ada readmits, ada mutes": "read_only",
    "ben leaves, ada readmits, fay mutes first": "read_only",
    "fay removes, fay hides, fay readmits": "",
    "fay removes, fay hides, fay restores": "read_only hidden",
    "ada removes, ada hides, ada restores, ada promotes": "",
}


@pytest.mark.parametrize(("story", "expected"), CASES.items())
def test_which_rulings_apply(story, expected):
    told = Story().tell(story)
    assert [told.verdicts(one) for one in (told.ada, told.fay, told.gus)] == [expected] * 3


def test_a_member_cannot_rule_and_an_unknown_kind_means_nothing():
    story = Story()
    ada, ben, group_id = story.ada, story.ben, story.ada.log.group_id
    for verb in ("hushes", "declines", "approves"):
        with pytest.raises(NotPermitted):
            story.do("ben", verb)
    with pytest.raises(NotPermitted):
        ben.open_door()
    assert ada.log.add(signed(ben, as_share(group_id, AdminsOnly(True))))
    assert ada.log.add(signed(ada, Share(RULING, group_id, b"\x92\x09\xc3")))
    assert story.verdicts(ada) == ""


def shuffled(group, rng):
    """Return the same device with the same records in another order, and with another clock."""
    other = Group(group.keys, group.device, rng, lambda: 0)
    waiting = list(group.log.entries)
    while waiting:
        ready = [one for one in waiting if all(parent in other.log.by_id for parent in one.record.parents)]
        waiting.remove(entry := rng.choice(ready))
        other.log.add(encode_record(entry.record), is_trusted=True)
    return other


def outcome(story, group):
    roster, rulings, persons = group.roster, group.rulings, {one.person.key for one in group.log.devices}
    roles = {one.key: roster.role_of(one) for one in roster.persons()}
    active = {key: one.id for key, one in roster.active.items()}
    return roles, set(filter(rulings.is_read_only, persons)), rulings.hidden, active, story.verdicts(group)


@pytest.mark.parametrize("life", range(12))
def test_any_order_of_the_same_records_gives_the_same_rulings_and_roles(seed, life):
    rng, story = Random(f"{seed} {life}"), Story(life)
    verbs = (
        "mutes mutes unmutes hides hides unhides hushes unhushes removes promotes demotes approves declines"
    )
    for _ in range(50):
        if rng.random() < 0.4:
            level(*rng.sample([story.ada, story.fay, story.gus, story.ben], 2))
        whom = rng.choice(["ben", "ben", "first", "stranger", "stranger", "gus", "ada"])
        with suppress(SidecarError):
            story.do(rng.choice(["ada", "fay", "gus", "ben"]), rng.choice(verbs.split()), whom)
        if story.ben.device.endpoint_id not in story.ada.roster.active and rng.random() < 0.2:
            story.meet()
            story.do("ada", "readmits")
    story.meet()
    roles, read_only, hidden, *_ = expected = outcome(story, story.ada)
    for other in (story.fay, story.gus, *(shuffled(story.ada, rng) for _ in range(3))):
        assert outcome(story, other) == expected
    assert all(roles.get(person, "member") == "member" for person in read_only)
    assert hidden <= read_only
    assert all(map(story.ada.roster.is_retired, hidden))


def test_the_work_grows_no_faster_than_the_log(monkeypatch):
    story, calls, sees = Story().tell("ada promotes, ada demotes, ada removes"), [], Entry.sees
    monkeypatch.setattr(Entry, "sees", lambda *both: calls.append(1) or sees(*both))
    roster, costs = story.ada.roster, []
    for _ in range(2):
        story.tell(", ".join(["ada mutes, ada unmutes, ada hides, ada unhides"] * 10))
        assert story.verdicts(story.ada) == ""
        calls.clear()
        assert not Rulings(story.ada.roster).is_read_only(story.keys["ben"])
        costs.append(len(calls))
    assert 0 < costs[1] <= 2 * costs[0]
    assert story.ada.roster is roster


def test_a_rehearsal_has_the_rulings_and_keeps_its_own_to_itself():
    story = Story().tell("fay hushes")
    before, story.copy = contents(story.ada), copy_of(story.ada)
    story.do("copy", "removes")
    story.do("copy", "hides")
    assert story.verdicts(story.copy) == "read_only hidden admins_only"
    assert (story.verdicts(story.ada), contents(story.ada)) == ("admins_only", before)


# --- the log's limit ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("count", [MAX_DECLINED - 1, MAX_DECLINED])
def test_one_record_declines_a_full_list_and_repeating_writes_nothing(count):
    ada, devices = founded(), [number.to_bytes(32) for number in range(MAX_DECLINED + 1)]
    ada.open_door()
    size = len(ada.log.entries)
    with pytest.raises(LocalProtocolError):
        ada.decline(devices)
    for _ in range(2):
        ada.decline(devices[:count] * 2)
        assert len(ada.log.entries) == size + 1
    assert list(filter(ada.rulings.is_declined, devices)) == devices[:count]


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_the_declines_of_all_admins_take_a_bounded_part_of_the_log(beyond):
    story = Story().tell("fay declines")
    ada, charge = story.ada, len(contents(story.ada)[-1]) + ENTRY_BYTES
    assert ada.log.decline_bytes == charge
    ada.log.decline_bytes = MAX_DECLINE_BYTES - charge + beyond
    devices = [b"\1" * 32, b"\2" * 32]
    if beyond > 0:
        with pytest.raises(LimitReached) as refusal:
            ada.decline(devices)
        assert refusal.value.details["limit"] == "group_declines"
    else:
        ada.decline(devices)
    assert ada.rulings.is_declined(devices[1]) == (beyond <= 0)
    assert (
        story.tell("ada unopens, ada removes, ada hides").verdicts(ada).startswith("read_only hidden closed")
    )


def test_a_full_share_refuses_rulings_and_takes_a_removal():
    story = Story()
    story.ada.log.spent[story.ada.own.person.id, True] = ADMIN_BYTES - RESERVE_BYTES
    for verb in ("mutes", "hushes", "hides", "unopens", "declines", "approves"):
        with pytest.raises(LimitReached) as refusal:
            story.do("ada", verb)
        assert refusal.value.details["limit"] == "group_log_bytes"
    assert story.tell("ada removes").ben.standing == "removed"


# --- approval ----------------------------------------------------------------------------------------------


def test_an_approval_lets_one_device_in_and_nobody_else():
    story = Story().tell("fay approves")
    size, request = len(story.gus.log.entries), story.application.request
    story.do("gus", "approves")
    level(story.gus, story.stranger)
    assert (story.stranger.can_write, len(story.gus.log.entries)) == (True, size)
    (via,) = story.ben.log.by_key[request.key]
    assert story.ben.obstacle(via) == "used"
    assert (via.made[0].record.body.uses, via.made[0].record.body.expires_ms) == (1, 0)


@pytest.mark.parametrize("first", ["fay", "gus"])
def test_a_promotion_that_knew_one_of_two_grants_holds(first):
    story = Story()
    for admin in ("fay", "gus"):
        story.do(admin, "approves")
    level(story.ada, getattr(story, first))
    story.tell("ada promotes stranger, ada hushes")
    level(story.ada, twice := story.stranger)
    assert (twice.is_admin, restriction_of(twice)) == (True, None)
    assert [twice.roster.role_of(one) for one in twice.roster.persons() if one.key == key_of(twice)] == [
        "admin"
    ]
    level(story.tell("ada promotes stranger, ada demotes stranger").ada, twice)
    assert (twice.is_admin, restriction_of(twice)) == (False, "admins_only")


@pytest.mark.parametrize("step", ["stranger leaves", "stranger removes stranger", "fay removes stranger"])
def test_a_person_with_two_grants_goes_with_both(step):
    story = Story().tell("fay approves, gus approves")
    level(story.ada, story.stranger)
    assert len(story.ada.roster.grants_of(story.keys["stranger"])) == 2
    story.do(*step.split())
    level(story.ada, story.fay, story.stranger)
    roster = story.ada.roster
    assert (len(roster.persons()), len(roster.active), roster.away(), story.ada.in_doubt()) == (4, 4, [], [])


@pytest.mark.parametrize("keeps_person", [False, True])
@pytest.mark.parametrize("is_admin", [False, True])
def test_whoever_leaves_is_not_in_doubt_by_a_void_second_approval(is_admin, keeps_person):
    story = Story().tell("ada approves, gus approves, ada demotes gus")
    if is_admin:
        story.tell("ada promotes stranger")
    level(ada := story.ada, stranger := story.stranger)
    stranger.keeps_person = keeps_person
    stranger.leave()
    level(ada, stranger)
    assert (ada.in_doubt(), stranger.standing) == ([], "removed")
    assert not ada.rulings.is_declined(stranger.device.endpoint_id)


def test_an_admin_by_one_of_two_grants_leaves_and_may_ask_again():
    story = Story()
    for admin in ("fay", "gus"):
        story.do(admin, "approves")
    level(story.ada, story.fay)
    level(story.tell("ada promotes stranger").ada, stranger := story.stranger)
    stranger.leave()
    level(story.ada, stranger)
    assert stranger.standing == "removed"
    assert not story.ada.rulings.is_declined(stranger.device.endpoint_id)
