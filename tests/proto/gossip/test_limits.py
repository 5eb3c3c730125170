"""Rate limits per peer."""

from __future__ import annotations

import pytest

from kits.gossip_script import peer_id
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.gossip.config import GossipCoreConfig

MEMBERSHIP, BROADCAST = GossipCoreConfig().membership, GossipCoreConfig().broadcast


@pytest.mark.parametrize("limit", [MEMBERSHIP.max_peer_buckets, BROADCAST.max_strangers])
@pytest.mark.parametrize("over", [-1, 0, 1])
def test_peers_with_a_rate_are_bounded(limit: int, over: int) -> None:
    """The least recently seen peer is forgotten, and gets its full burst again."""
    buckets = BucketPerKey(1, 3, limit)
    for number in range(limit + over):
        assert buckets.of(peer_id(number)).take_up_to(0.0, 3) == 3
    assert len(buckets) == limit + min(over, 0)
    assert buckets.of(peer_id(0)).take_up_to(0.0, 3) == (3 if over > 0 else 0)


@pytest.mark.parametrize(("after_s", "granted"), [(0.999, 0), (1.0, 1), (1.001, 1), (9.0, 3)])
def test_a_token_comes_back_at_its_moment(after_s: float, granted: int) -> None:
    buckets = BucketPerKey(1, 3, 9)
    assert [buckets.of(peer_id(1)).take_up_to(0.0, want) for want in (2, 2, 1)] == [2, 1, 0]
    assert buckets.of(peer_id(1)).take_up_to(after_s, 9) == granted
