"""`chat` reports each undelivered line once, whichever of its two threads comes first."""

from functools import partial

import pytest

from kukuri_sidecar.terminal.outbox import CAUSES, MAX_EARLY, ChatOutbox


@pytest.mark.parametrize("order", [1, -1], ids=["response first", "event first"])
@pytest.mark.parametrize("state", ["acked", "refused"])
def test_a_result_is_reported_once_and_then_forgotten(order, state):
    warnings = []
    outbox = ChatOutbox(warnings.append)
    event = {"type": "topic.published", "message_id": "a", "state": state}
    for step in [partial(outbox.on_sent, "a"), partial(outbox.on_event, event)][::order]:
        step()
    outbox.wait(0)
    outbox.close()
    assert warnings == ([] if state == "acked" else [f"1 line was not delivered: {CAUSES[state]}"])
    assert not outbox._states


@pytest.mark.parametrize("end", ["acked", "expired"])
def test_a_stored_line_is_no_loss_once_it_arrives(end):
    warnings = []
    outbox = ChatOutbox(warnings.append, has_history=True)
    outbox.on_sent("a")
    for state in ("stored", end):
        outbox.on_event({"type": "topic.published", "message_id": "a", "state": state})
        assert outbox.has_loss == (state != "acked")
    assert ("delivered now" in warnings[1]) == (end == "acked")


@pytest.mark.parametrize("count", [MAX_EARLY - 1, MAX_EARLY, MAX_EARLY + 1])
def test_the_marks_of_earlier_chats_do_not_pile_up(count):
    outbox = ChatOutbox(pytest.fail)
    for number in range(count):
        outbox.on_event({"type": "topic.published", "message_id": str(number), "state": "acked"})
    assert len(outbox._states) == min(count, MAX_EARLY)
