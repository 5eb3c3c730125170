"""One topic's roll: alone, in pairs and in a crowd."""

from itertools import pairwise, product

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.presence import roll as rolls
from kukuri_sidecar.proto.presence.neighbor import BURST_BYTES, BYTES_PER_S
from kukuri_sidecar.proto.presence.records import LASTING_S, MAX_STATE_BYTES
from kukuri_sidecar.proto.presence.roll import ANSWER_S, RENEW_S, SUSPECT_S, Change, Roll
from kukuri_sidecar.wire.access import access_to
from kukuri_sidecar.wire.delivery import SUSPECTED, Greeting, Present, decode_delivery, encode_delivery
from kukuri_sidecar.wire.envelope import seal
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import TopicKeys
from sim.presence import DEAD_S, NEIGHBORS, TOPIC, Crowd

ADA, BEN, CY = (SecretKey(bytes([number]) * 32) for number in range(3))
KEYS = TopicKeys(b"k" * 32)


def roll(secret, rng, keys=None, clock_ms=1_000):
    one = Roll(access_to(TOPIC, keys), secret, rng, lambda: clock_ms)
    meet(one, BEN)
    return one


def meet(one, neighbor):
    one.neighbor_up(neighbor.endpoint_id, 0.0)
    assert not list(one.receive(neighbor.endpoint_id, Greeting(True), 0.0))
    one.on_deadline(0.1)


def said(one, state=b"{}", now=0.0):
    one.show(state, now)
    one.on_deadline(now + 0.5)
    ((_, message),) = one.on_deadline(now + 1)[1]
    return message


def hear(one, message, now=1.0):
    return list(one.receive(BEN.endpoint_id, message, now))


def run(one, until):
    """Return the changes and the (time, peer, message) of a roll that hears nothing."""
    changes, sent = [], []
    while (now := one.deadline()) <= until:
        gone, messages = one.on_deadline(now)
        changes += gone
        sent += [(now, *message) for message in messages]
    return changes, sent


def settled(size, rng):
    crowd = Crowd(size, rng)
    assert (crowd.run(40), crowd.is_right) == (0, True)
    crowd.sent.clear()
    return crowd


def chain(crowd, *members):
    for a, b in pairwise(members):
        crowd.link(a, b)


@pytest.mark.parametrize("size", [2, 3, 50])
def test_a_leave_shows_in_a_second_and_a_crash_in_thirty(rng, size):
    crowd = settled(size + 1, rng)
    for end, seconds in ((crowd.leave, 1), (crowd.crash, 30)):
        end(next(iter(crowd.rolls)))
        assert (crowd.run(seconds), crowd.is_right) == (len(crowd.rolls), True)
    assert (crowd.run(200), crowd.is_right) == (0, True)


def test_an_idle_member_signs_one_record_per_renewal(rng):
    crowd = settled(10, rng)
    assert (crowd.run(RENEW_S * 7 / 8 - 41), crowd.sent.total()) == (0, 0)
    assert (crowd.run(LASTING_S), crowd.is_right) == (0, True)
    assert 0 < max(crowd.sent.values()) < 2 * 10 * NEIGHBORS * 160


def test_a_lost_connection_drops_nobody_and_costs_two_answers(rng):
    crowd = settled(20, rng)
    member = next(iter(crowd.rolls))
    crowd.cut(member, next(iter(crowd.links[member])))
    assert (crowd.run(60), crowd.is_right) == (0, True)
    assert 0 < max(crowd.sent.values()) < 4 * NEIGHBORS * 160


def test_a_member_that_crashes_with_all_its_neighbours_shows_in_thirty(rng):
    crowd = settled(50, rng)
    member = next(iter(crowd.rolls))
    gone = [member, *crowd.links[member]]
    for one in gone:
        crowd.crash(one)
    chain(crowd, *crowd.rolls)  # The overlay stays in one piece.
    assert (crowd.run(30), crowd.is_right) == (len(gone) * len(crowd.rolls), True)


@pytest.mark.parametrize("end", ["crash", "leave"])
def test_members_behind_a_keeper_that_goes_are_dropped(rng, end):
    crowd = settled(4, rng)
    near, keeper, far = list(crowd.rolls), crowd.add(is_member=False), [crowd.add(), crowd.add()]
    chain(crowd, near[0], keeper, *far)
    assert (crowd.run(20), crowd.is_right) == (0, True)
    getattr(crowd, end)(keeper)
    crowd.run(30)
    assert (crowd.see_each_other(near), crowd.see_each_other(far)) == (True, True)


def test_a_member_that_crashes_as_its_only_neighbour_evicts_it_is_dropped(rng):
    crowd = settled(4, rng)
    first, last = next(iter(crowd.rolls)), crowd.add()
    crowd.link(first, last)
    crowd.run(20)
    crowd.cut(first, last, 0, "evicted")
    crowd.crash(last)
    assert (crowd.run(30), crowd.is_right) == (4, True)


@pytest.mark.parametrize("apart_s", [17, 22, 25, 30, 3_000])
def test_the_halves_of_a_partition_drop_each_other_and_meet_again(rng, apart_s):
    crowd = settled(16, rng)
    left, right = list(crowd.rolls)[:8], list(crowd.rolls)[8:]
    for a, b in product(left, right):
        if b in crowd.links[a]:
            crowd.cut(a, b)
    crowd.run(apart_s)
    assert apart_s < 30 or (crowd.see_each_other(left) and crowd.see_each_other(right))
    crowd.link(left[0], right[0])
    crowd.run(5)
    assert (crowd.is_right, crowd.run(60)) == (True, 0)


@pytest.mark.parametrize("was_suspended", [False, True])
@pytest.mark.parametrize("asleep_s", [32, 600, 3_000])
def test_a_sleeper_brings_back_nobody_who_left_meanwhile(rng, asleep_s, was_suspended):
    crowd = settled(6, rng)
    sleeper, leaver, *others = crowd.rolls
    chain(crowd, *others)
    crowd.stop(sleeper)
    crowd.rolls[leaver].show(b'{"last":"words"}', crowd.now)  # These wait in the sleeper's socket.
    crowd.link(leaver, others[0])
    crowd.run(1)
    for peer in list(crowd.links[sleeper]):
        crowd.cut(sleeper, peer, asleep_s + DEAD_S)
        crowd.rolls[peer].neighbor_down(sleeper, "connection_lost", crowd.now)
    crowd.leave(leaver)
    crowd.run(asleep_s)
    crowd.wake(sleeper, was_suspended=was_suspended)
    crowd.run(0.1)
    crowd.link(sleeper, others[0])
    for _ in range(100):
        crowd.run(0.1)
        assert not [one for one in others if leaver in crowd.lists[one]]
    assert (crowd.is_right, crowd.run(60)) == (True, 0)


def test_a_liar_that_suspects_everybody_removes_nobody_and_costs_little(rng):
    crowd = settled(12, rng)
    liar = next(iter(crowd.rolls))
    for _ in range(100):
        records = crowd.rolls[liar]._records
        lies = Present(tuple((SUSPECTED, one.content) for member, one in records.items() if member != liar))
        for peer in crowd.links[liar]:
            crowd.tell(liar, peer, lies)
        assert crowd.run(0.2) == 0
    del crowd.sent[liar]
    assert max(crowd.sent.values()) / 20 < 2 * 12 * NEIGHBORS * 160 / ANSWER_S * 1.2
    assert (crowd.run(30), crowd.is_right) == (0, True)


def test_false_timeouts_on_a_slow_network_die_down(rng):
    crowd = settled(16, rng)
    crowd.delay_s = 2.5
    crowd.crash(next(iter(crowd.rolls)))
    assert crowd.run(150) > len(crowd.rolls)
    assert (crowd.run(150), crowd.is_right) == (0, True)


def test_a_crash_shows_in_thirty_in_a_large_topic_and_calls_the_roll_at_a_bounded_rate(rng, monkeypatch):
    monkeypatch.setattr(rolls, "RECORDS_PER_S", 0.1)  # Twenty members are then as many as 1,200.
    crowd = settled(20, rng)
    for _ in range(2):
        crowd.crash(gone := next(iter(crowd.rolls)))
        assert (crowd.run(30), crowd.is_right) == (len(crowd.rolls), True), gone
    assert max(crowd.sent.values()) < 8 * NEIGHBORS * 160


def test_a_neighbour_gets_records_only_once_it_has_greeted(rng):
    ada, cy = roll(ADA, rng), CY.endpoint_id
    ((_, content),) = said(ada).records
    ada.neighbor_up(cy, 1.0)
    assert [(peer, one) for _, peer, one in run(ada, 60)[1]] == [(cy, Greeting(True))]
    assert ada.deadline() == 70  # Nothing polls for it.
    assert not list(ada.receive(cy, Greeting(False), 60.0))
    assert run(ada, 61)[1][-1][2].records[0][1] == content


def test_records_wait_for_a_neighbour_that_does_not_read(rng):
    ada = roll(ADA, rng)
    ada.show(b"{}", 1.0)
    assert [ada.on_deadline(now, lambda _: False) for now in (1.0, 2.0)] == [([], [])] * 2
    ((_, _, message),) = run(ada, 3.0)[1]
    assert hear(roll(CY, rng), message) == [Change(ADA.endpoint_id, b"{}")]


def test_a_node_that_restarts_without_presence_suspects_its_old_record(rng):
    before, ada = said(roll(ADA, rng)), roll(ADA, rng)
    assert hear(ada, before) == []
    changes, sent = run(ada, 60)
    assert (changes, [one for *_, one in sent]) == ([], [Present(((SUSPECTED, before.records[0][1]),))])


def test_an_old_record_does_not_bring_back_who_has_left(rng):
    ada, cy = roll(ADA, rng), roll(CY, rng)
    hello = said(ada)
    assert hear(cy, hello) == [Change(ADA.endpoint_id, b"{}")]
    assert hear(cy, ada.leave(2.0)[0][1]) == [Change(ADA.endpoint_id, None)]
    assert hear(cy, hello, 20.0) == []


def test_a_member_whose_clock_went_back_is_seen_again(rng):
    before, cy = said(roll(ADA, rng, clock_ms=10**9), b'{"a":1}'), roll(CY, rng)
    hear(cy, before)
    ada = roll(ADA, rng)
    assert hear(cy, said(ada)) == []
    assert hear(ada, before) == []
    ada.on_deadline(1.5)
    assert hear(cy, ada.on_deadline(2.0)[1][0][1]) == [Change(ADA.endpoint_id, b"{}")]


def test_a_neighbour_cannot_forge_or_prolong_a_record(rng):
    ((_, content),) = said(roll(ADA, rng)).records
    message = seal(ADA, TOPIC, b"{}", ts_ms=5, session=28, seq=0)
    for forged in (content.replace(b"{}", b"[]"), message, bytes(120)):
        with pytest.raises(DecodeError):
            hear(roll(CY, rng), Present(((28, forged),)))
    cy = roll(CY, rng)
    hear(cy, Present(((60_000, content),)), 0.0)
    assert run(cy, LASTING_S + SUSPECT_S + 1)[0] == [Change(ADA.endpoint_id, None, is_timeout=True)]


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_the_largest_private_state_fits_the_smallest_frame(rng, beyond):
    state = b"x" * (MAX_STATE_BYTES + beyond)
    (body,) = encode_delivery(said(roll(ADA, rng, KEYS), state), 512)
    assert len(body) < 512
    assert b"xxx" not in body
    if beyond > 0:
        with pytest.raises(DecodeError):
            hear(roll(CY, rng, KEYS), decode_delivery(body))
    else:
        assert hear(roll(CY, rng, KEYS), decode_delivery(body)) == [Change(ADA.endpoint_id, state)]


def test_a_keeper_passes_records_on_but_can_neither_read_nor_make_them(rng):
    keeper = roll(CY, rng, TopicKeys(KEYS.keeper_secret))
    meet(keeper, ADA)
    hello = said(roll(ADA, rng, KEYS))
    assert hear(keeper, hello) == []
    ((_, passed),) = keeper.on_deadline(1.1)[1]
    assert passed.records[0][1] == hello.records[0][1]
    outsider = roll(CY, rng, TopicKeys(b"o" * 32))
    outsider._signer._scope = keeper._signer._scope  # The signature is right; only the certificate is not.
    with pytest.raises(DecodeError):
        hear(roll(ADA, rng, KEYS), said(outsider))


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_the_list_and_the_traffic_have_a_bound(rng, monkeypatch, beyond):
    monkeypatch.setattr(rolls, "MAX_MEMBERS", 300)
    cy, state = roll(CY, rng), b"x" * MAX_STATE_BYTES
    meet(cy, ADA)
    for number in range(300 + beyond):
        hear(cy, said(roll(SecretKey(rng.randbytes(32)), rng), state), 1.0 + number / 1_000)
    assert len(cy.members()) == 300 + min(0, beyond)
    sent = [
        sum(len(one) for _, batch in cy.on_deadline(now)[1] for _, one in batch.records) for now in (2, 3, 9)
    ]
    assert BURST_BYTES * 0.9 < sent[0] <= BURST_BYTES
    assert sent[1] <= BYTES_PER_S + 400
    assert sum(sent) == len(cy.members()) * (115 + MAX_STATE_BYTES)


@pytest.mark.parametrize(("rtt_s", "wait_s"), [(0.7, SUSPECT_S), (2.5, 20), (99, 48)])
def test_a_suspect_has_longer_to_answer_on_a_slow_line(rng, rtt_s, wait_s):
    one = Roll(access_to(TOPIC, None), ADA, rng, lambda: 1_000, lambda _: rtt_s)
    meet(one, BEN)
    hear(one, message := said(roll(CY, rng)))
    hear(one, Present(((SUSPECTED, message.records[0][1]),)))
    assert not run(one, 0.9 + wait_s)[0]
    assert run(one, 1.1 + wait_s)[0] == [Change(CY.endpoint_id, None, is_timeout=True)]
