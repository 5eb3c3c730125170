"""Helpers that the terminal commands share to start and initialize their sidecar process."""

from __future__ import annotations

import argparse
from pathlib import Path

from kukuri_sidecar import __version__
from kukuri_sidecar.terminal.host import Host, Json


def options_of(arguments: argparse.Namespace) -> Json:
    """Convert command-line arguments to params for the ``initialize`` request."""
    options: Json = {"config": {"bootstrap_peers": arguments.peer} if arguments.peer else {}}
    if arguments.data_dir is None:
        return {"ephemeral": True, **options}
    return {"data_dir": str(Path(arguments.data_dir).resolve()), **options}


def initialize(host: Host, options: Json) -> Json:
    """Start the node. Raises RpcError."""
    client = {"name": "kukuri-sidecar", "version": __version__}
    return host.call("initialize", api_version=1, client=client, **options)


def own_options(arguments: argparse.Namespace) -> list[str]:
    """Return the command-line arguments to pass to the sidecar child process."""
    return ["--config", arguments.config] if arguments.config else []
