"""The API page contains everything from the OpenRPC document, with examples that were executed."""

import json
import re

import pytest

from kukuri_sidecar.rpc.schema.document import openrpc_json
from kukuri_sidecar.rpc.schema.generated import files
from kukuri_sidecar.rpc.schema.reference import GROUPS, _grouped, _pretty
from rpc.process import ROOT

PAGE = files(ROOT / "rpc-schema")["README.md"].decode()
DOCUMENT = json.loads(openrpc_json())


def section(title: str) -> str:
    return PAGE.partition(f"\n### `{title}`\n")[2].partition("\n### ")[0].partition("\n## ")[0]


@pytest.mark.parametrize("method", DOCUMENT["methods"], ids=lambda method: method["name"])
def test_a_method_has_its_params_errors_and_an_example(method: dict) -> None:  # type: ignore[type-arg]
    text = section(method["name"])
    assert method["summary"] in text
    assert all(f"\n| `{param['name']}` |" in text for param in method["params"])
    assert all(f"`{error['$ref'].rpartition('/')[2]}`" in text for error in method["errors"])
    assert "\n<-- " in text, "no transcript calls it with success"


def test_nothing_is_missing_and_no_link_leads_nowhere() -> None:
    assert all(section(event) for event in DOCUMENT["x-notifications"][0]["types"])
    assert all(f"\n| `{kind}` |" in PAGE for kind in DOCUMENT["components"]["errors"])
    headings = re.findall(r"^#+ (.+)$", PAGE, re.MULTILINE)
    anchors = {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}
    assert set(re.findall(r"\]\(#([^)]*)\)", PAGE)) <= anchors


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ({"a": "<int>", "b": [1]}, '{"a": …, "b": [1]}'),
        ("0ca1e314" + "a" * 48 + "23bdd5d0", '"0ca1e314…23bdd5d0"'),
        ({"a": ["x" * 60, "y" * 60]}, '{\n  "a": [\n    "' + "x" * 60 + '",\n    "' + "y" * 60 + '"\n  ]\n}'),
    ],
)
def test_examples_fit_the_page(value: object, text: str) -> None:
    assert _pretty(value) == text


def test_every_method_stands_once_in_the_overview_and_in_its_section() -> None:
    overview = re.findall(r"\[`(.+?)`\]", PAGE.partition("\n## Methods\n")[2].partition("\n## ")[0])
    assert sorted(overview) == sorted(method["name"] for method in DOCUMENT["methods"])
    parts = (part.partition("\n") for part in PAGE.split("\n## "))
    sections = {title: re.findall(r"^### `(.+)`$", text, re.MULTILINE) for title, _, text in parts}
    assert [name for title in GROUPS for name in sections[title]] == overview
    main = sections["Main methods"]
    assert overview[: len(main)] == main
    assert len(main) <= 18
    assert {"initialize", "config.set", "topic.join", "topic.publish", "events.subscribe"} <= set(main)
    some = {"Rooms": "state.set", "Groups": "group.create", "Files": "blob.add", "Streams": "stream.listen"}
    assert all(name in sections[title] for title, name in some.items())


@pytest.mark.parametrize("name", ["topic.new", "new.method"])
def test_a_method_without_a_group_stops_the_generator(name: str) -> None:
    with pytest.raises(ValueError, match=f"add {name} to GROUPS"):
        _grouped(["ping", name])
