"""Topic names that people type."""

from __future__ import annotations

import re
import unicodedata

# Matches any character except white space, zero-width spaces and direction controls.
_KEPT = "[^\t-\r \x85\xa0\u1680\u2000-\u200b\u200e\u200f\u2028-\u202f\u205f\u2060\u2066-\u2069\u3000\ufeff]"


def tidy_name(name: str) -> tuple[str, list[str]]:
    """Trim a name and convert it to NFC, as ``chat`` does. Also return a phrase for each change."""
    found = re.search(f"{_KEPT}(.*{_KEPT})?", name, re.DOTALL)
    trimmed = found[0] if found else ""
    tidy = unicodedata.normalize("NFC", trimmed)
    steps = {
        "removed spaces or invisible characters around the name": trimmed != name,
        "converted the name to Unicode's standard form (NFC)": tidy != trimmed,
    }
    return tidy, [phrase for phrase, has_changed in steps.items() if has_changed]
