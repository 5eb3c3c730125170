"""Each bound of a group: below it, at it and above it."""

from math import inf

import pytest

from kits.group_kit import NOW_MS, admitted, founded, invited, level, message, signed
from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.exchange import KEEPER_WAIT_S, MAX_KNOCKS, MAX_OFFERED_BYTES, Exchange
from kukuri_sidecar.proto.group.group import MAX_DEVICES
from kukuri_sidecar.proto.group.keyring import MAX_EARLIER
from kukuri_sidecar.proto.group.log import ENTRY_BYTES, MEMBER_BYTES
from kukuri_sidecar.wire import group_log as wire
from kukuri_sidecar.wire.ids import EndpointId

AROUND = pytest.mark.parametrize("over", [-1, 0, 1])
LEVEL = wire.Records((), True)


def filler(size):
    return wire.Share(bytes(32), bytes(32), bytes(size))


def polled(exchange, now=0.0):
    exchange.advance(now)
    return [frame for _, frame in exchange.poll(now, len(exchange._group.log.entries), lambda _: True)]


def greet(exchange, peer, requests=()):
    exchange.start(peer.device.endpoint_id)
    exchange.receive(peer.device.endpoint_id, wire.Hello(True, tuple(peer.log.heads), (), tuple(requests)))
    exchange.receive(peer.device.endpoint_id, LEVEL)


def test_devices():
    owner = founded()
    ticket, reasons = owner.invite("keeper", wire.MAX_USES, NOW_MS)[1], []
    for _ in range(MAX_DEVICES):
        request = invited(owner, "keeper", ticket).requests()[0]
        via, reason = owner.judge(request)
        reasons.append(reason)
        if via:
            owner.admit(via, request)
    assert (reasons[-3:], len(owner.roster.active)) == ([None, None, "full"], MAX_DEVICES)


@AROUND
def test_the_quota_binds_the_signers_own_device(over):
    owner = founded()
    member = admitted(owner)
    own_id, spent, size = member.device.endpoint_id, 0, 50_000
    extra = len(signed(member, filler(size))) - size + ENTRY_BYTES
    while (left := MEMBER_BYTES - spent - extra) > size:
        content, spent = signed(member, filler(size)), spent + size + extra
        assert all(one.log.add(content, is_trusted=True, carrier=own_id) for one in (owner, member))
    last = signed(member, filler(left + over))
    assert bool(owner.log.add(last, carrier=own_id)) == (over <= 0)
    assert member.log.add(last, carrier=owner.device.endpoint_id)
    with pytest.raises(LimitReached):
        member.invite("device", 1, NOW_MS)


@AROUND
def test_a_record_sees_all_heads_however_many(over):
    owner = founded()
    for content in [signed(owner, filler(size)) for size in range(wire.MAX_PARENTS + over)]:
        owner.log.add(content)
    size = len(owner.log.entries)
    owner.invite("member", 1, NOW_MS)
    assert (len(owner.log.entries) - size, owner.log.entries[-1].unseen) == (1 + (over > 0), 0)


def test_an_epoch_after_many_heads_opens():
    owner = founded()
    member = admitted(owner)
    gone = admitted(owner).own.id
    for content in [signed(owner, wire.End((gone,) * n, (), True)) for n in range(1, wire.MAX_PARENTS + 2)]:
        owner.log.add(content)
    envelope = message(owner, b"text")
    level(owner, member)
    assert member.is_in
    assert GroupAccess(member).open(envelope) == b"text"


def test_the_largest_epoch_fits_into_a_record():
    name = bytes(32)
    boxes, chain = bytes(3 * MAX_DEVICES * wire.BOX_BYTES), bytes(32 * MAX_EARLIER + 16)
    body = wire.Epoch(name, name, boxes, (name,) * MAX_EARLIER, chain)
    record = wire.Record((name,) * wire.MAX_PARENTS, name, name, body, bytes(64))
    assert wire.decode_record(wire.encode_record(record)) == record


@AROUND
def test_knocks_and_that_dead_ones_make_room(over):
    owner = founded()
    keeper = admitted(owner, "keeper")
    name, ticket = owner.invite("member", 1, NOW_MS)
    level(owner, keeper)
    exchange = Exchange(keeper)
    for newcomer in [invited(owner, "member", ticket) for _ in range(MAX_KNOCKS + over)]:
        greet(exchange, newcomer, newcomer.requests())
    polled(exchange)
    assert len(exchange.knocks) == MAX_KNOCKS + min(over, 0)
    owner.end([owner.log.grants[name]])
    late = invited(owner)
    level(owner, keeper)
    greet(exchange, late, late.requests())
    polled(exchange)
    assert late.device.endpoint_id in exchange.knocks


@AROUND
def test_the_stranger_that_offers_most_loses_it(over):
    exchange, greedy, modest = Exchange(founded()), EndpointId(b"g" * 32), EndpointId(b"m" * 32)
    for peer, size in ((greedy, MAX_OFFERED_BYTES - 1_000 + over), (modest, 1_000)):
        exchange.start(peer)
        exchange.receive(peer, wire.Records((bytes(size),), False))
    assert [len(one.offered) for one in exchange.sessions.values()] == [over <= 0, 1]


def test_a_peer_that_does_not_read_makes_no_frames_pile_up():
    owner = founded()
    newcomer, exchange = invited(owner), Exchange(owner)
    owner.wall_ms = lambda: NOW_MS + 1
    greet(exchange, newcomer)
    for _ in range(20):
        exchange.receive(newcomer.device.endpoint_id, wire.Hello(False, (), (), tuple(newcomer.requests())))
        exchange.advance(0.0)
    assert polled(exchange)[1:] == [wire.Refusal("expired", newcomer.requests()[0].key), LEVEL]


def test_a_late_refusal_of_an_earlier_invitation_does_not_count_for_the_next():
    owner = founded()
    earlier, newcomer = invited(owner), invited(owner)
    exchange = Exchange(newcomer)
    greet(exchange, owner)
    for asker, standing in ((earlier, "waiting"), (newcomer, "used")):
        exchange.receive(owner.device.endpoint_id, wire.Refusal("used", asker.requests()[0].key))
        assert newcomer.standing == standing


def test_a_device_that_was_alone_waits_for_a_keeper_but_not_for_ever():
    owner = founded()
    admitted(owner, "keeper")
    member, exchange = admitted(owner), Exchange(owner)
    greet(exchange, member)
    for now, is_open in ((1.0, False), (0.9 + KEEPER_WAIT_S, False), (1.0 + KEEPER_WAIT_S, True)):
        polled(exchange, now)
        assert exchange.is_open(member.device.endpoint_id) == is_open
        assert exchange.deadline() == (inf if is_open else 1.0 + KEEPER_WAIT_S)


@pytest.mark.parametrize(
    ("rtt_s", "moves_until", "wait_s"), [(0.3, 0, 2.5), (2, 0, 16), (99, 0, 48), (0, 11, 12.5), (0, inf, 60)]
)
def test_the_wait_for_a_keeper_follows_its_round_trip_and_its_progress(rtt_s, moves_until, wait_s):
    owner, now = founded(), 1.0
    admitted(owner, "keeper")
    member, exchange = admitted(owner), Exchange(owner, lambda: (rtt_s, min(now, moves_until)))
    greet(exchange, member)
    polled(exchange, now)
    while not exchange.is_open(member.device.endpoint_id):
        polled(exchange, now := exchange.deadline())
    assert now == 1 + wait_s
