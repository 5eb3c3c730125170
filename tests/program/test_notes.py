"""The codes of notes are one set in their type, the code and the reference."""

import ast
import re
from pathlib import Path
from typing import get_args

import msgspec
import pytest

from kukuri_sidecar.notes import Note, NoteCode, noted

ROOT = Path(__file__).parents[2]


def declared():
    """Yield the code and the names of the values of each note in the source."""
    for path in (ROOT / "sidecar").rglob("*.py"):
        if path.name != "notes.py" and re.search(r"\bNote\(", text := path.read_text()):
            for call in ast.walk(ast.parse(text)):
                if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "Note":
                    yield call.args[0].value, [one.value for one in call.args[2:]]


def test_each_code_is_declared_once_and_documented_with_its_values():
    notes = sorted(declared())
    rows = re.findall(r"^\| `(\w+)` \|(.*?)\|", (ROOT / "docs/reference/notes.md").read_text(), re.MULTILINE)
    assert [code for code, _ in notes] == sorted(set(get_args(NoteCode)))
    # ``Note.about`` adds ``topic_ids``.
    assert notes == sorted((code, re.findall(r"`(?!topic_ids)(\w+)`", values)) for code, values in rows)


def test_a_note_carries_its_values_into_a_result():
    template = Note("same_link", "check {}", "endpoint_ids")
    note = template.of(["a", "b"]).about({"01": "{club}", "02": None}, "in {topics}: {note}")
    text, notes = noted([note, None, Note("last_admin", "mind")])
    assert text == "in '{club}', '02': check a, b; mind"
    assert msgspec.json.decode(msgspec.json.encode(notes))[0] == {
        "code": "same_link",
        "message": "in '{club}', '02': check a, b",
        "values": {"endpoint_ids": ["a", "b"], "topic_ids": ["01", "02"]},
    }
    assert (template.values, noted([None])) == ({}, (None, []))
    with pytest.raises(ValueError, match="longer"):
        template.of(["a"], 2)
