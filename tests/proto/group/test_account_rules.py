"""Rules of accounts that a seeded life meets rarely, or does not judge."""

import pytest

from kukuri_sidecar.errors import NotAdmitted, NotPermitted, Removed, UnknownMember, UnknownTopic
from kukuri_sidecar.proto.group.account import status
from kukuri_sidecar.proto.group.account.core import first_ledger
from kukuri_sidecar.proto.group.account.entering import TURN_MS
from kukuri_sidecar.proto.group.account.home import paper_id
from kukuri_sidecar.proto.group.asking import public_key
from kukuri_sidecar.wire import account as wire
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import LAST_MS
from kukuri_sidecar.wire.hashes import content_hash
from sim.account_devices import Device, meet
from sim.accounts import Life


@pytest.fixture
def life():
    life = Life(0)
    life.settle()
    return life


def club(life, *members):
    """Return a new group of the friend, in which each of these devices is a person of its own."""
    room = life.found_room(life.friend)
    for one in members:
        life.invite(life.friend, one, room, "member")
    return room


def shown(device, room):
    return next(one for one in device.account.status().rooms if one.topic_id == room)


def tell(first, second):
    """Let two devices meet in the home alone."""
    first.work()
    meet(first, second, [first.life.home])
    second.work()


def link(host, guest):
    host.enter_secret()
    host.life.link(host, guest)
    host.life.devices.append(guest)


def ask(host, guest, person=bytes(32)):
    """Give the guest a link to the account, with which it has reached nobody yet."""
    host.enter_secret()
    seed = host.account.link("device", LAST_MS)[1]
    guest.save_ledger(first_ledger("link", guest.groups(), private_messages=True))
    guest.join(GroupKeys(host.account.home.keys.secret, is_keeper=False, ticket=seed, person=person))


def remove(device, other):
    """Return the result once the friend has heard."""
    device.enter_secret()
    device.account.remove(other.id)
    device.work()
    meet(device, device.life.friend)
    return device.account.removal(other.id)


def restored(device):
    copy = Device(device.life, "copy", device.disk)
    copy.disk.seeds.insert(0, device.life.rng.randbytes(32))
    copy.start()
    copy.enter_secret()
    return copy


def be_refused(life, device, room):
    """Have a device ask with an invitation that has expired."""
    life.invite(life.friend, device, room, "member", life.friend.open[room].invite("member", 1, 1)[1])
    assert device.open[room].standing == "expired"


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
    assert shown(laptop, room).note == status.HELD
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


def test_two_devices_meet_by_the_secret_although_each_has_removed_another(life):
    phone, laptop, _ = life.devices
    first, second = Device(life, "first"), Device(life, "second")
    for new, old in ((first, phone), (second, laptop)):
        new.enter_secret()
        tell(old, new)
        remove(new, old)
    tell(first, second)
    assert first.id in second.account.status().devices
    assert second.id in first.account.status().devices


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


# --- who is in the account ----------------------------------------------------------------------------------


def test_calls_refuse_this_device_the_secret_and_unknown_ids(life):
    phone = life.devices[0]
    phone.enter_secret()
    for name in (phone.id, paper_id(phone.account.home.log)):
        with pytest.raises(NotPermitted):
            phone.account.remove(name)
    for call, error in ((phone.account.remove, UnknownMember), (phone.account.add, UnknownTopic)):
        with pytest.raises(error):
            call(life.friend.id)


def test_a_removed_device_has_no_way_back(life):
    (phone, laptop, tablet), (room,) = life.devices, life.rooms
    laptop.enter_secret()
    remove(phone, laptop)
    meet(phone, laptop, [life.home])
    for call, argument in ((laptop.account.unlock, life.secret), (laptop.account.add, room)):
        with pytest.raises(Removed):
            call(argument)
    with pytest.raises(UnknownMember):
        phone.account.release(laptop.id)
    assert laptop.account.status().note == status.REMOVED
    assert not laptop.account.leave()[0].entries
    laptop.erase(life.home)
    ask(phone, laptop)
    meet(phone, laptop)
    assert not laptop.account.home.is_in
    laptop.erase(life.home)
    laptop.start()
    laptop.enter_secret()
    for one in (laptop, phone):
        meet(one, tablet)
    assert tablet.account.status().devices[laptop.id] == "removed"


def test_a_link_works_only_at_the_device_that_made_it(life):
    phone, laptop, _ = life.devices
    ask(phone, guest := Device(life, "guest"))
    laptop.enter_secret()
    meet(phone, laptop)
    for host, standing in ((laptop, "waiting"), (phone, "active")):
        meet(host, guest)
        assert guest.account.status().standing == standing


def test_no_two_devices_own_the_same_entries(life):
    phone, laptop, _ = life.devices
    ask(phone, guest := Device(life, "guest"), laptop.account.home.keys.person)
    meet(phone, guest)
    assert guest.id not in phone.account.status().devices


def test_a_device_that_was_let_in_without_the_secret_writes_nothing(life):
    phone, laptop, _ = life.devices
    ask(phone, guest := Device(life, "guest"))
    meet(phone, laptop)
    laptop.account.home.admit_to_home = None
    meet(laptop, guest)
    assert guest.account.home.is_in
    with pytest.raises(NotAdmitted):
        guest.account.require_writer()


def test_a_recovery_that_is_given_up_writes_nothing(life):
    (new := Device(life, "new")).enter_secret()
    club(life, new)
    assert new.account.status().note == status.RECOVERING
    assert not new.account.leave()[0].entries


def test_a_device_that_was_linked_during_a_removal_asks_for_the_secret(life):
    phone, laptop, tablet = life.devices
    remove(tablet, laptop)
    link(phone, new := Device(life, "new"))
    for one in (tablet, new):
        meet(one, life.keeper)
    assert new.account.status().note == status.UNREADABLE
    new.enter_secret()
    new.account.lock()
    assert new.account.status().note is None


# --- what a removal does, and admits to ---------------------------------------------------------------------


def test_a_device_that_joined_by_the_secret_exposes_every_group(life):
    (new := Device(life, "new")).enter_secret()
    meet(phone := life.devices[0], new)
    assert remove(phone, new).exposed == list(life.rooms)


@pytest.mark.parametrize("is_of_account", [True, False])
def test_a_copy_exposes_every_group_while_its_original_is_in_the_account(life, is_of_account):
    phone, laptop, _ = life.devices
    original, copy = laptop if is_of_account else Device(life, "old"), Device(life, "copy")
    copy.disk.seeds += original.disk.seeds
    copy.start()
    link(phone, copy)
    tell(copy, phone)
    assert remove(phone, copy).exposed == list(life.rooms) * is_of_account
    remove(phone, laptop)
    assert phone.account.removal(copy.id).exposed == []


def test_a_flood_of_reports_hides_no_exposed_group(life):
    phone, laptop, _ = life.devices
    report = wire.encode_report(wire.Report("left", has_key=True))
    rooms = [*(at.to_bytes(32) for at in range(wire.MAX_KEYS + 1)), club(life, phone)]
    laptop.write({wire.encode_name("room", one): report for one in rooms})
    meet(phone, laptop)
    assert remove(phone, laptop).exposed == [*rooms[: wire.MAX_KEYS], rooms[-1]]


def test_a_removal_spares_a_local_group_but_names_one_that_has_the_device(life):
    (phone, laptop, _), new, guest = life.devices, Device(life, "new"), Device(life, "guest")
    diary, both = life.found_room(new), club(life, laptop, new)
    seed = new.open[diary].invite("device", 1, LAST_MS)[1]
    link(phone, new)
    assert {diary, both} & set(remove(new, laptop).pending) == {both}
    life.invite(new, guest, diary, "device", seed)
    assert guest.open[diary].is_in


def test_a_group_whose_key_the_account_lacks_holds_up_no_removal(life):
    (phone, laptop, _), room = life.devices, club(life)
    life.friend.open[room].invite("device", 1, LAST_MS)
    for one in (laptop, phone):
        life.invite(life.friend, one, room, "device")
    assert remove(phone, laptop) == ([], [room], [life.friend.id])


def test_a_group_of_one_is_pending_while_the_device_has_a_link(life):
    phone, laptop, _ = life.devices
    room = life.found_room(phone)
    phone.enter_secret()
    phone.account.remove(laptop.id)
    assert room in phone.account.removal(laptop.id).pending
    assert phone.account.status().note == status.UNFINISHED
    phone.work()
    assert room not in phone.account.removal(laptop.id).pending


def test_a_group_is_pending_if_the_device_may_have_entered_unseen(life):
    phone, laptop, tablet = life.devices
    room = club(life, phone)
    tell(phone, laptop)
    tell(laptop, phone)
    assert remove(phone, laptop).pending == [room]
    assert room in remove(laptop, tablet).pending


def test_a_removed_keeper_keeps_its_place_in_groups(life):
    phone, (room,) = life.devices[0], life.rooms
    life.invite(phone, life.keeper, room, "device")
    assert remove(phone, life.keeper) == ([], [], [])
    assert [life.keeper.id in phone.open[one].roster.active for one in (life.home, room)] == [False, True]
    life.settle()  # It fails if the removal is written again and again.


def test_a_device_that_keeps_a_group_is_no_person_in_it(life):
    (phone, laptop, _), room = life.devices, club(life)
    for one, role in ((laptop, "keeper"), (phone, "member")):
        life.invite(life.friend, one, room, role)
    assert shown(phone, room).status == "in"
    assert (remove(phone, laptop).exposed, shown(phone, room).note) == ([], None)


# --- which groups follow ------------------------------------------------------------------------------------


def test_a_group_in_which_the_devices_are_two_persons_does_not_follow(life):
    phone, laptop, tablet = life.devices
    room = club(life, laptop, phone)
    tell(phone, tablet)
    assert room not in tablet.open
    assert (shown(phone, room).status, shown(phone, room).note) == ("local", status.SPLIT)
    with pytest.raises(NotPermitted):
        phone.account.add(room)
    assert (remove(phone, laptop).pending, shown(phone, room).note) == ([room], status.STRANGER)


def test_unlocking_does_not_undo_a_removal_by_the_group(life):
    phone, laptop, _ = life.devices
    life.invite(phone, laptop, room := club(life, phone), "device")
    meet(phone, life.friend)
    (group := life.friend.open[room]).end(group.find(laptop.id))
    for one in (phone, laptop):
        meet(one, life.friend)
    laptop.enter_secret()
    life.settle()
    assert laptop.id not in group.roster.active
    assert shown(laptop, room).note == status.SHUT_OUT
    with pytest.raises(Removed):
        laptop.account.add(room)


@pytest.mark.parametrize(("role", "is_added"), [("member", True), ("device", False)])
def test_no_link_replaces_an_invitation_of_the_host(life, role, is_added):
    phone, laptop, _ = life.devices
    group = life.friend.open[room := club(life, phone)]
    seed, person = group.invite(role, 1, LAST_MS)[1], bytes(32) * (role == "member")
    laptop.join(GroupKeys(group.keys.secret, is_keeper=False, ticket=seed, person=person))
    if is_added:
        laptop.account.add(room)
    for _ in range(2):
        life.now_ms += TURN_MS
        tell(phone, laptop)
    for one in (phone, laptop):
        meet(one, life.friend)
    assert shown(laptop, room).person == public_key(person or group.keys.person)


def test_a_link_replaces_a_refused_invitation_unless_the_group_is_local(life):
    (phone, laptop, _), new = life.devices, Device(life, "new")
    room = club(life, phone)
    for one in (laptop, new):
        be_refused(life, one, room)
    link(phone, new)
    for one in (laptop, new):
        tell(phone, one)
        meet(phone, one)
    assert (laptop.open[room].is_in, new.open[room].is_in) == (True, False)


@pytest.mark.parametrize("holds", ["the log", "a person's key"])
def test_a_link_with_a_false_access_key_erases_no_group(life, holds):
    phone, laptop, _ = life.devices
    if holds == "the log":
        (room,), laptop = life.rooms, restored(laptop)
        laptop.account.lock()
    else:
        be_refused(life, laptop, room := club(life, phone))
    phone.work()
    false = wire.seal(room, bytes(96), laptop.id, wire.binding(life.home, "link", room), life.rng.getrandbits)
    phone.write({wire.encode_name("link", room, laptop.id): false})
    meet(phone, laptop, [life.home])
    before = laptop.disk.keys[room]
    for _ in range(2):
        life.now_ms += TURN_MS
        laptop.work()
    assert laptop.disk.keys[room] == before


def test_a_sealed_key_does_not_overwrite_that_of_another_person(life):
    phone, new = life.devices[0], Device(life, "new")
    room = club(life, phone)
    phone.work()
    new.enter_secret()
    be_refused(life, new, room)
    before = new.disk.keys[room]
    tell(phone, new)
    assert (shown(new, room).recoverable, new.disk.keys[room]) == (True, before)


def test_a_device_that_came_by_its_link_stores_no_key_although_it_has_tried_that_too(life):
    phone, laptop, _ = life.devices
    room = club(life, phone)
    tell(phone, laptop)
    meet(phone, Device(life, "laptop, which misses the answer", laptop.disk))
    laptop.contacts.add(room)
    laptop.enter_secret()
    assert not laptop.open[room].lent_request
    life.now_ms += TURN_MS
    laptop.work()
    assert laptop.open[room].lent_request
    meet(phone, laptop)
    laptop.work()
    assert laptop.open[room].is_in
    assert phone.open[room].keys.person not in laptop.disk.content()


def test_a_sealed_key_is_on_the_disk_only_from_entering_by_it_until_catching_up(life):
    phone, new = life.devices[0], Device(life, "new")
    key = phone.open[room := club(life, phone)].keys.person
    phone.work()
    meet(phone, tablet := life.devices[2], [life.home])
    link(tablet, new)
    meet(tablet, new)
    new.enter_secret()
    for _ in range(2):
        new.work()
        assert key not in new.disk.content()
    meet(new, life.friend)
    new.level.clear()
    for _ in range(2):
        new.work()
    assert (key in new.disk.content(), shown(new, room).note) == (True, status.BORROWED)
    meet(new, life.friend)
    new.work()
    assert key not in new.disk.content()
    assert not any(name.startswith(b"key/") for name, _ in new.entries(new.account.home.own.person.key))


def test_only_the_true_key_makes_a_group_recoverable(life):
    (phone, laptop, _), room = life.devices, club(life)
    life.invite(life.friend, phone, room, "device")
    phone.enter_secret()
    seed, paper = life.friend.open[room].keys.person, paper_id(phone.account.home.log)
    for offered in (seed[1:], bytes(32), seed):
        bound_to = wire.binding(life.home, "key", room)
        value = wire.seal(public_key(seed), bytes(32) + offered, paper, bound_to, life.rng.getrandbits)
        laptop.write({wire.encode_name("key", room, content_hash(room + value)): value})
        meet(phone, laptop)
        assert shown(phone, room).recoverable == (offered == seed)


def test_a_group_that_waits_says_why(life):
    phone, laptop, _ = life.devices
    room = club(life, phone)
    tell(phone, laptop)
    for refusal, words in ((None, status.NO_MEMBER), ("used", status.NO_LINK), ("full", "as many devices")):
        laptop.open[room].refusal = refusal
        assert words in shown(laptop, room).note


def test_work_in_the_middle_of_leaving_does_not_bring_the_group_back(life):
    laptop, (room,) = life.devices[1], life.rooms
    laptop.account.leaving(room)
    laptop.work()
    laptop.open[room].leave()
    meet(laptop, life.friend)
    laptop.erase(room)
    life.settle()
    assert room not in laptop.open


def test_the_account_does_not_hear_of_a_local_group_that_is_left(life):
    phone, new = life.devices[0], Device(life, "new")
    diary = life.found_room(new)
    link(phone, new)
    new.account.leaving(diary)
    new.erase(diary)
    tell(new, phone)
    assert [one.topic_id for one in phone.account.status().rooms] == list(life.rooms)


def test_a_device_that_a_group_has_removed_returns_only_while_it_is_unlocked(life):
    phone, laptop, _ = life.devices
    group = life.friend.open[room := club(life, phone)]
    life.settle()
    group.end([group.find(phone.id)[0].person])
    life.settle()
    life.invite(life.friend, phone, room, "member")
    laptop.write({wire.encode_name("room", room): wire.encode_report(wire.Report("waiting"))})
    meet(laptop, phone, [life.home])
    tell(phone, laptop)
    assert not phone.open[room].open_links(phone.open[room].own.person)
    for stays_unlocked in (False, True):
        laptop.enter_secret()
        laptop.account.add(room)
        laptop.work()
        if not stays_unlocked:
            laptop.account.lock()
            laptop.enter_secret()
        life.settle()
        assert (laptop.id in group.roster.active) == stays_unlocked


def test_a_restored_owner_waits_for_a_member_if_the_group_has_one(life):
    phone, laptop, _ = life.devices
    alone, shared = life.found_room(phone), life.found_room(phone)
    life.invite(phone, life.friend, shared, "member")
    life.settle()
    copy = restored(laptop)
    for _ in range(3):
        life.now_ms += TURN_MS
        copy.work()
    assert (copy.open[alone].is_in, copy.open[shared].is_in) == (True, False)


def test_a_device_cannot_say_that_a_group_was_left_before_it_came(life):
    (phone, laptop, _), room = life.devices, club(life)
    laptop.write({wire.encode_name("room", room): wire.encode_report(wire.Report("left", known=b""))})
    meet(phone, laptop)
    assert remove(phone, laptop).pending == [room]


def test_a_device_that_had_the_key_of_a_group_cannot_hide_it_by_erasing_its_report(life):
    (phone, laptop, tablet), room = life.devices, club(life)
    name = wire.encode_name("room", room)
    tablet.write({name: wire.encode_report(wire.Report("left", known=b""))})
    meet(phone, tablet)
    for value in (wire.encode_report(wire.Report("left", has_key=True)), None):
        laptop.write({name: value})
        meet(phone, laptop)
        phone.work()
    assert remove(phone, laptop).pending == [room]
