"""What a host that reads slowly gets of signals."""

import json

import pytest

from kits.named_rows import table
from kukuri_sidecar import events
from kukuri_sidecar.events.groups import GroupChange
from kukuri_sidecar.rpc.event_queue import MAX_EVENTS
from kukuri_sidecar.rpc.feed import Feed
from kukuri_sidecar.rpc.waiting_signals import MAX_FRAMES, MAX_SIGNALS

TOPIC, OTHER = "aa" * 32, "bb" * 32
NEWS = events.TopicRefusedEvent(OTHER, "sam")


def started(*, is_passive=False, credit=None):
    feed = Feed(lambda: None)
    number = feed.subscribe(None, None, is_passive=is_passive)
    if credit is not None:
        feed.set_credit(number, credit)
    feed.release(number)
    return feed


def signal(feed, sender, key, number, topic=TOPIC):
    feed.publish(events.TopicSignalEvent(topic, sender, None, key, number, 0, bytes(1_024)), 0, 0)


def drain(feed):
    return [json.loads(one)["params"] for one in iter(feed.take, None)]


def values(told):
    return [(one["endpoint_id"], one["key"], one["number"]) for one in told if one["type"] == "topic.signal"]


@pytest.mark.parametrize("is_passive", [False, True])
def test_a_slow_host_gets_the_newest_and_is_not_called_lagging(is_passive):
    feed = started(is_passive=is_passive)
    for number in range(2 * MAX_EVENTS):
        signal(feed, "ada", "cursor", number)
        signal(feed, "ada", None, number)
    told = drain(feed)
    assert values(told) == [
        ("ada", "cursor", number),
        *(("ada", None, one) for one in range(number + 1 - MAX_FRAMES, number + 1)),
    ]
    assert [one["seq"] for one in told] == list(range(1, MAX_FRAMES + 2))
    assert (feed.lost, feed.taken) == (0, 0 if is_passive else len(told))


def test_a_signal_can_be_replaced_until_there_is_credit_for_it():
    feed = started(credit=1)
    signal(feed, "ada", "cursor", 1)
    signal(feed, "ben", "cursor", 1)
    assert values(drain(feed)) == [("ada", "cursor", 1)]
    signal(feed, "ben", "cursor", 2)
    feed.grant(1, 5)
    assert values(drain(feed)) == [("ben", "cursor", 2)]


def test_the_sender_with_the_most_makes_room_and_frames_go_first():
    feed = started()
    signal(feed, "ada", "cursor", 1)
    signal(feed, "eve", "first", 1)
    signal(feed, "eve", None, 1)
    for number in range(MAX_SIGNALS - 2):
        signal(feed, "eve", f"key {number}", number)
    told = values(drain(feed))
    assert (len(told), told[:2]) == (MAX_SIGNALS, [("ada", "cursor", 1), ("eve", "first", 1)])
    assert ("eve", None, 1) not in told


def test_signals_pass_through_a_queue_that_never_runs_empty_and_do_not_overfill_it():
    feed, told = started(), []
    for _ in range(MAX_EVENTS):
        feed.publish(NEWS, 0, 0)
    signal(feed, "ada", "cursor", 1)
    for step in range(2 * MAX_EVENTS):
        told.append(json.loads(feed.take())["params"])
        if not 10 < step < MAX_EVENTS // 2:
            feed.publish(NEWS, 0, 0)
    assert (values(told), feed.lost) == ([("ada", "cursor", 1)], 0)


def member(change, topic=TOPIC):
    return events.TopicMemberEvent(topic, "eve", change, {}, False, None, None)


def group(standing, change):
    return events.GroupChangedEvent(TOPIC, standing, [GroupChange(change, None, "eve", None)])


@table(
    "news, kept",
    {
        "the sender leaves": (member("left"), ["ada", "ben"]),
        "it times out": (member("timed_out"), ["ada", "ben"]),
        "it changes its state": (member("changed"), ["ada", "ben", "eve"]),
        "it leaves another topic": (member("left", OTHER), ["ada", "ben", "eve"]),
        "it is refused": (events.TopicRefusedEvent(TOPIC, "eve"), ["ada", "ben"]),
        "it is removed": (group("active", "device_removed"), ["ada", "ben"]),
        "it is added": (group("active", "device_added"), ["ada", "ben", "eve"]),
        "we are removed": (group("removed", "role"), ["ben"]),
        "we pause": (events.TopicStateEvent(TOPIC, "paused", 0, None, None), ["ben"]),
        "we leave": (events.TopicStateEvent(TOPIC, "left", 0, None, None), ["ben"]),
        "we join": (events.TopicStateEvent(TOPIC, "joined", 1, None, None), ["ada", "ben", "eve"]),
    },
)
def test_no_waiting_signal_follows_the_news_of_its_end(news, kept):
    feed = started()
    for sender, topic in (("ada", TOPIC), ("ben", OTHER), ("eve", TOPIC)):
        signal(feed, sender, "cursor", 1, topic)
    feed.publish(news, 0, 0)
    assert [sender for sender, _, _ in values(drain(feed))] == kept
