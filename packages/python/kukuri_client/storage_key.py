"""Turns the option ``storage_key`` into a param."""

from __future__ import annotations

import re


class _Hidden(str):
    """A key that stays out of the ``repr`` of whatever holds it."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "<storage key>" if self else "NOT_SEALED"


# The default is not None, as a keychain that has returned nothing must not lead to a plain profile.
NOT_SEALED: str = _Hidden()


def sealing(key: object) -> dict[str, str]:
    """Return what the key adds to the params of ``initialize`` or ``profile.restore``."""
    if key is NOT_SEALED:
        return {}
    if not key:
        raise ValueError("storage_key is empty: leave it out for a profile that is not sealed")
    if not isinstance(key, str) or not re.fullmatch("[0-9a-fA-F]{64}", key):
        raise ValueError("storage_key must be 32 random bytes, as 64 hex digits")
    return {"storage_key_hex": _Hidden(key.lower())}
