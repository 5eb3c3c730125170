"""Base32 encodings: RFC 4648 without padding, and z-base-32.

Both write 5 bits per character, most significant first. The decoders require the unused low bits of the last
character to be zero, so each value has exactly one text, apart from letter case.
"""

from __future__ import annotations

import base64

from kukuri_sidecar.errors import DecodeError

BASE32 = "abcdefghijklmnopqrstuvwxyz234567"  # the alphabet of RFC 4648 section 6, lower-cased as in iroh
ZBASE32 = "ybndrfg8ejkmcpqxot1uwisza345h769"  # the z-base-32 alphabet, which pkarr uses for public keys

_TO_ZBASE32 = str.maketrans(BASE32, ZBASE32)
_TO_BASE32 = str.maketrans(ZBASE32, BASE32)
_IMPOSSIBLE_TAILS = frozenset({1, 3, 6})  # no valid base32 text has these lengths modulo 8


def encode_base32(data: bytes) -> str:
    """Return ``data`` as lower-case base32 without padding; 32 bytes give 52 characters."""
    return base64.b32encode(data).decode("ascii").rstrip("=").lower()


def decode_base32(text: str) -> bytes:
    """Parse unpadded base32, ignoring case as iroh does. Raises DecodeError at the first bad character."""
    return _decode(text.lower() if text.isascii() else text, BASE32, "base32")


def encode_zbase32(data: bytes) -> str:
    """Return ``data`` as z-base-32; 32 bytes give 52 characters."""
    return encode_base32(data).translate(_TO_ZBASE32)


def decode_zbase32(text: str) -> bytes:
    """Parse lower-case z-base-32. Raises DecodeError at the first bad character."""
    return _decode(text, ZBASE32, "zbase32")


def _decode(text: str, alphabet: str, codec: str) -> bytes:
    if not set(text) <= set(alphabet):
        bad = next(i for i, c in enumerate(text) if c not in alphabet)
        raise DecodeError(codec, bad, "not a character of the alphabet")
    if len(text) % 8 in _IMPOSSIBLE_TAILS:
        raise DecodeError(codec, len(text), "no whole number of bytes has this length")
    standard = text if alphabet is BASE32 else text.translate(_TO_BASE32)
    data = base64.b32decode(standard.upper() + "=" * (-len(text) % 8))
    # Re-encode to detect non-zero padding bits, which b32decode ignores (RFC 4648 section 3.5).
    if encode_base32(data) != standard:
        raise DecodeError(codec, len(text) - 1, "unused bits of the last character are set")
    return data
