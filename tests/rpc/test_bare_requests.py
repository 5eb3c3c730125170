"""Requests of a host without a client: nulls, and mistakes whose errors give the next step."""

from collections.abc import Iterator

import msgspec
import pytest

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.field_types import leaves
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import put, resolve
from kukuri_sidecar.rpc.methods import contract
from kukuri_sidecar.rpc.nulls import without_nulls
from peers.sidecar import LOOPBACK
from rpc.dispatching import kinds, request
from rpc.process import Host, Json

SERVERS = {"dht.bootstrap_nodes", "dns.origins", "pkarr.relays", "relay.urls", "rendezvous.schemes"}
JOIN_NULLS = dict.fromkeys(contract()["topic.join"].params.__struct_fields__)


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    with Host() as started:
        config = LOOPBACK | {"bootstrap_peers": None, "gossip": None, "limits": {"topics": None}}
        client = {"name": "go", "version": None}
        started.result("initialize", api_version=1, ephemeral=True, client=client, config=config)
        yield started


def test_null_gives_the_default_of_every_optional_param() -> None:
    for method in contract().values():
        fields = msgspec.structs.fields(method.params)
        kept = without_nulls({field.name: None for field in fields}, method.params)
        assert list(kept) == [field.name for field in fields if field.required or field.default is None]


def test_null_in_every_field_of_the_configuration() -> None:
    refused, changed = set(), set()
    for field in leaves():
        config: Json = {}
        put(config, field, None)
        try:
            if resolve({"host": without_nulls(config, Config)}).config != Config():
                changed.add(field)
        except InvalidConfig as exc:
            refused.add(exc.message.partition(": null is ambiguous")[0])
    assert (refused, changed) == (SERVERS, {"net.bind_v4", "net.bind_v6"})


@pytest.mark.long
def test_nested_nulls_go_and_those_of_the_application_stay(host: Host) -> None:
    given = {"topic": "nested", "mode": "signed", "history": {}, "mirror": {"max_bytes": None}}
    presence = {"state": {"name": None}}
    assert host.result("topic.join", **JOIN_NULLS | given | {"presence": presence})["presence"] == presence
    host.result("config.set", patch={"max_peers": 7})
    assert host.result("config.set", patch={"max_peers": None}, persist=None)["changed"] == ["max_peers"]
    host.send(request("null", "node.info") | {"params": None})
    assert "result" in host.read()


def test_nulls_leave_a_private_topic_private(host: Host) -> None:
    topic_id = host.result("topic.join", topic="club", key_hex=bytes(range(32)).hex())["topic_id"]
    again = JOIN_NULLS | {"topic_id": topic_id}
    assert host.result("topic.join", **again)["access"] == "private"
    host.result("topic.leave", topic_id=topic_id, forget=False)
    assert host.result("topic.join", **again)["access"] == "private"
    wrong = [{"access": "private"}, {"secret": None}, {"private": None}, {"ticket": None}]
    answers = [host.call("topic.join", **JOIN_NULLS | {"topic": "club"} | one) for one in wrong]
    answers.append(host.call("topic.publish", topic_id=topic_id, payload_b64="aGk=", to=None))
    answers.append(host.call("topic.send", topic_id=topic_id, payload_b64="aGk=", endpoint_id=None))
    assert kinds(answers) == ["access_mismatch"] + ["invalid_params"] * 5


@pytest.mark.parametrize(
    ("message", "step"),
    [
        (request(0, "topic.publish", {"topic": "x", "payload_b64": ""}), "did you mean 'topic_id'?"),
        (request(0, "state.list", {"topic": "x"}), "did you mean 'topic_id'?"),
        (request(0, "topic.leave", {"topic_id": "x"}), "result of `topic.join`"),
        (request(0, "topic.publish", {"topic_id": "0" * 64, "payload": "hi"}), "payload_b64"),
        (request(0, "topic.join", {"name": "x"}), "topic.join takes topic, "),
        (request(0, "join"), "`rpc.discover`"),
        ({"id": 0, "method": "ping"}, '"jsonrpc":"2.0"'),
        ({"jsonrpc": "2.0", "id": 0}, '"method"'),
        (request(0, "ping", 5), '"params" must'),
        (request([], "ping"), '"id" must'),
        ("ping", "send an object"),
    ],
)
def test_an_error_gives_the_next_step(host: Host, message: Json, step: str) -> None:
    host.send(message)
    assert step in host.read()["error"]["message"]


def test_publishing_alone_names_the_way_to_queue(host: Host) -> None:
    topic_id = host.result("topic.join", topic="alone")["topic_id"]
    answer = host.call("topic.publish", topic_id=topic_id, payload_b64="aGk=")
    assert "`if_isolated` `queue`" in answer["error"]["message"]
