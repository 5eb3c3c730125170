"""Holds a running node's configuration layers, and validates, saves and applies changes to them."""

from __future__ import annotations

import os
from collections.abc import Mapping

import msgspec
from msgspec import Struct
from msgspec.structs import asdict, replace

from kukuri_sidecar.errors import EnvLocked, StorageError
from kukuri_sidecar.node.config.chosen import RunningConfig
from kukuri_sidecar.node.config.exposure import exposure_warnings
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.file import CONFIG_FILE, ConfigFile
from kukuri_sidecar.node.config.keeper_lists import KEEPER_FIELDS, keeper_warnings
from kukuri_sidecar.node.config.layers import (
    Effective,
    Layer,
    changes_of,
    flattened,
    resolve,
    value_of,
    with_changes,
)
from kukuri_sidecar.node.config.masks import check_token_stays, without_masks
from kukuri_sidecar.node.config.sources import ConfigSource, load, merge, user_file
from kukuri_sidecar.node.storage.profile import TEMPORARY_SUFFIX, Profile, write_atomically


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

    def __init__(
        self,
        *,
        bundle: ConfigFile | None,
        host: Layer,
        profile: Profile | None,
        defaults: Layer | None = None,
        is_server: bool = False,
    ) -> None:
        """Merge the given layers with the profile's configuration file and the environment variables.

        Raises InvalidConfig or StorageError.
        """
        self._profile, self._is_server = profile, is_server
        sources = load(bundle, profile.path if profile else None)
        sources["host"].values.update(host)
        if defaults:
            sources = {"defaults": ConfigSource(dict(defaults)), **sources}
        self._source_warnings = [warning for source in sources.values() for warning in source.warnings]
        self._layers: dict[str, Layer] = {name: source.values for name, source in sources.items()}
        self.effective = merge(sources)
        self._host_at_start = self._layers["host"]

    @property
    def warnings(self) -> list[str]:
        """What the start has to say about the files, and about the lists of keepers in force."""
        return [*self._source_warnings, *keeper_warnings(self.effective.config, is_server=self._is_server)]

    @property
    def config(self) -> Config:
        """The configuration in force, in which ``offline`` turns off every use of a server or the router."""
        config = self.effective.config
        if not config.offline:
            return config
        return replace(
            config,
            enable_dht=False,
            enable_dns=False,
            enable_pkarr=False,
            enable_local=False,
            net=replace(config.net, port_mapping=False),
            pkarr=replace(config.pkarr, relays=[]),
            # The mode stays, as `only` must go on keeping our IP addresses out of invitations.
            relay=replace(config.relay, urls=[]),
        )

    def for_services(self) -> Config:
        """Return ``config`` with the names of the fields that were set."""
        return RunningConfig(**asdict(self.config), chosen=frozenset(self.effective.origins))

    def propose(self, patch: Layer, *, persist: bool, is_masked: bool = False) -> ConfigChange:
        """Return what ``patch`` would change, without applying it. Raises InvalidConfig or EnvLocked.

        If ``persist`` is true, the result also includes the changes to the profile's configuration file.
        ``is_masked`` says that the patch comes from somebody who must not learn the secrets.
        """
        changes = changes_of(patch)
        if is_masked:
            changes = without_masks(changes, self.effective.config)
        host = with_changes(self._layers["host"], changes)
        user = with_changes(self._layers["user"], changes) if persist else self._layers["user"]
        effective = resolve(self._layers | {"user": user, "host": host})
        for field, value in changes.items():
            if field in effective.locked and value not in (None, value_of(effective.config, field)):
                raise EnvLocked(
                    f"{field}: it is set by the environment, so it cannot be changed", field=field
                )
        if is_masked:
            check_token_stays(self.effective, effective, changes)
        if is_masked and persist:  # At the next start, the host's own token outranks a saved one again.
            at_start = self._layers | {"host": self._host_at_start}
            check_token_stays(resolve(at_start), resolve(at_start | {"user": user}), changes)
        changed = [f for f in changes if value_of(effective.config, f) != value_of(self.effective.config, f)]
        return ConfigChange(effective, tuple(changed), host, user, changes)

    def removal_warnings(self, change: ConfigChange) -> tuple[str, ...]:
        """Name the fields for which null does not bring back the value of the start, as hosts may expect."""
        given, config = flattened(self._host_at_start), change.effective.config
        return tuple(
            f"{field}: null also removes the value that `initialize` was given, so the default applies: "
            "to go back to that value, set it"
            for field, value in change.patch.items()
            if value is None
            and field in given
            and field not in change.effective.origins
            and not _is_same(given[field], value, value_of(config, field))
        )

    def keeper_warnings(self, change: ConfigChange) -> tuple[str, ...]:
        """Say what the lists of keepers cannot do, if ``change`` touches them."""
        if not KEEPER_FIELDS & change.patch.keys():
            return ()
        return keeper_warnings(change.effective.config, is_server=self._is_server)

    def exposure_warnings(self, change: ConfigChange) -> tuple[str, ...]:
        """Say what the settings do not hide, if that is new or ``change`` names the field."""
        known = set(exposure_warnings(self.effective))
        return tuple(
            one
            for one in exposure_warnings(change.effective)
            if one not in known or one.partition(":")[0] in change.patch
        )

    def saving_warnings(self, change: ConfigChange) -> tuple[str, ...]:
        """Say why saving ``change`` may not have its effect at the next start."""
        if self._profile is None:
            return ("`persist` has no effect, as this node has no profile: the change ends with the process",)
        given, config = flattened(self._host_at_start), change.effective.config
        # A client that restarts a sidecar passes other values than the application will, hence the "if".
        return tuple(
            f"{field}: `initialize` was given another value, which overrides the saved configuration "
            "if it is passed again at the next start"
            for field, value in change.patch.items()
            if field in given
            and field not in change.effective.locked
            and not _is_same(given[field], value, value_of(config, field))
        )

    def save(self, change: ConfigChange) -> bool:
        """Write the change to the profile's configuration file. Return False if there is no profile.

        The rest of the file is preserved, including its comments. Raises StorageError.
        """
        from kukuri_sidecar.node.config.syntax import ConfigSyntaxError, parse

        if self._profile is None:
            return False
        file = user_file(self._profile.path)
        try:
            before = parse(file) if file else {}
        except ConfigSyntaxError as exc:
            raise StorageError(str(exc), operation="read") from None
        data = msgspec.json.format(msgspec.json.encode(with_changes(before, change.patch)), indent=2) + b"\n"
        path = self._profile.path / CONFIG_FILE
        try:
            if path.is_symlink():
                target = path.resolve()
                # Other profiles may link to the same file, so the temporary name is random.
                temporary = target.with_name(f".{os.urandom(4).hex()}{TEMPORARY_SUFFIX}")
                write_atomically(target, data, temporary, keeps_mode=True)
            else:
                self._profile.write(CONFIG_FILE, data)
        except OSError as exc:
            raise StorageError(f"cannot write {CONFIG_FILE}: {exc.strerror}", operation="write") from exc
        return True

    def accept(self, change: ConfigChange) -> None:
        """Apply a proposed change."""
        self._layers |= {"user": change.user, "host": change.host}
        self.effective = change.effective


def _is_same(given: object, patched: object, in_force: object) -> bool:
    if given is None:  # At the start, null is a value, which for an address family means "off".
        return in_force in (None, "off")
    return given in (patched, in_force)
