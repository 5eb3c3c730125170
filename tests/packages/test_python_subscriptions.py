"""Subscriptions, restarts and logs with the real sidecar: the blocking client, asyncio and trio."""

import inspect
import logging
import os
import signal
from collections.abc import Iterator
from functools import partial
from queue import SimpleQueue
from typing import Any

import anyio
import pytest
from anyio.from_thread import BlockingPortal, start_blocking_portal
from kukuri_client import RpcError, Sidecar, SidecarExit, aio

from kukuri_sidecar.rpc.feed import MAX_SUBSCRIPTIONS
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, command

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
KILL = getattr(signal, "SIGKILL", signal.SIGTERM)
STATES = ["topic.state"]


class Blocking:
    """Gives an object of the async client the blocking interface, so that one test serves both clients."""

    def __init__(self, portal: BlockingPortal, target: Any) -> None:
        self._portal, self._target = portal, target

    def __call__(self, *args: Any, **options: Any) -> Any:
        result = self._portal.call(partial(self._target, *args, **options))
        return Blocking(self._portal, result) if hasattr(result, "__aenter__") else result

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._target, name)
        return Blocking(self._portal, value) if inspect.ismethod(value) else value

    def __enter__(self) -> "Blocking":
        self._context = self._portal.wrap_async_context_manager(self._target)
        self._context.__enter__()
        return self

    def __exit__(self, *error: Any) -> None:
        self._context.__exit__(*error)

    def keep(self, prepare: Any, *args: Any, on_down: Any, **options: Any) -> Any:
        return Blocking(self._portal, self._target.keep)(
            lambda process: anyio.to_thread.run_sync(prepare, Blocking(self._portal, process)),
            *args,
            on_down=partial(anyio.to_thread.run_sync, on_down),
            **options,
        )


@pytest.fixture(scope="module", params=["blocking", "asyncio", "trio"])
def client(request: pytest.FixtureRequest) -> Iterator[Any]:
    if request.param == "blocking":
        yield Sidecar
    else:
        with start_blocking_portal(request.param) as portal:
            yield Blocking(portal, aio.Sidecar)


@pytest.fixture(scope="module")
def sidecar(client: Any) -> Iterator[Any]:
    with client(command(), env=ENV) as sidecar:
        prepare(sidecar)
        yield sidecar


def prepare(sidecar: Any) -> None:
    sidecar.call("initialize", api_version=1, ephemeral=True, config=LOOPBACK)
    join(sidecar, "first")


def join(sidecar: Any, name: str) -> str:
    return sidecar.call("topic.join", topic=name, mode="signed")["topic_id"]


def read_until(events: Any, **fields: object) -> Any:
    while True:
        event = events.get(DEADLINE_S)
        assert event["type"] in STATES
        if fields.items() <= event.items():
            return event


def assert_ended(events: Any) -> None:
    with pytest.raises((StopIteration, StopAsyncIteration)):
        events.get(0)


@pytest.mark.repeated
def test_closing_a_subscription_ends_it_and_frees_its_slot(sidecar: Any) -> None:
    for number in range(MAX_SUBSCRIPTIONS + 1):
        with sidecar.subscribe(types=STATES) as events:
            join(sidecar, f"unread {number}")
        assert_ended(events)
        events.close()


def test_unsubscribing_by_call_ends_the_loop(sidecar: Any) -> None:
    events = sidecar.subscribe(types=["topic.message"])
    sidecar.call("events.unsubscribe", subscription=events.id)
    assert_ended(events)


def test_a_new_feed_for_a_subscription_ends_the_old_one(sidecar: Any) -> None:
    old = sidecar.subscribe(types=STATES)
    event = read_until(old, topic_id=join(sidecar, "before"))
    new = sidecar.subscribe(subscription=old.id, after_seq=event["seq"] - 1)
    assert_ended(old)
    old.close()
    assert new.get(DEADLINE_S) == event
    assert read_until(new, topic_id=join(sidecar, "after"))["seq"] > event["seq"]
    new.close()


def test_a_refused_resume_leaves_the_old_feed_running(sidecar: Any) -> None:
    with sidecar.subscribe(types=STATES) as events:
        with pytest.raises(RpcError, match="after_seq"):
            sidecar.subscribe(subscription=events.id, after_seq=10**9)
        assert read_until(events, topic_id=join(sidecar, "refused"))


def test_subscribing_by_call_does_not_kill_the_reader(sidecar: Any) -> None:
    number = sidecar.call("events.subscribe", types=STATES)["subscription"]
    witness = sidecar.subscribe(types=STATES)
    topic_id = read_until(witness, topic_id=join(sidecar, "bare"))["topic_id"]
    sidecar.call("ping")
    with witness, sidecar.subscribe(subscription=number) as resumed:
        assert read_until(resumed, topic_id=topic_id)["subscription"] == number


@pytest.mark.long
def test_a_resumed_feed_survives_restarts_with_its_filter(client: Any) -> None:
    pauses, resumed_while_down = [], SimpleQueue()

    def on_down(_: Exception, pause_s: float) -> None:
        pauses.append(pause_s)
        if len(pauses) == 2:
            resumed_while_down.put(kept.subscribe(subscription=second.id, after_seq=1))

    kept = client.keep(prepare, command(), env=ENV, on_down=on_down, first_pause_s=0.01)
    first = kept.subscribe(types=STATES)
    with kept:
        start = first.get(DEADLINE_S)
        second = kept.subscribe(subscription=start["subscription"], after_seq=start["seq"])
        os.kill(kept.pid, KILL)
        assert read_until(second, seq=1)["state"] == start["state"]
        assert_ended(first)

        kept.call("ping")
        os.kill(kept.pid, KILL)
        assert read_until(resumed_while_down.get(timeout=DEADLINE_S), seq=1)["state"] == start["state"]
        assert_ended(second)
    assert pauses == [0.01, 0.02]


@pytest.mark.repeated
def test_the_documented_order_misses_no_event_of_prepare(client: Any) -> None:
    seen = []

    def watch_and_prepare(process: Any) -> None:
        with process.subscribe() as witness:
            prepare(process)
            seen.append(witness.get(DEADLINE_S))

    kept = client.keep(watch_and_prepare, command(), env=ENV, on_down=print)
    for _ in range(MAX_SUBSCRIPTIONS):
        kept.subscribe().close()
    events, refused = kept.subscribe(), kept.subscribe(after_seq=1)
    with kept:
        assert events.get(DEADLINE_S) == {**seen[0], "subscription": events.id, "seq": 1}
        with pytest.raises(RpcError, match="after_seq"):
            refused.get(0)
    assert_ended(kept.subscribe())


@pytest.mark.repeated
def test_a_logger_gets_the_log_at_its_levels(client: Any, caplog, capfd) -> None:
    caplog.set_level(logging.DEBUG, "app")
    with client(command(), env=ENV, log=logging.getLogger("app")) as sidecar:
        prepare(sidecar)
        lines = sidecar.call("log.get", level="info")["lines"]
    expected = {(line["level"].upper(), f"{line['module']}: {line['message']}") for line in lines}
    assert set() < expected <= {(record.levelname, record.message) for record in caplog.records}
    assert capfd.readouterr().err == ""


def test_a_function_gets_the_last_words_of_a_sidecar_that_fails(client: Any) -> None:
    lines = []
    with client([*command(), "--no-such-flag"], env=ENV, log=lines.append) as sidecar:
        with pytest.raises(SidecarExit, match="code 2"):
            sidecar.call("ping")
        assert sidecar.wait().code == 2
    assert any("--no-such-flag" in line for line in lines)
