"""Cleans and checks the topic names that users type. Any difference in a name changes the topic id."""

from __future__ import annotations

import re

from kukuri_sidecar.wire.pasted import INVISIBLE

# These characters are trimmed from both ends of a topic name: Unicode white space, zero-width spaces and
# direction controls. Copy and paste often adds them. Joiners, variation selectors and tag characters are
# kept, because words and emoji can end with them.
_TRIMMED = (
    "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
    "\u200b\u2060\ufeff\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069"
)
# Matches characters that a user cannot see: zero-width, control and Unicode tag characters, and all white
# space except U+0020.
UNSEEN = f"[{INVISIBLE}\x00-\x1f\x7f-\x9f\U000e0000-\U000e007f]|[^\\S ]"


def tidy_name(name: str) -> tuple[str, list[str]]:
    """Trim a topic name and convert it to NFC. A blank name becomes empty.

    Returns the new name and a human-readable description of each change.
    """
    trimmed = name.strip(_TRIMMED)
    tidy = nfc(trimmed)
    changes = []
    if trimmed != name:
        changes.append("removed spaces or invisible characters around the name")
    if tidy != trimmed:
        changes.append("converted the name to Unicode's standard form (NFC)")
    return tidy, changes


def name_note(name: str) -> str | None:
    """Return a warning if the name has outer spaces or invisible characters, or is not in NFC.

    Another user who retypes such a name would probably get a different topic id.
    """
    findings = []
    if name[:1].isspace():
        findings.append("begins with a space")
    if name[-1:].isspace():
        findings.append("ends with a space")
    if nfc(name) != name:
        findings.append("is not in Unicode's standard form (NFC)")
    is_plain = name.isascii() and name.isprintable()
    if not is_plain and (unseen := dict.fromkeys(re.findall(UNSEEN, name))):
        findings.append(f"holds invisible characters ({', '.join(f'U+{ord(char):04X}' for char in unseen)})")
    if not findings:
        return None
    return f"the name {' and '.join(findings)}; only members who use exactly the same characters will meet"


def nfc(text: str) -> str:
    """Return the text in Unicode's standard form."""
    if text.isascii():
        return text
    import unicodedata  # Imported late, because its tables cost memory.

    return unicodedata.normalize("NFC", text)
