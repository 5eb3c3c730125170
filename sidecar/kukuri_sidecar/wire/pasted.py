"""Removes what chat programs, QR codes and input methods add to a ticket, an id or an address.

The caller must still parse the result. Input that was already valid parses to the same value after cleaning.
Use this module only for text that a user typed or pasted, never for data received from peers.
"""

from __future__ import annotations

import re

from kukuri_sidecar.common_types import MAX_PEER_TEXT_CHARS

# Invisible characters, for use inside a regex's [...]: Unicode's Default_Ignorable_Code_Point up to U+FFFF,
# and the supplementary variation selectors.
# Never change this list. Topic ids depend on it, because ``fold_name`` removes these characters from topic
# names before they are hashed.
INVISIBLE = (
    "\xad\u034f\u061c\u115f\u1160\u17b4\u17b5\u180b-\u180f\u200b-\u200f\u202a-\u202e\u2060-\u206f"
    "\u3164\ufe00-\ufe0f\ufeff\uffa0\ufff0-\ufff8\U000e0100-\U000e01ef"
)
_PUNCTUATION = (
    "\"'`*<>()[]{}.,;!?"
    "\xab\xbb\u2018\u2019\u201a\u201c\u201d\u201e\u2039\u203a\u301d\u301e\u301f"
    "〈〉《》「」『』【】\u3014\u3015｢｣、､…"
)
_FULL_WIDTH_OFFSET = 0xFEE0
# Phones and word processors replace two hyphens with a dash.
_PEER_OPTION = "(?i)(?:--|[\u2013\u2014])peer=?"


def clean_address(text: str) -> str:
    """Strip white space, invisible characters and surrounding punctuation from a pasted address.

    Full-width characters become ASCII. Text longer than ``MAX_PEER_TEXT_CHARS`` is returned unchanged,
    because the parsers reject it anyway.
    """
    if len(text) > MAX_PEER_TEXT_CHARS:
        return text
    text = "".join(text.split())
    if not text.isascii():
        text = "".join(map(_narrow, re.sub(f"[{INVISIBLE}]", "", text)))
    bare = text.strip(_PUNCTUATION)
    starts_with_ipv6 = "]" in bare and "[" not in bare and text.rstrip(_PUNCTUATION).endswith(f"[{bare}")
    return f"[{bare}" if starts_with_ipv6 else bare


def clean_id(text: str) -> str:
    """Strip copy-and-paste artefacts from an id or a ticket, and convert it to lower case."""
    text = clean_address(text)
    return text.lower() if text.isascii() else text


def clean_peer(text: str) -> str:
    """Strip copy-and-paste artefacts from an id, ``<id>@host:port`` or a ticket.

    If the user pasted a command line, everything up to and including ``--peer`` is dropped.
    """
    if len(text) > MAX_PEER_TEXT_CHARS:
        return text
    text = clean_address(text)
    # The user may have pasted a whole command line, so keep only what follows "--peer". Text that starts with
    # "<id>@" is not a command line, even if its host name contains "--peer".
    if not re.match("[0-9A-Za-z]{52,64}@", text):
        text = re.split(_PEER_OPTION, text, maxsplit=1)[-1]
    id_text, at, address = text.partition("@")
    return clean_id(id_text) + at + clean_address(address)


def _narrow(char: str) -> str:
    if "\uff01" <= char <= "\uff5e":
        return chr(ord(char) - _FULL_WIDTH_OFFSET)
    # Japanese and Chinese input methods type an ideographic full stop for the dot key.
    return "." if char in "。｡" else char
