"""The node's feeds, providers and ``on_down`` in both Python clients, also through a restart."""

import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import anyio
import pytest
from kukuri_client import RpcError, SidecarExit
from kukuri_client.feed import Feed

from kits.python_nodes import CLIENTS, opened
from kukuri_sidecar.rpc.feed import MAX_SUBSCRIPTIONS
from peers.sidecar import DEADLINE_S


@pytest.fixture(params=[*CLIENTS, pytest.param("trio", marks=pytest.mark.long)])
def host(request):
    with opened(request.param) as driven:
        yield driven


@pytest.fixture(scope="module")
def other():
    with opened("blocking") as driven:
        yield driven


def resolve(host, endpoint_id):
    found = host.call("discovery.resolve", endpoint_id=endpoint_id, sources=["provider"], until="all")
    return len(found["addresses"])


def stuck(host, gate, entered):
    """Return a handler that says True only when the gate opens."""

    def blocking(question):
        entered.put(question)
        return gate.wait()

    async def waiting(question):
        entered.put(question)
        await anyio.sleep_forever()

    return waiting if host.portal else blocking


def test_feeds_tell_of_a_restart_once_and_go_on(host):
    with pytest.raises(RpcError):
        host.do(host.node.subscribe, topic_ids=["no id"])
    for _ in range(MAX_SUBSCRIPTIONS + 1):
        host.do(host.do(host.node.subscribe).close)
    types = ["topic.state"]
    feeds = [host.do(host.node.subscribe, types=types, passive=passive) for passive in (False, True)]
    types.clear()
    reason, pause_s = host.kill()
    assert (type(reason), pause_s) == (SidecarExit, 0.01)
    late = host.do(host.node.subscribe, types=["topic.state"])
    for feed in feeds:
        event = host.do(feed.get, DEADLINE_S)
        assert event == {"type": "restarted", "ts_ms": event["ts_ms"]}
    topic_id = host.call("topic.join", topic="roses")["topic_id"]
    for feed in (*feeds, late):
        assert host.do(feed.get, DEADLINE_S)["topic_id"] == topic_id
    host.do(host.node.sidecar.close if host.portal else host.node.close)

    async def rest():
        return [event async for event in late]

    assert "restarted" not in [event["type"] for event in (host.do(rest) if host.portal else late)]
    with pytest.raises(RuntimeError, match="closed"):
        host.do(host.node.subscribe)


def test_restarted_waits_for_a_start_that_succeeds():
    feed = Feed({}, lambda: None, is_kept=True)
    feed.id, feed.tells_restarts = 1, True
    for seq in (1, 2):
        feed.hold_for_restart()
        feed.push({"type": "log", "subscription": 1, "seq": seq})
        assert feed.take(StopIteration) is None
    feed.release()
    assert [feed.take(StopIteration)["type"] for _ in range(3)] == ["restarted", "log", "log"]


def test_providers_share_a_subscription_and_come_back_until_they_are_stopped(host, other):
    peer, errors = other.node.id, queue.Queue()

    def yielding(_):
        yield f"{peer}@127.0.0.1:1"

    async def yielding_later(_):
        yield f"{peer}@127.0.0.1:1"

    with pytest.raises(RpcError):
        host.do(host.node.provide, "No Name", resolve=yielding)
    replaced = host.do(host.node.provide, "p0", resolve=lambda _: [f"{peer}@127.0.0.1:3"])
    handlers = [
        yielding_later if host.portal else yielding,
        lambda _: [f"{peer}@127.0.0.1:2"],
        lambda _: 1 / 0,
    ]
    providers = [
        host.do(host.node.provide, f"p{n}", resolve=handler, on_error=lambda *why: errors.put(why))
        for n, handler in enumerate(handlers + [lambda _: None] * 5)
    ]
    with pytest.raises(RpcError, match="8 providers"):
        host.do(host.node.provide, "ninth", resolve=yielding)
    host.do(replaced.stop)
    assert resolve(host, peer) == 2
    error, question = errors.get(timeout=DEADLINE_S)
    assert (type(error), question["endpoint_id"]) == (ZeroDivisionError, peer)
    host.do(providers[1].stop)
    host.kill()
    assert resolve(host, peer) == 1
    for provider in providers:
        host.do(provider.stop)
    for _ in range(MAX_SUBSCRIPTIONS - 1):  # The rooms have one.
        host.do(host.node.subscribe, types=["topic.state"])


def test_only_true_admits_and_a_slow_handler_refuses(host, tmp_path):
    gate, asked, errors = threading.Event(), queue.Queue(), queue.Queue()
    states = host.do(host.node.subscribe, types=["peer.state"])
    peer = f"{host.node.id}@{host.call('node.info')['bound'][0]}"

    def ask(verdict):
        def admission(question):
            asked.put(question)
            return verdict(question)

        host.do(host.node.provide, "door", admission=admission, on_error=lambda error, _: errors.put(error))
        stranger.call("identity.rotate")  # A refused peer would wait before it dials again.
        with suppress(RpcError):
            stranger.call("peer.connect", peer=peer)
        endpoint_id = stranger.call("node.info")["endpoint_id"]
        while asked.get(timeout=DEADLINE_S)["endpoint_id"] != endpoint_id:
            pass
        return endpoint_id

    with opened("blocking", ephemeral=False, data_dir=tmp_path) as stranger:
        theirs = stranger.node.subscribe(types=["peer.state"])
        for verdict in (lambda _: 1, lambda _: 1 / 0, stuck(host, gate, queue.Queue())):
            ask(verdict)
            while any(one["state"] == "connected" for one in stranger.call("peer.list")["peers"]):
                theirs.get(DEADLINE_S)
            stranger.call("peer.disconnect", endpoint_id=host.node.id)
        welcome = ask(lambda _: True)
        event = host.do(states.get, DEADLINE_S)
    gate.set()
    assert (event["endpoint_id"], event["state"]) == (welcome, "connected")
    assert type(errors.get(timeout=DEADLINE_S)) is ZeroDivisionError
    while type(errors.get(timeout=DEADLINE_S)) is not TimeoutError:
        pass


def test_a_stranger_who_dials_through_a_restart_is_never_admitted(host, other):
    asked, is_over = queue.Queue(), threading.Event()
    address = host.call("node.info")["bound"][0]
    host.call("config.set", patch={"net": {"bind_v4": address}})
    states = host.do(host.node.subscribe, types=["peer.state"])
    host.do(host.node.provide, "door", admission=lambda _: asked.put(host.node.sidecar.pid))

    def dial():
        while not is_over.is_set():
            with suppress(RpcError):
                other.call("peer.connect", peer=f"{host.node.id}@{address}", timeout_ms=300)
            other.call("peer.disconnect", endpoint_id=host.node.id)

    with ThreadPoolExecutor() as threads:
        dialling = threads.submit(dial)
        try:
            first = asked.get(timeout=DEADLINE_S)
            host.kill()
            while asked.get(timeout=DEADLINE_S) == first:
                pass
        finally:
            is_over.set()
        dialling.result()
    host.call("ping")
    host.kill()
    assert [host.do(states.get, DEADLINE_S)["type"] for _ in range(2)] == ["restarted"] * 2


def test_calls_of_a_handler_are_bounded_and_hold_up_no_other(host, monkeypatch):
    monkeypatch.setattr("kukuri_client.providers.MAX_RUNNING", 2)
    gate, entered = threading.Event(), queue.Queue()
    host.do(host.node.provide, "slow", rendezvous=stuck(host, gate, entered), on_error=lambda *_: None)
    answers = queue.Queue()
    host.do(host.node.provide, "quick", rendezvous=answers.put)
    wanted = {host.call("topic.join", topic=name)["topic_id"] for name in "abc"}
    while wanted:
        wanted.discard(answers.get(timeout=DEADLINE_S)["topic_id"])
    for _ in range(2):
        entered.get(timeout=DEADLINE_S)
    host.call("ping")
    assert entered.empty()
    gate.set()


@pytest.mark.parametrize("client", CLIENTS)
def test_on_down_may_call_the_node_and_may_fail(client):
    answers = queue.Queue()

    def blocking(*_):
        answers.put(host.node.call("ping"))
        raise ValueError

    async def waiting(*_):
        answers.put(await host.node.call("ping"))
        raise ValueError

    with opened(client, on_down=blocking if client == "blocking" else waiting) as host:
        host.downs = answers
        assert all("uptime_ms" in host.kill() for _ in range(2))


@pytest.mark.parametrize("client", CLIENTS)
def test_the_warnings_of_the_start_are_logged_once(client, tmp_path, caplog):
    with opened(client, data_dir=tmp_path) as host:
        host.kill()
        host.call("ping")
    assert sum("`data_dir` is ignored" in line for line in caplog.messages) == 1


def test_a_refused_continuation_leaves_the_feed_working(host):
    events = host.do(host.node.subscribe, types=["topic.state"])
    host.call("topic.join", topic="first")
    last = host.do(events.get, DEADLINE_S)
    with pytest.raises(RpcError, match="the last event has seq"):
        host.do(host.node.subscribe, subscription=last["subscription"], after_seq=last["seq"] + 1000)
    second = host.call("topic.join", topic="second")["topic_id"]
    while host.do(events.get, DEADLINE_S)["topic_id"] != second:
        pass


def test_a_filter_that_matches_nothing_is_logged(host, caplog):
    host.do(host.node.subscribe, types=["topic.mesage"])
    assert any("did you mean 'topic.message'" in line for line in caplog.messages)


def join(host, events, topic):
    """Join a topic, and return the feed's events up to its first."""
    topic_id = host.call("topic.join", topic=topic, rendezvous={"schemes": []})["topic_id"]
    read = [host.do(events.get, DEADLINE_S)]
    while read[-1].get("topic_id") != topic_id:
        read.append(host.do(events.get, DEADLINE_S))
    return read


def resume(host, event):
    return host.do(host.node.subscribe, subscription=event["subscription"], after_seq=event["seq"])


def test_a_position_from_before_a_crash_skips_nothing_silently(host):
    events = host.do(host.node.subscribe, types=["topic.state"])
    first, second = (join(host, events, topic)[-1] for topic in "ab")
    unread = host.call("topic.join", topic="c")["topic_id"]
    host.call("ping")  # Its answer follows the event.
    host.kill()

    events = resume(host, first)
    lagged, *old, restarted, young = join(host, events, "d")
    assert (lagged["type"], lagged["subscription"]) == ("lagged", first["subscription"])
    assert (lagged["seq"], lagged["missed"]) == (first["seq"] + 1, second["seq"] - first["seq"])
    assert [event["seq"] for event in old] == [second["seq"] + 1 + n for n in range(len(old))]
    assert (old[-1]["topic_id"], restarted["type"], young["seq"]) == (unread, "restarted", 1)
    assert young["subscription"] == events.id != first["subscription"]

    for wrong in ({"after_seq": 1000}, {"types": []}):
        with pytest.raises(RpcError) as refusal:
            host.do(host.node.subscribe, subscription=first["subscription"], **wrong)
        assert refusal.value.kind == "invalid_params"
    assert join(host, events, "e")

    events = resume(host, old[-1])
    restarted, again, *_ = join(host, events, "f")
    assert (restarted["type"], again) == ("restarted", young)
    assert host.call("events.unsubscribe", subscription=first["subscription"])["last_seq"] >= 3


def test_a_position_from_before_a_crash_takes_over_no_other_feed(host):
    ended, other = (host.do(host.node.subscribe, types=["topic.state"]) for _ in range(2))
    last = join(host, ended, "a")[-1]
    host.do(ended.close)
    host.kill()
    join(host, other, "b")
    with pytest.raises(RpcError) as refusal:
        resume(host, last)
    assert refusal.value.kind == "unknown_subscription"
    assert join(host, other, "c")


def test_the_present_id_of_a_feed_goes_with_the_seq_of_its_last_event(host):
    events = host.do(host.node.subscribe, types=["topic.state"])
    last = join(host, events, "a")[-1]
    host.kill()
    young = host.call("topic.join", topic="b")["topic_id"]
    host.call("ping")
    events = host.do(host.node.subscribe, subscription=events.id, after_seq=last["seq"])
    read = [(event.get("topic_id"), event.get("seq")) for event in join(host, events, "c")]
    assert read[read.index((None, None)) + 1] == (young, 1)


@pytest.mark.parametrize("shape", [list, iter])
def test_many_entries_go_in_parts_and_bad_ones_are_skipped_and_reported(host, shape):
    peer, errors = "ab" * 32, queue.Queue()
    bad = [None, "", "\ud83c", "endpointab", f"{peer}@localhost:1", f"{'cd' * 32}@127.0.0.1:1"]
    found = [*bad[:4], *[f"{peer}@127.0.0.1:1"] * 200, *bad[4:], f"{peer}@127.0.0.1:2"]
    host.do(host.node.provide, "p", resolve=lambda _: shape(found), on_error=lambda e, _: errors.put(e))
    assert resolve(host, peer) == 2
    error = errors.get(timeout=DEADLINE_S)
    assert (error.kind, error.details["skipped"]) == ("invalid_peer", len(bad))

    found[:] = bad
    with pytest.raises(RpcError) as failure:
        resolve(host, peer)
    assert failure.value.details == {"source_errors": {"provider": "refused"}}
