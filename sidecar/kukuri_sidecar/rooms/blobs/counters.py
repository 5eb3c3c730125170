"""Counts hashing for the metrics, which must not import its code."""

from __future__ import annotations

from msgspec import Struct


class Hashed(Struct):
    """The bytes whose groups this process has hashed, and those of them that the fallback has."""

    all_bytes: int = 0
    fallback_bytes: int = 0


HASHED = Hashed()
