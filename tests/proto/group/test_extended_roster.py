"""A roster that has taken in retractions, or continues an earlier one, equals one that is built anew."""

from collections import Counter
from contextlib import suppress

import pytest

from kits.group_kit import NOW_MS, admitted, founded, level
from kukuri_sidecar.errors import NotPermitted
from kukuri_sidecar.proto.group.roster import Roster
from kukuri_sidecar.wire.group_log import Retract, encode_record
from sim.groups import Run, run


def facts(roster):
    members = roster.counted, roster.confirmed, roster.decisions, roster.active, roster.usable
    return roster.size, members, roster.landmarks, roster.inner_landmarks


def retract(group, author, seq):
    group.retract(Retract(author.id, NOW_MS, 1, seq, bytes(32)))
    return group.log.entries[-1].id


def test_in_the_simulation(monkeypatch):
    extend, write, heal, outcomes = Roster.extend, Run.write, Run.heal, Counter()

    def compared(roster):
        outcomes[is_extended := extend(roster)] += 1
        assert not is_extended or facts(roster) == facts(Roster(roster.log))
        return is_extended

    def continued(log, earlier=None):
        roster = Roster(log, earlier)
        if earlier and earlier.size:
            outcomes["continued"] += 1
            assert facts(roster) == facts(Roster(log))
        return roster

    def write_and_retract(self, node):
        write(self, node)
        with suppress(NotPermitted):
            self.retract(node)

    def heal_without_retracting(self):
        monkeypatch.setattr(Run, "write", write)
        heal(self)

    monkeypatch.setattr(Roster, "extend", compared)
    monkeypatch.setattr("kukuri_sidecar.proto.group.group.Roster", continued)
    monkeypatch.setattr(Run, "heal", heal_without_retracting)
    for seed in range(5):
        monkeypatch.setattr(Run, "write", write_and_retract)
        run(seed)
    assert outcomes[True] > 10
    assert outcomes["continued"] > 100


@pytest.mark.parametrize("is_removal_known", [False, True])
def test_a_removed_admins_retraction_is_void_in_either_order(is_removal_known):
    owner = founded()
    admin, member = admitted(owner), admitted(owner)
    owner.appoint(owner.roster.active[admin.device.endpoint_id].person)
    level(owner, admin, member)
    owner.end([owner.roster.active[admin.device.endpoint_id].person])
    name = retract(admin, member.own, 1)
    for other in (owner, admin) if is_removal_known else (admin, owner):
        before = member.roster
        for entry in other.log.entries:
            member.log.add(encode_record(entry.record))
        assert (member.roster is before) == (other is admin)
        assert facts(member.roster) == facts(Roster(member.log))
    assert member.log.by_id[name] not in member.roster.counted


def test_a_retraction_that_follows_an_end_is_a_landmark():
    owner = founded()
    member = admitted(owner)
    author = member.own
    member.leave()
    level(owner, member)
    assert not owner.roster.inner_landmarks
    name = retract(owner, author, 1)
    assert [one.id for one in owner.roster.inner_landmarks] == [name]
