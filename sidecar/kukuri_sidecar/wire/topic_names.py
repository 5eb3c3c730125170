"""Topic names as people type them. A topic's id is the hash of the exact name, so spelling matters."""

from __future__ import annotations

import re

from kukuri_sidecar.wire.pasted import INVISIBLE

# Unicode's White_Space, then the zero-width spaces and direction controls that copying adds around a text.
# Joiners, variation selectors and tags are not trimmed, because words and emoji can end with them.
_TRIMMED = (
    "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
    "\u200b\u2060\ufeff\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069"
)
# Matches ignorable characters, controls, tags, and any white space other than the ordinary space.
_UNSEEN = f"[{INVISIBLE}\x00-\x1f\x7f-\x9f\U000e0000-\U000e007f]|[^\\S ]"


def tidy_name(name: str) -> tuple[str, list[str]]:
    """Return the name trimmed and in NFC, and a phrase for each change. A blank name becomes empty."""
    trimmed = name.strip(_TRIMMED)
    tidy = _nfc(trimmed)
    changes = []
    if trimmed != name:
        changes.append("removed spaces or invisible characters around the name")
    if tidy != trimmed:
        changes.append("converted the name to Unicode's standard form (NFC)")
    return tidy, changes


def name_note(name: str) -> str | None:
    """Return a warning if a name that looks the same is likely to have different bytes, or else None."""
    findings = []
    if name[:1].isspace():
        findings.append("begins with a space")
    if name[-1:].isspace():
        findings.append("ends with a space")
    if _nfc(name) != name:
        findings.append("is not in Unicode's standard form (NFC)")
    is_plain = name.isascii() and name.isprintable()
    if not is_plain and (unseen := dict.fromkeys(re.findall(_UNSEEN, name))):
        findings.append(f"holds invisible characters ({', '.join(f'U+{ord(char):04X}' for char in unseen)})")
    if not findings:
        return None
    return f"the name {' and '.join(findings)}; only members who use exactly the same characters will meet"


def _nfc(text: str) -> str:
    if text.isascii():
        return text
    import unicodedata  # Imported late, because its tables cost memory.

    return unicodedata.normalize("NFC", text)
