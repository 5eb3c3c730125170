"""Validates the configuration before a command starts its node, so that a typo causes no network traffic."""

from __future__ import annotations

import argparse
from pathlib import Path

from kukuri_sidecar.errors import InvalidConfig, StorageError
from kukuri_sidecar.node.config.fields import OFF, NetConfig
from kukuri_sidecar.node.config.file import read_bundle
from kukuri_sidecar.node.config.layers import Effective, Layer, with_changes
from kukuri_sidecar.node.config.sources import ConfigSource, load, merge
from kukuri_sidecar.terminal.decoding import UnusableInput


def check_config(arguments: argparse.Namespace) -> dict[str, ConfigSource]:
    """Return the configuration layers. Raises UnusableInput for an unreadable file or an unknown key."""
    try:
        # Reject a pipe: it can be read only once, and the sidecar child process must read the file too.
        bundle = None if arguments.config is None else read_bundle(arguments.config, allow_pipe=False)
        sources = load(bundle, Path(arguments.data_dir) if arguments.data_dir else None)
    except OSError as exc:
        raise UnusableInput(str(exc.strerror)) from None
    except (InvalidConfig, StorageError) as exc:
        raise UnusableInput(exc.message) from None
    if mistakes := [message for source in sources.values() for message in source.warnings]:
        raise UnusableInput(" ".join(mistakes))
    return sources


def temporary_config(arguments: argparse.Namespace) -> Layer:
    """Return the user's saved configuration with the bind ports set to 0, for use by a temporary node.

    Raises UnusableInput if the configuration is invalid.
    """
    sources = check_config(arguments)
    try:
        net = merge(sources).config.net
    except InvalidConfig as exc:
        raise UnusableInput(exc.message) from None
    return with_changes(sources["user"].values, free_ports(net))


def free_ports(net: NetConfig) -> dict[str, str]:
    """Return both bind fields with the port 0, so that a temporary node can run beside the user's own."""
    binds = {"net.bind_v4": net.bind_v4 or OFF, "net.bind_v6": net.bind_v6 or OFF}
    return {field: OFF if bind == OFF else bind.rpartition(":")[0] + ":0" for field, bind in binds.items()}


def check_addresses(effective: Effective) -> None:
    """Raise InvalidConfig if a bind address has gone. A temporary node could not say where it is set."""
    from kukuri_sidecar.net.udp import UdpSockets
    from kukuri_sidecar.node.config.bind_failure import cannot_start
    from kukuri_sidecar.node.config.lower_layers import binds

    v4, v6 = (one and one._replace(port=0) for one in binds(effective.config))
    try:
        UdpSockets(v4, v6).close()
    except OSError as exc:
        raise cannot_start(exc, effective.origins) from exc
