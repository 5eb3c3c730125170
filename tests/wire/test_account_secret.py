"""The recovery secret as people bring it, and what is derived from it."""

import re
from pathlib import Path

import pytest

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.proto.group.account.home import derive_home, paper_id
from kukuri_sidecar.wire.account_secret import PREFIX, decode_secret, encode_secret, is_secret
from kukuri_sidecar.wire.keys import SecretKey

SECRET = bytes(range(32))
TEXT = encode_secret(SECRET)
BODY = TEXT.removeprefix(PREFIX).replace("-", "")


def vector():
    home = derive_home(SECRET, SecretKey(bytes(32)), None, None)
    values = {
        "home": home.log.group_id,
        "access": home.keys.secret[32:],
        "paper": paper_id(home.log),
        "epoch": home.log.entries[1].id,
    }
    return "\n".join([TEXT, *(f"{name:7}{value.hex()}" for name, value in values.items())])


def test_the_documented_vector():
    assert vector() in (Path(__file__).parents[2] / "docs/wire/accounts.md").read_text("utf-8")


@pytest.mark.parametrize(
    "text",
    [
        TEXT.lower(),
        BODY,
        f"Garden app, 3 May\n{TEXT}\nKeep this {PREFIX} safe!",
        f"it is {BODY} I think",
        f"{TEXT}\n> {TEXT}",
        f"My secret: \u201c{TEXT}\u201d.\r\n",
        f"\ufeff'{BODY}'",
        *(TEXT.replace("-", one) for one in (" ", "\n", "\u2013", "\xa0\u200b", "\u30fc")),
        TEXT.replace("0", "o").replace("1", "l").replace("C", "\u0441"),
        TEXT.replace("KUKURI", "KUKRI"),
        "".join(chr(ord(one) + 0xFEE0) for one in TEXT),
    ],
)
def test_it_is_read_as_it_comes(text):
    assert decode_secret(text) == SECRET


@pytest.mark.parametrize("prefix", ["", PREFIX])
def test_a_mistake_is_named_and_not_quoted(prefix):
    for at, char in enumerate(BODY):
        head, tail = BODY[:at], BODY[at + 1 :]
        wrong = {head + one + tail for one in "7Z#"} | {head + tail[:1] + char + tail[1:]}
        cases = dict.fromkeys(wrong - {BODY}, f"mistake: check block {at // 5 + 1} of")
        for text, words in (
            cases | {head + tail: "too short", BODY[:9] + "#" + BODY[9:]: "too long"}
        ).items():
            with pytest.raises(DecodeError, match=words) as caught:
                decode_secret(prefix + text)
            assert not re.search("[0-9A-Z]{3}", str(caught.value).replace(PREFIX, ""))


@pytest.mark.parametrize("text", ["", "chat", "0" * 70, SECRET.hex(), "kukuritopic" + "a" * 200])
def test_other_text_is_no_secret(text):
    assert not is_secret(text)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (f"old: {encode_secret(bytes(32))} new: {TEXT}", "several recovery secrets"),
        (f"{TEXT.replace('40R48', '40R47')} Keep it safe", "typing mistake: check block 2 "),
    ],
)
def test_among_other_text_nothing_is_guessed(text, words):
    with pytest.raises(DecodeError, match=words):
        decode_secret(text)
