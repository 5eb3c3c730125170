"""What unmodified JSON-RPC libraries send, and the longest line that their readers must take."""

import base64
import json
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from msgspec import inspect

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.events import LogEvent
from kukuri_sidecar.node.config.file import ConfigFile
from kukuri_sidecar.node.config.layers import changes_of
from kukuri_sidecar.node.config.sources import from_file, merge
from kukuri_sidecar.rpc import feed, framing
from kukuri_sidecar.rpc.methods import contract
from kukuri_sidecar.rpc.whole_numbers import with_integers
from peers.sidecar import LOOPBACK
from rpc.dispatching import Desk, Toy, kinds, request, run
from rpc.process import Host, Json, line

CONFIG = LOOPBACK | {"relay": {"mode": "disabled"}}


def as_gson(value: Json) -> Json:
    return json.loads(json.dumps(value), parse_int=float)


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    with Host() as started:
        yield started


@pytest.fixture(scope="module")
def node() -> Iterator[Host]:
    with Host() as started:
        config = CONFIG | {"max_peers": 7, "limits": {"topics": 9}}
        started.result("initialize", **as_gson({"api_version": 1, "ephemeral": True, "config": config}))
        yield started


def test_a_list_of_one_null_means_no_params(host: Host, node: Host) -> None:
    for one, method in [(host, "ping"), (host, "events.subscribe"), (node, "ping"), (node, "topic.list")]:
        one.send(request("x", method, [None]))
        assert "result" in one.read()
    for params in ([None, None], [{}], [0]):
        node.send(request("x", "topic.list", params))
        assert "by name" in node.read()["error"]["message"]
    node.send(request("x", "topic.leave", [None]))
    assert node.read()["error"]["data"]["details"]["path"] == "topic_id"


def test_whole_numbers_count_as_integers_but_the_applications_stay(node: Host) -> None:
    given = {"history": {"max_messages": 5}, "presence": {"state": {"x": 1}}, "remember": None}
    joined = node.result("topic.join", topic="gson", mode="signed", **as_gson(given))
    assert repr((joined["history"]["max_messages"], joined["presence"])) == "(5, {'state': {'x': 1.0}})"
    node.result("topic.count", topic_id=joined["topic_id"], read={"ab" * 32: 1.7e12})
    assert node.result("config.set", patch={"limits": {"topics": 10.0}})["changed"] == ["limits.topics"]
    config = node.result("config.get")["config"]
    assert repr((config["max_peers"], config["limits"]["topics"])) == "(7, 10)"


@pytest.mark.parametrize("number", ["1.5", "9007199254740993.0", "-9.007199254740993E15", "1e300"])
def test_a_fraction_and_a_number_that_may_have_lost_digits_are_refused(host: Host, number: str) -> None:
    host.send(line("events.unsubscribe", "x", subscription=0).replace(b": 0}", f": {number}}}".encode()))
    assert "such as 1 or 1.0" in host.read()["error"]["message"]


def integers(type_: inspect.Type, wrap=lambda value: value) -> Iterator[Json]:
    """Yield a value for each place in the type that takes an integer but no other number."""
    if isinstance(type_, inspect.Metadata):
        yield from integers(type_.type, wrap)
    elif isinstance(type_, inspect.UnionType) and inspect.FloatType not in map(type, type_.types):
        for one in type_.types:
            yield from integers(one, wrap)
    elif isinstance(type_, inspect.StructType):
        for field in type_.fields:
            yield from integers(field.type, lambda value, name=field.encode_name: wrap({name: value}))
    elif isinstance(type_, inspect.DictType):
        yield from integers(type_.value_type, lambda value: wrap({"key": value}))
    elif hasattr(type_, "item_type"):
        yield from integers(type_.item_type, lambda value: wrap([value]))
    elif isinstance(type_, inspect.IntType) or int in map(type, getattr(type_, "values", ())):
        yield wrap((1 << 53) - 1)


def test_every_integer_of_every_method_is_taken_with_all_its_digits() -> None:
    structs = [method.params for method in contract().values()]
    cases = [(struct, one) for struct in structs for one in integers(inspect.type_info(struct))]
    assert len(cases) > 50
    for struct, params in cases:
        assert repr(with_integers(as_gson(params), struct)) == repr(params)


def test_whole_numbers_in_a_file_and_in_a_patch_that_is_saved() -> None:
    def of_file(text: bytes) -> int:
        return merge({"user": from_file(ConfigFile("config.json", text), "")}).config.limits.topics

    assert repr(of_file(b'{"limits": {"topics": 1.2e1}}')) == "12"
    assert msgspec.json.encode(changes_of({"max_peers": 7.0})) == b'{"max_peers":7}'
    with pytest.raises(InvalidConfig, match=r"a whole number .* not 1\.5"):
        of_file(b'{"limits": {"topics": 1.5}}')


@pytest.mark.parametrize(
    ("ending", "cause"),
    [
        (Host.close_stdin, "the end of stdin"),
        (Host.terminate, "SIGTERM"),
        (lambda host: host.request("shutdown"), "`shutdown`"),
        (lambda host: host.request("identity.rotate"), "`identity.rotate`"),
    ],
)
def test_a_cancelled_request_names_the_cause(ending, cause: str) -> None:
    with Host() as host:
        host.result("initialize", api_version=1, ephemeral=True, config=CONFIG)
        topic_id = host.result("topic.join", topic="alone", mode="signed", history={})["topic_id"]
        absent = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
        host.request("topic.sync", topic_id=topic_id, timeout_ms=60_000)
        host.request("peer.send", endpoint_id=absent, payload_b64="")  # It makes its own error.
        host.result("ping")
        ending(host)
        errors = []
        while len(errors) < 2:
            errors += filter(None, [host.read().get("error")])
        assert [(one["data"]["kind"], cause in one["message"]) for one in errors] == [("cancelled", True)] * 2


def test_requests_from_a_file_learn_of_its_end(tmp_path: Path) -> None:
    path = tmp_path / "requests.jsonl"
    path.write_bytes(
        line("initialize", 1, api_version=1, ephemeral=True, config=CONFIG)
        + line("topic.join", 2, topic="demo", mode="signed", history={})
        + line("topic.sync", 3, topic_id="811717648744df4f18656c5f4a833b7b09a90be78205a0e0eeff8b9dbb0202fe")
    )
    with path.open("rb") as file, Host(stdin=file.fileno()) as host:
        (slow,) = [one for one in host.drain() if one["id"] == 3]
    assert "keep stdin open" in slow["error"]["message"]


@pytest.mark.parametrize(("char", "size"), [("x", 1), ("\x85", 6)])
def test_an_answer_at_the_bound_is_sent_and_a_longer_one_refused(char: str, size: int) -> None:
    async def main() -> None:
        room = framing.MAX_OUTPUT_BYTES - len(b'{"jsonrpc":"2.0","id":1,"result":""}\n')
        desk = Desk({"text": Toy(lambda more: char * (room // size) + "x" * (room % size + more))})
        fits, refused = await desk.talk(request(1, "text", [0]), request(2, "text", [1]))
        assert len(framing.Framer("ndjson").wrap(msgspec.json.encode(fits))) == framing.MAX_OUTPUT_BYTES
        assert (kinds([refused]), refused["id"]) == (["limit_reached"], 2)

    run(main())


def test_the_queue_of_events_takes_none_above_the_bound() -> None:
    events = feed.Feed(lambda: None)
    events.release(events.subscribe(["log"], None))
    for size in (feed.MAX_BYTES, 1):
        events.publish(LogEvent(level="info", module="", message="x" * size, repeated=0), 0.0, 0)
    assert [json.loads(one)["params"]["type"] for one in iter(events.take, None)] == ["lagged", "log"]
    assert feed.MAX_BYTES < framing.MAX_OUTPUT_BYTES


def test_the_largest_message_and_the_largest_write_as_events(node: Host) -> None:
    with Host() as reader:
        reader.result("initialize", api_version=1, ephemeral=True, config=CONFIG)
        reader.result("events.subscribe", types=["topic.message", "state.changed"])
        join = {"topic": "large", "mode": "signed", "max_message_bytes": 1 << 20, "state": {}}
        topic_id = node.result("topic.join", **join)["topic_id"]
        reader.result("topic.join", **join, bootstrap=[node.result("node.ticket")["ticket"]])
        payload = base64.b64encode(bytes(786_048)).decode()
        node.result("topic.publish", topic_id=topic_id, payload_b64=payload, if_isolated="queue")
        sizes = [len(json.dumps(reader.event()))]
        value = base64.b64encode(bytes(1000)).decode()
        entries = [{"key": f"{n:03}" + "\x85" * 120, "value_b64": value} for n in range(256)]
        reader.result("state.set", topic_id=topic_id, entries=entries)
        sizes.append(len(json.dumps(reader.event())))
    assert all(500_000 < size < feed.MAX_PASSIVE_BYTES for size in sizes), sizes
