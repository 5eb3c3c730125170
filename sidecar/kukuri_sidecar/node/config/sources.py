"""Loads configuration from the --config file, the profile's config.json and environment variables.

The parsers are imported on demand, because most applications need none of them.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from msgspec import Struct

from kukuri_sidecar.errors import InvalidConfig, StorageError
from kukuri_sidecar.node.config.field_types import leaves
from kukuri_sidecar.node.config.file import CONFIG_FILE, ConfigFile, read_from_profile
from kukuri_sidecar.node.config.layers import (
    Effective,
    closest_field,
    fields_of_file,
    flattened,
    put,
    resolve,
    shown,
)
from kukuri_sidecar.node.storage.profile import with_retries

ENV_PREFIX = "KUKURI_SIDECAR_"
_PROGRAM_VARIABLE = "KUKURI_SIDECAR_BIN"  # It tells the clients where this program is.
# Error messages truncate an environment variable's value to this length. A typical iroh ticket still fits.
MAX_VALUE_CHARS = 400


class ConfigSource(Struct):
    """The values from one configuration source, such as a file."""

    values: dict[str, object] = {}
    # Where each field was set, for error messages. Key: a field name such as "net.bind_v4". Value: a file
    # name or an environment variable.
    locations: dict[str, str] = {}
    warnings: list[str] = []


def load(bundle: ConfigFile | None, folder: Path | None) -> dict[str, ConfigSource]:
    """Load the configuration layers, lowest priority first. Raises InvalidConfig or StorageError.

    ``bundle`` is the --config file and ``folder`` is the profile folder; either may be absent. The "host"
    layer is returned empty, for the caller to fill with the values that the application passed.
    """
    return {
        "bundle": from_file(bundle, "--config") if bundle else ConfigSource(),
        "user": _from_profile(folder) if folder else ConfigSource(),
        "host": ConfigSource(),
        "env": from_environment(os.environ),
    }


def merge(sources: Mapping[str, ConfigSource]) -> Effective:
    """Merge the configuration sources.

    Raises InvalidConfig for a bad value. The message names the file or the environment variable
    where the value was set.
    """
    try:
        return resolve({name: source.values for name, source in sources.items()})
    except InvalidConfig as exc:
        field = str(exc.details["field"])
        for name, source in reversed(list(sources.items())):
            group, _, leaf = field.rpartition(".")
            values = source.values.get(group) if group else source.values
            is_set = isinstance(values, dict) and leaf in values
            # Blame this configuration source if the error message names it. Otherwise blame the
            # highest-priority source that sets the field.
            if exc.message.endswith(f"({name})") or (is_set and field in leaves()):
                if location := source.locations.get(field):
                    message = f"{location}: {exc.message.removesuffix(f' ({name})')}"
                    raise InvalidConfig(message, **exc.details) from None
                break
        raise


def user_file(folder: Path) -> ConfigFile | None:
    """Read the profile's configuration file, if it has one. Raises StorageError."""
    try:
        return with_retries(lambda: read_from_profile(folder))
    except OSError as exc:
        raise StorageError(f"cannot read {CONFIG_FILE}: {exc.strerror}", operation="read") from exc


def from_file(file: ConfigFile, error_field: str) -> ConfigSource:
    """Parse a configuration file. Raises InvalidConfig, whose field is ``error_field`` for a syntax error."""
    from kukuri_sidecar.node.config.syntax import ConfigSyntaxError, parse

    try:
        values = fields_of_file(parse(file), file.name)
    except ConfigSyntaxError as exc:
        raise InvalidConfig(str(exc), field=error_field, index=None) from None
    return ConfigSource(values, dict.fromkeys(flattened(values), file.name))


def from_environment(environ: Mapping[str, str]) -> ConfigSource:
    """Read the ``KUKURI_SIDECAR_*`` environment variables. Raises InvalidConfig for an unknown name."""
    source = ConfigSource()
    fields = {variable_of(field): field for field in leaves()}
    for variable, text in sorted(environ.items()):
        name = variable.strip().upper()
        if not name.startswith(ENV_PREFIX) or name == _PROGRAM_VARIABLE:
            continue
        from kukuri_sidecar.node.config.variables import parse_value, redact

        if (field := fields.get(name)) is None:
            raise _unknown_variable(shown(variable))
        value = parse_value(field, text)
        if flattened(source.values).get(field, value) != value:
            message = f"{source.locations[field]}: {shown(variable)} gives {field} another value; unset one"
            raise InvalidConfig(message, field=field, index=None)
        put(source.values, field, value)
        source.locations[field] = f'{shown(variable)}="{shown(redact(field, text), MAX_VALUE_CHARS)}"'
    return source


def variable_of(field: str) -> str:
    """Return the name of the environment variable that sets a field."""
    return ENV_PREFIX + field.upper().replace(".", "__")


def _unknown_variable(variable: str) -> InvalidConfig:
    guess = closest_field(variable.strip()[len(ENV_PREFIX) :].replace("__", "."))
    advice = f"did you mean {variable_of(guess)}?" if guess and guess in leaves() else "unset or rename it"
    message = f"the environment variable {variable} names no configuration field; {advice}"
    return InvalidConfig(message, field=variable, index=None)


def _from_profile(folder: Path) -> ConfigSource:
    if file := user_file(folder):
        return from_file(file, CONFIG_FILE)
    # Warn about a doubled file extension. That mistake is common on Windows, where Notepad appends .txt and
    # Explorer hides extensions.
    names = [name for name in (f"{CONFIG_FILE}.txt", f"{CONFIG_FILE}.json") if (folder / name).exists()]
    return ConfigSource(
        warnings=[f"the profile has a file {one}; did you mean {CONFIG_FILE}?" for one in names]
    )
