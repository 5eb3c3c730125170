"""Open questions are bounded in number and age, and slow answers make us patient for a while."""

import pytest

from kits.gossip_script import peer_id
from kukuri_sidecar.proto.gossip.asked import SLOW_FOR_S, Asked
from kukuri_sidecar.proto.gossip.config import MembershipConfig


@pytest.mark.parametrize("count", [63, 64, 65])
def test_the_oldest_question_makes_room(count):
    asked = Asked(MembershipConfig())
    for number in range(count):
        asked.note(peer_id(number), 0.0)
    assert len(asked) == min(count, 64)
    assert asked.answered(peer_id(0), 0.0) is (count <= 64)


@pytest.mark.parametrize(("took_s", "patience_s"), [(0.5, 0.5), (1, 2), (29, 5), (30, 5), (31, 0.5)])
def test_patience_follows_a_slow_answer(took_s, patience_s):
    asked = Asked(MembershipConfig())
    asked.note(peer_id(1), 0.0)
    assert asked.answered(peer_id(1), took_s) is (took_s <= 30)
    assert asked.patience_s(took_s) == patience_s
    assert asked.patience_s(took_s + SLOW_FOR_S) == 0.5
