"""The rule of matching, on ordinary and hostile payloads."""

import pytest

from kukuri_sidecar.rooms.history.content import MAX_DEPTH, Content
from kukuri_sidecar.rpc.methods.filters import FilterParams


def matches(payload: str | bytes, **filters) -> bool:
    content = Content(payload if isinstance(payload, bytes) else payload.encode())
    return FilterParams(**filters).wanted().matches(content)


@pytest.mark.parametrize(
    ("payload", "equal", "others"),
    [
        ('{"a":1.0}', 1, [True, "1", None, 1.5]),
        ('{"a":true}', True, [1, "true", "True"]),
        ('{"a":-0.0}', 0, [False, None, ""]),
        ('{"a":9007199254740993}', 2**53 + 1, [2**53, float(2**53)]),
        ('{"a":null}', None, ["None", "null", 0]),
        ('{"a":1,"a":2}', 2, [1]),
        ('{"a":"x","b":"\\ud83d"}', "x", [None, "X"]),
        ('{"a":"x","b":1e999}', "x", [None]),
        pytest.param('{"a":"x","b":' + "9" * 50_000 + "}", "x", [None], id="long number"),
        pytest.param('{"a":' * 50_000, None, ["x"], id="deep"),
        ('{"a":"x","b":NaN}', None, ["x"]),
        ('["a"]', None, ["a"]),
        (b'{"a":"\xff"}', None, ["\ufffd"]),
    ],
)
def test_a_field_equals_only_its_own_value(payload, equal, others):
    assert matches(payload, where={"a": equal})
    assert matches(payload, where={"a": [*others, equal]})
    assert not matches(payload, where={"a": others})


@pytest.mark.parametrize("value", ["[1]", "{}", '"\\ud83d"', "1e999", "9" * 4_300, "9" * 4_301], ids=len)
def test_odd_values_are_present_and_equal_nothing(value):
    assert not matches(f'{{"a":{value}}}', where={"a": [1, None, ""]})


@pytest.mark.parametrize("depth", [MAX_DEPTH - 1, MAX_DEPTH, MAX_DEPTH + 1])
def test_json_beyond_the_greatest_depth_is_text(depth):
    payload = '{"a":1,"c":[],"b":' + "[" * (depth - 1) + '"word"' + "]" * (depth - 1) + "}"
    assert matches(payload, where={"a": 1}) == (depth <= MAX_DEPTH)
    assert matches(payload, search="word")


@pytest.mark.parametrize(
    ("payload", "found", "missed"),
    [
        ('{"text":"東京で会議"}', "会議\u3000東京", "text"),
        ('{"text":"\\u4f1a\\u8b70"}', "会議", "u4f1a"),
        ('{"a":"\uff24og","b":[{"c":"Straße"}]}', "dOG STRASSE", "dogstr"),
        ('{"a":"ｶﾞｲﾄﾞ","b":42}', "ガイド", "42"),
        ('{"a":"5% \\"off\\""}', '% "off"', "5_"),
        ("plain Text", "text", "plain other"),
    ],
)
def test_a_search_looks_at_strings_only(payload, found, missed):
    assert matches(payload, search=found)
    assert not matches(payload, search=missed)
    assert not matches(payload, search=found, search_fields=["other"])
