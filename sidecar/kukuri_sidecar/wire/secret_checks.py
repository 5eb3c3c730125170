"""Says what is wrong with a password or a key that somebody has chosen. No answer quotes the secret.

These checks take no part in deriving a key, so they may change without moving anybody to another topic.
"""

from __future__ import annotations

import re

from kukuri_sidecar.wire.topic_names import UNSEEN, nfc

MIN_PASSWORD_BYTES = 15  # Ours: in bytes, as five characters of Japanese are no easier to guess.
MIN_KEY_VALUES = 13  # 32 random bytes have fewer different values less than once in 10^15 times.
PLACEHOLDER = "six random words of your own"  # What the manual prints in place of a password.

_EMOJI = "[\xa9\xae\u203c\u2049\u2122\u2139\u2194-\u2bff\u3030\u303d\u3297\u3299\U0001f000-\U0001faff]"
_INDIC = "[\u0900-\u0dff\u1000-\u109f\u1780-\u17ff]"  # From Devanagari to Sinhala, and Myanmar and Khmer.
_CURSIVE = "[\u0620-\u08ff\u1820-\u18aa\U0001e900-\U0001e95f]"  # From Arabic on, and Mongolian and Adlam.
# The invisible characters that keyboards write as a part of something visible.
_SPELLING = "|".join(
    (
        f"(?<={_EMOJI})[\ufe0e\ufe0f]?\u200d(?={_EMOJI})",
        f"(?<={_EMOJI})[\ufe0e\ufe0f]",
        "(?<=[0-9#*])\ufe0f(?=\u20e3)",  # a keycap
        "(?<=\U0001f3f4)[\U000e0030-\U000e007a]+\U000e007f",  # a flag such as Scotland's
        f"(?<={_INDIC})[\u200c\u200d]",
        f"(?<={_CURSIVE})\u200d",
        f"(?<=\\S)\u200c(?={_CURSIVE})",
    )
)
_BLANK = "[\u2800\ufff9-\ufffb\U0001d173-\U0001d17a]"  # Braille's blank, and marks of ruby and of music.
_CONTROLS = {"\t": "TAB", "\n": "LINE FEED", "\r": "CARRIAGE RETURN"}  # Unicode gives them no name.


def hard_to_type(password: str) -> str | None:
    """Return why somebody who reads the password would type another one."""
    if password[:1].isspace():
        return f"it begins with white space, {_named(password[0])}"
    if password[-1:].isspace():
        return f"it ends with white space, {_named(password[-1])}"
    if found := re.search(f"{UNSEEN}|{_BLANK}", re.sub(_SPELLING, "", password)):
        return f"it holds an unusual space or an invisible character, {_named(found[0])}"
    return None


def easy_to_guess(password: str) -> str | None:
    """Return why anybody could guess the password."""
    if len(nfc(password).encode()) < MIN_PASSWORD_BYTES:
        return f"it has under {MIN_PASSWORD_BYTES} bytes, so strangers can guess it"
    if re.findall(r"[^\W_]+", password.casefold()) == PLACEHOLDER.split():
        return "it is the manual's placeholder, which everybody knows"
    return None


def is_plainly_not_random(key: bytes) -> bool:
    """Return whether a key of 32 bytes repeats a few values, as a key of zeros does."""
    return len(set(key)) < MIN_KEY_VALUES


def _named(char: str) -> str:
    import unicodedata  # Imported late, because its tables cost memory.

    name = _CONTROLS.get(char) or unicodedata.name(char, "")
    return f"U+{ord(char):04X} {name}".rstrip()
