"""Rules of accounts that a seeded life meets rarely, or does not judge."""

import pytest

from kukuri_sidecar.errors import NotPermitted
from kukuri_sidecar.wire import account as wire
from kukuri_sidecar.wire.group_log import LAST_MS
from kukuri_sidecar.wire.hashes import content_hash
from sim.account_devices import Device, meet
from sim.accounts import Life


@pytest.fixture
def life():
    life = Life(0)
    life.settle()
    return life


def test_a_locked_device_changes_no_devices(life):
    phone, laptop, _ = life.devices
    for call in (phone.account.remove, phone.account.release, phone.account.unlock):
        with pytest.raises(NotPermitted):
            call(laptop.id)
    phone.enter_secret()
    seed, guest = phone.account.link("device", LAST_MS)[1], Device(life, "guest")
    meet(phone, laptop)
    life.invite(laptop, guest, life.home, "member", seed)
    assert guest.open[life.home].standing == "waiting"
    phone.account.lock()
    meet(phone, guest)
    assert guest.open[life.home].standing == "withdrawn"


@pytest.mark.parametrize("cause", ["recovery", "removal"])
def test_a_held_device_gets_no_group_until_it_is_released(life, cause):
    phone, laptop, tablet = life.devices
    if cause == "recovery":
        life.devices.append(phone := Device(life, "new"))
        phone.enter_secret()
    else:
        (group,) = phone.groups().values()
        group.end(group.find(laptop.id))
    life.settle()
    room = life.new_room(tablet)
    life.settle()
    assert room in phone.open
    assert room not in laptop.open
    phone.enter_secret()
    phone.account.release(laptop.id)
    life.lock(phone)
    life.settle()
    assert laptop.open[room].is_in


def test_a_stale_device_takes_back_its_link_and_spares_the_others(life):
    phone, laptop, tablet = life.devices
    phone.enter_secret()
    phone.account.remove(laptop.id)
    phone.work()
    room = life.new_room(tablet)
    for other in (laptop, laptop, phone, life.friend):
        tablet.work()
        meet(tablet, other)
        other.work()
    meet(phone, life.friend)
    assert laptop.open[room].is_in
    assert life.friend.open[room].roster.active.keys() == {phone.id, tablet.id, life.friend.id}
    assert len([one for one in tablet.open[room].log.grants.values() if one.kind == "link"]) == 2


def test_a_removal_that_a_kill_cuts_short_asks_for_the_secret(life):
    phone, laptop, _ = life.devices
    laptop.enter_secret()
    laptop.account.remove(phone.id)
    laptop.account.work()
    laptop.save_log(life.home)
    laptop.start()
    assert "unlock" in laptop.account.status().rooms[0].note
    laptop.enter_secret()
    assert all(phone.id not in one.roster.active for one in laptop.open.values())


def test_the_seed_of_an_earlier_link_admits_no_twin(life):
    phone, laptop, _ = life.devices
    life.invite(phone, laptop, room := life.new_room(phone), "device")
    life.settle()
    life.steal(laptop)
    life.thief.admit_twins()
    meet(life.thief, life.friend)
    assert life.thief.twin.id in life.friend.open[room].roster.active
    life.help()
    assert phone.account.removal(laptop.id) == ([], [], [])
    life.check_thief()


def test_leaving_before_the_others_have_come_keeps_the_person(life):
    phone = life.devices[0]
    life.invite(life.friend, phone, room := life.found_room(life.friend), "member")
    person = phone.open[room].own.person
    phone.account.leaving(room)
    phone.open[room].leave()
    assert not person.is_ended


@pytest.mark.parametrize("count", [wire.MAX_KEYS - 1, wire.MAX_KEYS, wire.MAX_KEYS + 1])
def test_an_author_has_a_share_of_keys(life, count):
    phone, laptop, _ = life.devices
    room, values = bytes(32), [at.to_bytes(wire.SEALED_KEY_BYTES) for at in range(count)]
    laptop.write({wire.encode_name("key", room, content_hash(room + one)): one for one in values})
    meet(phone, laptop)
    assert bool(phone.account.status().rooms[0].note) == (count > wire.MAX_KEYS)
    assert sum(one.room == room for one in phone.account.ledger.keys.values()) == min(count, wire.MAX_KEYS)
