"""Random messages and queries, and what a query must find. It shares no code with the sidecar."""

import json
from base64 import b64decode
from random import Random

from peers.sidecar import Json

FIELDS = ["channel", "thread", "'; DROP TABLE rows; --", "%", '"', "a.b", "$[0]", "部屋"]
# Values that SQL, Python or a hash of their text would confuse.
VALUES = ["dogs", "Dogs", "dog_", "%", "", "1", 1, 1.0, True, 0, False, None, "null", 1.5, 2**53, 2**53 + 1]
_WIDE = {code: code + 0xFEE0 for code in range(0x21, 0x7F)}
WORDS = [
    "rose",
    "ROSES",
    "Rose".translate(_WIDE),
    "東京で会議",
    "カメラ",
    "ｶﾒﾗ",
    "Über",
    "'; DROP",
    "50%",
    '"',
]
_HASH = "abc1" * 16
WORDS += ["a_c", "abc", "c:\\new", "two\nlines", "🐕", "uber", "ro\xadse", "かぎ", "かき", "“two”", _HASH]
# Also parts of words, patterns, and what stands in a message's bytes but in none of its strings.
SOUGHT = [*WORDS, "会議", "üBER", "os", "%", "_", ".*", "\\", "\\n", "u6771", "channel", "true", "1", "{"]
SOUGHT += ['"two lines"', "「rose abc」", '"ROSES', "lines two"]
_FOLDED = {wide: code for code, wide in _WIDE.items()} | str.maketrans("ｶﾒﾗÜü“”「」", 'カメラuu""""', "\xad")
# Payloads without fields, and the text in each.
_NO_OBJECTS = {
    b"\xffrose": "",
    b"1": "",
    b"null": "",
    b'["abc"]': "abc",
    b'"rose"': "rose",
    b"{rose": "{rose",
}


def payload(rng: Random) -> bytes:
    if rng.random() < 0.06:
        return rng.choice([*_NO_OBJECTS])
    data: Json = {_field(rng): _value(rng) for _ in range(rng.randrange(6))}
    data["text"] = " ".join(rng.sample(WORDS, rng.randrange(5)))
    if rng.random() < 0.2:
        data[_field(rng)] = rng.choice([["dogs"], {"channel": "dogs", "b": [rng.choice(WORDS)]}])
    if rng.random() < 0.2:
        data["a"] = rng.choice([{"b": rng.choice(WORDS)}, [{"b": rng.choice(WORDS), "c": "rose"}]])
    return json.dumps(data, ensure_ascii=rng.random() < 0.5).encode()


def index(rng: Random) -> list[str]:
    return sorted({_field(rng) for _ in range(rng.randint(1, 4))})


def filters(rng: Random) -> Json:
    query: Json = {}
    if rng.random() < 0.75:
        query["where"] = {
            _field(rng): rng.choice([None, _value(rng), _value(rng), [_value(rng) for _ in range(5)]])
            for _ in range(rng.choice([1, 1, 2, 3]))
        }
    if rng.random() < 0.35:
        query["search"] = " ".join(rng.sample(SOUGHT, rng.choice([1, 1, 2])))
        if rng.random() < 0.4:
            query["search_fields"] = rng.sample(["text", "a.b", _field(rng)], rng.randint(1, 2))
    return query


def order(message: Json) -> tuple:
    return tuple(message[key] for key in ("author_time_ms", "author", "author_session", "author_seq"))


def matches(message: Json, query: Json, own_person: str | None) -> bool:
    asked, receiver = query.get("with_person"), message.get("to_person")
    if bool(asked) != bool(receiver):
        return False
    if isinstance(asked, str) and {message["person"], receiver} != {asked, own_person}:
        return False
    raw = b64decode(message["payload_b64"])
    data = {} if raw in _NO_OBJECTS else json.loads(raw)
    for name, wanted in query.get("where", {}).items():
        if not any(_same(data.get(name), one) for one in (wanted if isinstance(wanted, list) else [wanted])):
            return False
    texts = _strings([data.get(name) for name in query.get("search_fields", data)])
    if "a.b" in query.get("search_fields", ()) and (inner := data.get("a")):
        texts.append((inner[0] if isinstance(inner, list) else inner)["b"])
    if raw in _NO_OBJECTS and "search_fields" not in query:
        texts = [_NO_OBJECTS[raw]]
    texts = [" ".join(_fold(text).split()) for text in texts]
    return all(
        any(term in (text if _HASH in term else text.replace(_HASH, "#")) for text in texts)
        for term in _terms(_fold(query.get("search", "")))
    )


def _terms(search: str) -> list[str]:
    """Every second part stands in quotes."""
    parts = [part.split() for part in search.split('"')]
    words = [word for part in parts[::2] for word in part]
    return words + [" ".join(part) for part in parts[1::2] if part] or search.split()


def _field(rng: Random) -> str:
    return rng.choice(FIELDS[:2] if rng.random() < 0.6 else FIELDS)


def _value(rng: Random) -> object:
    return "dogs" if rng.random() < 0.3 else rng.choice(VALUES)


def _same(one: object, other: object) -> bool:
    return one == other and isinstance(one, bool) == isinstance(other, bool)


def _fold(text: str) -> str:
    return text.translate(_FOLDED).lower()


def _strings(value: object) -> list[str]:
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list):
        return [text for one in value for text in _strings(one)]
    return [value] if isinstance(value, str) else []
