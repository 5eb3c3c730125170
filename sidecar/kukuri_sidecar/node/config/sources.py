"""Loads configuration from the --config file, the profile's config.json and environment variables.

The parsers and the spelling check are imported on demand, because most applications need none of them.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import msgspec
from msgspec import Struct

from kukuri_sidecar.errors import InvalidConfig, StorageError
from kukuri_sidecar.node.config.field_types import leaves
from kukuri_sidecar.node.config.file import CONFIG_FILE, ConfigFile, read_from_profile
from kukuri_sidecar.node.config.layers import Effective, drop_unknown, put, resolve, shown
from kukuri_sidecar.node.storage.profile import with_retries

ENV_PREFIX = "KUKURI_SIDECAR_"
# Error messages truncate an environment variable's value to this length. A typical iroh ticket still fits.
MAX_VALUE_CHARS = 400


class ConfigSource(Struct):
    """The values from one configuration source, such as a file, plus warnings about unknown keys."""

    values: dict[str, object] = {}
    # Where each field was set, for error messages. Key: a field name such as "net.bind_v4". Value: a file
    # position or an environment variable.
    locations: dict[str, str] = {}
    # Warnings about unknown keys that do not look like typos.
    ignored: list[str] = []
    # Warnings about typos. Each warning maps to a sentence that says what we did, such as "It is ignored."
    misspelt: dict[str, str] = {}

    @property
    def warnings(self) -> list[str]:
        """Warnings about misspelt and unknown keys, for the ``initialize`` response."""
        return [f"{message} {outcome}" for message, outcome in self.misspelt.items()] + self.ignored

    def add_misspelt(self, message: str, field: str, value: object, *, is_negated: bool) -> None:
        """Add a warning that the user has misspelt a configuration key; ``field`` is the correct key.

        If the user meant to disable a feature or restrict network access, we apply the setting despite the
        typo, to protect their privacy. A correctly spelt key takes precedence.
        """
        from kukuri_sidecar.node.config.unknown_keys import restriction

        self.misspelt[message] = "It is ignored."
        change = restriction(field, value, is_negated=is_negated)
        has_valid_group = isinstance(self.values.get(field.rpartition(".")[0], {}), dict)
        if change and has_valid_group and field not in self.locations:
            put(self.values, field, change[field])
            self.locations[field] = message
            # Never print ``value``, which may contain a password. A substitute that we chose is safe.
            used = "its value" if change[field] == value else msgspec.json.encode(change[field]).decode()
            self.misspelt[message] = f"To be safe, {field} is set to {used}."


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

    Raises InvalidConfig for a bad value. The message names the file position or the environment variable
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
    """Parse a configuration file. A syntax error raises InvalidConfig with ``error_field`` as its field."""
    from kukuri_sidecar.node.config.syntax import ConfigSyntaxError, parse

    try:
        document, locations = parse(file)
    except ConfigSyntaxError as exc:
        raise InvalidConfig(str(exc), field=error_field, index=None) from None
    known, unknown = drop_unknown(document)
    source = ConfigSource(known, locations)
    for outer_key, outer_value in unknown.items():
        from kukuri_sidecar.node.config.spelling import suggestion
        from kukuri_sidecar.node.config.unknown_keys import guesses

        found = list(guesses(outer_key, outer_value))
        for key, value, field, is_negated in found:
            message = f"{file.name}: unknown key {shown(key)}; {suggestion(field)}"
            source.add_misspelt(message, field, value, is_negated=is_negated)
        if not found or isinstance(outer_value, dict):
            rest = "the rest of " if found else ""
            source.ignored.append(f"{file.name}: {rest}unknown key {shown(outer_key)} ignored")
    return source


def from_environment(environ: Mapping[str, str]) -> ConfigSource:
    """Read configuration values from the ``KUKURI_SIDECAR_*`` environment variables.

    ``KUKURI_SIDECAR_BIN`` is ignored, because it only tells client libraries where this program is.
    """
    source = ConfigSource()
    fields = {variable_of(field): field for field in leaves()}
    unknown = {}
    # If a variable is set in both upper and lower case, the upper-case name sorts first and wins.
    for variable, text in sorted(environ.items()):
        name = variable.strip().upper()
        if (field := fields.get(name)) and field not in source.locations:
            from kukuri_sidecar.node.config.variables import parse_value, redact

            put(source.values, field, parse_value(field, text))
            source.locations[field] = f'{shown(variable)}="{shown(redact(field, text), MAX_VALUE_CHARS)}"'
        elif name.startswith(ENV_PREFIX) and name != ENV_PREFIX + "BIN":
            unknown[variable] = text
    for variable, text in unknown.items():
        _add_unknown_variable(source, shown(variable), text)
    return source


def variable_of(field: str) -> str:
    """Return the name of the environment variable that sets a field."""
    return ENV_PREFIX + field.upper().replace(".", "__")


def _add_unknown_variable(source: ConfigSource, variable: str, text: str) -> None:
    from kukuri_sidecar.node.config.spelling import probable_field
    from kukuri_sidecar.node.config.variables import parse_value

    message = f"environment: {variable} names no configuration field"
    if guess := probable_field(variable[len(ENV_PREFIX) :].lstrip("_").replace("__", ".")):
        field, is_negated = guess
        message += f"; did you mean {variable_of(field)}?"
        source.add_misspelt(message, field, parse_value(field, text), is_negated=is_negated)
    else:
        source.ignored.append(message)


def _from_profile(folder: Path) -> ConfigSource:
    if file := user_file(folder):
        return from_file(file, CONFIG_FILE)
    # Warn about a doubled file extension. That mistake is common on Windows, where Notepad appends .txt and
    # Explorer hides extensions.
    names = [name for name in (f"{CONFIG_FILE}.txt", f"{CONFIG_FILE}.json") if (folder / name).exists()]
    messages = [f"the profile has a file {name}; did you mean {CONFIG_FILE}?" for name in names]
    return ConfigSource(misspelt=dict.fromkeys(messages, "It is ignored."))
