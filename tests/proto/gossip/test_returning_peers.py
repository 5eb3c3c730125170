"""Peers leave with requests open in both directions. They are forgotten, and return as new ones."""

from random import Random

import pytest

from kits.gossip_script import OTHER_TOPIC, TOPIC, digest, message_id, of_type, peer_id
from kits.traces import holders
from kukuri_sidecar.proto.gossip.config import (
    BroadcastConfig,
    GossipCoreConfig,
    MembershipConfig,
    ProbeConfig,
)
from kukuri_sidecar.proto.gossip.events import (
    Broadcast,
    ClosePeer,
    JoinTopic,
    NeighborDown,
    NeighborUp,
    PeerDisconnected,
    PeersDiscovered,
    QuitTopic,
    Received,
    Send,
    SetBlocked,
    ShedPeer,
)
from kukuri_sidecar.proto.gossip.passive_view import PassiveView
from kukuri_sidecar.proto.gossip.state import GossipCore
from kukuri_sidecar.wire.gossip_messages import (
    TREE_BYTES,
    Disconnect,
    ForwardJoin,
    Gossip,
    Graft,
    IHave,
    Join,
    Neighbor,
    PeerWithData,
    Priority,
    Prune,
    Shuffle,
    ShuffleReply,
)

# The id of peer 1 equals OTHER_TOPIC, so the numbers begin above it.
ME, LEAVER, STEADY, OTHER, NEWCOMER = map(peer_id, range(2, 7))
TOPICS = (TOPIC, OTHER_TOPIC)
WAYS = ("goodbye", "broken", "blocked", "evicts_us", "evicted", "we_quit")
STORIES = 40
# Rate limits outlast a leave on purpose, so they are out of reach here. The other bounds are soon reached.
CONFIG = GossipCoreConfig(
    MembershipConfig(answer_interval_s=0.0, joins_burst=999, high_requests_burst=999),
    BroadcastConfig(max_grafts_per_peer=2, max_missing_per_peer=8, max_graft_answers=999),
    ProbeConfig(interval_s=1.0, min_age_s=0.2),
)

RATE_LIMITS = {"BucketPerKey._buckets", "GraftAnswers._times", "HyParView._answered"}
REPUTATION = {"UndeliveredAnnouncements._promises", "UndeliveredAnnouncements._brought_at"}
# These are bounded, and make us send nothing to a peer while it is away.
INERT = {
    "Announcements._queue",
    "PlumTree._shortcut",
    "Probe._probed",
    "PassiveView.refused",
    "ShufflePace._situation",
    "PlumTree._targets",
}
KEPT = RATE_LIMITS | REPUTATION | INERT
# A peer that may still be a member is worth another try.
WAYS_BACK = {"Probe._members", "Probe._discovered"}
BACKUP = {"PassiveView.sources", "PassiveView.leaving", "PassiveView.tips", "HyParView._peer_data"}
# A peer that we evict is still connected, and may answer until these run out.
OPEN_QUESTIONS = {"HyParView._holds", "Asked._questions"}


class Story:
    """A core among scripted peers, which answer only by chance."""

    def __init__(self, seed, *, is_new=False):
        self.rng, self.now, self.effects, self.contents = Random(seed), 0.0, [], [b"first"]
        self.core = GossipCore(ME, Random(seed), digest, CONFIG, takes_copies=lambda _: True)
        self.away = None
        self.join()
        if not is_new:
            self.wait(CONFIG.broadcast.cache_s)  # A new member ignores the first announcements.

    def join(self):
        for topic in TOPICS:
            self.handle(JoinTopic(topic))
            self.hear(STEADY, Join(b"steady"), topic)

    def handle(self, event):
        self.perform(self.core.handle(event, self.now))

    def hear(self, peer, message, topic=TOPIC):
        self.handle(Received(peer, topic, message))

    def perform(self, effects):
        self.effects += effects
        if any(self.away in send.to for send in of_type(effects, Send)):
            self.handle(PeerDisconnected(self.away))

    def wait(self, seconds):
        until = self.now + seconds
        while self.core.deadline() <= until:
            self.now = max(self.now, self.core.deadline())
            self.perform(self.core.on_deadline(self.now))
        self.now = until

    def content(self):
        """Return a recent payload or a new one, which may be too large for flooding."""
        if self.rng.random() < 0.5:
            self.contents.append(self.rng.randbytes(8) * self.rng.choice((1, 200)))
        return self.rng.choice(self.contents[-3:])

    def traffic(self, peer, topic):
        """Take one random step of the broadcast."""
        rng, content = self.rng, self.content()
        name = message_id(content)
        match rng.choice(("announce", "announce", "send", "graft", "prune", "publish", "wait", "wait")):
            case "announce":
                names = [name, *(message_id(self.content()) for _ in range(rng.randrange(4)))]
                for announcer in rng.choice(((peer,), (peer, STEADY), (STEADY, peer))):
                    self.hear(announcer, IHave(tuple((one, 1) for one in names)), topic)
            case "send":
                for sender in rng.choice(((peer,), (STEADY,), (STEADY, peer))):
                    self.hear(sender, Gossip(name, content, 1, name[:TREE_BYTES]), topic)
            case "graft":
                self.hear(peer, Graft(name, 1), topic)
            case "prune":
                self.hear(peer, Prune(), topic)
            case "publish":
                self.handle(Broadcast(topic, content, name))
            case "wait":
                self.wait(rng.choice((0.01, 0.16, 0.32)))

    def membership(self, peer, topic):
        """Take one random step that opens or answers a request about membership."""
        named = PeerWithData(peer, b"address")
        events = [
            Received(peer, topic, Join(named.data)),
            Received(peer, topic, Neighbor(self.rng.choice(list(Priority)), named.data)),
            Received(peer, topic, Shuffle(peer, (named,), 0)),
            Received(peer, topic, Disconnect(alive=True)),
            Received(STEADY, topic, ForwardJoin(named, 0)),
            Received(STEADY, topic, ShuffleReply((named,))),
            JoinTopic(topic, (peer,)),
            PeersDiscovered(topic, (peer,)),
        ]
        self.handle(self.rng.choice(events))

    def live(self):
        """Let the leaver take part, as a neighbour or on its way to becoming one."""
        rng = self.rng
        for topic in TOPICS:
            if rng.random() < 0.6:
                self.handle(JoinTopic(topic, (LEAVER,) * rng.randrange(2)))
                self.hear(LEAVER, Neighbor(Priority.HIGH, b"address"), topic)
        for _ in range(rng.randrange(50)):
            step = self.membership if rng.random() < 0.2 else self.traffic
            step(rng.choice((LEAVER, LEAVER, LEAVER, OTHER)), rng.choice((TOPIC, TOPIC, OTHER_TOPIC)))

    def leave(self, way):
        """Have the leaver go; return what may be left of it."""
        views = [self.core.view(topic) for topic in TOPICS]
        match way:
            case "goodbye":
                for topic in TOPICS:
                    self.hear(LEAVER, Disconnect(alive=False), topic)
                return KEPT
            case "blocked":
                self.handle(SetBlocked((LEAVER,)))
                self.handle(SetBlocked(()))
                return KEPT
            case "broken":
                if "PassiveView.leaving" in holders(self.core, LEAVER):
                    self.handle(PeerDisconnected(LEAVER))  # The first close is the one that we expect.
                    views = [self.core.view(topic) for topic in TOPICS]
                for topic in self.rng.choice((TOPICS, (None,))):
                    self.handle(PeerDisconnected(LEAVER, topic))
                is_backup = any(LEAVER in view.passive and LEAVER not in view.pending for view in views)
                return KEPT | WAYS_BACK | (BACKUP - {"PassiveView.leaving"} if is_backup else set())
            case "we_quit":
                was_needed, self.effects = self.core.needs(LEAVER), []
                for topic in TOPICS:
                    self.handle(QuitTopic(topic))
                assert (Disconnect(alive=False) in of_type(self.sent_to(LEAVER), Disconnect)) == was_needed
                assert (ClosePeer(LEAVER) in self.effects) == was_needed
                assert not holders(self.core, LEAVER)
                assert self.shared_use() == (0, 0)
                self.wait(self.rng.choice((0.0, 2.0)))
                self.join()
                return set()
        for topic, view in zip(TOPICS, views, strict=True):
            if LEAVER not in view.neighbors:
                self.hear(LEAVER, Join(b"address"), topic)
            if way == "evicts_us":
                self.hear(LEAVER, Disconnect(alive=True), topic)
        if way == "evicted":
            self.handle(ShedPeer(LEAVER))
            return KEPT | WAYS_BACK | BACKUP | OPEN_QUESTIONS
        return KEPT | WAYS_BACK | BACKUP

    def sent_to(self, peer):
        return [send.message for send in of_type(self.effects, Send) if peer in send.to]

    def shared_use(self):
        return self.core.fill()["gossip.missing"][0], self.core.cached_bytes()

    def serve(self, peer):
        """Have a peer come and take part; return what we send it, apart from random walks."""
        self.away, self.effects = None, []
        for topic in TOPICS:
            self.hear(peer, self.rng.choice((Join(b"new"), Neighbor(Priority.HIGH, b"new"))), topic)
        assert of_type(self.effects, NeighborUp) == [NeighborUp(topic, peer) for topic in TOPICS]
        for _ in range(25):
            self.traffic(peer, self.rng.choice(TOPICS))
        self.wait(0.5)
        sends = [one for one in of_type(self.effects, Send) if peer in one.to]
        walks = (Shuffle, ForwardJoin)
        return [(one.topic_id, repr(one.message)) for one in sends if not isinstance(one.message, walks)]


@pytest.mark.parametrize("way", WAYS)
def test_nothing_is_kept_of_a_peer_that_has_gone(seed, way):
    for number in range(seed, seed + 2 * STORIES):
        story = Story(number, is_new=number % 2 == 0)
        story.live()
        shared = {topic for topic in TOPICS if LEAVER in story.core.neighbors(topic)}
        story.effects = []
        allowed = story.leave(way)
        ended = {down.topic_id for down in of_type(story.effects, NeighborDown) if down.peer == LEAVER}
        assert shared <= ended, number
        if way in ("goodbye", "evicts_us") or (way == "blocked" and shared):
            assert ClosePeer(LEAVER) in story.effects, number
        assert holders(story.core, LEAVER) - allowed == set(), number
        story.away, story.effects = LEAVER, []
        story.handle(Broadcast(TOPIC, b"afterwards", message_id(b"afterwards")))
        story.wait(2.0)
        sent = story.sent_to(LEAVER)
        assert not of_type(sent, Graft | Gossip), number
        assert not sent or allowed >= WAYS_BACK, number


@pytest.mark.parametrize("way", WAYS)
def test_a_peer_that_returns_is_served_like_a_new_one(seed, way):
    for number in range(seed, seed + STORIES // 2):
        served = []
        for peer in (LEAVER, NEWCOMER):
            story = Story(number, is_new=number % 2 == 0)
            for _ in range(2):
                story.away = None
                story.live()
                story.leave(way)
            if way.startswith("evict"):
                story.handle(PeerDisconnected(LEAVER))
            story.away = LEAVER
            story.wait(story.rng.choice((1.1, 3.0)))
            served.append(story.serve(peer))
        assert served[0] == served[1], number


def test_what_only_a_peer_that_left_has_announced_is_not_waited_for():
    story = Story(0)
    story.hear(LEAVER, Join(None))
    story.hear(LEAVER, IHave(tuple((message_id(bytes([one])), 1) for one in range(5))))
    story.wait(0.35)
    assert story.shared_use() == (5, 0)
    story.leave("broken")
    assert story.shared_use() == (0, 0)


def test_a_peer_that_announced_again_while_we_asked_it_is_not_dialled_after_it_left():
    story, announcement = Story(0), IHave(((message_id(b"late"), 1),))
    story.hear(LEAVER, Join(None))
    story.hear(LEAVER, announcement)
    story.hear(STEADY, announcement)
    story.wait(0.35)
    story.hear(LEAVER, announcement)
    story.wait(0.15)
    assert [len(of_type(story.sent_to(one), Graft)) for one in (LEAVER, STEADY)] == [1, 1]
    story.leave("goodbye")
    story.effects.clear()
    story.wait(1.0)
    assert story.sent_to(LEAVER) == []


@pytest.mark.parametrize("way", ["goodbye", "blocked"])
@pytest.mark.parametrize(
    "event",
    [Received(LEAVER, TOPIC, IHave(((message_id(b"probe"), 1),))), PeersDiscovered(TOPIC, (LEAVER,))],
    ids=["announced", "discovered"],
)
def test_a_peer_that_was_no_neighbor_is_not_dialled_after_it_left(event, way):
    story = Story(0)
    story.wait(5.0)
    story.handle(event)
    story.leave(way)
    story.effects.clear()
    story.wait(5.0)
    assert story.sent_to(LEAVER) == []


def test_nothing_is_kept_of_a_failed_peer_that_came_from_the_reserve(rng):
    view = PassiveView(MembershipConfig(passive_view=1), rng, {})
    view.add(LEAVER, None, None)
    view.add(OTHER, None, None)
    view.remove(OTHER)
    view.take_reserve(lambda _: True)
    assert list(view) == [LEAVER]
    view.remove(LEAVER)
    assert not holders(view, LEAVER)


@pytest.mark.parametrize(("way", "grafts"), [("broken", 1), ("goodbye", 0)])
def test_a_new_member_fetches_what_it_may_have_missed_only_after_a_broken_connection(way, grafts):
    story = Story(0, is_new=True)
    story.hear(LEAVER, Join(None))
    story.leave(way)
    story.hear(LEAVER, Join(None))
    story.hear(LEAVER, IHave(((message_id(b"meanwhile"), 1),)))
    story.wait(0.4)
    assert len(of_type(story.sent_to(LEAVER), Graft)) == grafts


def test_the_close_after_a_refusal_is_not_taken_for_a_failure_of_the_next_request():
    story = Story(0)
    story.hear(STEADY, ShuffleReply((PeerWithData(LEAVER, None),)))
    story.hear(LEAVER, Disconnect(alive=True))
    story.handle(JoinTopic(TOPIC, (LEAVER,)))
    story.handle(PeerDisconnected(LEAVER))
    assert LEAVER in story.core.view(TOPIC).passive
