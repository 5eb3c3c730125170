"""Guesses which configuration field an unknown key stands for."""

from __future__ import annotations

import re
from difflib import get_close_matches
from functools import cache
from unicodedata import normalize

from kukuri_sidecar.node.config.field_types import leaves

# An unknown key counts as a typo of a field name if their difflib similarity reaches this value. For example,
# "enable_dth" matches "enable_dht", but "enable_tls" does not match "enable_dns".
_CUTOFF = 0.8
# Maps a feature to the configuration field that controls it. We use this table to guess, for example, that
# "use_dht" means "enable_dht".
_FEATURES = {
    "dht": "enable_dht",
    "dns": "enable_dns",
    "pkarr": "enable_pkarr",
    "local": "enable_local",
    "mdns": "enable_local",
    "relay": "relay.mode",
    "upnp": "net.port_mapping",
}
_NEGATIVE_FORMS = ("disable{}", "no{}", "{}disabled")
_POSITIVE_FORMS = ("enable{}", "use{}", "{}enabled")


def probable_field(key: str) -> tuple[str, bool] | None:
    """Guess which configuration field a misspelt key means; return (field, is_negated) or None.

    For example, ``disable_dht`` gives ``("enable_dht", True)``. Keys that start with ``_``, ``/``, ``#`` or
    ``$`` are comments and give None.
    """
    if re.search(r"(^|\.)[_/#$]", key):
        return None
    if field := _FEATURES.get(_fold(key)):
        return field, False
    spellings, parts = _spellings(), key.split(".")
    # Match only the last one or two parts of the dotted key, because the user may have nested the key in the
    # wrong JSON object.
    names = [_fold("".join(parts[-count:])) for count in (2, 1)]
    matches = [name for name in names if name in spellings]
    matches = matches or get_close_matches(names[0], spellings, 1, _CUTOFF)
    return spellings[matches[0]] if matches else None


def suggestion(field: str) -> str:
    """Return a "did you mean" question that shows how ``field`` is nested in JSON."""
    return "did you mean " + " inside ".join(f'"{name}"' for name in reversed(field.split("."))) + "?"


@cache
def _spellings() -> dict[str, tuple[str, bool]]:
    spellings = {_fold(field): (field, False) for field in leaves()}
    short_names = [field.rpartition(".")[2] for field in leaves()]
    for field, name in zip(leaves(), short_names, strict=True):
        # Accept a field name without its section only if it is unique and has several words. A single word
        # such as "urls" is too ambiguous.
        if "_" in name and short_names.count(name) == 1:
            spellings[_fold(name)] = field, False
    for feature, field in _FEATURES.items():
        for form in _POSITIVE_FORMS + _NEGATIVE_FORMS:
            spellings[form.format(feature)] = field, form in _NEGATIVE_FORMS
    return spellings


def _fold(name: str) -> str:
    return re.sub(r"[\W_]", "", normalize("NFKC", name).casefold())
