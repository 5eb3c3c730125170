"""An account's recovery secret as text that people copy or type (docs/wire/accounts.md)."""

from __future__ import annotations

import hmac
import re

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.pasted import clean_address

SECRET_BYTES = 32
PREFIX = "KUKURI-SECRET"
_ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"  # Crockford's base32
_BLOCKS, _BLOCK_CHARS, _CHECK_BYTES = 14, 5, 3
_CHARS = _BLOCKS * _BLOCK_CHARS
_CYRILLIC = "\u0410\u0412\u0421\u0415\u041d\u041a\u041c\u041e\u0420\u0422\u0425\u0423\u0417\u0406"
_GREEK = "\u0391\u0392\u0395\u0396\u0397\u0399\u039a\u039c\u039d\u039f\u03a1\u03a4\u03a5\u03a7"
_LOOK_ALIKES = str.maketrans(
    "OIL|U\u0130\xd7" + _CYRILLIC + _GREEK, "0111V1X" + "ABCEHKM0PTXY31" + "ABEZH1KMN0PTYX"
)
_SEPARATORS = "[-_.,:/>\u2010-\u2015\u2212\u30fc\uff70]"


def derive(secret: bytes, label: bytes) -> bytes:
    """Return the value for one use of the secret."""
    return hmac.digest(secret, b"kukuri-sidecar/account/1/" + label, "sha256")


def encode_secret(secret: bytes) -> str:
    """Return the text to show to the user."""
    number = int.from_bytes(secret + derive(secret, b"check")[:_CHECK_BYTES])
    digits = [number >> 5 * at & 31 for at in reversed(range(4 * _BLOCKS))]
    blocks = (digits[at : at + 4] for at in range(0, len(digits), 4))
    texts = (
        "".join(_ALPHABET[one] for one in (*block, _check(at, block))) for at, block in enumerate(blocks)
    )
    return "-".join((PREFIX, *texts))


def is_secret(text: str) -> bool:
    """Return whether a text is meant as a recovery secret, even one with a typing mistake."""
    has_prefix, body = _split(text)
    from_start = sum(_is_block(at, body[at * _BLOCK_CHARS :]) for at in range(_BLOCKS))
    from_end = sum(_is_block(at, body[(at - _BLOCKS) * _BLOCK_CHARS :]) for at in range(_BLOCKS))
    return has_prefix or (len(body) < _CHARS + 2 * len(PREFIX) and from_start + from_end >= _BLOCKS - 4)


def reveals_secret(text: str) -> bool:
    """Return whether a text has most of a secret. A topic's name may have the prefix alone."""
    body = _split(text)[1]
    return is_secret(body) or is_secret(body[:_CHARS])


def decode_secret(text: str) -> bytes:
    """Read a secret. Raises DecodeError, whose reason says where the mistake is and quotes nothing."""
    body, number = _split(text)[1], 0
    if not is_secret(text):
        raise _mistake(
            f"this is not a recovery secret, which is {PREFIX} and {_BLOCKS} blocks of 5 characters"
        )
    if len(_bodies_in(text)) > 1:
        raise _mistake("the text has several recovery secrets: give only one")
    extra = len(body) - _CHARS  # More than a block is taken for other text.
    size = "too short" if extra < 0 else "too long" if 0 < extra <= _BLOCK_CHARS else ""
    for at in range(_BLOCKS):
        block = body[at * _BLOCK_CHARS :][:_BLOCK_CHARS]
        if not _is_block(at, block):
            fault = f"is {size}" if size else "has a typing mistake"
            raise _mistake(
                f"the recovery secret {fault}: check block {at + 1} of the {_BLOCKS} after {PREFIX}"
            )
        for char in block[:-1]:
            number = number << 5 | _ALPHABET.index(char)
    data = number.to_bytes(SECRET_BYTES + _CHECK_BYTES)
    if data[SECRET_BYTES:] != derive(data[:SECRET_BYTES], b"check")[:_CHECK_BYTES]:
        raise _mistake("the recovery secret has several typing mistakes: check every block")
    return data[:SECRET_BYTES]


def _split(text: str) -> tuple[bool, str]:
    if bodies := _bodies_in(text):
        return True, bodies[0]
    _, prefix, body = _fold(clean_address(text)).rpartition(_fold(PREFIX))
    return bool(prefix), body


def _bodies_in(text: str) -> list[str]:
    """The checks of the blocks show where a secret stands, whatever surrounds it."""
    runs = dict.fromkeys(re.findall(f"(?=([{_ALPHABET}]{{{_CHARS}}}))", _fold(clean_address(text))))
    return [one for one in runs if all(_is_block(at, one[at * _BLOCK_CHARS :]) for at in range(_BLOCKS))]


def _fold(text: str) -> str:
    return re.sub(_SEPARATORS, "", text).upper().translate(_LOOK_ALIKES)


def _is_block(at: int, text: str) -> bool:
    digits = [_ALPHABET.find(char) for char in text[:_BLOCK_CHARS]]
    return len(digits) == _BLOCK_CHARS and -1 not in digits and _check(at, digits[:-1]) == digits[-1]


def _check(at: int, digits: list[int]) -> int:
    """A polynomial over GF(32) finds every wrong character, swapped pair and misplaced block."""
    value = at + 1
    for digit in digits:
        value = (value ^ digit) << 1
        value ^= 0b100101 if value & 32 else 0
    return value


def _mistake(reason: str) -> DecodeError:
    return DecodeError("recovery_secret", 0, reason)
