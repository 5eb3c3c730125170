"""Who can open a private message, and what a lying member can make of one."""

from random import Random

import pytest

from kits.group_kit import NOW_MS, admitted, founded, level, message
from kukuri_sidecar.errors import DecodeError, UnknownMember
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.wire import private_message as wire
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.keys import SecretKey, encrypt, seal_boxes


def person(group):
    return group.own.person.key


def private(group, to, text=b"psst"):
    numbers = {"ts_ms": NOW_MS, "session": 4, "seq": 1}
    access = GroupAccess(group)
    return parse_envelope(access.seal(group.device, text, group.rng.getrandbits, to_person=to, **numbers))


def opened(group, envelope):
    group.keyring.update()
    return GroupAccess(group).open_private(envelope)


def binding(group):
    return GroupAccess(group)._head(group.device.endpoint_id)[2]


def wrapped(group, inner):
    """Return a member's envelope around any inner layer."""
    access = GroupAccess(group)
    epoch, head, associated = access._head(group.device.endpoint_id)
    sealed = access._encrypt(epoch, b"private", bytes(24), inner, associated)
    return message(group, b"")._replace(payload=head + sealed)


@pytest.fixture
def cast():
    """Ada, Ben, Ben's phone and Eve."""
    ada = founded()
    ben, eve = admitted(ada), admitted(ada)
    level(ada, ben, eve)
    cast = ada, ben, admitted(ben, "device"), eve
    level(*cast)
    assert all(one.is_in for one in cast)
    return cast


def test_only_the_devices_of_the_two_people_open_it(cast):
    ada, ben, phone, eve = cast
    keeper = admitted(ada, "keeper")
    sent, answer = private(ada, person(ben)), private(phone, person(ada))
    assert opened(ada, sent) == (b"psst", person(ben), person(ben))
    assert opened(ben, sent) == opened(phone, sent) == (b"psst", person(ben), person(ada))
    assert opened(ben, answer) == (b"psst", person(ada), person(ada))
    assert opened(eve, sent) is opened(keeper, sent) is opened(ben, message(ada, b"to all")) is None
    for one in (*cast, keeper):
        access = GroupAccess(one)
        assert (access.admit(sent), access.open(sent), access.is_private(sent)) == (True, None, one in cast)
    boxed = wire.decode_boxed(GroupAccess(eve)._inner_layer(sent))
    assert all(boxed.open(key, binding(ada)) for key in (ben.device, ben.person_key, ada.person_key))
    for key in (eve.device, eve.person_key, *map(SecretKey, eve.keyring.secrets.values())):
        assert boxed.open(key, binding(ada)) is None


def test_each_message_has_keys_of_its_own(cast):
    ada, ben, _, eve = cast
    layers = [wire.decode_boxed(GroupAccess(eve)._inner_layer(private(ada, person(ben)))) for _ in range(2)]
    first, second = (
        {ben.device.open_any_box(one.sender, one.boxes), one.sender, one.commitment, one.text}
        for one in layers
    )
    assert first.isdisjoint(second)


def test_the_same_text_to_all_is_sealed_differently_each_time(cast):
    ada, numbers = cast[0], {"ts_ms": NOW_MS, "session": 4, "seq": 1}
    first, second = (
        GroupAccess(ada).seal(ada.device, b"hi", ada.rng.getrandbits, **numbers) for _ in range(2)
    )
    assert parse_envelope(first).payload != parse_envelope(second).payload


def test_an_empty_note_to_oneself_reaches_ones_own_devices(cast):
    _, ben, *_ = cast
    note, wanted = private(ben, person(ben), b""), (b"", person(ben), person(ben))
    assert [opened(one, note) for one in cast] == [None, wanted, wanted, None]


def test_the_bytes_do_not_show_the_receiver(cast):
    ada, ben, _, eve = cast
    layers = [GroupAccess(eve)._inner_layer(private(ada, person(one))) for one in (ada, ben, ben, eve)]
    assert len(set(map(len, layers))) == 1
    boxes = [wire.decode_boxed(one).boxes for one in layers]
    assert all(list(one) == sorted(one) for one in boxes)
    assert len({box[:4] for one in boxes for box in one}) == 4 * 5
    for one in cast:
        assert person(one)[:4] not in b"".join(layers)
        assert one.device.endpoint_id[:4] not in b"".join(layers)


def test_it_is_sealed_for_the_devices_that_the_sender_knows_as_active(cast):
    ada, ben, phone, _ = cast
    ben.end([ben.roster.active[phone.device.endpoint_id]])
    tablet = admitted(ben, "device")
    before = private(ada, person(ben))
    level(*cast, tablet)
    after = private(ada, person(ben))
    phone.keyring.update()
    phone.keyring.secrets |= ada.keyring.secrets  # from an accomplice
    assert [bool(opened(one, before)) for one in (ben, phone, tablet)] == [True, True, False]
    assert [bool(opened(one, after)) for one in (ben, phone, tablet)] == [True, False, True]
    tablet.keyring.former = [phone.device]  # as after restoring a backup as a new device
    assert opened(tablet, before)


def test_a_persons_key_opens_nothing_new_after_one_of_their_devices_was_removed(cast):
    ada, ben, phone, eve = cast

    def by_keys():
        layers = [
            GroupAccess(eve).layer_of(private(*pair)) for pair in ((ada, person(ben)), (ben, person(ada)))
        ]
        keys = (ada.person_key, ben.person_key)
        return [[bool(one.secret_for(key)) for key in keys] + [len(one.boxed.boxes)] for one in layers]

    tablet = admitted(ben, "device")
    tablet.leave()
    level(*cast, tablet)
    for one in cast:
        one.epoch()
        level(*cast)
    eve.keyring.update()
    assert by_keys() == [[True, True, 5]] * 2
    ben.end([ben.roster.active[phone.device.endpoint_id]])
    level(*cast)
    eve.keyring.update()
    assert by_keys() == [[True, False, 4]] * 2


def test_a_handover_opens_for_its_device_alone_and_as_no_message(cast):
    ada, ben, phone, eve = cast
    secrets = {bytes(40): b"s" * 32}
    sent = private(ben, wire.Heir(phone.device.endpoint_id), wire.encode_handover(secrets) + b"rest")
    layer = GroupAccess(eve).layer_of(sent)
    keys = (phone.device, ben.device, ben.person_key, ada.device, eve.device)
    assert [layer.handed_over(key) for key in keys] == [secrets, {}, {}, {}, {}]
    assert [opened(one, sent) for one in cast] == [None] * 4
    assert len(layer.boxed.boxes) == len(GroupAccess(eve).layer_of(private(ben, person(ada))).boxed.boxes)
    with pytest.raises(UnknownMember):
        GroupAccess(ben).require_receiver(wire.Heir(eve.device.endpoint_id))


def test_a_receiver_without_an_active_device_is_refused(cast):
    ada, ben, _, eve = cast
    keeper, removed = admitted(ada, "keeper"), person(eve)
    ada.appoint(*ada.find(removed))
    level(*cast)
    doubted = person(admitted(eve))
    ada.end(ada.find(removed))
    level(*cast)
    others = (bytes(32), ben.device.endpoint_id, keeper.device.endpoint_id)
    for name, why in (
        {removed: "any more", doubted: "in doubt"} | dict.fromkeys(others, "no person")
    ).items():
        with pytest.raises(UnknownMember, match=why):
            GroupAccess(ada).require_receiver(name)


def test_nobody_can_pass_off_anothers_boxes_as_their_own(cast):
    ada, ben, _, eve = cast
    inner = GroupAccess(eve)._inner_layer(private(ada, person(ben)))
    assert opened(ben, wrapped(ada, inner))
    assert opened(ben, wrapped(eve, inner)) is None
    assert binding(ada).startswith(ada.keys.topic_id)
    assert wire.decode_boxed(inner).open(ben.device, bytes(32) + binding(ada)[32:]) is None


def test_a_box_for_a_third_person_shows_them_nothing(cast):
    ada, ben, _, eve = cast
    devices = [one.device.endpoint_id for one in cast]
    boxed = wire.box(person(ben), b"hi", devices, eve.rng.getrandbits, places=4, binding=binding(eve))
    sent = wrapped(eve, wire.encode_boxed(boxed))
    assert opened(ben, sent).other_person == person(eve)
    assert opened(ada, sent) is None


@pytest.mark.parametrize("committed", [b"a" * 32, b"b" * 32])
def test_a_text_opens_only_under_the_secret_that_all_devices_see_the_commitment_of(committed):
    device, secret = SecretKey(bytes(32)), b"a" * 32
    sender, boxes = seal_boxes(secret, [device.endpoint_id], b"k" * 32)
    text = encrypt(wire._derive(secret, b"text", b""), bytes(24), bytes(40), b"")
    boxed = wire.Boxed(sender, wire._derive(committed, b"seal", b""), tuple(boxes.values()), text)
    assert bool(boxed.open(device, b"")) is (committed == secret)


def test_a_damaged_inner_layer_opens_for_nobody(cast):
    ada, ben, *_ = cast
    inner = GroupAccess(ada)._inner_layer(private(ada, person(ben)))
    for damaged in (*(inner[:size] for size in range(len(inner))), bytes(32) + inner[32:], inner + b"\0"):
        assert opened(ben, wrapped(ada, damaged)) is None


@pytest.mark.parametrize("more", [-1, 0, 1])
def test_the_number_of_boxes_is_bounded(more):
    device, places = SecretKey(bytes(32)), wire.MAX_BOXES + more
    boxed = wire.box(bytes(32), b"", [device.endpoint_id], Random(1).getrandbits, places=places, binding=b"")
    data = wire.encode_boxed(boxed)
    assert len(data) == wire.MAX_ADDED_BYTES + more * wire.BOX_BYTES
    if more > 0:
        with pytest.raises(DecodeError):
            wire.decode_boxed(data)
    else:
        assert wire.decode_boxed(data).open(device, b"") == (bytes(32), b"")
