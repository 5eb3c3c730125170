"""Reads what people give to ``serve keeper`` as the other commands read it, then starts the server."""

from __future__ import annotations

import argparse
from pathlib import Path

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.event_loop import make_runner
from kukuri_sidecar.node.config.fields import OFF
from kukuri_sidecar.node.config.file import read_bundle
from kukuri_sidecar.node.config.layers import Layer
from kukuri_sidecar.node.servers.keeper import invited, named
from kukuri_sidecar.node.startup import NodeOptions
from kukuri_sidecar.serve import run_keeper
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.secret_files import read_invitation_lines
from kukuri_sidecar.terminal.session import profile_path
from kukuri_sidecar.wire.pasted import clean_address


def run(arguments: argparse.Namespace) -> int:
    """Run the keeper until the process exits. Raises UnusableInput before any socket is opened."""
    path = arguments.invitations
    lines = {} if path is None else read_invitation_lines(path, "--invitations")
    try:
        topics = [invited(f"--invitations, line {number}", line) for number, line in lines.items()]
        topics += map(named, arguments.topic)
        bundle = None if arguments.config is None else read_bundle(arguments.config, allow_pipe=False)
    except InvalidConfig as exc:
        raise UnusableInput(exc.message) from None
    except OSError as exc:
        raise UnusableInput(str(exc.strerror)) from None
    if not topics:
        raise UnusableInput("no topic to keep: give --invitations with at least one invitation, or --topic")
    options = NodeOptions(
        Path(profile_path(arguments.data_dir)), config=_binds(arguments.bind), bundle=bundle
    )
    return run_keeper(arguments, options, topics, make_runner)


def _binds(addresses: list[str]) -> Layer:
    """Return the configuration for ``--bind``: exactly these addresses, so the other family is off."""
    binds = {"bind_v6" if one.count(":") > 1 else "bind_v4": one for one in map(clean_address, addresses)}
    if len(binds) < len(addresses):
        raise UnusableInput("--bind: give at most one IPv4 and one IPv6 address")
    return {"net": {"bind_v4": OFF, "bind_v6": OFF, **binds}} if binds else {}
