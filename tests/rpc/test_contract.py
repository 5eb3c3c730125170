"""The real process with parameters at the limits of their schemas, and with values just outside.

Every response must be the declared result or a declared error, and the process must go on.
"""

import json
from collections.abc import Iterator
from functools import cache
from typing import Any

import jsonschema
import pytest

from kukuri_sidecar.rpc.schema.document import openrpc_json
from peers.launcher import command
from rpc.process import Host
from samples.schema_values import Values

pytestmark = pytest.mark.real_start

Json = Any  # any JSON value

DOCUMENT: Json = json.loads(openrpc_json())
SHAPES: Json = DOCUMENT["components"]["schemas"]
METHODS: Json = {method["name"]: method for method in DOCUMENT["methods"]}
COMMON = {ref["$ref"].rpartition("/")[2] for ref in DOCUMENT["x-common-errors"]}
VALUES = Values(SHAPES)
AT_ONCE = 200  # requests: 32 run, 256 are queued

TOPIC, PEER = "5a" * 32, "ab" * 32
GROUP = "the id that group.create has returned"
HELLO_TICKET = (
    "blobacfiry65oqe7dfp5klns2pf2lvzmuzyjx4ozieq36n2iqanub5xvyaaaadvi6fr5wodifes6isi4lzmnjozva3xyyf"
    "hlpcug5eemkyskm4qa6"
)
HELLO = "ea8f163db38682925e4491c5e58d4bb3506ef8c14eb78a86e908c5624a67200f"  # its hash
# No other node exists; each call is short, because there is nothing to wait for.
ALONE = {
    "enable_dht": False,
    "enable_dns": False,
    "enable_pkarr": False,
    "enable_local": False,
    "net": {"bind_v4": "127.0.0.1:0", "bind_v6": None},
    "connect": {"timeout_ms": 100},
}
# Calls that succeed on the node of `walked`, in this order; the test varies each parameter to its limits.
SCENARIO: list[tuple[str, Json]] = [
    ("ping", {}),
    ("rpc.discover", {}),
    ("config.get", {}),
    ("config.set", {"patch": {"max_peers": 9}}),
    ("node.info", {}),
    ("node.ticket", {}),
    ("node.set_offline", {"offline": False}),
    ("diagnostics.run", {"checks": ["dht.enabled"]}),
    ("events.subscribe", {"types": []}),
    ("topic.join", {"topic_id": TOPIC, "mode": "auto"}),
    ("topic.publish", {"topic_id": TOPIC, "payload_b64": "aGVsbG8=", "if_isolated": "queue"}),
    ("topic.list", {}),
    ("topic.join", {"topic_id": "68" * 32, "mode": "signed", "history": {}, "presence": {}, "state": {}}),
    ("topic.members", {"topic_id": "68" * 32}),
    ("topic.history", {"topic_id": "68" * 32}),
    ("topic.count", {"topic_id": "68" * 32, "where": {"channel": ["a", 1.5, None]}, "search": "x"}),
    ("topic.follow", {"topic_id": "68" * 32, "past": True}),
    ("topic.unfollow", {"cursor": 1}),
    ("topic.sync", {"topic_id": "68" * 32, "timeout_ms": 0}),
    ("topic.diagnose", {"topic_id": "68" * 32, "timeout_ms": 0}),
    ("topic.retract", {"topic_id": "68" * 32, "message_id": PEER}),
    ("topic.edit", {"topic_id": "68" * 32, "message_id": PEER, "fields": {"text": None}}),
    ("topic.react", {"topic_id": "68" * 32, "message_id": PEER, "emoji": "👍"}),
    ("topic.mark_read", {"topic_id": "68" * 32, "mark": "dogs"}),
    ("topic.invite", {"topic_id": "68" * 32}),
    ("state.set", {"topic_id": "68" * 32, "key": "a", "value_b64": "aGVsbG8="}),
    ("state.get", {"topic_id": "68" * 32, "key": "a"}),
    ("state.list", {"topic_id": "68" * 32}),
    ("state.delete", {"topic_id": "68" * 32, "key": "a"}),
    ("stream.listen", {"alpn": "demo/1", "port": 1, "peers": [PEER]}),
    ("stream.forward", {"alpn": "demo/1", "peer": PEER}),
    ("stream.list", {}),
    ("stream.close", {"stream": 1}),
    ("topic.handle", {"topic_id": TOPIC}),
    (
        "topic.request",
        {"topic_id": TOPIC, "endpoint_id": PEER, "name": "a", "payload_b64": "", "timeout_ms": 1},
    ),
    ("topic.send", {"topic_id": TOPIC, "endpoint_id": PEER, "payload_b64": "", "timeout_ms": 1}),
    ("topic.signal", {"topic_id": TOPIC, "key": "cursor", "payload_b64": ""}),
    ("topic.respond", {"request_id": "00"}),
    ("topic.cancel", {"topic_id": TOPIC, "label": "a"}),
    ("blob.add", {"data_b64": "aGVsbG8="}),
    ("blob.get", {"hash": HELLO}),
    ("blob.read", {"hash": HELLO}),
    ("blob.begin", {"size": 5}),
    ("blob.write", {"draft": "00", "offset": 0, "data_b64": "aGVsbG8="}),
    ("blob.discard", {"draft": "00"}),
    ("blob.kept", {"topic_id": "68" * 32, "ticket": HELLO_TICKET}),
    ("blob.list", {}),
    ("blob.remove", {"hash": HELLO}),
    ("blob.clear", {"topic_id": TOPIC}),
    ("blob.usage", {"topic_id": TOPIC}),
    ("discovery.publish", {}),
    ("discovery.resolve", {"endpoint_id": PEER}),
    ("peer.send", {"endpoint_id": PEER, "payload_b64": "aGVsbG8=", "timeout_ms": 1}),
    ("peer.connect", {"peer": f"{PEER}@127.0.0.1:9"}),
    ("peer.set", {"endpoint_id": PEER, "weight": 1}),
    ("peer.list", {}),
    ("peer.disconnect", {"endpoint_id": PEER}),
    ("provider.register", {"name": "ours", "kinds": ["publish"]}),
    ("provider.respond", {"request_id": 1}),
    ("provider.unregister", {"name": "ours"}),
    ("privacy.describe", {}),
    ("health.get", {}),
    ("metrics.get", {}),
    ("log.get", {}),
    ("topic.leave", {"topic_id": TOPIC}),
    ("identity.rotate", {}),
    ("group.create", {"name": "family"}),
    ("group.wait", {"topic_id": GROUP}),
    ("group.members", {"topic_id": GROUP}),
    ("group.invitations", {"topic_id": GROUP}),
    ("group.withdraw", {"topic_id": GROUP, "invitation_id": PEER}),
    ("group.set_role", {"topic_id": GROUP, "endpoint_id": PEER, "role": "admin"}),
    ("group.remove", {"topic_id": GROUP, "endpoint_id": PEER}),
    ("group.confirm", {"topic_id": GROUP, "endpoint_id": PEER}),
    ("group.set_read_only", {"topic_id": GROUP, "endpoint_id": PEER, "read_only": True}),
    ("group.set_admins_only", {"topic_id": GROUP, "admins_only": False}),
    ("group.set_expiry", {"topic_id": GROUP, "hours": None}),
    ("group.unhide", {"topic_id": GROUP, "endpoint_id": PEER}),
    ("group.approve", {"topic_id": GROUP, "endpoint_id": PEER}),
    ("group.decline", {"topic_id": GROUP, "endpoint_id": PEER}),
    ("group.export", {"topic_id": GROUP}),
    ("group.send_private", {"topic_id": GROUP, "person": PEER, "payload_b64": "aGk="}),
    ("group.replaced", {"topic_id": GROUP}),
    ("group.enrol", {"topic_id": GROUP}),
    ("group.revert", {"topic_id": GROUP, "endpoint_id": PEER}),
    ("account.create", {}),
    ("account.get", {}),
    ("account.join", {"secret": "mistyped"}),
    ("account.unlock", {"recovery": "mistyped"}),
    ("account.link", {}),
    ("account.add", {"topic_id": GROUP}),
    ("account.fetch", {"endpoint_id": PEER}),
    ("account.finish_move", {"endpoint_id": PEER}),
    ("account.forget", {"topic_id": GROUP}),
    ("account.remove", {"endpoint_id": PEER}),
    ("account.lock", {}),
    ("account.leave", {}),
    ("profile.backup", {"path": "/missing/backup"}),
    ("profile.restore", {"path": "/missing/backup", "data_dir": "/missing/profile"}),
    ("events.grant", {"subscription": 1, "credit": 1}),
    ("events.unsubscribe", {"subscription": 1}),
]
# These need another peer, or a message's id.
FAILS = {"peer.connect", "peer.send", "discovery.resolve", "provider.respond", "topic.retract"}
FAILS |= {"group.enrol", "group.set_read_only", "group.unhide", "group.approve", "group.decline"}
FAILS |= {"blob.write", "group.revert", "group.send_private", "profile.backup", "profile.restore"}
FAILS |= {"topic.request", "topic.send", "group.withdraw", "group.set_role", "group.remove", "group.confirm"}
FAILS |= {"topic.edit", "topic.react", "account.join", "account.unlock", "account.remove", "account.fetch"}
FAILS |= {"account.finish_move", "account.forget", "topic.signal"}
OWN_LIFE = {"initialize", "shutdown"}  # tested in separate processes
QUICK_BITS = 8  # of a proof of work; the largest allowed value would take a quarter of an hour


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    with Host() as host:
        host.result("initialize", api_version=1, ephemeral=True, config=ALONE)
        yield host


def ask(host: Host, method: str, cases: list[Json]) -> Iterator[tuple[Json, Json]]:
    """Yield each set of parameters with its response, after checking the response's form."""
    for start in range(0, len(cases), AT_ONCE):
        asked = {host.request(method, **params): params for params in cases[start : start + AT_ONCE]}
        for _ in range(len(asked)):
            while (answer := host.read()).get("method") == "event":
                pass
            conforms(method, answer)
            yield asked.pop(answer["id"]), answer


@cache
def validator_of(method: str) -> jsonschema.protocols.Validator:
    schema = {**METHODS[method]["result"]["schema"], "components": DOCUMENT["components"]}
    kind = jsonschema.validators.validator_for(schema)
    kind.check_schema(schema)
    return kind(schema)


def conforms(method: str, answer: Json) -> None:
    if "result" in answer:
        validator_of(method).validate(answer["result"])
        return
    error = answer["error"]
    declared = DOCUMENT["components"]["errors"][error["data"]["kind"]]
    allowed = COMMON | {ref["$ref"].rpartition("/")[2] for ref in METHODS[method]["errors"]}
    assert error["data"]["kind"] in allowed - {"internal_error"}, (method, answer)
    assert (error["code"], error["data"]["retryable"]) == (declared["code"], declared["data"]["retryable"])
    assert isinstance(error["data"]["details"], dict)


def edges(method: str, good: Json) -> tuple[list[Json], list[Json]]:
    """Return parameters that the schema accepts, and ones that it refuses; each differs in one value."""
    fields = SHAPES[METHODS[method]["x-params"]["$ref"].rpartition("/")[2]]["properties"]
    required = [param["name"] for param in METHODS[method]["params"] if param["required"]]
    taken = [{**good, name: value} for name, shape in fields.items() for value in VALUES.valid(shape)]
    refused = [{**good, name: value} for name, shape in fields.items() for value in VALUES.invalid(shape)]
    refused += [{name: value for name, value in good.items() if name != gone} for gone in required]
    return taken, [*refused, {**good, "no_such_param": None}]


def is_quick(method: str, params: Json) -> bool:
    waits_for_nobody = (
        method in ("topic.sync", "topic.diagnose", "blob.kept") and params.get("timeout_ms", 0) > 1_000
    )
    return params.get("pow_bits", 0) <= QUICK_BITS and not waits_for_nobody


def test_the_scenario_knows_every_method() -> None:
    assert {method for method, _ in SCENARIO} | OWN_LIFE == set(METHODS)


def test_every_method_at_every_edge(host: Host) -> None:
    play_scenario(host)


def test_the_frozen_program_runs_every_method() -> None:
    """Methods import much on first use, so a module that the freezer has missed shows only in a call."""
    with Host(*command(frozen=True)) as host:
        host.result("initialize", api_version=1, ephemeral=True, config=ALONE)
        play_scenario(host)
        host.result("shutdown")


def play_scenario(host: Host) -> None:
    group = None
    for method, given in SCENARIO:
        good = {name: group if value == GROUP else value for name, value in given.items()}
        ((_, answer),) = ask(host, method, [good])
        group = answer["result"]["topic_id"] if method == "group.create" else group
        assert ("result" in answer) == (method not in FAILS), (method, answer)
        taken, refused = edges(method, good)
        for params, answer in ask(host, method, refused):
            assert "error" in answer, (method, params)
            assert answer["error"]["data"]["kind"] in ("invalid_params", "invalid_config"), (method, params)
        for _ in ask(host, method, [one for one in taken if is_quick(method, one)]):
            pass
    errors = host.result("log.get", level="error", limit=1000)["lines"]
    assert errors == []


def test_every_configuration_field_at_every_edge(host: Host) -> None:
    """A refused value is reported with its field.

    Values that the schema accepts are refused only for other documented reasons.
    """
    for path, shape in fields_of("Config"):
        *outer, name = path.split(".")

        def patch(value: Json, outer: list[str] = outer, name: str = name) -> Json:
            inner = {name: value}
            for key in reversed(outer):
                inner = {key: inner}
            return {"patch": inner, "dry_run": True}

        wrong = [value for value in VALUES.invalid(shape) if value is not None]
        for params, answer in ask(host, "config.set", [patch(value) for value in wrong]):
            assert "error" in answer, params
            assert answer["error"]["data"]["details"]["field"] == path, params
        answers = [answer for _, answer in ask(host, "config.set", [patch(v) for v in VALUES.valid(shape)])]
        assert any("result" in answer for answer in answers), path


def fields_of(name: str) -> Iterator[tuple[str, Json]]:
    for field, shape in SHAPES[name]["properties"].items():
        if "$ref" in shape:
            inner = fields_of(shape["$ref"].rpartition("/")[2])
            yield from ((f"{field}.{path}", one) for path, one in inner)
        else:
            yield field, shape


def test_initialize_and_shutdown_at_every_edge() -> None:
    """A refused call leaves the process unchanged; an accepted one is the last."""
    good = {"api_version": 1, "ephemeral": True, "config": ALONE}
    with Host() as host:
        for method, params in (("initialize", good), ("shutdown", {"deadline_ms": 0})):
            _, refused = edges(method, params)
            for wrong, answer in ask(host, method, refused):
                assert "error" in answer, wrong
            ((_, answer),) = ask(host, method, [params])
            assert "result" in answer
        assert host.wait() == 0


def test_a_host_hears_that_its_read_mark_has_moved(host: Host) -> None:
    topic_id = host.result("topic.join", topic="marks", mode="signed", history={})["topic_id"]
    number = host.result("events.subscribe", types=["topic.marked"])["subscription"]
    host.result("topic.publish", topic_id=topic_id, payload_b64="aGk=", if_isolated="queue")
    host.result("topic.mark_read", topic_id=topic_id)
    while (event := host.event())["subscription"] != number:  # Other tests have subscribed on this host.
        pass
    assert (event["type"], event["topic_id"]) == ("topic.marked", topic_id)
    host.result("events.unsubscribe", subscription=number)


def test_a_host_hears_that_a_cursor_has_caught_up(host: Host) -> None:
    topic_id = host.result("topic.join", topic="caught up", mode="signed", history={})["topic_id"]
    host.result("topic.publish", topic_id=topic_id, payload_b64="aGk=", if_isolated="queue")
    types = ["topic.entry", "topic.caught_up"]
    number = host.result("events.subscribe", types=types, topic_ids=[topic_id])["subscription"]
    cursor = host.result("topic.follow", topic_id=topic_id, past=True)["cursor"]
    events = []
    while len(events) < 2:
        if (event := host.event())["subscription"] == number:
            events.append(event)
    assert ([one["type"] for one in events], events[1]["cursors"]) == (types, [cursor])
    host.result("events.unsubscribe", subscription=number)


def test_a_leave_that_would_erase_the_only_copy_needs_discard(host: Host) -> None:
    topic = {"topic_id": host.result("topic.join", topic="diary", mode="signed", history={})["topic_id"]}
    host.result("topic.publish", **topic, payload_b64="aGk=", if_isolated="queue")
    refusal = host.call("topic.leave", **topic)["error"]
    assert (refusal["code"], refusal["data"]["details"]) == (1307, {"reasons": ["unsent"]})
    assert host.result("topic.count", **topic) == {"count": 1}
    assert host.result("topic.leave", **topic, discard=True)["reasons"] == ["unsent"]


def test_a_host_hears_that_its_account_has_changed(host: Host) -> None:
    number = host.result("events.subscribe", types=["account.changed"])["subscription"]
    host.result("account.create")
    while (event := host.event())["subscription"] != number:
        pass
    assert (event["standing"], event["unlocked"]) == ("active", True)
    host.result("events.unsubscribe", subscription=number)
    host.result("account.leave")
