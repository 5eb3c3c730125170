"""Inputs as files: each line of `corpus/NAME.txt` and `crashes/NAME.txt` is one life of a target.

A life is the sequence of inputs that a new target got, in hex.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).parent


def lives(folder: str, name: str) -> Iterator[list[bytes]]:
    """Read a file; yields nothing when it does not exist."""
    path = HERE / folder / f"{name}.txt"
    if path.exists():
        for line in path.read_text().splitlines():
            yield [b"" if word == "-" else bytes.fromhex(word) for word in line.split()]


def line(inputs: list[bytes]) -> str:
    """Return a life in the format that `lives` reads."""
    return " ".join(data.hex() or "-" for data in inputs) + "\n"
