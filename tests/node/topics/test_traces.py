"""The bounds on what a node remembers of topics and of their peers' roles."""

from types import SimpleNamespace

import pytest

from kukuri_sidecar.node.topics.gate import MAX_ROLES, Gate
from kukuri_sidecar.node.topics.traces import MAX_TRACES, Traces
from kukuri_sidecar.proto.history.limits import DEFAULT_LIMITS
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.private_topic import TopicKeys

KEYS = TopicKeys(b"k" * 32)


@pytest.mark.parametrize("count", [MAX_TRACES - 1, MAX_TRACES, MAX_TRACES + 1])
def test_the_least_recently_joined_trace_goes_first(count):
    traces, ids = Traces(), [TopicId(number.to_bytes(32)) for number in range(count)]
    for topic_id in (ids[0], ids[1], ids[0], *ids[2:]):
        traces.note(topic_id, None, None, is_private=True)
    assert [one for one in ids if traces.of(one) is None] == (ids[1:2] if count > MAX_TRACES else [])


def test_a_public_twin_neither_changes_nor_removes_a_private_trace():
    traces = Traces()
    traces.note(KEYS.topic_id, "staff", None, is_private=True)
    before = list(traces)
    traces.note(KEYS.topic_id, None, DEFAULT_LIMITS, is_private=False)
    traces.forget(KEYS.topic_id, is_private=False)
    assert list(traces) == before


class Link:
    connection = SimpleNamespace(binding=b"b")

    def __init__(self, number):
        self.peer = EndpointId(number.to_bytes(32))


def greet(gate, link, role):
    assert gate.admit(link, [KEYS.proof(b"b", link.peer, is_answer=True), role]) == []


@pytest.mark.parametrize("count", [MAX_ROLES - 1, MAX_ROLES, MAX_ROLES + 1])
def test_roles_are_bounded(count):
    roles = {}
    gate = Gate(KEYS, roles, Link(0).peer, {})
    for link in map(Link, range(count)):
        greet(gate, link, KEYS.role(link.peer))
    assert list(roles.values()) == ["member"] * min(count, MAX_ROLES)


def test_a_keeper_cannot_pass_for_a_member_with_a_members_certificate():
    roles, keeper = {}, Link(1)
    greet(Gate(KEYS, roles, Link(0).peer, {}), keeper, KEYS.role(Link(2).peer))
    assert roles == {keeper.peer: "keeper"}
