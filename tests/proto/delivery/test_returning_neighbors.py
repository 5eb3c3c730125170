"""Neighbours leave with repair requests open in both directions, and return as new ones."""

from functools import cache
from random import Random

import pytest

from kits.gossip_script import TOPIC, peer_id
from kits.traces import holders
from kukuri_sidecar.proto.delivery.log import Log, Logged
from kukuri_sidecar.proto.delivery.state import TopicState
from kukuri_sidecar.proto.delivery.topic import TopicDelivery
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.delivery import Answered, ClockQuery, Hello, Page, Report, Request, Status
from kukuri_sidecar.wire.envelope import FLAG_LOGGED, parse_envelope, seal
from kukuri_sidecar.wire.keys import SecretKey

LEAVER, STEADY, NEWCOMER = map(peer_id, (1, 2, 3))
ME, AUTHOR = SecretKey(bytes(32)), SecretKey(bytes([1]) * 32)
WALL_MS = 1_800_000_000_000
SESSIONS, TOP, STORIES = 10, 4, 25
WRONG_CLOCK = 0  # This session's timestamps are ahead, so its messages wait in doubt.
# A message names who brought it. The driver sends nothing to such a peer unless it is connected.
ORIGINS = {"Logged.sender", "Session.upstream", "Doubt.sender"}


@cache
def sealed(session, number):
    ts_ms = WALL_MS + (3_600_000 if session == WRONG_CLOCK else 0)
    return seal(AUTHOR, TOPIC, b"text", ts_ms=ts_ms, session=session, seq=number, flags=FLAG_LOGGED)


def key_of(session):
    return parse_envelope(sealed(session, 1)).session_key


class Story:
    """One topic's delivery among scripted neighbours, and its ``Driver``."""

    store = None

    def __init__(self, seed):
        self.rng, self.now, self.log = Random(seed), 0.0, Log()
        self.sent, self.got, self.is_congested = [], [], False
        self.join()

    def join(self):
        self.state = TopicState(TOPIC, ME, Random(0), self.log, self, True, 4_096, TopicAccess(TOPIC))
        self.delivery = TopicDelivery(self.state)
        self.greet(STEADY)

    def greet(self, peer):
        self.delivery.neighbor_up(peer, self.now)
        self.hear(peer, Hello(True, True, 4_096, 60_000))

    def hear(self, peer, message):
        self.delivery.receive(peer, message, self.now)

    def offer(self, peer, sessions):
        self.hear(peer, Status(tuple(Report(key_of(one), True, 1, TOP, TOP, 0) for one in sessions)))

    def wait(self, seconds):
        until = self.now + seconds
        while (due := self.delivery.deadline(self.now)) <= until:
            self.now = due
            self.delivery.on_deadline(due)
        self.now = until

    def live(self, peer):
        rng = self.rng
        self.greet(peer)
        for _ in range(rng.randrange(5, 25)):
            session = rng.randrange(SESSIONS)
            match rng.choice(("offer", "ask", "send", "congest", "wait")):
                case "offer":
                    self.offer(peer, rng.sample(range(SESSIONS), rng.randint(1, SESSIONS)))
                case "ask":
                    self.hear(peer, Request(key_of(session), ((1, TOP),)))
                case "send":
                    content = sealed(rng.choice((WRONG_CLOCK, session)), rng.randint(1, TOP))
                    message = Logged(content, self.now, peer, 1)
                    self.delivery.intake.take(parse_envelope(content), message, self.now)
                case "congest":
                    self.is_congested = not self.is_congested
                case "wait":
                    self.wait(rng.choice((0.06, 0.2)))

    def leave(self, way):
        if way == "leaves":
            self.delivery.neighbor_down(LEAVER)
        elif way == "we_quit":
            self.delivery.close(self.now)
            assert (self.log.size_bytes, self.log.doubted_bytes) == (0, 0)
            self.join()
        self.sent, self.is_congested = [], False

    def serve(self, peer):
        """Have a peer come, offer everything and answer every request; return what we send it."""
        self.sent = []
        self.greet(peer)
        self.offer(peer, range(1, SESSIONS))
        self.hear(peer, Request(key_of(1), ((1, TOP),)))
        self.wait(0.3)
        sessions = {key_of(one): one for one in range(SESSIONS)}
        for to, message in self.sent:  # The answers bring further requests, which extend the list.
            if to == peer and isinstance(message, Request):
                numbers = [one for first, last in message.ranges for one in range(first, last + 1)]
                self.hear(peer, Page(tuple(sealed(sessions[message.session], one) for one in numbers)))
                self.hear(peer, Answered(message.session, numbers[0], numbers[0]))
                self.wait(0.06)
        return [repr(one) for to, one in self.sent if to == peer and not isinstance(one, ClockQuery)]

    def wall_ms(self):
        return WALL_MS + int(1000 * self.now)

    def clock_ms(self, peer, *, refresh=False):
        return None

    def rtt_s(self, peer):
        return 0.0

    def speaks(self, peer):
        return peer in self.state.neighbors

    def send(self, peer, message):
        self.sent.append((peer, message))

    def may_answer(self, peer, *, overtakes, is_overdue):
        return not self.is_congested

    def has_room(self):
        return True

    def deliver(self, envelope, message):
        self.got.append((envelope.session, envelope.seq))

    def gap(self, session, first, last):
        pytest.fail(f"gave up {first} to {last} although a neighbour returned in time")

    def seek(self, author):
        """The author is out of reach."""

    def judged(self, message, flaw):
        """There is no gossip to tell."""


@pytest.mark.parametrize("way", ["leaves", "we_quit"])
def test_nothing_is_kept_of_a_neighbor_that_has_gone(seed, way):
    for number in range(seed, seed + STORIES):
        story = Story(number)
        story.live(LEAVER)
        story.leave(way)
        story.wait(0.5)
        assert holders(story.delivery, LEAVER) <= (ORIGINS if way == "leaves" else set()), number
        assert LEAVER not in dict(story.sent), number


@pytest.mark.parametrize("way", ["leaves", "reconnects", "we_quit"])
def test_a_neighbor_that_returns_is_served_like_a_new_one(seed, way):
    for number in range(seed, seed + STORIES // 2):
        served = []
        for peer in (LEAVER, NEWCOMER):
            story = Story(number)
            story.live(LEAVER)
            # A new connection starts the exchange again without a leave.
            story.leave("leaves" if way == "reconnects" and peer == NEWCOMER else way)
            served.append(story.serve(peer))
            everything = [(session, one) for session in range(1, SESSIONS) for one in range(1, TOP + 1)]
            assert sorted(story.got) == everything, number
        assert served[0] == served[1], number


def test_our_neighbors_learn_our_last_numbers_as_we_leave():
    story, content = Story(0), sealed(1, 1)
    story.delivery.intake.take(parse_envelope(content), Logged(content, 0.0, STEADY, 1), 0.0)
    story.sent = []
    story.delivery.close(0.0)
    ((peer, status),) = story.sent
    assert (peer, [(one.session, one.top) for one in status.reports]) == (STEADY, [(key_of(1), 1)])


def test_after_our_return_the_history_may_bring_again_what_we_had():
    story, envelope = Story(0), parse_envelope(sealed(1, 1))
    story.wait(1.0)
    story.delivery.intake.take(envelope, Logged(sealed(1, 1), story.now, STEADY, 1), story.now)
    assert story.delivery.intake.standing(envelope, story.now) == "heard"
    story.leave("we_quit")
    assert story.delivery.intake.standing(envelope, story.now) == "late"
    assert story.log.find(TOPIC, key_of(1)).heard_at == story.now
