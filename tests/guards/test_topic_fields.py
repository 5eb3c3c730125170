"""A topic changes only in `topic.py`, and others reach its group, history and state through a `Handle`."""

import ast
import re

import pytest

from peers.launcher import ROOT

SOURCE = ROOT / "sidecar/kukuri_sidecar"
OWNER = SOURCE / "node/topics/topic.py"
FILES = [path for layer in ("node", "rooms", "assembly", "rpc") for path in (SOURCE / layer).rglob("*.py")]
SERVICE = r"\b_?(?:groups|history|states|shared_states)\.open"
LOOKUP = re.compile(rf"{SERVICE}(?:\.get\b|\[)|\bif \w+ (?:not )?in [\w.]*{SERVICE}\b")


def assigned(text):
    return [
        ast.unparse(node)
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Attribute)
        and not isinstance(node.ctx, ast.Load)
        and re.search(r"\b_?topic$", ast.unparse(node.value))
    ]


def test_only_a_topics_own_methods_assign_its_fields():
    found = {path.name: assigned(path.read_text("utf-8")) for path in FILES if path != OWNER}
    assert {name: fields for name, fields in found.items() if fields} == {}


def test_nobody_looks_a_topic_up_in_another_service():
    assert [path.name for path in FILES if LOOKUP.search(path.read_text("utf-8"))] == []


@pytest.mark.parametrize("line", ["topic.a = 1", "x, self._topic.a = y", "one.topic.a += 1"])
def test_an_assignment_is_noticed(line):
    assert assigned(line)


@pytest.mark.parametrize(
    "line", ["node.history.open.get(a)", "self._groups.open[a]", "if a in self._states.open"]
)
def test_a_lookup_is_noticed(line):
    assert LOOKUP.search(line)
