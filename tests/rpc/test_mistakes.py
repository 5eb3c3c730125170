"""The mistakes of a newcomer without a client: each answer names the cause or the right spelling."""

import json
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from kukuri_sidecar.errors import InvalidParams
from kukuri_sidecar.rpc.messages import lacks_only_newline
from kukuri_sidecar.rpc.methods import contract
from peers.sidecar import LOOPBACK
from rpc.process import Host, Json, line

PING = line("ping", 1).rstrip()
TOPIC_ID = "ab" * 32


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    with Host() as started:
        started.result("initialize", api_version=1, ephemeral=True, config=LOOPBACK)
        yield started


def publish(payload: str) -> tuple[str, Json]:
    return "topic.publish", {"topic_id": TOPIC_ID, "payload_b64": payload}


@pytest.mark.parametrize(
    ("method", "params", "advice"),
    [
        *(
            (name, {}, "mean 'topic.join'?")
            for name in ("topicJoin", "topic/join", "TOPIC_JOIN", "topic.jion")
        ),
        ("initialise", {}, "mean 'initialize'?"),
        ("xyz", {}, "'xyz': `rpc.discover`"),
        ("initialize", {"apiVersion": 1}, "mean 'api_version'?"),
        ("initialize", {"api_version": "1"}, "api_version: Expected `int`, got `str`"),
        ("initialize", {"api_version": 1, "enable_dht": False}, "initialize takes api_version, "),
        ("initialize", {}, "missing required field `api_version`"),
        ("topic.join", {"mode": "Signed"}, "the values are auto, raw, signed"),
        ("topic.join", {"rendezvous": {"schemes": ["dht"]}}, "the values are announce, provider, tracker"),
        ("topic.join", {"history": {"maxMessages": 1}}, "mean 'max_messages'? history takes hours, "),
        ("topic.join", {"topic_id": "demo"}, "takes a name as `topic`"),
        ("topic.publish", {"topic_id": TOPIC_ID, "payload": "hi"}, "mean 'payload_b64'?"),
        (*publish("hello, world"), "base64"),
        ("config.set", {"enable_dht": False}, "config.set takes patch"),
        ("config.set", {"patch": {"enableDht": False}}, 'mean "enable_dht"?'),
        ("config.set", {"patch": {"relay": "only"}}, "relay: an object expected"),
        ("config.set", {"patch": {"max_peers": "5"}}, "not a string"),
    ],
)
def test_a_wrong_name_or_value(host: Host, method: str, params: Json, advice: str) -> None:
    assert advice in host.call(method, **params)["error"]["message"]


def test_advice_never_fails_for_any_param() -> None:
    refused = 0
    for method in contract().values():
        for field in msgspec.structs.fields(method.params):
            for value in ("?", 0.5, [[]], [{"a.b[`": 1}], {"": 1}, {"a": {"0": []}}):
                try:
                    method.decode({field.encode_name: value})
                except InvalidParams:
                    refused += 1
    assert refused > 1000


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (PING.replace(b'"', b"'"), "as JSON"),
        (PING + PING, "one whole request"),
        (json.dumps(PING.decode()).encode(), "twice"),
        (PING.decode().encode("utf-16"), "in UTF-8"),
        (PING.decode().encode("utf-8-sig"), "without a byte order mark"),
        (
            PING.replace(b'"ping"', b'"config.set","params":[{}]'),
            "by name, in an object; config.set takes patch",
        ),
    ],
)
def test_text_that_is_no_request(host: Host, text: bytes, advice: str) -> None:
    host.send(text + b"\r\n")
    assert advice in host.read()["error"]["message"]


def test_each_line_of_indented_json_names_the_cause(host: Host) -> None:
    text = json.dumps(json.loads(line("events.grant", 1, subscription=1, credit=1)), indent=2)
    host.send(text.encode() + b"\n")
    assert all("one whole request" in host.read()["error"]["message"] for _ in text.splitlines())
    host.result("ping")


@pytest.mark.parametrize(
    ("text", "advice"),
    [(b"Content-Length: %d\n\n%b" % (len(PING), PING), "bare \\n"), (b"config.get\n", "one JSON value")],
)
def test_a_wrong_header_is_answered_while_stdin_is_open(text: bytes, advice: str) -> None:
    with Host() as host:
        host.send(text)
        assert advice in host.read_framed()["error"]["message"]
        assert host.wait() == 0


def test_a_request_without_a_newline_runs_once() -> None:
    with Host() as host:
        host.send(PING)
        assert "result" in host.read()
        host.await_stderr("no newline")
        host.send(b"\n" + line("ping", 2).rstrip())
        host.close_stdin()
        assert [(answer["id"], "result" in answer) for answer in host.drain()] == [(2, True)]


def test_no_part_of_a_request_is_taken_for_the_whole() -> None:
    whole = '[{"a":"}\\"]é}","b":[{},[1.5],true]},{}]'.encode()
    assert [size for size in range(len(whole) + 1) if lacks_only_newline(whole[:size])] == [len(whole)]


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (line("topicJoin"), "'topicJoin' failed with method_not_found: give it an `id`"),
        (b"Content-Length: 99\r\n\r\n" + PING, "check its Content-Length"),
        (PING[:-1], "end it with a newline"),
    ],
)
def test_what_cannot_be_answered_is_logged(text: bytes, advice: str) -> None:
    with Host() as host:
        # The 1.5 s of an exit would otherwise include the start.
        is_framed = text.startswith(b"Content-Length")
        host.send(b"Content-Length: %d\r\n\r\n%b" % (len(PING), PING) if is_framed else PING + b"\n")
        assert "result" in (host.read_framed() if is_framed else host.read())
        host.send(text)
        host.close_stdin()
        assert host.drain() == []
        assert advice in host.stderr()


def test_an_id_as_a_name_stays_a_name(host: Host) -> None:
    first = host.result("topic.join", topic="demo")
    second = host.result("topic.join", topic=first["topic_id"])
    assert first["note"] is None
    assert second["topic_id"] != first["topic_id"]
    assert "pass an id as `topic_id`" in second["note"]
    assert host.result("topic.join", topic_id=first["topic_id"])["note"] is None


@pytest.mark.parametrize("name", ["types", "topic_ids"])
def test_an_empty_filter_matches_nothing(host: Host, name: str) -> None:
    subscribed = host.result("events.subscribe", **{"types": ["topic.state"], name: []})
    host.result("topic.leave", topic_id=host.result("topic.join", topic=name)["topic_id"])
    assert host.result("events.unsubscribe", subscription=subscribed["subscription"])["last_seq"] == 0
    (warning,) = subscribed["warnings"]
    assert warning.startswith(f"`{name}` is empty")


def test_an_ephemeral_node_says_that_it_saves_nothing(tmp_path: Path) -> None:
    folder = tmp_path / "profile"
    with Host() as host:
        started = host.result(
            "initialize", api_version=1, ephemeral=True, data_dir=str(folder), config=LOOPBACK
        )
        assert ["`data_dir` is ignored" in text for text in started["warnings"]] == [True]
        assert host.result("config.set", patch={"max_peers": 7})["warnings"] == []
        (warning,) = host.result("config.set", patch={"max_peers": 8}, persist=True)["warnings"]
        assert "no profile" in warning
    assert not folder.exists()


def test_persist_warns_of_exactly_the_fields_that_the_next_start_overrides(tmp_path: Path) -> None:
    given = {
        "max_peers": 7,
        "enable_dns": False,
        "log": {"level": "error"},
        "dht": {"bootstrap_nodes": [], "mode": 5},
    }
    start = {"api_version": 1, "data_dir": str(tmp_path), "config": LOOPBACK | given}
    env = {"KUKURI_SIDECAR_DHT__MODE": "client"}
    patch = {
        "max_peers": 9,
        "log": None,
        "enable_dns": False,
        "enable_pkarr": False,
        "net": {"bind_v6": "off"},
        "dht": {"mode": "client"},
    }
    with Host(env=env) as host:
        host.result("initialize", **start)
        (removal,) = host.result("config.set", patch=patch)["warnings"]
        assert removal.startswith("log.level: null also removes the value that `initialize` was given")
        dry = host.result("config.set", patch=patch, persist=True, dry_run=True)["warnings"]
        assert host.result("config.set", patch=patch, persist=True)["warnings"] == dry
        assert dry[0] == removal
        assert [text.partition(":")[0] for text in dry[1:]] == ["max_peers", "log.level"]
        before = host.result("config.get")["config"]
        host.result("shutdown")
    with Host(env=env) as host:
        host.result("initialize", **start)
        after = host.result("config.get")["config"]
    after["net"]["bind_v6"] = "off"  # null says the same
    assert {name for name in after if after[name] != before[name]} == {"max_peers", "log"}
