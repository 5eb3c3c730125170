"""Decodes piped input and command-line arguments.

A byte order mark selects the encoding. Without a mark, we try UTF-8 and then the locale's encoding.
"""

from __future__ import annotations

import codecs
import locale
import re
import sys
from collections.abc import Iterable, Iterator
from io import IncrementalNewlineDecoder
from itertools import chain

# UTF-32 must be tested first, because the UTF-32LE byte order mark starts with the UTF-16LE mark.
BOMS = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
# Finds undecodable input: the "surrogateescape" handler turns each invalid byte into a surrogate (PEP 383).
UNDECODED = re.compile("[\ud800-\udfff]")
CP_UTF8 = 65001
MAX_LINE_CHARS = 1 << 20  # No message can be this long, so we need not buffer more of an input line.


class UnusableInput(Exception):
    """An argument or the text on stdin was refused. The message gives the cause in one line."""


def legacy_encoding() -> str | None:
    """Return the locale's encoding, or None if that encoding is UTF-8, ASCII or unknown to Python.

    We cannot use ``sys.stdin.encoding``, because the PyInstaller build always runs in Python's UTF-8 mode.
    """
    name = locale.getencoding()
    if sys.platform == "win32":
        import ctypes

        # Prefer the console's code page, because ``echo`` uses that encoding for piped text.
        # GetConsoleOutputCP returns 0 if there is no console.
        if (page := ctypes.windll.kernel32.GetConsoleOutputCP()) not in (0, CP_UTF8):
            name = f"cp{page}"
    try:
        # glibc calls the CP932 encoding "WINDOWS-31J", an alias that Python 3.11 does not know.
        name = codecs.lookup("cp932" if name == "WINDOWS-31J" else name).name
    except LookupError:
        return None
    return None if name in ("utf-8", "ascii") else name


def decode_text(text: str, label: str) -> str:
    """Repair input that was wrongly decoded as UTF-8; return any other input unchanged.

    If ``text`` contains surrogate escapes (PEP 383), we restore the original bytes and decode them in the
    locale's encoding.

    Raises UnusableInput if neither encoding fits or the text is too long. ``label`` names the input in the
    error message.
    """
    if len(text) > MAX_LINE_CHARS:
        raise UnusableInput(f"{label} has more than {MAX_LINE_CHARS} characters; split it")
    if not UNDECODED.search(text):
        return text
    encoding = legacy_encoding()
    try:
        return text.encode(errors="surrogateescape").decode(encoding or "utf-8")
    except UnicodeError:
        tried = f"neither UTF-8 nor {encoding}" if encoding else "not UTF-8"
        raise UnusableInput(f"{label} is {tried}; convert it to UTF-8") from None


def split_lines(chunks: Iterable[bytes]) -> Iterator[str]:
    """Split a byte stream into lines, and yield each line without its line ending.

    The encoding is UTF-8 unless a byte order mark selects UTF-16 or UTF-32. Invalid UTF-8 bytes become lone
    surrogates, so that the caller can try another encoding. Raises UnusableInput for invalid UTF-16, invalid
    UTF-32 or a NUL character.
    """
    chunks, head = iter(chunks), b""
    while any(bom.startswith(head) for bom in BOMS) and (chunk := next(chunks, b"")):
        head += chunk
    encoding = next((name for bom, name in BOMS.items() if head.startswith(bom)), "utf-8")
    errors = "surrogateescape" if encoding == "utf-8" else "strict"
    decoder = IncrementalNewlineDecoder(codecs.getincrementaldecoder(encoding)(errors), translate=True)
    rest = ""
    for chunk in chain([head], chunks, [b""]):
        try:
            text = decoder.decode(chunk, final=not chunk)
        except UnicodeDecodeError as exc:
            raise UnusableInput(f"the input is damaged {encoding.upper()}: {exc.reason}") from None
        if "\0" in text:
            raise UnusableInput("the input is binary or UTF-16 without a BOM; convert it to UTF-8")
        lines = text.split("\n")
        # Stop buffering a line that is already too long; ``decode_text`` will refuse it.
        lines[0] = rest if len(rest) > MAX_LINE_CHARS else rest + lines[0]
        rest = lines.pop().lstrip("\ufeff")
        if rest and not chunk:
            lines.append(rest)
        # Concatenated files can have a byte order mark at the start of any line.
        yield from (line.lstrip("\ufeff") for line in lines)
