"""Requests wait for a running `initialize`, and for the join of their topic."""

import asyncio

import pytest

from kits.room_secrets import PASSWORD
from kukuri_sidecar.errors import NotInitialized
from kukuri_sidecar.rpc.dispatch import MAX_EXECUTING
from peers.sidecar import LOOPBACK
from rpc.dispatching import Desk, Json, Toy, kinds, request, run
from rpc.process import Host

pytestmark = pytest.mark.real_start

START = request("start", "initialize", {"api_version": 1, "ephemeral": True, "config": LOOPBACK})


class Gated(Desk):
    """Its `initialize` and its joins end when the test opens the gate."""

    def __init__(self, *, is_running: bool = False) -> None:
        self.gate, self.is_running = asyncio.Event(), is_running
        self.topics, self.done = {"old"}, list[Json]()
        super().__init__(
            {
                "initialize": Toy(self.initialize, early=True),
                "ping": Toy(lambda: None, early=True),
                "dial": Toy(asyncio.Event().wait, waits=True),
                "topic.join": Toy(self.join),
                "note": Toy(lambda n, topic_id: self.done.append(n), is_plain=True),
            },
            refuse=lambda toy: None if toy.early or self.is_running else NotInitialized("not yet"),
            is_open=self.topics.__contains__,
        )

    async def initialize(self, **_: Json) -> None:
        await self.gate.wait()
        self.is_running = True

    async def join(self, topic: str) -> None:
        await self.gate.wait()
        self.done.append(topic)


def note(n: int, topic_id: str | None = "new") -> Json:
    return request(n, "note", {"n": n, "topic_id": topic_id})


def join(topic: str) -> Json:
    return request(topic, "topic.join", {"topic": topic})


def cancel(request_id: Json) -> Json:
    return {"jsonrpc": "2.0", "method": "$/cancelRequest", "params": {"id": request_id}}


@pytest.mark.parametrize("count", [MAX_EXECUTING - 1, MAX_EXECUTING, MAX_EXECUTING + 1])
@pytest.mark.parametrize("is_running", [False, True], ids=["initialize", "join"])
def test_waiting_is_in_order_bounded_and_cancellable(count: int, is_running: bool) -> None:
    async def main() -> None:
        desk = Gated(is_running=is_running)
        numbers = range(is_running, count)  # A join takes one place itself.
        desk.send(join("new") if is_running else START, *map(note, numbers))
        await desk.turns()
        desk.send(request("ping", "ping"), cancel(1))
        await desk.turns()
        assert kinds(desk.answers) == ["limit_reached"] * (count - MAX_EXECUTING) + ["ok", "cancelled"]
        desk.gate.set()
        await desk.settle()
        assert desk.done[is_running:] == [n for n in numbers if n not in (1, MAX_EXECUTING)]

    run(main())


def test_a_cancelled_initialize_fails_those_behind_it() -> None:
    async def main() -> None:
        desk = Gated()
        desk.send(START, note(1))
        await desk.turns()
        assert kinds(await desk.talk(cancel("start"))) == ["cancelled", "not_initialized"]

    run(main())


def test_a_call_that_waits_for_the_network_moves_to_its_own_bound() -> None:
    async def main() -> None:
        desk = Gated()
        desk.send(START, request(1, "dial"))
        desk.gate.set()
        await desk.turns()
        fill = desk.dispatcher.fill()
        assert (fill["requests_executing"][0], fill["requests_waiting"][0]) == (0, 1)
        await desk.talk(cancel(1))

    run(main())


def test_a_join_delays_no_open_topic_and_nothing_overtakes_in_its_own() -> None:
    async def main() -> None:
        desk = Gated(is_running=True)
        desk.send(join("new"), note(1), note(2, "old"), note(3, None), join("again"))
        await desk.turns()
        assert desk.done == [2, 3]
        desk.topics.add("new")
        desk.gate.set()
        await desk.talk(note(4))
        assert desk.done == [2, 3, "new", 1, "again", 4]

    run(main())


@pytest.mark.long
def test_batches_on_a_real_node() -> None:
    with Host() as host:
        wrong = START | {"params": START["params"] | {"config": LOOPBACK | {"max_peers": 0}}}
        host.send([wrong, join("x")])
        assert kinds(answers := host.read()) == ["invalid_config", "not_initialized"]
        assert "initialize has failed" in answers[1]["error"]["message"]
        private = request(1, "topic.join", {"topic": "x", "password": PASSWORD})
        host.send([START, private])
        topic = {"topic_id": host.read()[1]["result"]["topic_id"]}
        host.result("topic.leave", **topic)
        message = {"payload_b64": "aGk=", "if_isolated": "queue"}
        topics = [topic, {"topic_id": "0" * 64}, {"topic_id": "x"}]
        host.send([private, *(request(n, "topic.publish", one | message) for n, one in enumerate(topics, 2))])
        assert kinds(host.read()) == ["ok", "ok", "unknown_topic", "invalid_params"]


@pytest.mark.parametrize("by_shutdown", [False, True])
def test_the_end_answers_all_that_wait(by_shutdown: bool) -> None:
    with Host() as host:
        host.result("ping")  # The 1.5 s of an exit would otherwise include the start.
        host.send([START, join("x"), *[request("bye", "shutdown")] * by_shutdown])
        if not by_shutdown:
            host.close_stdin()
        (answers,) = host.drain()
        assert kinds(answers)[1] in (("cancelled",) if by_shutdown else ("cancelled", "ok"))
        assert host.wait() == 0
