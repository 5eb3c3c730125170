"""Which passwords are hard to type or easy to guess."""

import re
import subprocess

import pytest

from kukuri_sidecar.wire.secret_checks import PLACEHOLDER, easy_to_guess, hard_to_type
from peers.sidecar import ROOT

SCOTLAND = "\U0001f3f4\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f"
TYPED = {
    "two spaces": "a  b",
    "Japanese": "ばら と、ゆり",
    "an accent apart": "gru\u0308n",
    "a heart": "\u2764\ufe0f",
    "a family": "\U0001f468\u200d\U0001f469\u200d\U0001f467",
    "a skin tone": "\U0001f469\U0001f3fd\u200d\u2695\ufe0f",
    "a rainbow flag": "\U0001f3f3\ufe0f\u200d\U0001f308",
    "a shaking head": "\U0001f642\u200d\u2194\ufe0f",
    "a keycap": "1\ufe0f\u20e3",
    "Scotland": SCOTLAND,
    "Persian": "\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645",
    "a Persian plural of a Latin word": "PDF\u200c\u0647\u0627",
    "Hindi": "\u0915\u094d\u200d\u0937 \u0915\u094d\u200c\u0937",
    "the end of a word in Malayalam": "\u0d05\u0d35\u0d28\u0d4d\u200d",
}


@pytest.mark.parametrize("password", TYPED.values(), ids=TYPED)
def test_what_keyboards_write_is_allowed(password):
    assert hard_to_type(password) is None
    assert hard_to_type(f"a {password} b") is None
    assert "U+200B" in hard_to_type(f"{password}\u200b{password}")


@pytest.mark.parametrize(
    "char",
    "\0\t\n\r\x7f\x85\xa0\xad\u2003\u200b\u200c\u200d\u200e\u2028\u202e\u202f\u2060\u2800\u3000\u3164\ufe0f\ufeff"
    "\U000e0067\U000e0100",
    ids=ascii,
)
def test_an_unseen_character_is_named_wherever_it_is(char):
    for password in (f"{char}ab", f"a{char}b", f"ab{char}", f"ば{char}ら"):
        assert f"U+{ord(char):04X}" in hard_to_type(password)


def test_a_plain_space_counts_only_at_the_ends():
    assert hard_to_type(" a") == "it begins with white space, U+0020 SPACE"
    assert hard_to_type("a ") == "it ends with white space, U+0020 SPACE"


@pytest.mark.parametrize("password", ["\U0001f339\u200d", "\u0645\u06cc\u200c", "\u0915\u094d\u200d\u200d"])
def test_a_joiner_that_joins_nothing_is_refused(password):
    assert "JOINER" in hard_to_type(password)


def test_the_placeholder_is_refused_however_it_is_retyped():
    for password in (PLACEHOLDER, "Six random words of your own.", "six-random-words-of-your-own"):
        assert "placeholder" in easy_to_guess(password)


def test_no_page_prints_a_password_that_works():
    line = ["git", "ls-files", "*.md", "*.md.in", "rpc-schema/examples"]
    pages = subprocess.check_output(line, cwd=ROOT, text=True).splitlines()
    pattern = r'(?:password"? ?[:=] ?|chat\.\w+ \w+ )"([^"]+)"'
    printed = {one for page in pages for one in re.findall(pattern, (ROOT / page).read_text("utf-8"))}
    assert PLACEHOLDER in printed
    assert [one for one in printed if not easy_to_guess(one)] == []
