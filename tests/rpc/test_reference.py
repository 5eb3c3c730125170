"""The API page contains everything from the OpenRPC document, with examples that were executed."""

import json
import re

import pytest

from kukuri_sidecar.rpc.schema.document import openrpc_json
from kukuri_sidecar.rpc.schema.generated import files
from kukuri_sidecar.rpc.schema.reference import _pretty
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


def test_the_overview_has_every_method_under_its_subject() -> None:
    rows = re.findall(r"^\| ([a-z ]+) \| (\[`.*) \|$", PAGE, re.MULTILINE)
    subjects = {name: subject for subject, links in rows for name in re.findall(r"`(.+?)`", links)}
    assert set(subjects) == {method["name"] for method in DOCUMENT["methods"]}
    some = [subjects[name] for name in ("group.create", "state.set", "blob.add", "log.get")]
    assert some == ["groups", "shared state", "files", "health and logs"]
