"""Explains a bind address that keeps the node from starting: where it is set, and how to change it."""

from __future__ import annotations

import errno
from collections.abc import Mapping

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.file import CONFIG_FILE
from kukuri_sidecar.node.config.lower_layers import cannot_bind
from kukuri_sidecar.node.config.sources import variable_of

_REMEDIES: dict[int | None, str] = {
    errno.EADDRINUSE: "End the program that uses the port, or choose another one; port 0 takes a free one.",
    errno.EADDRNOTAVAIL: "This machine does not have this address: connect its network or VPN, or choose "
    "another one.",
}
_PLACES = {  # Key: a layer of the configuration.
    "bundle": "The value is in the file of --config: change it there.",
    "user": f"The value is saved in {CONFIG_FILE} in the profile folder: change it there, or pass another "
    "one in the `config` of `initialize` and then save that with `config.set` and `persist`.",
    "host": "The value was passed to `initialize` or as --bind: pass another one.",
    "env": "The value comes from the environment variable {variable}: change it there.",
}


def cannot_start(exc: OSError, origins: Mapping[str, str]) -> InvalidConfig:
    """Convert a bind error at the start. ``origins`` has the layer of each field that is set."""
    error = cannot_bind(exc)
    field = str(error.details["field"])
    place = _PLACES.get(origins.get(field, ""), "").format(variable=variable_of(field))
    sentences = f"{error.message}.", _REMEDIES.get(exc.errno), place
    return InvalidConfig(" ".join(filter(None, sentences)), **error.details)
