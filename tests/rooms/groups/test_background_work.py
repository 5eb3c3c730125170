"""Which retractions a history follows, and what a handover waits for."""

from unittest.mock import Mock

import pytest

from kukuri_sidecar.node.topics.topic import Place
from kukuri_sidecar.rooms.groups.handover import Handover
from kukuri_sidecar.rooms.groups.retractions import Retractions
from kukuri_sidecar.wire.group_log import Retract


@pytest.fixture
def history(monkeypatch):
    monkeypatch.setattr("anyio.current_time", lambda: 0)
    store = Mock(unsaved=[], arrived=lambda *_: [])
    return Mock(is_closed=False, store=store, opener=Mock(is_before=lambda _: False))


def take_steps(history):
    for _ in range(9):
        history.topic.context.timer_queue.set.call_args.args[2](0)


@pytest.mark.parametrize("valid", [[0], [1], [0, 1]])
def test_a_retraction_holds_while_one_record_counts(history, valid):
    entries = [Mock(record=Mock(body=Retract(bytes(32), 1, 1, 1, bytes(32))), chain=()) for _ in range(2)]
    log = Mock(entries=entries)
    group = Mock(log=log, roster=Mock(log=log))
    history.forget_retraction.return_value = True
    history.topic.placed = {Place.HISTORY: Mock(held=history)}
    work = Retractions(history.topic, group, Mock(), Mock())
    for counted, applied, undone in [(valid, 1, 0), (valid, 1, 0), ([], 1, 1), (valid, 2, 1)]:
        group.roster = Mock(log=log, counted=[entries[at] for at in counted])
        work.start()
        take_steps(history)
        assert history.replace.call_count == applied
        assert history.forget_retraction.call_count == history.topic.refresh.call_count == undone


@pytest.mark.parametrize(
    ("part", "name", "value"),
    [
        ("exchange", "partners", []),
        ("catch_up", "synced", False),
        ("opener", "is_before", lambda _: True),
        ("store", "unsaved", [1]),
        ("store", "is_writable", False),
    ],
)
def test_a_handover_waits_for_the_whole_history(history, part, name, value):
    done, part = [], getattr(history, part)
    ready = getattr(part, name)
    setattr(part, name, value)
    Handover(history, Mock(own_persons=()), Mock(), done.append).start(Mock(id=b"device"))
    take_steps(history)
    assert not done
    setattr(part, name, ready)
    take_steps(history)
    assert done == [b"device"]
