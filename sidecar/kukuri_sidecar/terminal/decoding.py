"""Checks that piped input, files and command-line arguments are UTF-8."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from io import TextIOWrapper
from typing import BinaryIO

# Finds undecodable input: the "surrogateescape" handler turns each invalid byte into a surrogate (PEP 383).
UNDECODED = re.compile("[\ud800-\udfff]")
MAX_LINE_CHARS = 1 << 20  # No message can be this long, so we need not buffer more of an input line.
READ_CHARS = 2 * MAX_LINE_CHARS  # A line that is cut here is still too long without its byte order mark.


class UnusableInput(Exception):
    """An argument or the text on stdin was refused. The message gives the cause in one line."""


def checked_text(text: str, label: str) -> str:
    """Return ``text``. Raises UnusableInput, which calls it ``label``, if it is too long or not UTF-8."""
    if len(text) > MAX_LINE_CHARS:
        raise UnusableInput(f"{label} has more than {MAX_LINE_CHARS} characters; split it")
    if UNDECODED.search(text):
        raise UnusableInput(f"{label} is not UTF-8; convert it to UTF-8")
    return text


def split_lines(stream: BinaryIO) -> Iterator[str]:
    """Yield each line without its ending and byte order mark, and then close the stream.

    A line that is too long for ``checked_text`` is cut. Raises UnusableInput at a line that is not UTF-8.
    """
    with TextIOWrapper(stream, "utf-8", "surrogateescape") as text:
        read = partial(text.readline, READ_CHARS)
        for number, line in enumerate(iter(read, ""), 1):
            # UTF-16 without a byte order mark can be valid UTF-8, but has zero bytes.
            if UNDECODED.search(line) or "\0" in line:
                raise UnusableInput(f"line {number} is not UTF-8 text; convert the whole input to UTF-8")
            # Concatenated files can have a byte order mark at the start of any line.
            yield line.removesuffix("\n").lstrip("\ufeff")
            rest = line
            while len(rest) == READ_CHARS and not rest.endswith("\n"):
                rest = read()
