"""Takes out of a text the differences that people do not type when they search for it."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache, partial
from itertools import chain
from unicodedata import category, decimal, name, normalize

# Each character on the right is spelled as on the left. The Arabic letters differ between keyboards.
_ALIKE = {
    "'": "\u02bb\u02bc\u05f3\u2018\u2019\u201a\u201b\u2032\u2039\u203a",
    '"': "«»\u05f4“”„‟「」『』〝〞〟",
    "-": "\u058a\u05be\u2010\u2012\u2013\u2014\u2015\u2212\u2e3a\u2e3b",
    "~": "〜",
    "i": "\u0131",
    "d": "Ðð",
    "ae": "Ææ",
    "oe": "Œœ",
    "th": "Þþ",
    # The other Cyrillic letters with a mark, such as the short i, are letters of their own.
    "\u0435": "ЀѐЁё",
    "\u0438": "Ѝѝ",
    "\u0627": "آأإٱ",
    "\u0643": "ک",
    "\u0647": "ةۀ",
    "\u064a": "ىی",
}
# Ranges of code points, with both ends. Indic, Thai and Japanese marks make other words, and are not here.
_LATIN_AND_GREEK = ((0xC0, 0x24F), (0x370, 0x3FF), (0x1E00, 0x1FFF))
_HEBREW_AND_ARABIC = ((0x590, 0x6FF), (0x8D3, 0x8FF))
_ACCENTS = ((0x300, 0x36F), (0x483, 0x487), (0x1AB0, 0x1AFF), (0x1DC0, 0x1DFF), (0xFE20, 0xFE2F))
# Unicode's default ignorables and the Arabic stretching line. Tags stay, as they tell flags apart.
_INVISIBLE = (
    *((0xAD, 0xAD), (0x61C, 0x61C), (0x640, 0x640), (0x115F, 0x1160), (0x17B4, 0x17B5), (0x180B, 0x180F)),
    *((0x200B, 0x200F), (0x202A, 0x202E), (0x2060, 0x206F), (0xFE00, 0xFE0F), (0xFEFF, 0xFEFF)),
    (0xE0100, 0xE01EF),
)
_STROKED = re.compile(r"LATIN \w+ LETTER ([A-Z]) WITH ")


def fold(text: str) -> str:
    """Return the plain spelling. It never depends on an ASCII quote nearby, so JSON can be folded whole."""
    if text.isascii():
        return text.lower()
    # People type the acute accent as an apostrophe, and NFKC would make a space of it.
    return normalize("NFKC", _respeller()(normalize("NFKC", text.replace("\xb4", "'"))).casefold())


@cache
def _respeller() -> Callable[[str], str]:
    """Most texts have few of these characters, so a pattern is several times faster than ``translate``."""
    plain = {one: spelling for spelling, alike in _ALIKE.items() for one in alike}
    plain |= dict.fromkeys(_characters(*_ACCENTS, *_INVISIBLE), "")
    for one in _characters(*_HEBREW_AND_ARABIC):
        if category(one) in ("Mn", "Nd"):
            plain[one] = str(decimal(one, ""))
    for one in _characters(*_LATIN_AND_GREEK):
        base = normalize("NFD", one)[0]
        base = stroked[1] if (stroked := _STROKED.match(name(base, ""))) else base
        if base != one:
            plain[one] = plain.get(base, base)
    # Characters beyond U+FFFF would be compared one by one, unless they are a range.
    listed = re.escape("".join(one for one in plain if one <= "\uffff"))
    return partial(re.compile(f"[{listed}\U000e0100-\U000e01ef]").sub, lambda found: plain[found[0]])


def _characters(*ranges: tuple[int, int]) -> map[str]:
    return map(chr, chain.from_iterable(range(first, last + 1) for first, last in ranges))
