"""The gossip core's timers among many topics that come and go."""

from random import Random

from kukuri_sidecar.proto.gossip.events import JoinTopic, PeerDisconnected, QuitTopic
from kukuri_sidecar.proto.gossip.state import GossipCore
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.keys import SecretKey


def test_no_topic_misses_its_deadline_and_outdated_ones_do_not_pile_up(rng: Random) -> None:
    me, *peers = (SecretKey(rng.randbytes(32)).endpoint_id for _ in range(4))
    core, now = GossipCore(me, rng, content_hash), 0.0
    topic_ids = [TopicId(rng.randbytes(32)) for _ in range(30)]
    for _ in range(2_000):
        topic_id, peer = rng.choice(topic_ids), rng.choice(peers)
        events = (JoinTopic(topic_id, (peer,)), QuitTopic(topic_id), PeerDisconnected(peer))
        core.handle(rng.choices(events, (8, 1, 1))[0], now)
        now += rng.random()
        if now >= core.deadline():
            core.on_deadline(now)
        assert all(now < core.deadline() <= topic.due for topic in core._topics.values())
        assert len(core._dues) <= 2 * len(topic_ids)
