"""A search finds what people mean, however they and the author have typed it."""

import json
from random import Random
from unicodedata import normalize

import pytest

from kukuri_sidecar.rooms.history.content import Content
from kukuri_sidecar.rooms.history.queries.search import Search
from kukuri_sidecar.wire.base_n import encode_base32
from kukuri_sidecar.wire.private_files import Lock, encode_private_ticket

HASH = Random(1).randbytes(32).hex()
TICKET = "blob" + encode_base32(b"\0" + Random(2).randbytes(67))
PRIVATE = encode_private_ticket(Lock(Random(3).randbytes(32), Random(4).randbytes(32)), TICKET)


def finds(search: str, data: object, fields: list[str] | None = None) -> bool:
    """Also require the same result with escapes, which pass the sieve, and without."""
    payloads = (json.dumps(data, ensure_ascii=False), json.dumps({"\\": 0} | data))
    (result,) = {Search(search, fields).matches(Content(one.encode())) for one in payloads}
    return result


@pytest.mark.parametrize(
    "spellings",
    [
        "izmir İzmir IZMIR ızmır",
        "creme Crème CRÈME",
        "strasse Straße STRAẞE",
        "lodz Łódź",
        "soren Søren Sǿren",
        "aero Ærø",
        "coeur cœur",
        "thordur Þórður",
        "duong Đường",
        "won't won’t wonʼt won´t won‘t won＇t",
        "❤ ❤\ufe0f ❤\ufe0e",
        "葛城 葛\U000e0100城",
        "οδος ΟΔΌΣ ὁδός",
        "ωδη ᾠδή",
        "еще ещё ЕЩЁ",
        "замок за\u0301мок",
        "محمد مُحَمَّد محـــمد",
        "احمد أحمد",
        "كتابي کتابی",
        "2024 ٢٠٢٤ ۲۰۲۴ ２０２４",
        "میروم می\u200cروم",
        "שלום שָׁלוֹם",
        'צה"ל צה״ל',
        "9-5 9–5 9—5 9\u20115 9−5 9－5",
        "9~5 9〜5 9～5",
        "garden gar\xadden gar\u200bden \ufeffgar\u2060den\u200f gar\u3164den",
        "が か\u200b\u3099",
    ],
    ids=lambda spellings: ascii(spellings.split()[0]),
)
def test_each_spelling_finds_the_others(spellings):
    forms = [normalize(form, one) for one in spellings.split() for form in ("NFC", "NFD")]
    for typed in forms:
        assert [one for one in forms if not finds(typed, {"text": f"({one})"})] == [], typed
        assert not finds(typed, {"text": "other"})


@pytest.mark.parametrize(
    "pair",
    [
        *("かぎ かき", "パン ハン", "ビール ビ-ル", "мой мои", "їх іх", "ข้าว ขาว", "ป่า ป้า", "कुल कल", "한 하"),
        *("سئل سيل", "≠ =", "👍🏻 👍🏿", "🏴\U000e0067\U000e0062 🏴\U000e0075\U000e0073"),
    ],
    ids=ascii,
)
def test_marks_that_make_another_word_stay(pair):
    for form in ("NFC", "NFD"):
        one, other = normalize(form, pair).split()
        assert finds(one, {"text": pair.split()[0]})
        assert not finds(one, {"text": other})
        assert not finds(other, {"text": one})


@pytest.mark.parametrize(
    "quotes", ['""', "“”", "„“", "””", "«»", "»«", "「」", "『』", "｢｣", "＂＂", '" ', "「 "], ids=ascii
)
def test_words_in_quotes_are_a_phrase(quotes):
    search = f"today {quotes[0]}Dog  park{quotes[1]}"
    for text in ("the dog park, today", "today: hotdog\n\xa0parks", "today「dog\u3000park」"):
        assert finds(search, {"text": text})
    for data in ({"a": "park dog today"}, {"a": "dog in park today"}, {"a": "today dog", "b": "park"}):
        assert not finds(search, data)
    assert not finds(search, {"text": "dog park"})


def test_quotes_that_mark_no_phrase():
    assert finds('5" floppy disk', {"text": "a disk, floppy, of 5”"})
    assert not finds('5" floppy', {"text": "5 floppy disks"})
    assert finds('dog ""', {"text": "dog"})
    assert finds("明日「東京 駅」で", {"text": "東京 駅で明日"})
    assert finds('"', {"text": "a “dog”"})
    assert not finds('"', {"text": "a dog"})
    assert not finds("a\0b", {"text": "a"})


@pytest.mark.parametrize("search", ["", " \n\u3000", "\u200b", "\ufe0f \xad", "\u0301", "\0"], ids=ascii)
def test_nothing_visible_is_no_search(search):
    assert not Search(search, None)


def test_fields_are_paths():
    data = {"text": "one", "file": {"name": "two", "type": "six"}, "album": [{"name": "ten"}, 7, None]}
    data |= {"file.name": "red", "a.b": {"c": "tan"}}
    words = ("one", "two", "six", "ten", "red", "tan")
    for path, due in {
        "file.name": ["two", "red"],
        "file": ["two", "six"],
        "album.name": ["ten"],
        "a.b.c": ["tan"],
        **{path: [] for path in ("name", "text.name", "file.", ".", "", "a")},
    }.items():
        assert [word for word in words if finds(word, data, [path])] == due, path
    assert not Search("one", ["text"]).matches(Content(b'[{"text":"one"}]'))


@pytest.mark.parametrize(
    "code",
    [HASH, TICKET, PRIVATE, "endpoint" + TICKET[4:57], "kukuritopic" + TICKET[4:]],
    ids=lambda one: one[:8],
)
def test_hashes_and_tickets_match_only_whole(code):
    for data in ({"file": {"ticket": code}, "text": "see"}, {"text": f"see https://a.test/{code}, 見て"}):
        for search in (code, code.upper(), f'see "{code}"'):
            assert finds(search, data)
        for search in (code[:4], code[:7], code[20:23], code[:-1], code[1:], f"see {code[-9:]}"):
            assert not finds(search, data), search
    assert finds(f"a.test/{code},", data)
    assert finds(code[20:23], {"text": code[20:23], "code": code})


@pytest.mark.parametrize("digits", [63, 64, 65])
def test_other_long_words_are_no_hashes(digits):
    assert finds("aaa", {"text": "a" * digits}) == (digits != 64)
    assert finds("a" * 64, {"text": "a" * digits}) == (digits >= 64)
    assert finds("haha", {"text": "ha" * digits})


def test_the_sieve_passes_every_match(seed):
    """``finds`` compares. These characters change or join their neighbours, also at the ends of a string."""
    rng, pieces = (
        Random(seed),
        "aeиかハ하ΣİßŉᾳЁ=<´ﷺ゛ﾞ “」,:\xa0\u0301\u0306\u0338\u0345\u3099\u11ab\u200b\ufe0f\u064e",
    )
    hits = 0
    for _ in range(1_500):
        texts = ["".join(rng.choices(pieces, k=rng.randrange(6))) for _ in range(3)]
        search = rng.choice(["", '"']) + rng.choice(texts[1:])[rng.randrange(2) :]
        hits += finds(search, {texts[0]: texts[1:]})
    assert hits > 1_000
