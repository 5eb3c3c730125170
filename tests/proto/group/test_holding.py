"""What a device does with requests to join: its bounds, false requests, and passing them on."""

from collections import Counter
from contextlib import suppress

import pytest
from msgspec.structs import replace

from kits.door_kit import applicant_at, application_of
from kits.group_kit import admitted, founded, invited, level
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.group import holding
from kukuri_sidecar.proto.group.applications import greeting_of
from kukuri_sidecar.proto.group.asking import with_greeting
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.proto.group.holding import (
    MAX_APPLICATIONS,
    MAX_VERSIONS,
    OWN_PLACES,
    Holder,
    SharedPlaces,
)
from kukuri_sidecar.wire.group_log import Hello, Knock, Refusal, Request, decode_frame, encode_frame
from kukuri_sidecar.wire.keys import SecretKey


def ask(holder, admin):
    return holder.answer(application_of(applicant_at(admin)))


def knock(one):
    return Knock(Request(bytes(32), one.request.device, b"", b""), None, one)


def resigned(applicant, one, **changes):
    one = replace(one, **changes)
    return replace(one, signature=applicant.device.sign(one.text(applicant.log.group_id)))


class Pair:
    """Two connected devices."""

    def __init__(self, first, second):
        self.groups, self.sides = (first, second), (Exchange(first), Exchange(second))
        for exchange, other in zip(self.sides, (second, first), strict=True):
            exchange.start(other.device.endpoint_id)

    def talk(self):
        """Return the frames that the first one sends."""
        sent = []
        for turn in range(12):
            group, exchange, other = self.groups[turn % 2], self.sides[turn % 2], self.sides[1 - turn % 2]
            exchange.advance(10.0 * turn)
            for _, frame in exchange.poll(10.0 * turn, len(group.log.entries), lambda _: True):
                other.receive(group.device.endpoint_id, decode_frame(encode_frame(frame)))
                sent += [] if turn % 2 else [frame]
        return sent

    def knocks(self):
        return [one for one in self.talk() if isinstance(one, Knock)]


def test_a_full_list_keeps_no_guest_from_being_held_and_no_removal_from_being_written():
    ada = founded()
    keeper, ben, guest = admitted(ada, "keeper"), admitted(ada), invited(ada)
    ada.open_door()
    level(ada, keeper)
    kept, _ = (pair := Pair(keeper, guest)).sides
    answers = [ask(kept.holder, ada) for _ in range(MAX_APPLICATIONS - 1)]
    assert not kept.holder.is_full
    assert [*answers, ask(kept.holder, ada), ask(kept.holder, ada)] == ["held"] * MAX_APPLICATIONS + ["busy"]
    pair.talk()
    assert list(kept.knocks) == [guest.device.endpoint_id]
    pair.groups, pair.sides = (keeper, ada), (kept, Exchange(ada))
    kept.end(guest.device.endpoint_id)
    for exchange, other in zip(pair.sides, (ada, keeper), strict=True):
        exchange.start(other.device.endpoint_id)
    assert [bool(one.application) for one in pair.knocks()] == [False] + [True] * MAX_APPLICATIONS
    assert guest.device.endpoint_id in ada.roster.active
    ada.end(ada.find(ben.own.person.key))
    assert pair.knocks() == []
    assert ben.device.endpoint_id not in keeper.roster.active


def test_a_device_has_eight_versions_also_across_a_restart():
    eve, holder = applicant_at(ada := founded()), Holder(ada)
    first, answers = application_of(eve), []
    for number in range(MAX_VERSIONS + 1):
        eve.keys = with_greeting(eve.keys, str(number), 0)
        answers += {holder.answer(application_of(eve)) for _ in range(2)}
        entries, holder = holder.entries(), Holder(ada)
        holder.restore(entries)
    assert answers == ["held"] * MAX_VERSIONS + ["busy"]
    assert [greeting_of(ada, one) for one in holder.held.values()] == [str(MAX_VERSIONS - 1)]
    holder = Holder(ada)
    assert (holder.answer(application_of(eve)), holder.answer(first)) == ("held", "busy")


def test_flooded_groups_take_only_the_shared_places(monkeypatch):
    monkeypatch.setattr(holding, "MAX_SHARED_PLACES", 3)
    shared, admins = SharedPlaces(), [founded(seed) for seed in range(3)]
    holders = [Holder(one, shared) for one in admins]
    for holder, admin, count, held in zip(holders, admins, (2, 3, 1), (2, 1, 0), strict=True):
        answers = Counter(ask(holder, admin) for _ in range(OWN_PLACES + count))
        assert answers == Counter(held=OWN_PLACES + held, busy=count - held)
    admins[0].approve(next(iter(holders[0].held.values())))
    assert len(holders[0].held) == OWN_PLACES + 1
    assert [ask(holders[2], admins[2]) for _ in range(2)] == ["held", "busy"]
    entries, holders[0] = holders[0].entries(), Holder(admins[0], shared)
    holders[0].restore(entries)
    assert (holders[0].entries(), shared.taken) == (entries, 3)
    for holder in holders:
        holder.clear()
    assert shared.taken == 0


def test_held_is_answered_only_once_the_disk_has_the_request():
    one, holder = application_of(applicant_at(ada := founded())), Holder(ada)
    holder.has_disk = True
    assert holder.answer(one) is None
    holder.is_disk_failing = True
    assert holder.answer(one) == "busy"
    holder.saved = dict(holder.held)
    assert holder.answer(one) == "held"


def test_requests_that_found_no_place_come_again_when_half_of_the_list_is_free(monkeypatch):
    monkeypatch.setattr(holding, "MAX_APPLICATIONS", 4)
    ben = admitted(ada := founded())
    ada.open_door()
    level(ada, ben)
    pair = Pair(ben, ada)
    at_ben, at_ada = (one.holder for one in pair.sides)
    for holder in (at_ben, at_ada) * 4:
        ask(holder, ada)
    bens, adas = list(at_ben.held), list(at_ada.held.values())
    pair.talk()
    ada.approve(adas[0])
    assert pair.knocks() == []
    ada.approve(adas[1])
    pair.talk()
    assert list(at_ada.held)[2:] == bens[:2]


def test_a_member_whom_the_admin_did_not_know_yet_passes_its_requests_on_again():
    ben, cem = admitted(ada := founded()), invited(ada)
    one = application_of(applicant_at(ada))
    level(ada, ben)
    ben.admit(ben.judge(request := cem.requests()[-1])[0], request)
    level(ben, cem)
    pair = Pair(cem, ada)
    pair.sides[0].holder.answer(one)
    pair.sides[0].holder.sent(ada.device.endpoint_id, pair.sides[0].holder.next_for(ada.device.endpoint_id))
    pair.sides[1].receive(cem.device.endpoint_id, knock(one))
    assert pair.sides[1].holder.held == {}
    pair.talk()
    assert list(pair.sides[1].holder.held.values()) == [one]


def test_false_applications_get_no_place_and_no_answer():
    eve, fay, holder = applicant_at(ada := founded()), applicant_at(ada), Holder(ada)
    one, other = application_of(eve), application_of(fay)
    ticket, stranger, group_id = SecretKey(eve.keys.ticket), SecretKey(bytes(32)), ada.log.group_id
    person = SecretKey(eve.keys.person)
    requests = [
        replace(one.request, person=b"").signed(group_id, ticket, eve.device),
        replace(one.request, key=bytes(stranger.endpoint_id)).signed(group_id, stranger, eve.device, person),
        replace(one.request, person=ada.own.person.key).signed(group_id, ticket, eve.device, person),
        one.request.signed(bytes(32), ticket, eve.device, person),
    ]
    for false in (
        *(resigned(eve, one, request=request) for request in requests),
        resigned(eve, one, door=bytes(stranger.endpoint_id)),
        resigned(fay, one),
        replace(one, greeting=other.greeting),
        replace(one, asked_ms=one.asked_ms + 1),
        replace(one, signature=b""),
    ):
        assert (holder.answer(false), holder.held) == (None, {})
    assert holder.answer(one) == "held"


@pytest.mark.parametrize("size", [0, 31, 48, 49, 304])
def test_a_greeting_that_does_not_open_is_empty(size):
    eve = applicant_at(ada := founded())
    assert greeting_of(ada, resigned(eve, application_of(eve), greeting=bytes(size))) == ""


@pytest.mark.parametrize("changes", [{"greeting": bytes(305)}, {"asked_ms": 1 << 48}, {"door": bytes(31)}])
def test_an_application_beyond_its_bounds_is_no_frame(changes):
    with pytest.raises(DecodeError):
        decode_frame(encode_frame(knock(replace(application_of(applicant_at(founded())), **changes))))


def test_no_damaged_frame_is_held_or_raises_another_error():
    ben = admitted(ada := founded())
    one = application_of(applicant_at(ada))
    exchange, body = Exchange(ada), encode_frame(knock(one))
    exchange.start(ben.device.endpoint_id)
    for at in range(len(encode_frame(Knock(knock(one).request))) + 1, len(body)):
        for damaged in (body[:at], body[:at] + bytes([body[at] ^ 1 << at % 8]) + body[at + 1 :]):
            with suppress(DecodeError):
                exchange.receive(ben.device.endpoint_id, decode_frame(damaged))
    assert exchange.holder.held == {}
    exchange.receive(ben.device.endpoint_id, decode_frame(body))
    assert list(exchange.holder.held.values()) == [one]


def test_a_stranger_brings_only_its_own_request_and_hears_of_no_other():
    eve, fay = applicant_at(ada := founded()), applicant_at(ada)
    pair, other = Pair(ada, eve), application_of(fay)
    exchange = pair.sides[0]
    for frame in (knock(other), Hello(True, (), (), (), b"", other)):
        exchange.receive(eve.device.endpoint_id, frame)
    ask(exchange.holder, ada)
    sent = pair.talk()
    assert fay.device.endpoint_id not in exchange.holder.held
    assert {one.reason for one in sent if isinstance(one, Refusal)} == {"held"}
    assert not any(isinstance(one, Knock) for one in sent)
    assert (eve.standing, eve.log.entries) == ("waiting", [])


@pytest.mark.parametrize("reason", ["held", "busy", "declined"])
def test_an_invited_guest_ignores_the_answers_to_applications(reason):
    guest = invited(ada := founded())
    exchange = Exchange(guest)
    exchange.start(ada.device.endpoint_id)
    exchange.receive(ada.device.endpoint_id, Refusal(reason, guest.requests()[-1].key))
    assert (guest.standing, list(exchange.take_answers())) == ("waiting", [])
