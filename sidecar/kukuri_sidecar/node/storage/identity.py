"""The node's Ed25519 key, which is supplied by the application, stored in the profile, or ephemeral."""

from __future__ import annotations

import os
import stat
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Literal, TypeVar

import msgspec

from kukuri_sidecar.errors import IdentityCorrupt, StorageError
from kukuri_sidecar.node.storage.profile import Profile, has_modes
from kukuri_sidecar.node.storage.state_files import without_bom
from kukuri_sidecar.wire.hashes import proof_bits
from kukuri_sidecar.wire.keys import SecretKey

IDENTITY_FILE = "identity.json"
RESTORED_FILE = "restored"  # It exists if a restore has kept the key, which another computer may have too.
IDENTITY_VERSION = 1
SEED_BYTES = 32

Origin = Literal["loaded", "created", "host", "ephemeral"]

_FileT = TypeVar("_FileT")


class _IdentityFile(msgspec.Struct):
    version: int
    secret_key_hex: str

    def __repr__(self) -> str:
        return f"_IdentityFile(version={self.version})"  # omit the secret, as tracebacks may print locals


class _AnyVersion(msgspec.Struct):
    version: int


def from_profile(profile: Profile) -> tuple[SecretKey, Origin]:
    """Load the profile's key, or create it on the first start. Blocks on the disk: call it in a thread.

    Raises IdentityCorrupt, and never replaces an existing file: a new key would silently change our identity.
    """
    found = profile.read_with_status(IDENTITY_FILE)
    if found is None:
        secret = SecretKey(os.urandom(SEED_BYTES))
        file = _IdentityFile(version=IDENTITY_VERSION, secret_key_hex=secret.seed.hex())
        profile.write(IDENTITY_FILE, msgspec.json.encode(file) + b"\n")
        return secret, "created"
    data, status = found
    if (
        sys.platform != "win32"
        and (status.st_uid != os.geteuid() or stat.S_IMODE(status.st_mode) & 0o077)
        and has_modes(profile.path)
    ):
        raise IdentityCorrupt(
            f"{IDENTITY_FILE} must belong to this user, and be readable by nobody else (mode 0600)"
        )
    loaded = _decode(data, _IdentityFile)
    if loaded is not None and loaded.version == IDENTITY_VERSION:
        with suppress(ValueError):
            return SecretKey(bytes.fromhex(loaded.secret_key_hex)), "loaded"
    # Raise outside any ``except`` block, because a chained exception or its locals might reveal the secret.
    any_version = _decode(data, _AnyVersion)
    if any_version is not None and any_version.version != IDENTITY_VERSION:
        raise IdentityCorrupt(f"{IDENTITY_FILE} has version {any_version.version}; this release reads only 1")
    raise IdentityCorrupt(
        f"{IDENTITY_FILE} is damaged; restore it from a backup, or move it away to become a new endpoint"
    )


class KeySearch:
    """Generates keys until the hash of the endpoint id starts with ``pow_bits`` zero bits (proof of work).

    Each attempt takes 60 us, so call ``run`` in a thread.
    """

    def __init__(self, pow_bits: int) -> None:
        # Another thread sets this to True to make ``run`` return early.
        self.is_over = False
        self._bits = pow_bits

    def run(self) -> SecretKey:
        """Return a key with enough proof of work. If ``is_over`` is set first, return the last key tried."""
        while True:
            secret = SecretKey(os.urandom(SEED_BYTES))
            if self.is_over or proof_bits(secret.endpoint_id) >= self._bits:
                return secret


def replace(profile: Profile | None, secret: SecretKey, former: Sequence[SecretKey] = ()) -> None:
    """Overwrite the profile's secret key. Does nothing if ``profile`` is None.

    Keeps fields written by newer versions. Blocks on the disk. A StorageError normally leaves the old key in
    place. If the error comes from the final directory fsync, the file already holds the new key.
    """
    if profile is not None:
        before = _decode(profile.read(IDENTITY_FILE) or b"{}", dict[str, object]) or {}
        ours = {"version": IDENTITY_VERSION, "secret_key_hex": secret.seed.hex()}
        if former:
            ours["former_keys_hex"] = [one.seed.hex() for one in former]
        profile.write(IDENTITY_FILE, msgspec.json.encode(before | ours) + b"\n")


def former_keys(profile: Profile) -> list[SecretKey]:
    """Return the keys of the devices that this one was restored from, which only decrypt. Blocks."""
    with suppress(StorageError, TypeError, ValueError):
        fields = _decode(profile.read(IDENTITY_FILE) or b"{}", dict[str, object]) or {}
        if isinstance(seeds := fields.get("former_keys_hex"), list):
            return [SecretKey(bytes.fromhex(one)) for one in seeds]
    return []


def _decode(data: bytes, type_: type[_FileT]) -> _FileT | None:
    try:
        return msgspec.json.decode(without_bom(data), type=type_)
    except (msgspec.MsgspecError, UnicodeError, RecursionError):
        return None


def choose(seed: bytes | None, profile: Profile | None) -> tuple[SecretKey, Origin]:
    """Return the node's secret key and where it came from.

    In order of preference, we use ``seed``, the profile's key (blocking I/O), or a new ephemeral key. We
    never write the seed to disk, because the application stores it in its own keychain.
    """
    if seed is not None:
        return SecretKey(seed), "host"
    if profile is None:
        return SecretKey(os.urandom(SEED_BYTES)), "ephemeral"
    return from_profile(profile)
