from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from math import inf
from random import Random

import pytest
from msgspec.structs import replace

from kits.gossip_script import TOPIC, of_type, peer_id, peers, sent_to
from kukuri_sidecar.proto.gossip.config import MembershipConfig
from kukuri_sidecar.proto.gossip.events import (
    DownReason,
    DropPeer,
    GossipEffect,
    NeighborDown,
    NeighborUp,
    PeerDataLearned,
    Send,
)
from kukuri_sidecar.proto.gossip.hyparview import HyParView, SwarmMessage
from kukuri_sidecar.proto.gossip.limits import PeerPolicy, TopicCounters
from kukuri_sidecar.wire.gossip_messages import (
    Disconnect,
    ForwardJoin,
    Join,
    Neighbor,
    PeerWithData,
    Priority,
    Shuffle,
    ShuffleReply,
    encode,
)
from kukuri_sidecar.wire.ids import EndpointId

HIGH, LOW = Priority.HIGH, Priority.LOW
ME = 0
OUR_DATA = b"here"
SETTLED = replace(MembershipConfig(), first_shuffle_s=inf)  # one shuffle a minute, as with a full view


class Script:
    """The HyParView state of peer 0, driven by peer numbers."""

    def __init__(self, config: MembershipConfig | None = None, *, active: Iterable[int] = ()) -> None:
        self.policy = PeerPolicy({}, {})
        self.counters = TopicCounters()
        self.state = HyParView(
            peer_id(ME),
            TOPIC,
            config or SETTLED,
            Random(1),
            own_data=OUR_DATA,
            policy=self.policy,
            counters=self.counters,
            max_message_bytes=4_096,
            now=0.0,
        )
        for number in active:
            self.got(number, Neighbor(LOW, None), now=-100.0)  # long ago, so that no answer counts as recent

    def got(self, number: int, message: SwarmMessage, now: float = 0.0) -> list[GossipEffect]:
        out: list[GossipEffect] = []
        self.state.received(peer_id(number), message, now, out)
        return out

    def closed(self, number: int, now: float = 0.0) -> list[GossipEffect]:
        out: list[GossipEffect] = []
        self.state.connection_closed(peer_id(number), now, out)
        return out

    def join(self, numbers: Iterable[int], now: float = 0.0) -> list[GossipEffect]:
        out: list[GossipEffect] = []
        self.state.join(peers(numbers), now, out)
        return out

    def wait(self, now: float) -> list[GossipEffect]:
        out: list[GossipEffect] = []
        self.state.on_deadline(now, out)
        assert self.state.due > now
        return out

    def know(self, numbers: Iterable[int], source: int = 99) -> None:
        """Add peers to the passive view without sending a request."""
        for number in numbers:
            self.state._add_passive(peer_id(number), None, peer_id(source), [])

    @property
    def active(self) -> list[int]:
        return [int.from_bytes(p) for p in self.state.active]

    @property
    def passive(self) -> list[int]:
        return [int.from_bytes(p) for p in self.state.passive]

    @property
    def pending(self) -> list[int]:
        return [int.from_bytes(p) for p in self.state.pending()]


def downs(effects: Iterable[GossipEffect]) -> list[tuple[EndpointId, DownReason]]:
    return [(e.peer, e.reason) for e in of_type(effects, NeighborDown)]


def info(number: int, data: bytes | None = None) -> PeerWithData:
    return PeerWithData(peer_id(number), data)


# --- join ---------------------------------------------------------------------------------------------------


def test_join_asks_every_peer_once_and_records_no_neighbor() -> None:
    script = Script()
    effects = script.join([1, 2, 1])
    assert effects == [Send(peers([1, 2]), TOPIC, Join(OUR_DATA))]
    assert script.active == script.passive == script.pending == []


def test_whoever_was_a_member_asks_to_be_a_neighbor_and_does_not_join() -> None:
    """Join starts random walks that mark us as new to the topic, and new members get no missed messages."""
    script = Script(active=[1])
    script.closed(1)
    script.wait(5.0)
    effects = script.join([2, 3], now=5.0)
    for number in (2, 3):
        assert sent_to(effects, number) == [Neighbor(HIGH, OUR_DATA)]
    assert script.got(2, Neighbor(HIGH, None), now=5.1) == [NeighborUp(TOPIC, peer_id(2))]
    assert peer_id(2) in script.state.chosen
    for now in (5.5, 10.5):
        script.wait(now)
    assert not script.state.needs(peer_id(3))


def test_join_skips_us_neighbors_and_blocked_peers() -> None:
    script = Script(active=[1])
    script.policy.blocked[peer_id(2)] = None
    assert script.join([ME, 1, 2]) == []


def test_an_unanswered_join_gives_its_connection_back_after_five_seconds() -> None:
    script = Script()
    script.join([1])
    assert script.state.needs(peer_id(1))
    assert script.wait(4.999) == []
    assert script.wait(5.0) == [DropPeer(peer_id(1), TOPIC)]


def test_a_join_makes_a_neighbor_and_walks_on_to_all_others() -> None:
    script = Script(active=[1, 2])
    effects = script.got(9, Join(b"nine"))
    assert script.active == [1, 2, 9]
    assert of_type(effects, NeighborUp) == [NeighborUp(TOPIC, peer_id(9))]
    assert sent_to(effects, 9) == [Neighbor(HIGH, OUR_DATA)]
    assert effects[-1] == Send(peers([1, 2]), TOPIC, ForwardJoin(info(9, b"nine"), 6))


def test_a_join_evicts_somebody_when_the_view_is_full() -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    effects = script.got(9, Join(None))
    [(victim, reason)] = downs(effects)
    number = int.from_bytes(victim)
    assert reason is DownReason.EVICTED
    assert [type(m) for m in sent_to(effects, number)] == [ShuffleReply, Disconnect]
    assert sent_to(effects, number)[1] == Disconnect(alive=True)
    assert DropPeer(victim, TOPIC) in effects
    assert number in script.passive  # it is alive, so it stays a candidate
    assert len(script.active) == 5
    assert 9 in script.active


def test_a_neighbor_that_joins_again_is_answered_again() -> None:
    """The peer has restarted; iroh-gossip's test "reconnect after leave" requires this."""
    script = Script(active=[9])
    assert sent_to(script.got(9, Join(None)), 9) == [Neighbor(HIGH, OUR_DATA)]
    assert script.active == [9]


# --- forward join -------------------------------------------------------------------------------------------


def test_a_walk_for_a_neighbor_renews_the_link() -> None:
    script = Script(active=[1, 2])
    assert sent_to(script.got(1, ForwardJoin(info(2), 4)), 2) == [Neighbor(HIGH, OUR_DATA)]


def test_at_the_end_of_the_walk_the_newcomer_is_asked_but_not_yet_a_neighbor() -> None:
    """Deviation from the paper, as in iroh-gossip: unreachable peers never enter the active view."""
    script = Script(active=[1, 2])
    assert sent_to(script.got(1, ForwardJoin(info(9), 0)), 9) == [Neighbor(HIGH, OUR_DATA)]
    assert (script.active, script.pending) == ([1, 2], [9])
    effects = script.got(9, Neighbor(HIGH, None))
    assert script.active == [1, 2, 9]
    assert sent_to(effects, 9) == []  # this was the response to our request


@pytest.mark.parametrize("active", [[], [1]])
def test_a_lonely_peer_ends_the_walk(active: list[int]) -> None:
    script = Script(active=active)
    assert sent_to(script.got(1, ForwardJoin(info(9), 5)), 9) == [Neighbor(HIGH, OUR_DATA)]


@pytest.mark.parametrize(("ttl", "is_kept"), [(4, False), (3, True), (2, False)])
def test_a_walk_goes_on_and_leaves_a_trace_at_three_hops(ttl: int, *, is_kept: bool) -> None:
    script = Script(active=[1, 2])
    assert sent_to(script.got(1, ForwardJoin(info(9), ttl)), 2) == [ForwardJoin(info(9), ttl - 1)]
    assert (9 in script.passive) is is_kept


def test_a_walk_does_not_go_on_for_a_peer_that_we_are_asking() -> None:
    script = Script(active=[1, 2])
    script.got(1, ForwardJoin(info(9), 0))
    assert script.got(1, ForwardJoin(info(9), 4)) == []


def test_a_walk_longer_than_ours_is_cut() -> None:
    script = Script(active=[1, 2])
    assert sent_to(script.got(1, ForwardJoin(info(9), 65_535)), 2) == [ForwardJoin(info(9), 5)]


def test_a_walk_about_us_or_a_blocked_peer_ends() -> None:
    script = Script(active=[1])
    script.policy.blocked[peer_id(9)] = None
    assert script.got(1, ForwardJoin(info(ME), 0)) == script.got(1, ForwardJoin(info(9), 0)) == []


@pytest.mark.parametrize("count", [9, 10, 11])
def test_walks_make_us_ask_ten_peers_at_once_at_most(count: int) -> None:
    script = Script(active=[1])
    for number in range(100, 100 + count):
        script.got(1, ForwardJoin(info(number), 0))
    assert len(script.pending) == min(count, 10)
    assert len(script.passive) == count - min(count, 10)  # the others are kept in the passive view


# --- neighbor -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("priority", [HIGH, LOW])
def test_a_request_is_accepted_and_answered_while_there_is_a_slot(priority: Priority) -> None:
    script = Script(active=[1, 2, 3, 4])
    effects = script.got(9, Neighbor(priority, None))
    assert sent_to(effects, 9) == [Neighbor(priority, OUR_DATA)]
    assert script.active == [1, 2, 3, 4, 9]


def test_low_priority_neighbor_request_is_refused_when_view_is_full() -> None:
    """hyparview.rs:363-378, 450-460, but one DropPeer where iroh-gossip emits two."""
    script = Script(active=[1, 2, 3, 4, 5])
    effects = script.got(9, Neighbor(LOW, None))
    reply, disconnect = sent_to(effects, 9)
    assert isinstance(reply, ShuffleReply)
    assert disconnect == Disconnect(alive=True)
    assert of_type(effects, DropPeer) == [DropPeer(peer_id(9), TOPIC)]
    assert 9 not in script.active


def test_a_high_priority_request_evicts() -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    assert downs(script.got(9, Neighbor(HIGH, None)))[0][1] is DownReason.EVICTED
    assert 9 in script.active


def test_an_answer_leaves_nothing_pending() -> None:
    """iroh-gossip stores its own responses as pending requests, which then block refills of its view."""
    script = Script()
    for number in (1, 2, 3):
        script.got(number, Neighbor(LOW, None))
    assert script.pending == []
    script.got(4, Join(None))
    assert script.pending == []


def test_yes_after_our_yes_is_no_question() -> None:
    """Otherwise two peers would answer each other for ever."""
    script = Script()
    script.got(1, Join(None), now=10.0)
    assert script.got(1, Neighbor(HIGH, None), now=10.1) == []


def test_yes_after_our_yes_does_not_win_back_a_slot_that_was_lost_meanwhile() -> None:
    """After many simultaneous joins, late responses of evicted peers would evict others, endlessly."""
    script = Script(replace(SETTLED, active_view=1, protected=0))
    script.got(1, Join(None), now=10.0)
    script.got(2, Join(None), now=10.05)
    assert script.active == [2]
    effects = script.got(1, Neighbor(HIGH, None), now=10.1)
    assert script.active == [2]
    assert sent_to(effects, 1)[-1] == Disconnect(alive=True)


@pytest.mark.parametrize(("later", "is_answered"), [(0.999, False), (1.0, True), (1.001, True)])
def test_a_neighbor_that_asks_again_is_answered_once_a_second(later: float, *, is_answered: bool) -> None:
    script = Script()
    script.got(1, Neighbor(LOW, None), now=10.0)
    script.got(1, Neighbor(LOW, None), now=10.0)
    assert bool(sent_to(script.got(1, Neighbor(HIGH, None), now=10.0 + later), 1)) is is_answered


def test_a_neighbor_is_never_answered_twice_in_a_row() -> None:
    script = Script()
    answers = [len(sent_to(script.got(1, Neighbor(LOW, None), now=100.0 * i), 1)) for i in range(4)]
    assert answers == [1, 0, 1, 0]


def test_joins_that_have_piled_up_are_forwarded_once() -> None:
    script = Script(active=[1])
    assert [len(sent_to(script.got(2, Join(None)), 1)) for _ in range(3)] == [1, 0, 0]


def test_the_reply_to_a_late_yes_evicts_nobody() -> None:
    script = Script()
    script.join([1])
    script.wait(10.0)
    assert sent_to(script.got(1, Neighbor(HIGH, None), now=20.0), 1) == [Neighbor(LOW, OUR_DATA)]


@pytest.mark.parametrize("count", [127, 128, 129])
def test_refusals_are_remembered_up_to_a_bound(count: int) -> None:
    script = Script()
    for number in range(1, count + 1):
        script.join([number])
        script.got(number, Disconnect(alive=True))
    assert list(script.state.passive.refused) == list(peers(range(1, count + 1)))[-128:]


def test_a_neighbor_on_a_new_connection_is_answered() -> None:
    script = Script(active=[1])
    script.state.connection_opened(peer_id(1))
    assert sent_to(script.got(1, Neighbor(HIGH, None)), 1) == [Neighbor(HIGH, OUR_DATA)]


@pytest.mark.parametrize("count", [4, 5, 6])
def test_eviction_on_demand_is_rationed(count: int) -> None:
    """Five Neighbor(High) requests of one peer in a row may evict a neighbor; further ones count as Low."""
    script = Script(replace(SETTLED, active_view=1, answer_interval_s=0.0))
    evictions = 0
    for i in range(count):
        script.got(1, Neighbor(LOW, None), now=i * 1e-3)
        evictions += len(downs(script.got(8, Neighbor(HIGH, None), now=i * 1e-3)))
        script.got(8, Disconnect(alive=True), now=i * 1e-3)
    assert evictions == min(count, 5)


# --- disconnect and lost connections ------------------------------------------------------------------------


def test_a_neighbor_that_needs_our_slot_stays_known_and_is_not_asked_at_once() -> None:
    script = Script(active=[1, 2])
    effects = script.got(1, Disconnect(alive=True))
    assert downs(effects) == [(peer_id(1), DownReason.EVICTED_US)]
    assert DropPeer(peer_id(1), TOPIC) in effects
    assert script.passive == [1]
    assert script.pending == []


def test_a_neighbor_that_leaves_is_forgotten() -> None:
    script = Script(active=[1, 2])
    script.know([1])
    effects = script.got(1, Disconnect(alive=False))
    assert downs(effects) == [(peer_id(1), DownReason.LEFT)]
    assert script.passive == []


def test_a_lost_slot_is_filled_from_the_passive_view() -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    script.know([7])
    effects = script.got(1, Disconnect(alive=True))
    assert sent_to(effects, 7) == [Neighbor(LOW, OUR_DATA)]


def test_a_lost_connection_ends_the_neighborship_and_forgets_the_peer() -> None:
    script = Script(active=[1, 2])
    script.know([7])
    effects = script.closed(1)
    assert downs(effects) == [(peer_id(1), DownReason.CONNECTION_LOST)]
    assert 1 not in script.passive
    assert sent_to(effects, 7) == [Neighbor(LOW, OUR_DATA)]


def test_the_expected_close_after_an_eviction_changes_nothing() -> None:
    script = Script(active=[1, 2])
    script.got(1, Disconnect(alive=True))
    assert script.closed(1) == []
    assert script.passive == [1]


def test_a_peer_that_cannot_be_dialled_is_forgotten_and_the_next_one_asked() -> None:
    """iroh-gossip waits for its timeout of 500 ms even after the dial has failed."""
    script = Script(replace(SETTLED, active_view=2), active=[1])
    script.know([7, 8])
    script.got(1, ShuffleReply(()))
    [asked] = script.pending
    effects = script.closed(asked)
    other = 15 - asked
    assert sent_to(effects, other) == [Neighbor(LOW, OUR_DATA)]
    assert asked not in script.passive


def test_a_passive_peer_stays_known_when_a_passing_connection_closes() -> None:
    """iroh-gossip forgets a peer that answered its shuffle as soon as that connection closes."""
    script = Script(active=[1])
    script.know([7])
    script.closed(7)
    assert script.passive == [7]


def test_the_expected_close_does_not_end_a_new_request() -> None:
    """The request uses a new connection."""
    script = Script(active=[1, 2])
    script.got(1, Disconnect(alive=True))
    script.wait(0.11)
    assert script.pending == [1]
    script.closed(1)
    assert (script.pending, script.passive) == ([1], [1])


def test_an_evicted_neighbor_that_we_were_asking_is_answered_when_it_comes_back() -> None:
    """Its message answers an older request.

    Without our response the two sides would disagree about the link.
    """
    script = Script(replace(SETTLED, active_view=2), active=[1, 2])
    script.policy.pinned[peer_id(2)] = None
    script.got(2, ForwardJoin(info(1), 4))
    assert script.pending == [1]
    script.got(9, Join(None))
    assert script.active == [2, 9]
    assert sent_to(script.got(1, Neighbor(HIGH, None)), 1) == [Neighbor(LOW, OUR_DATA)]


# --- refill -------------------------------------------------------------------------------------------------


def test_refill_asks_for_all_free_slots_and_only_the_first_with_priority() -> None:
    script = Script()
    script.know(range(10, 18))
    effects = script.got(1, ShuffleReply(()))
    requests = [e.message for e in of_type(effects, Send)]
    assert requests == [Neighbor(HIGH, OUR_DATA)] + [Neighbor(LOW, OUR_DATA)] * 4


def test_refill_asks_politely_while_there_is_a_neighbor() -> None:
    script = Script(active=[1])
    script.know([7])
    assert sent_to(script.got(1, ShuffleReply(())), 7) == [Neighbor(LOW, OUR_DATA)]


def test_a_request_without_answer_fails_after_half_a_second() -> None:
    script = Script(active=[1])
    script.know([7])
    script.got(1, ShuffleReply(()))
    script.wait(0.499)
    assert script.pending == [7]
    script.know([8])
    assert sent_to(script.wait(0.5), 8) == [Neighbor(LOW, OUR_DATA)]
    assert 7 not in script.passive
    assert script.state.needs(peer_id(7))  # the dial may still succeed
    script.got(7, Neighbor(LOW, None), now=3.0)
    assert 7 in script.active
    assert peer_id(7) in script.state.chosen


def test_our_own_stall_is_no_fault_of_the_peer() -> None:
    """After a delay of our own process a request gets more time, once."""
    script = Script(active=[1])
    script.know([7])
    script.got(1, ShuffleReply(()))
    script.wait(20.0)
    assert script.pending == [7]
    script.wait(40.0)
    assert script.pending == []


def test_a_refusal_is_followed_by_another_request_soon_and_not_of_the_same_peer() -> None:
    """iroh-gossip waits for the next shuffle, up to a minute."""
    script = Script(replace(SETTLED, active_view=2), active=[1])
    script.know([7, 8])
    script.got(1, ShuffleReply(()))
    [asked] = script.pending
    script.got(asked, Disconnect(alive=True), now=0.05)
    effects = script.wait(0.151)
    assert script.pending == [15 - asked]
    assert [type(e) for e in effects] == [Send]
    script.got(15 - asked, Disconnect(alive=True), now=0.2)
    assert script.wait(30.0) == []  # all have refused
    script.wait(60.0)
    script.wait(61.0)
    assert len(script.pending) == 1  # after a shuffle the peers may have free slots


def test_a_lonely_peer_asks_again_whoever_refused_it_later_and_later() -> None:
    """Without neighbors no shuffle would ever tell of new peers. The pauses between requests grow."""
    script = Script()
    script.know([7])
    script.got(1, ShuffleReply(()))
    asked_at = [0.0]
    while asked_at[-1] < 50.0:
        now = asked_at[-1] + 0.05
        script.got(7, Disconnect(alive=True), now)
        # Not before the pause ends.
        assert script.got(1, ShuffleReply(()), now) == [DropPeer(peer_id(1), TOPIC)]
        while not script.pending:
            now = script.state.due
            effects = script.wait(now)
        assert sent_to(effects, 7) == [Neighbor(HIGH, OUR_DATA)]
        asked_at.append(now)
    pauses = [later - sooner - 0.05 for sooner, later in pairwise(asked_at)]
    assert pauses == pytest.approx([min(10.0, 0.1 * 1.5**i) for i in range(len(pauses))])


def test_whoever_blocks_its_last_neighbor_asks_those_that_refused_it() -> None:
    script = Script(active=[1])
    script.know([7])
    script.got(1, ShuffleReply(()))
    script.got(7, Disconnect(alive=True), now=0.05)
    script.wait(0.16)
    assert script.pending == []
    script.policy.blocked[peer_id(1)] = None
    script.state.apply_policy(0.2, [])
    script.wait(script.state.due)
    assert script.pending == [7]


def test_a_peer_with_a_neighbor_does_not_insist() -> None:
    script = Script(active=[1])
    script.know([7])
    script.got(1, ShuffleReply(()))
    script.got(7, Disconnect(alive=True), now=0.05)
    for _ in range(3):
        assert script.wait(min(script.state.due, 59.0)) == []


def test_when_all_known_peers_are_dead_those_that_had_no_room_are_asked() -> None:
    """After many simultaneous deaths all 30 passive peers may be dead."""
    script = Script(replace(SETTLED, passive_view=2), active=[1])
    for number in (10, 11, 12):
        script.know([number], source=number)
    [spare] = {10, 11, 12} - set(script.passive)
    script.got(1, ShuffleReply(()))
    assert spare not in script.pending
    assert sent_to(script.wait(0.5), spare) == [Neighbor(LOW, OUR_DATA)]


@pytest.mark.parametrize("count", [127, 128, 129])
def test_the_reserve_is_bounded(count: int) -> None:
    script = Script(replace(SETTLED, passive_view=1))
    for number in range(100, 101 + count):
        script.know([number], source=number)
    assert script.state.passive.reserve == min(count, 128)


# --- peers with a free slot ---------------------------------------------------------------------------------


def named_first(effects: Iterable[GossipEffect], number: int) -> PeerWithData | None:
    """Return the first entry of the only ShuffleReply to a peer."""
    [reply] = [m for m in sent_to(effects, number) if isinstance(m, ShuffleReply)]
    return reply.nodes[0] if reply.nodes else None


def test_two_peers_that_ask_in_vain_are_told_of_one_another() -> None:
    """Both have a free slot; iroh-gossip nodes would have to find each other among full ones."""
    script = Script(active=[1, 2, 3, 4, 5])
    script.know(range(20, 30))
    script.got(8, Neighbor(LOW, b"there"))
    effects = script.got(9, Neighbor(LOW, None), now=1.0)
    assert named_first(effects, 9) == info(8, b"there")
    assert 8 not in script.passive
    third = named_first(script.got(10, Neighbor(LOW, None), now=2.0), 10)
    assert third == info(9)  # 8 has already been named, 9 asked since then
    assert named_first(script.got(10, Neighbor(LOW, None), now=3.0), 10) not in (info(8), info(9), info(10))


def test_an_evicted_neighbor_is_told_of_a_peer_that_seeks() -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    script.got(8, Neighbor(LOW, None))
    effects = script.got(9, Join(None))
    [(victim, _)] = downs(effects)
    assert named_first(effects, int.from_bytes(victim)) == info(8)


def test_who_asked_us_in_vain_is_asked_first_when_a_slot_is_free() -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    script.know(range(20, 30))
    script.got(8, Neighbor(LOW, b"there"))
    effects = script.closed(1, now=1.0)
    assert effects[1:] == [
        PeerDataLearned(peer_id(8), b"there"),
        Send(peers([8]), TOPIC, Neighbor(LOW, OUR_DATA)),
    ]
    script.got(8, Neighbor(LOW, None), now=1.1)
    assert 8 in script.active


def test_whom_a_full_peer_names_first_is_asked_first() -> None:
    script = Script(replace(SETTLED, active_view=3), active=[1])
    script.know([7])
    script.got(1, ShuffleReply(()))
    script.got(7, ShuffleReply((info(8), *(info(n) for n in range(20, 30)))))
    assert script.pending == [7, 8]


@pytest.mark.parametrize("sender", [1, 7])
def test_a_stranger_does_not_tell_whom_to_ask(sender: int) -> None:
    """Only a peer that refuses or evicts us has a reason to name candidates."""
    script = Script(active=[1, 2, 3, 4, 5])
    script.got(sender, ShuffleReply((info(8),)))
    assert (peer_id(8) in script.state.passive.tips) is (sender == 1)


@pytest.mark.parametrize(("age", "is_named"), [(29.9, True), (30.0, False), (30.1, False)])
def test_a_seeker_is_named_for_half_a_minute(age: float, *, is_named: bool) -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    script.got(8, Neighbor(LOW, None))
    assert (named_first(script.got(9, Neighbor(LOW, None), now=age), 9) == info(8)) is is_named


@pytest.mark.parametrize("count", [7, 8, 9])
def test_eight_seekers_are_remembered(count: int) -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    for number in range(50, 50 + count):
        script.state._seekers.note(peer_id(number), None, 0.0)
    assert len(script.state._seekers.fresh(0.0)) == min(count, 8)


def test_neither_neighbors_nor_blocked_peers_seek() -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    script.got(7, Neighbor(LOW, None))
    script.got(8, Neighbor(LOW, None))
    script.policy.blocked[peer_id(7)] = None
    script.got(8, Neighbor(HIGH, None))
    assert script.state._seeking(0.0) == []


@pytest.mark.parametrize(("size", "is_named"), [(473, True), (474, False)])
def test_a_seeker_with_fat_peer_data_is_not_named_in_small_frames(size: int, *, is_named: bool) -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    script.state._shuffles._max_body = 511
    script.got(8, Neighbor(LOW, bytes(size)))
    effects = script.got(9, Neighbor(LOW, None))
    assert (named_first(effects, 9) == info(8, bytes(size))) is is_named
    assert all(len(encode(m)) <= 511 for m in sent_to(effects, 9))


# --- shuffle ------------------------------------------------------------------------------------------------


def test_a_shuffle_goes_out_every_minute_with_three_active_four_passive_and_us() -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    script.know(range(10, 18), source=1)
    assert script.state.due == 60.0
    [send] = of_type(script.wait(60.0), Send)
    message = send.message
    assert isinstance(message, Shuffle)
    numbers = [int.from_bytes(node.endpoint_id) for node in message.nodes]
    assert (message.origin, message.ttl) == (peer_id(ME), 6)
    assert message.nodes[-1] == info(ME, OUR_DATA)
    assert len([n for n in numbers if n in script.active]) == 3
    assert len([n for n in numbers if n in script.passive]) == 4
    assert send.to[0] not in peers(numbers)
    assert script.state.due == 120.0


def shuffled_at(script: Script, until: float) -> list[float]:
    """Let time pass; return the times of our shuffles."""
    times = []
    while script.state.due < until:
        now = script.state.due
        times += [now for send in of_type(script.wait(now), Send) if isinstance(send.message, Shuffle)]
    return times


@pytest.mark.parametrize(("neighbors", "times"), [(1, [1, 3, 7, 15, 31, 63, 123]), (5, [1, 61, 121])])
def test_whoever_has_free_slots_shuffles_sooner(neighbors: int, times: list[float]) -> None:
    """A peer that knows only its single neighbor is isolated when that dies; iroh-gossip waits a minute."""
    script = Script(MembershipConfig())
    for number in range(neighbors):
        script.got(number + 1, Neighbor(LOW, None))
    assert shuffled_at(script, 124.0) == times


def test_a_lost_neighbor_is_a_reason_to_shuffle_soon() -> None:
    script = Script(MembershipConfig())
    script.got(1, Neighbor(LOW, None))
    script.got(2, Neighbor(LOW, None))
    shuffled_at(script, 100.0)
    script.closed(1, now=100.0)
    assert shuffled_at(script, 104.0) == [101.0, 103.0]


def test_shuffles_that_bring_nothing_become_rare() -> None:
    assert shuffled_at(Script(active=[1, 2, 3, 4, 5]), 4_000.0) == [60, 120, 180, 1_980, 3_780]


@pytest.mark.parametrize("news", ["member", "neighbor", "address"])
def test_news_brings_the_shuffles_back(news: str) -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    shuffled_at(script, 590.0)
    if news == "member":
        script.got(1, ShuffleReply((info(9),)), now=590.0)
    elif news == "neighbor":
        script.got(9, Neighbor(HIGH, None), now=590.0)
    else:
        script.state.own_data = b"moved"
    assert shuffled_at(script, 1_000.0) == [600, 660, 720]


def test_a_shuffle_walks_on_but_neither_back_nor_home() -> None:
    script = Script(active=[1, 2, 3])
    for _ in range(20):
        [send] = of_type(script.got(1, Shuffle(peer_id(2), (info(9),), 4)), Send)
        assert send == Send(peers([3]), TOPIC, Shuffle(peer_id(2), (info(9),), 3))


def test_at_the_end_of_a_shuffle_the_origin_gets_as_many_peers_as_it_sent() -> None:
    script = Script(active=[1, 2])
    script.know(range(20, 28))
    effects = script.got(1, Shuffle(peer_id(8), (info(9), info(10), info(8)), 0))
    [reply] = sent_to(effects, 8)
    assert isinstance(reply, ShuffleReply)
    assert len(reply.nodes) == 3
    assert peer_id(8) not in [node.endpoint_id for node in reply.nodes]
    assert {9, 10, 8} <= set(script.passive)
    assert script.state.needs(peer_id(8))  # until the reply has been sent
    assert DropPeer(peer_id(8), TOPIC) in script.wait(5.0)


@pytest.mark.parametrize(("active", "origin"), [([1], 8), ([1, 2], 2)])
def test_a_shuffle_that_cannot_walk_on_ends_here(active: list[int], origin: int) -> None:
    script = Script(active=active)
    effects = script.got(1, Shuffle(peer_id(origin), (info(9),), 4))
    assert [type(m) for m in sent_to(effects, origin)] == [ShuffleReply]
    assert 9 in script.passive


def test_our_own_shuffle_that_comes_home_is_ignored() -> None:
    script = Script(active=[1])
    assert script.got(1, Shuffle(peer_id(ME), (info(9),), 0)) == []


def test_a_shuffle_reply_fills_the_views() -> None:
    script = Script(active=[1])
    effects = script.got(1, ShuffleReply((info(9), info(ME), info(1))))
    assert script.passive == [9]
    assert sent_to(effects, 9) == [Neighbor(LOW, OUR_DATA)]


@pytest.mark.parametrize("count", [15, 16, 17])
def test_sixteen_entries_of_a_message_are_read(count: int) -> None:
    script = Script(replace(SETTLED, max_passive_per_source=30), active=[1, 2, 3, 4, 5])
    script.got(1, ShuffleReply(tuple(info(n) for n in range(100, 100 + count))))
    assert len(script.passive) == min(count, 16)


def test_node_lists_are_cut_to_fit_a_frame() -> None:
    """With large peer data a Shuffle of iroh-gossip exceeds 4095 bytes and ends its own send half."""
    script = Script(replace(SETTLED, max_own_data_bytes=1_024), active=[1, 2, 3, 4, 5])
    fat = b"x" * 1_024
    script.state.own_data = fat
    for number in range(10, 20):
        script.got(1 + number % 5, ShuffleReply((info(number, fat),)))
    for number in (1, 2, 3, 4, 5):
        script.got(number, Neighbor(LOW, fat))
    [shuffle] = of_type(script.wait(60.0), Send)
    [reply] = sent_to(script.got(1, Shuffle(peer_id(77), tuple(info(n) for n in range(8)), 0)), 77)
    for message, floor in ((shuffle.message, 3), (reply, 3)):
        assert 3_000 < len(encode(message)) < 4_096
        assert isinstance(message, Shuffle | ShuffleReply)
        assert len(message.nodes) >= floor
    assert isinstance(shuffle.message, Shuffle)
    assert shuffle.message.nodes[-1] == info(ME, fat)  # our own entry is never removed


# --- passive view -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("count", [29, 30, 31])
def test_the_passive_view_holds_thirty(count: int) -> None:
    script = Script(active=[1])
    for number in range(100, 100 + count):
        script.know([number], source=number)
    assert len(script.passive) == min(count, 30)
    assert 100 + count - 1 in script.passive  # the newest is included


@pytest.mark.parametrize("count", [7, 8, 9])
def test_one_peer_fills_eight_places_of_the_passive_view(count: int) -> None:
    script = Script()
    script.know([50, 51], source=1)
    script.know(range(100, 100 + count), source=2)
    assert len(script.passive) == 2 + min(count, 8)
    assert {50, 51} <= set(script.passive)


# --- unknown peers, leaving, blocking -----------------------------------------------------------------------


@pytest.mark.parametrize(
    "message", [ShuffleReply(()), ForwardJoin(info(9), 4), Shuffle(peer_id(9), (), 4)], ids=lambda m: type(m)
)
def test_the_connection_of_a_stranger_is_given_back_after_its_message(message: SwarmMessage) -> None:
    script = Script(active=[1, 2])
    assert of_type(script.got(50, message), DropPeer) == [DropPeer(peer_id(50), TOPIC)]


def test_the_connection_of_a_peer_that_we_are_asking_is_kept() -> None:
    """iroh-gossip closes it although its own request is pending."""
    script = Script(active=[1])
    script.got(1, ForwardJoin(info(9), 0))
    assert of_type(script.got(9, ShuffleReply(())), DropPeer) == []


def test_leaving_tells_neighbors_and_those_who_may_count_us_as_one_soon() -> None:
    script = Script(active=[1])
    script.got(1, ForwardJoin(info(8), 0))
    script.join([9])
    out: list[GossipEffect] = []
    script.state.quit(out)
    assert [type(m) for m in sent_to(out, 1)] == [ShuffleReply, Disconnect]
    assert sent_to(out, 1)[1] == sent_to(out, 8)[0] == sent_to(out, 9)[0] == Disconnect(alive=False)
    assert downs(out) == [(peer_id(1), DownReason.LOCAL)]
    assert {e.peer for e in of_type(out, DropPeer)} == set(peers([1, 8, 9]))


def test_a_blocked_neighbor_is_dropped_and_never_comes_back() -> None:
    script = Script(active=[1, 2])
    script.know([7])
    script.policy.blocked = dict.fromkeys(peers([1, 7]))
    out: list[GossipEffect] = []
    script.state.apply_policy(0.0, out)
    assert downs(out) == [(peer_id(1), DownReason.EVICTED)]
    assert sent_to(out, 1)[-1] == Disconnect(alive=True)
    assert (script.active, script.passive) == ([2], [])
    script.got(2, ShuffleReply((info(1), info(7))))
    assert script.passive == []


# --- neighbors protected against eviction -------------------------------------------------------------------


def test_a_join_flood_does_not_evict_the_two_neighbors_that_we_chose_first() -> None:
    script = Script()
    script.join([1, 2, 3])
    for number in (1, 2, 3):
        script.got(number, Neighbor(HIGH, None))
    for number in range(100, 400):
        script.got(number, Join(None))
    assert {1, 2} <= set(script.active)
    assert 3 not in script.active
    assert len(script.active) == 5


def test_a_walk_does_not_make_a_chosen_neighbor() -> None:
    script = Script(active=[1])
    script.got(1, ForwardJoin(info(9), 0))
    script.got(9, Neighbor(HIGH, None))
    assert not script.state.chosen


def test_pinned_neighbors_stay_and_one_slot_is_always_open() -> None:
    script = Script(active=[1, 2, 3, 4, 5])
    script.policy.pinned = dict.fromkeys(peers([1, 2, 3, 4, 5]))
    for number in range(100, 200):
        script.got(number, Join(None))
    assert script.active[:4] == [1, 2, 3, 4]
    assert script.active[4] >= 100


@pytest.mark.parametrize("count", [2, 3, 4, 50])
def test_a_free_slot_is_open_to_every_join_but_only_three_in_a_row_are_forwarded(count: int) -> None:
    script, sent = Script(active=[1]), []
    for i in range(count):
        sent += [send.message for send in of_type(script.got(9, Join(None), now=i * 1e-3), Send)]
        assert 9 in script.active
        script.got(9, Disconnect(alive=False), now=i * 1e-3)
    assert len(of_type(sent, Neighbor)) == count
    assert len(of_type(sent, ForwardJoin)) == min(count, 3)


def test_a_neighbor_that_floods_joins_is_answered_once_a_second() -> None:
    script = Script(active=[1])
    sends = [send for i in range(250) for send in of_type(script.got(9, Join(None), now=i / 100), Send)]
    assert len(of_type([send.message for send in sends], Neighbor)) == 3 + 2


def test_a_join_above_the_rate_evicts_nobody_and_is_told_of_other_members() -> None:
    script = Script(active=[1, 2, 3, 4])
    for _ in range(3):
        script.got(9, Join(None), now=0.0)
        script.got(9, Disconnect(alive=False), now=0.0)
    script.got(5, Join(None), now=0.0)
    sent = of_type(script.got(9, Join(None), now=0.0), Send)
    assert [type(send.message) for send in sent] == [ShuffleReply, Disconnect]
    assert (script.active, script.counters.joins_refused) == ([1, 2, 3, 4, 5], 1)
    script.got(9, Join(None), now=10.1)
    assert 9 in script.active


# --- peer data ----------------------------------------------------------------------------------------------


def test_peer_data_is_passed_on_when_it_is_new_or_changed() -> None:
    script = Script(active=[1])
    assert of_type(script.got(1, Neighbor(LOW, b"a")), PeerDataLearned) == [PeerDataLearned(peer_id(1), b"a")]
    assert of_type(script.got(1, Neighbor(LOW, b"a")), PeerDataLearned) == []
    assert of_type(script.got(1, Neighbor(LOW, b"b")), PeerDataLearned) == [PeerDataLearned(peer_id(1), b"b")]
    assert of_type(script.got(1, Neighbor(LOW, b"")), PeerDataLearned) == []
    assert of_type(script.got(1, Neighbor(LOW, None)), PeerDataLearned) == []


def test_addresses_come_before_the_message_that_needs_them() -> None:
    script = Script(active=[1])
    effects = script.got(1, ForwardJoin(info(9, b"nine"), 0))
    assert [type(e) for e in effects] == [PeerDataLearned, Send]


@pytest.mark.parametrize(("size", "is_kept"), [(1_023, True), (1_024, True), (1_025, False)])
def test_fat_peer_data_counts_as_unknown(size: int, *, is_kept: bool) -> None:
    script = Script(active=[1, 2])
    effects = script.got(9, Join(b"x" * size))
    assert bool(of_type(effects, PeerDataLearned)) is is_kept
    [forward] = sent_to(effects, 1)
    assert isinstance(forward, ForwardJoin)
    assert (forward.peer.data is not None) is is_kept


def test_data_of_peers_in_no_view_is_forgotten() -> None:
    script = Script(active=[1, 2])
    script.got(1, ShuffleReply((info(9, b"nine"),)))
    assert script.state.data_of(peer_id(9)) == b"nine"
    script.got(9, Disconnect(alive=False))
    script.wait(0.6)
    script.wait(6.0)
    assert script.state.data_of(peer_id(9)) is None


@pytest.mark.parametrize("count", [63, 64, 65])
def test_joins_under_way_are_bounded(count: int) -> None:
    script = Script()
    effects = script.join(range(100, 100 + count))
    kept = [n for n in range(100, 100 + count) if script.state.needs(peer_id(n))]
    assert len(kept) == min(count, 64)
    assert len(of_type(effects, DropPeer)) == count - min(count, 64)
