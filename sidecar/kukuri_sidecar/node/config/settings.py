"""Holds a running node's configuration layers, and validates, saves and applies changes to them."""

from __future__ import annotations

import os
from collections.abc import Mapping

import msgspec
from msgspec import Struct

from kukuri_sidecar.errors import EnvLocked, StorageError
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import (
    Effective,
    Layer,
    changes_of,
    decode,
    from_environment,
    from_file,
    resolve,
    value_of,
    with_changes,
)
from kukuri_sidecar.node.storage.profile import Profile

CONFIG_FILE = "config.json"


class ConfigChange(Struct, frozen=True):
    """A validated configuration patch. ``changed`` lists the fields that get a new effective value."""

    effective: Effective
    changed: tuple[str, ...]
    host: Layer
    user: Layer
    # Key: a field name such as "net.bind_v4". Value: the new value, or None to unset the field.
    patch: Mapping[str, object]


class Settings:
    """Holds all configuration layers. The constructor and ``save`` block on disk I/O: use a thread."""

    def __init__(self, *, bundle: bytes | None, host: Layer, profile: Profile | None) -> None:
        """Merge the given layers with the profile's configuration file and the environment variables.

        Raises InvalidConfig or StorageError.
        """
        self._profile = profile
        self.warnings: list[str] = []
        user = self._from_file(profile.read(CONFIG_FILE) if profile else None, CONFIG_FILE)
        env, strangers = from_environment(os.environ)
        self.warnings += [f"environment: {name} names no configuration field" for name in strangers]
        self._layers: dict[str, Layer] = {
            "bundle": self._from_file(bundle, "--config"),
            "user": user,
            "host": host,
            "env": env,
        }
        self.effective = resolve(self._layers)

    @property
    def config(self) -> Config:
        """The configuration in force."""
        return self.effective.config

    def propose(self, patch: Layer, *, persist: bool) -> ConfigChange:
        """Return what ``patch`` would change, without applying it. Raises InvalidConfig or EnvLocked.

        With ``persist``, the patch also applies to the user layer, which mirrors the profile's configuration
        file.
        """
        changes = changes_of(patch)
        host = with_changes(self._layers["host"], changes)
        user = with_changes(self._layers["user"], changes) if persist else self._layers["user"]
        effective = resolve(self._layers | {"user": user, "host": host})
        for field, value in changes.items():
            if field in effective.locked and value not in (None, value_of(effective.config, field)):
                raise EnvLocked(f"{field}: the environment fixes it", field=field)
        changed = [f for f in changes if value_of(effective.config, f) != value_of(self.config, f)]
        return ConfigChange(effective, tuple(changed), host, user, changes)

    def save(self, change: ConfigChange) -> bool:
        """Write the change to the profile's configuration file. Return False if there is no profile.

        The rest of the file is preserved, including fields written by newer releases. Raises StorageError.
        """
        if self._profile is None:
            return False
        data = self._profile.read(CONFIG_FILE)
        try:
            before: Layer = {} if data is None else decode(data)
        except (msgspec.MsgspecError, RecursionError):
            raise StorageError(f"{CONFIG_FILE} has become unreadable", operation="read") from None
        text = msgspec.json.format(msgspec.json.encode(with_changes(before, change.patch)), indent=2)
        self._profile.write(CONFIG_FILE, text + b"\n")
        return True

    def _from_file(self, data: bytes | None, name: str) -> Layer:
        known, unknown = ({}, ()) if data is None else from_file(data, name)
        self.warnings += [f"{name}: unknown key {key} ignored" for key in unknown]
        return known

    def accept(self, change: ConfigChange) -> None:
        """Apply a proposed change."""
        self._layers |= {"user": change.user, "host": change.host}
        self.effective = change.effective
