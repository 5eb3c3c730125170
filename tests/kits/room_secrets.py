"""Passwords and keys that a sidecar takes for a new private topic."""

from hashlib import sha256

PASSWORD, OTHER_PASSWORD = "thorn lantern oboe gravel", "tulip harbour ink saddle"


def key_hex_of(label: object) -> str:
    """Return a key that is the same for the same label."""
    return sha256(str(label).encode()).hexdigest()


KEY_HEX, OTHER_KEY_HEX = key_hex_of("one"), key_hex_of("other")
