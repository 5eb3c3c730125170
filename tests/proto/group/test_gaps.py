"""Records that arrive out of order are asked for again, and refused ones are not."""

import pytest

from kits.group_kit import NOW_MS, admitted, contents, founded, level
from kukuri_sidecar.proto.group import gaps
from kukuri_sidecar.proto.group.exchange import TRIAL_S, Exchange
from kukuri_sidecar.wire.group_log import Hello, Records


class Receiver:
    """A member that has missed three records, and to which the test speaks as their sender."""

    def __init__(self, *, knows_sender=True):
        self.owner = founded()
        self.group = admitted(self.owner)
        sender = self.owner if knows_sender else admitted(self.owner)
        for _ in range(3):
            self.owner.invite("member", 1, NOW_MS)
        level(self.owner, sender)
        self.missed = contents(sender)[len(self.group.log.entries) :]
        self.peer, self.heads, self.now = sender.device.endpoint_id, tuple(sender.log.heads), 0.0
        self.exchange = Exchange(self.group)
        self.exchange.start(self.peer)
        self.asks_after(Hello(True, self.heads, (), ()))

    def asks_after(self, *frames):
        for frame in frames:
            self.exchange.receive(self.peer, frame)
        self.now += TRIAL_S
        self.exchange.advance(self.now)
        sent = self.exchange.poll(self.now, len(self.group.log.entries), lambda _: True)
        return sum(isinstance(frame, Hello) and frame.asks for _, frame in sent)

    def answer(self, records):
        return Hello(False, self.heads, (), ()), Records(tuple(records), True)

    @property
    def is_open(self):
        return self.exchange.is_open(self.peer)


def test_a_log_in_order_is_asked_for_once():
    one = Receiver()
    assert not one.asks_after(Records(tuple(one.missed[:1]), False))
    assert one.exchange.ahead() == [one.peer]
    assert not one.asks_after(Records(tuple(one.missed[1:]), True))
    assert one.is_open
    assert not one.exchange.ahead()


@pytest.mark.parametrize("knows_sender", [True, False])
@pytest.mark.parametrize("rest_comes", ["before the answer", "after the answer"])
def test_an_overtaken_log_is_asked_for_again(knows_sender, rest_comes):
    one = Receiver(knows_sender=knows_sender)
    rest = Records(tuple(one.missed[:-1]), False)
    assert one.asks_after(Records((one.missed[-1],), True))
    assert not one.is_open
    frames = one.answer(one.missed)
    assert not one.asks_after(*((rest, *frames) if rest_comes == "before the answer" else (*frames, rest)))
    assert contents(one.group) == contents(one.owner)
    assert one.is_open


def test_an_empty_last_frame_that_overtakes_the_log_opens_nothing():
    one = Receiver()
    assert one.asks_after(Records((), True))
    assert not one.is_open


def test_the_session_opens_only_once_asking_again_has_brought_nothing_new():
    one = Receiver()
    first, _, last = one.missed
    assert one.asks_after(Records((last,), True))
    assert not one.asks_after(Records((), True)), "this ends an earlier answer"
    assert not one.is_open
    assert one.asks_after(*one.answer([first, last]))
    assert not one.is_open
    assert not one.asks_after(*one.answer([last]))
    assert one.is_open
    assert one.exchange.ahead() == [one.peer]
    one.exchange.end(one.peer)
    assert one.exchange.ahead() == [one.peer]
    level(one.group, one.owner)
    assert not one.exchange.ahead()


def test_a_peer_that_falls_silent_in_its_answer_is_asked_again_once():
    one = Receiver()
    one.asks_after(Records(tuple(one.missed[:1]), False))
    for expected in (1, 0):
        assert one.exchange.is_fetching(one.peer)
        one.exchange.note_silence(one.peer)
        assert one.asks_after() == expected


def spend_quota(one):
    one.group.log.spent[one.group.log.owner.id, True] = 1 << 40


def fill_keeper(one):
    one.group.log.may_grow = lambda: False


@pytest.mark.parametrize("refuse", [spend_quota, fill_keeper])
@pytest.mark.parametrize("bound", [2, 3, 4])
def test_refused_records_and_those_that_build_on_them_are_no_gap(monkeypatch, refuse, bound):
    monkeypatch.setattr(gaps, "MAX_REFUSED", bound)
    one = Receiver()
    refuse(one)
    size = len(one.group.log.entries)
    assert not one.asks_after(Records(tuple(one.missed), True))
    assert len(one.group.log.entries) == size
    assert one.is_open
    assert not one.exchange.ahead()
