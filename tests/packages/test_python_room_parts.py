"""The rules of the Python client's rooms that need no sidecar."""

from types import SimpleNamespace

import pytest
from kukuri_client.restarts import Restarts
from kukuri_client.rooms.joins import MAX_WAYS, Joins
from kukuri_client.rooms.queries import NOT_PRIVATE, filters_of
from kukuri_client.rooms.values import Entry
from kukuri_client.rooms.watch import View
from kukuri_client.rooms.writes import Writes


def entry(key, value=None):
    return Entry(key, value, "ada", 0, own=False, deleted=value is None)


def shown(view):
    assert view.is_ready
    return [(one.key, one.value) for one in view.take()]


def repeats(*calls, **result):
    joins = Joins()
    for params in calls:
        joins.add(params, {"access": "private", "presence": False} | result)
    return joins.repeats({})


def test_a_watch_shows_only_whole_versions():
    view = View(0)
    view.hear(2, [entry("a", 2)])
    view.fill([{"version": 1, "entries": [entry("a", 1)]}, {"version": 3, "entries": [entry("b", 3)]}])
    assert not view.is_ready
    view.hear(3, [entry("b", 3)])
    assert shown(view) == [("a", 2), ("b", 3)]
    view.hear(5, [entry("a")])
    assert view.is_broken


def test_later_joins_keep_the_limits_and_the_password():
    limits = {"history": {"max_messages": 5}, "state": {"max_bytes": 9}}
    later = [{"invitation": str(at), "history": {}, "state": {}} for at in range(MAX_WAYS)]
    ways = repeats({"topic": "a", **limits}, {"password": "b"}, *later)
    assert (len(ways), ways[0]["topic"], ways[1]["password"]) == (MAX_WAYS, "a", "b")
    assert {name: ways[-1][name] for name in limits} == limits


def test_a_remembered_group_is_rejoined_without_its_link():
    (params,) = repeats({"invitation": "link"}, standing="member", remembered=True, topic_id="id")
    assert (params["topic_id"], params.get("invitation")) == ("id", None)


def test_an_empty_or_missing_value_never_widens_a_filter():
    assert filters_of(None, None, None, NOT_PRIVATE, [], "ada") == {"from": [], "not_from": ["ada"]}
    for name in ("from_", "not_from", "with_person", "unread"):
        with pytest.raises(TypeError, match=name):
            filters_of(None, None, None, **{"with_person": NOT_PRIVATE, name: None})


def test_a_read_waits_for_all_earlier_writes_and_no_later_one():
    writes = Writes(None, SimpleNamespace(call=lambda method: None))
    first, second, later = (writes.call("state.set") for _ in range(3))
    _, _, wait, _ = map(next, (first, second, read := writes.pass_by(), later))
    for write in (second, first):
        assert not wait.poll()
        write.close()
        assert wait.poll()
        wait = next(read, None)
    assert wait is None


def test_the_pause_grows_anew_after_each_long_run(monkeypatch):
    monkeypatch.setattr("kukuri_client.restarts.GOOD_LIFE_S", 0)
    restarts = Restarts(1, lambda: None)
    for _ in range(2):
        restarts.on_prepared()
        assert [restarts.next_pause_s() for _ in range(7)] == [1, 2, 4, 8, 16, 30, 30]
