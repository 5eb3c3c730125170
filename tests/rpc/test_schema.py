"""The forms of the API agree: structs, OpenRPC document, TypeScript, and the committed files."""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any, get_args

import jsonschema
import msgspec
import pytest

from kukuri_sidecar import __version__, common_types, errors, events
from kukuri_sidecar.node import states
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.rpc import logs
from kukuri_sidecar.rpc.methods import METHODS, contract
from kukuri_sidecar.rpc.schema.document import (
    COMMON_ERRORS,
    compressed_document,
    error_kinds,
    openrpc,
    openrpc_json,
    schema_hash,
)
from kukuri_sidecar.rpc.schema.generated import stale
from rpc.process import REAL, ROOT

Json = Any  # any JSON value

SCHEMA = ROOT / "rpc-schema"
DOCUMENT: Json = openrpc()


def run(*arguments: str, cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
    env = {"PYTHONPATH": str(ROOT / "sidecar"), "PATH": ""}
    return subprocess.run([*REAL, *arguments], capture_output=True, text=True, timeout=60, env=env, cwd=cwd)


def test_the_checked_in_files_are_current() -> None:
    assert stale(SCHEMA) == [], "run: make schema"


@pytest.mark.long
def test_the_command_writes_compares_and_prints_the_same(tmp_path: Path) -> None:
    assert run("schema", "--check", "--directory", str(tmp_path)).returncode == 1
    assert run("schema", "--directory", str(tmp_path)).returncode == 0
    assert run("schema", "--check", "--directory", str(tmp_path)).returncode == 0
    assert (tmp_path / "openrpc.json").read_bytes() == (SCHEMA / "openrpc.json").read_bytes()
    assert json.loads(run("--openrpc").stdout) == json.loads((SCHEMA / "openrpc.json").read_text())
    (tmp_path / "README.md").write_text("old")
    check = run("schema", "--check", "--directory", str(tmp_path))
    assert (check.returncode, check.stdout) == (1, f"stale {tmp_path}/README.md\n")


def test_the_command_line_answers_for_itself() -> None:
    assert run("--version").stdout == f"kukuri-sidecar {__version__}\n"
    assert run("--nonsense").returncode == 2
    assert run("--framing", "xml").returncode == 2


def references(value: Json) -> list[str]:
    if isinstance(value, dict):
        return (
            [value["$ref"], *(ref for one in value.values() for ref in references(one))]
            if "$ref" in value
            else [ref for one in value.values() for ref in references(one)]
        )
    return [ref for one in value for ref in references(one)] if isinstance(value, list) else []


def test_every_reference_leads_somewhere() -> None:
    for ref in references(DOCUMENT):
        target = DOCUMENT
        for step in ref.removeprefix("#/").split("/"):
            target = target[step]


@pytest.mark.long
def test_every_schema_is_a_schema() -> None:
    for shape in DOCUMENT["components"]["schemas"].values():
        jsonschema.Draft7Validator.check_schema(shape)  # the version that OpenRPC 1.3 requires
        jsonschema.Draft202012Validator.check_schema(shape)


def test_the_shape_of_the_document() -> None:
    """The real validator runs in tests/install/test_any_language.py."""
    assert DOCUMENT["openrpc"] == "1.3.2"
    assert set(DOCUMENT["info"]) >= {"title", "version"}
    names = [method["name"] for method in DOCUMENT["methods"]]
    assert len(names) == len(set(names))
    for method in DOCUMENT["methods"]:
        assert method["paramStructure"] == "by-name"
        assert method["summary"].endswith(".")
        for descriptor in [*method["params"], method["result"]]:
            assert set(descriptor) >= {"name", "schema"}
        required = [param["required"] for param in method["params"]]
        assert required == sorted(required, reverse=True), "required params stand first"
    for error in DOCUMENT["components"]["errors"].values():
        assert set(error) == {"code", "message", "data"}
    assert list(DOCUMENT["x-error-details"]) == list(DOCUMENT["components"]["errors"])


def test_every_field_has_a_doc_line_and_a_plain_name() -> None:
    for name, shape in DOCUMENT["components"]["schemas"].items():
        assert shape.get("description"), name
        for field, about in shape.get("properties", {}).items():
            assert re.fullmatch(r"[a-z][a-z0-9_]*", field), f"{name}.{field}"
            assert "$ref" in about or field == "type" or about.get("description"), f"{name}.{field}"


ONLY_IF_ASKED = {
    "TopicInviteResult": {"invitation_id", "expires_at_ms", "note", "notes"},
    "TopicLeaveResult": {"notes"},
    "StateGetResult": {"partial"},
    "StateListResult": {"partial"},
    "TopicSyncResult": {"partial"},
    "TopicCountResult": {"counts"},
    "TopicPublishResult": {"expires_in_ms"},
    "GroupSendPrivateResult": {"expires_in_ms"},
}


def test_every_field_of_a_result_is_always_there() -> None:
    for name, shape in DOCUMENT["components"]["schemas"].items():
        if name.endswith("Result"):
            absent = set(shape["properties"]) - set(shape.get("required", []))
            if name in ("TopicLeaveResult", "StateSetResult"):
                absent.remove("note")  # Without a warning these stay exactly as they were released.
            # Released hosts pass the whole result of `topic.invite` to `topic.join`.
            assert absent == ONLY_IF_ASKED.get(name, set())


def test_the_methods_that_come_later_are_known_by_name() -> None:
    """A call before `initialize` gets `not_initialized` instead of `method_not_found`."""
    assert list(METHODS) == list(contract())
    assert all(METHODS[name].early == method.early for name, method in contract().items())


def test_params_refuse_unknown_keys() -> None:
    for method in contract().values():
        assert DOCUMENT["components"]["schemas"][method.params.__name__]["additionalProperties"] is False


def test_the_document_and_its_hash_are_the_same_in_every_process() -> None:
    """The order of sets, the hash seed and the environment have no influence."""
    document = openrpc_json()
    assert re.fullmatch("[0-9a-f]{16}", schema_hash(document))
    generate = "from kukuri_sidecar.rpc.schema.document import *; import sys; "
    generate += "sys.stdout.buffer.write(msgspec.json.encode(openrpc()))"
    other = subprocess.run(
        [sys.executable, "-c", generate],
        capture_output=True,
        timeout=60,
        check=True,
        env={"PYTHONPATH": str(ROOT / "sidecar"), "PYTHONHASHSEED": "7"},
    ).stdout
    assert other.rstrip(b"\n") == document


def test_a_start_from_source_does_not_generate_the_document(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("kukuri_sidecar.rpc.schema.document.openrpc")
    compressed_document.cache_clear()
    assert json.loads(openrpc_json()) == json.loads(json.dumps(DOCUMENT))


def test_every_error_kind_is_listed_once_with_its_code() -> None:
    kinds = error_kinds()
    assert len({error.kind for error in kinds}) == len({error.code for error in kinds}) == len(kinds)
    declared = {one.kind for one in vars(errors).values() if isinstance(one, type) and "kind" in vars(one)}
    assert declared - {"internal_error"} <= {error.kind for error in kinds}
    for method in contract().values():
        assert not set(method.errors) & set(COMMON_ERRORS), f"{method.name} lists a common error"


def test_enums_are_those_of_the_node() -> None:
    """`methods.literal` passes them on without a check."""
    pairs: list[tuple[Json, Json, set[str]]] = [
        (common_types.Online, states.Online, set()),
        (common_types.TopicState, states.TopicState, set()),
        (common_types.PeerState, states.PeerState, set()),
        (common_types.Mode, Mode, set()),
    ]
    for literal, enum, planned in pairs:
        assert set(get_args(literal)) == {one.value for one in enum} | planned


def test_every_event_is_listed() -> None:
    from kukuri_sidecar.rpc.feed import _STATE_KEYS

    assert set(_STATE_KEYS) <= set(events.EVENTS) == set(events.Event.__subclasses__())


def test_typescript_names_every_method_and_event() -> None:
    text = (SCHEMA / "kukuri_sidecar.d.ts").read_text()
    for method in contract():
        assert f'"{method}": {{ params: ' in text
    for event in events.EVENTS:
        assert f"export interface {event.__name__} {{" in text
        assert f'type: "{event.__struct_config__.tag}";' in text
    assert "any" not in re.findall(r":\s*(\w+)", text)


@pytest.mark.parametrize(
    "struct",
    [
        events.LaggedEvent(topic_id=None, missed=1),
        logs.LogLine(ts_ms=1, level="info", module="m", message="x", repeated=1),
    ],
)
def test_structs_encode_as_their_schema_says(struct: msgspec.Struct) -> None:
    shapes = DOCUMENT["components"]["schemas"]
    value = json.loads(msgspec.json.encode(struct))
    jsonschema.validate(value, {**shapes[type(struct).__name__], "components": {"schemas": shapes}})


def test_the_examples_of_the_contract_decode() -> None:
    """Typical requests for the existing methods."""
    for name, params in {
        "initialize": {
            "api_version": 1,
            "client": {"name": "demo-app", "version": "0.1.0"},
            "data_dir": "/var/lib/demo-app/p2p",
            "config": {"bootstrap_peers": []},
        },
        "shutdown": {"deadline_ms": 2000},
        "node.ticket": {"kind": "iroh"},
        "discovery.resolve": {"endpoint_id": "19" * 32, "until": "all"},
        "discovery.publish": {"sinks": ["dht"]},
        "provider.register": {"name": "directory", "kinds": ["resolve", "publish", "rendezvous"]},
        "provider.respond": {"request_id": 7, "items": ["19" * 32 + "@198.51.100.4:40123"], "done": False},
        "provider.unregister": {"name": "directory"},
        "peer.connect": {"peer": "19" * 32 + "@198.51.100.4:40123"},
        "peer.disconnect": {"endpoint_id": "19" * 32, "forget": True},
        "peer.set": {"endpoint_id": "19" * 32, "pinned": True},
        "peer.list": {"state": "connected", "limit": 64},
        "topic.leave": {"topic_id": "0c" * 32},
        "topic.publish": {"topic_id": "0c" * 32, "payload_b64": "aGVsbG8=", "confirm": True},
        "topic.list": {},
        "events.subscribe": {"types": ["topic.*", "peer.state", "health.changed"]},
        "events.unsubscribe": {"subscription": 1},
        "log.get": {"level": "warning", "limit": 1},
    }.items():
        msgspec.convert(params, contract()[name].params)
