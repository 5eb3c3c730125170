"""`chat` reports each undelivered line once, whichever of its two threads comes first."""

from functools import partial

import pytest

from kukuri_sidecar.terminal.outbox import CAUSES, ChatOutbox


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
