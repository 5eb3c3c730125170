"""One topic's roll: alone, in pairs and in a crowd."""

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto import presence
from kukuri_sidecar.proto.presence import BURST_BYTES, BYTES_PER_S, MAX_STATE_BYTES, Change, Roll
from kukuri_sidecar.wire.access import access_to
from kukuri_sidecar.wire.delivery import Present, decode_delivery, encode_delivery
from kukuri_sidecar.wire.envelope import seal
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.private_topic import TopicKeys
from sim.presence import TOPIC, Crowd

ADA, BEN, CY = (SecretKey(bytes([number]) * 32) for number in range(3))
KEYS = TopicKeys(b"k" * 32)


def roll(secret, rng, keys=None, clock_ms=1_000, neighbor=BEN):
    one = Roll(access_to(TOPIC, keys), secret, rng, lambda: clock_ms)
    one.neighbor_up(neighbor.endpoint_id, 0.0)
    return one


def said(one, state=b"{}", now=0.0):
    one.show(state, now)
    one.on_deadline(now + 0.5)
    ((_, message),) = one.on_deadline(now + 1)[1]
    return message


def hear(one, message, now=1.0):
    return list(one.receive(BEN.endpoint_id, message, now))


def test_among_fifty_a_leave_shows_in_a_second_and_a_crash_in_thirty(rng):
    crowd = Crowd(50, rng)
    assert (crowd.run(40), crowd.is_right) == (0, True)
    for end, seconds in ((crowd.leave, 1), (crowd.crash, 30)):
        end(next(iter(crowd.rolls)))
        assert (crowd.run(seconds), crowd.is_right) == (len(crowd.rolls), True)


def test_traffic_does_not_grow_with_the_topic(rng):
    rates = []
    for size in (60, 120):
        crowd = Crowd(size, rng)
        crowd.run(15)
        crowd.sent.clear()
        assert (crowd.run(40), crowd.is_right) == (0, True)
        rates.append(crowd.sent.total() / size / 40)
    assert rates[1] < 1.25 * rates[0] < 6_000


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
    assert cy.on_deadline(28.0)[0] == [Change(ADA.endpoint_id, None, is_timeout=True)]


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
    keeper.neighbor_up(ADA.endpoint_id, 0.0)
    hello = said(roll(ADA, rng, KEYS))
    assert hear(keeper, hello) == []
    ((_, passed),) = keeper.on_deadline(1.1)[1]
    assert passed.records[0][1] == hello.records[0][1]
    forged = TopicKeys(b"o" * 32)
    forged.topic_id = KEYS.topic_id
    outsider = Roll(access_to(TOPIC, forged), CY, rng, lambda: 1)
    outsider.neighbor_up(BEN.endpoint_id, 0.0)
    with pytest.raises(DecodeError):
        hear(roll(ADA, rng, KEYS), said(outsider))


@pytest.mark.parametrize("beyond", [-1, 0, 1])
def test_the_list_and_the_traffic_have_a_bound(rng, monkeypatch, beyond):
    monkeypatch.setattr(presence, "MAX_MEMBERS", 300)
    cy, state = roll(CY, rng), b"x" * MAX_STATE_BYTES
    cy.neighbor_up(ADA.endpoint_id, 0.0)
    for number in range(300 + beyond):
        hear(cy, said(roll(SecretKey(rng.randbytes(32)), rng), state), 1.0 + number / 1_000)
    assert len(cy.members()) == 300 + min(0, beyond)
    sent = [
        sum(len(one) for _, batch in cy.on_deadline(now)[1] for _, one in batch.records) for now in (2, 3, 9)
    ]
    assert BURST_BYTES * 0.9 < sent[0] <= BURST_BYTES
    assert sent[1] <= BYTES_PER_S + 400
    assert sum(sent) == len(cy.members()) * (115 + MAX_STATE_BYTES)
