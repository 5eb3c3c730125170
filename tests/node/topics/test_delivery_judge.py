"""The judge of the delivery simulation finds each kind of fault, and accepts what the contract allows."""

import pytest

from sim.judge import Host, Sent, judge, spans


def link(one: Host, other: Host, at: float = 1, change: str = "up") -> None:
    for host, peer in ((one, other), (other, one)):
        host.events.append((at, {"type": f"topic.neighbor_{change}", "endpoint_id": peer.endpoint_id}))


def hear(host: Host, *seqs: int, at: float = 11, **changes) -> None:
    for seq in seqs:
        event = {
            "type": "topic.message",
            "message_id": f"id{seq}",
            "payload_b64": f"text{seq}",
            "late": False,
        }
        host.events.append((at, event | {"author": "A", "author_session": 7, "author_seq": seq} | changes))


def gap(host: Host, first: int, last: int, **changes) -> None:
    event = {"type": "topic.gap", "author": "A", "author_session": 7, "keep": True}
    host.events.append((11, event | {"first_seq": first, "last_seq": last} | changes))


def outcome(host: Host, seq: int, state: str) -> None:
    host.events.append((11, {"type": "topic.published", "message_id": f"id{seq}", "state": state}))


def kinds(*hosts: Host, is_mild: bool = False) -> list[str]:
    return [fault.partition(":")[0] for fault in judge(hosts, is_mild=is_mild).faults]


@pytest.fixture
def a() -> Host:
    return Host("a", "A", sent=[Sent(10, f"id{seq}", f"text{seq}") for seq in (1, 2, 3)])


@pytest.fixture
def b(a: Host) -> Host:
    link(a, b := Host("b", "B"))
    return b


@pytest.mark.parametrize(
    ("heard", "faults"),
    [
        ((1, 2, 3), []),
        ((1, 2), ["lost: at b, from a: 3"]),
        ((), ["lost: at b, from a: 1-3"]),
        ((1, 3, 2), ["out of order: at b, from a: 2"]),
        ((1, 2, 2, 3), ["twice: at b, from a: 2"]),
        ((1, 2, 3, 4), ["invented: at b, from A: 4"]),
    ],
)
def test_each_message_once_and_in_order(a, b, heard, faults) -> None:
    hear(b, *heard)
    assert judge([a, b]).faults == faults


@pytest.mark.parametrize("change", [{"payload_b64": "x"}, {"author": "B"}, {"author_seq": 9}])
def test_a_message_must_be_the_published_one(a, b, change) -> None:
    hear(b, 1, 2)
    hear(b, 3, **change)
    assert kinds(a, b) == ["altered"]


def test_a_gap_excuses_a_loss_only_after_severe_faults(a, b) -> None:
    hear(b, 1)
    gap(b, 2, 3)
    verdict = judge([a, b])
    assert (verdict.faults, verdict.counts) == ([], {"heard": 1, "gapped": 2})
    assert kinds(a, b, is_mild=True) == ["gap after mild faults"]


@pytest.mark.parametrize(
    ("last", "changes"), [(4, {}), (3, {"author_session": 8}), (3, {"keep": False}), (3, {"author": "B"})]
)
def test_a_gap_must_name_published_messages(a, b, last, changes) -> None:
    hear(b, 1)
    gap(b, 2, last, **changes)
    assert kinds(a, b) == [f"gap of unpublished numbers up to {last}", "lost"]


def test_a_gap_may_name_a_session_that_nobody_has_heard(a, b) -> None:
    gap(b, 1, 3)
    assert kinds(a, b) == []


def test_a_gap_must_not_name_heard_messages(a, b) -> None:
    hear(b, 1, 2)
    gap(b, 2, 3)
    assert kinds(a, b) == ["gap of heard messages"]


@pytest.mark.parametrize(("late", "faults"), [(True, []), (False, ["out of order"])])
def test_a_message_after_its_gap_is_late(a, b, late, faults) -> None:
    gap(b, 1, 3)
    hear(b, 2, late=late)
    assert kinds(a, b) == faults


def test_late_is_no_way_around_the_order(a, b) -> None:
    hear(b, 3, 2, late=True)
    hear(b, 1, late=True, at=130)
    assert judge([a, b]).faults == ["late without a reason: at b, from a: 2-3"]
    b.has_history = True
    assert kinds(a, b) == []


def test_a_late_member_is_owed_only_what_history_stores(a) -> None:
    link(a, c := Host("c", "C", has_history=True), at=20)
    assert kinds(a, c, is_mild=True) == []
    a.sent[1].is_stored = True
    assert judge([a, c]).faults == ["not in history: at c, from a: 2"]


def test_what_a_dead_author_said_is_owed_if_a_connected_member_has_it(a, b) -> None:
    link(b, c := Host("c", "C"))
    link(c, d := Host("d", "D"))
    a.ended_at = 10.5
    hear(b, 1)
    hear(c, 1)
    assert judge([a, b, c, d]).faults == ["lost: at d, from a: 1"]
    link(c, d, at=12, change="down")
    assert kinds(a, b, c, d) == []


def test_a_split_swarm_is_no_excuse_after_mild_faults(a, b) -> None:
    link(a, b, at=10, change="down")
    assert judge([a, b]).counts == {"excused": 3}
    assert kinds(a, b, is_mild=True) == ["lost"]


def test_acked_means_heard_unless_a_member_has_ended(a, b) -> None:
    gap(b, 1, 3)
    outcome(a, 1, "acked")
    assert kinds(a, b) == ["acked, but heard by nobody"]
    b.ended_at = 12
    assert kinds(a, b) == []


@pytest.mark.parametrize(
    ("states", "faults"),
    [(["acked"], []), ([], ["0 outcomes"]), (["acked"] * 2, ["2 outcomes"]), (["refused"], ["refused"])],
)
def test_a_confirmed_message_has_one_outcome(a, b, states, faults) -> None:
    hear(b, 1, 2, 3)
    a.sent[0].confirm = True
    for state in states:
        outcome(a, 1, state)
    assert kinds(a, b) == faults


def test_spans() -> None:
    assert spans([7, 1, 2, 3, 3]) == "1-3, 7"
