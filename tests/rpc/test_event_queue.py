"""A subscription's queue: a resume in the middle of a replay, and which events it drops."""

import json
from itertools import product
from unittest.mock import Mock

from kukuri_sidecar.rpc.event_queue import EventQueue


def test_a_second_resume_loses_and_repeats_nothing():
    for first, taken, second in product(range(4), repeat=3):
        queue = EventQueue(1, None, None, Mock())
        queue.is_released = True
        for number in range(5):
            queue.push("topic", b'"number":%d}}' % number)
        for count, after_seq in ((3, first), (taken, second)):
            for _ in range(count):
                queue.take()
            queue.resume(after_seq, 0)
        numbers = [json.loads(one)["params"].get("number") for one in iter(queue.take, None)]
        assert numbers == list(range(second, 5)), (first, taken)
        assert (queue.length, queue.bytes, queue.undelivered) == (0, 0, 0)


def test_events_without_a_topic_are_dropped_last_although_they_are_the_most():
    queue = EventQueue(1, None, None, Mock())
    queue.is_released = True
    for number, topic_id in enumerate([None, None, None, None, "quiet", "busy", "busy"]):
        queue.push(topic_id, b'"number":%d}}' % number)
    dropped = [queue.lose(0) for _ in range(4)]
    assert (dropped[0], set(dropped[1:3]), dropped[3]) == ("busy", {"busy", "quiet"}, None)
    told = [json.loads(one)["params"] for one in iter(queue.take, None)]
    assert [one["number"] for one in told if "number" in one] == [1, 2, 3]
