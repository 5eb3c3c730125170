"""How long a missing message is waited for."""

from unittest.mock import Mock

import pytest

from kits.gossip_script import TOPIC, peer_id
from kukuri_sidecar.proto.delivery.log import Log
from kukuri_sidecar.proto.delivery.state import TopicState
from kukuri_sidecar.proto.delivery.topic import TopicDelivery
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.delivery import Hello, Report, Request, Status
from kukuri_sidecar.wire.keys import SecretKey


@pytest.mark.parametrize(("rtt_s", "next_s", "give_up_s"), [(0.5, 1, 20), (2.5, 5, 40), (99, 12, 96)])
def test_a_repair_waits_longer_on_a_slow_line(rng, rtt_s, next_s, give_up_s):
    now, sent = 0.0, []
    driver = Mock(store=None, rtt_s=lambda _: rtt_s, send=lambda _, message: sent.append((now, message)))
    state = TopicState(TOPIC, SecretKey(bytes(32)), rng, Log(), driver, True, 4_096, TopicAccess(TOPIC))
    delivery = TopicDelivery(state)
    for peer in (peer_id(1), peer_id(2)):
        delivery.neighbor_up(peer, now)
        delivery.receive(peer, Hello(False, True, 4_096, 0), now)
        delivery.receive(peer, Status((Report(peer_id(1) + bytes(4), True, 1, 1, 1, 0),)), now)
    while state.waiting:
        delivery.on_deadline(now := delivery.deadline(now))
    first, second = (at for at, message in sent if isinstance(message, Request))
    assert (second - first, now) == pytest.approx((next_s, give_up_s), abs=0.2)
