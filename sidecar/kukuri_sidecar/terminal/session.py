"""Helpers that the terminal commands share to start and initialize their sidecar process."""

from __future__ import annotations

import argparse
import os
import re
from pathlib import Path

from kukuri_sidecar import __version__
from kukuri_sidecar.node.storage.location import why_no_profile
from kukuri_sidecar.terminal.decoding import UNDECODED, UnusableInput, checked_text
from kukuri_sidecar.terminal.host import Host, Json
from kukuri_sidecar.terminal.paths import anchored
from kukuri_sidecar.terminal.screen import warn
from kukuri_sidecar.wire.account_secret import reveals_secret
from kukuri_sidecar.wire.pasted import clean_id
from kukuri_sidecar.wire.topic_names import tidy_name

# Also matches an invitation that lost its end or its prefix (three fixed letters follow), but no likely name.
_INVITATION = re.compile("kukuritopic(?:t[qu]a|[a-z2-7]{64})|(?:t[quy]a|teb)[a-z2-7]{100}")


def read_text_arguments(arguments: argparse.Namespace) -> None:
    """Check the encoding of text arguments and normalize topic names, in place. Raises UnusableInput."""
    if "name" in arguments:
        arguments.name = checked_text(arguments.name, "--name")
    if "id" in arguments:
        arguments.id = checked_text(arguments.id, "the id")
    if "peer" in arguments:
        arguments.peer = [checked_text(peer, "--peer") for peer in arguments.peer]
        if any(map(_is_invitation, arguments.peer)):
            raise UnusableInput("--peer takes no invitation; give it to `chat` in place of the topic's name")
    if arguments.command == "chat":
        arguments.pasted_invitation = None
        if arguments.topic is not None and _is_invitation(arguments.topic):
            arguments.pasted_invitation, arguments.topic = arguments.topic, None
        elif arguments.topic is not None:
            arguments.topic = _topic_name(arguments.topic, is_exact=arguments.exact)
    elif "topic" in arguments:
        arguments.topic = [_topic_name(name, is_exact=arguments.exact) for name in arguments.topic]


def _is_invitation(text: str) -> bool:
    return bool(_INVITATION.search(clean_id(text).lower()))


def _topic_name(typed: str, *, is_exact: bool) -> str:
    if reveals_secret(typed):
        raise UnusableInput("this is the recovery secret of an account, which must not name a topic")
    if _is_invitation(typed):
        raise UnusableInput(
            "--topic takes the name of a public topic; an invitation is for `chat`, "
            "or for the file of `doctor --invitation-file` or `serve keeper --invitations`"
        )
    typed = checked_text(typed, "the topic name")
    name, changes = (typed, []) if is_exact else tidy_name(typed)
    if not name:
        raise UnusableInput("the topic name is blank")
    if changes:
        warn(f'topic "{name}": {" and ".join(changes)}; --exact keeps it as typed')
    return name


def options_of(arguments: argparse.Namespace) -> Json:
    """Convert command-line arguments to params for the ``initialize`` request. Raises UnusableInput."""
    options: Json = {"config": {"bootstrap_peers": arguments.peer} if arguments.peer else {}}
    if arguments.data_dir is None:
        return {"ephemeral": True, **options}
    if arguments.storage_key:
        options["storage_key_hex"] = arguments.storage_key.hex()
    return {"data_dir": profile_path(arguments.data_dir), **options}


def profile_path(data_dir: str) -> str:
    """Return the absolute path of ``--data-dir``. Raises UnusableInput if it cannot be a profile."""
    if not data_dir:
        raise UnusableInput("--data-dir is empty; name a folder")
    path = str(anchored(data_dir).resolve())
    # Reject a path that is not valid UTF-8. JSON cannot carry it, and re-encoding it would name a different
    # folder.
    if UNDECODED.search(path):
        raise UnusableInput(f"--data-dir: the path {os.fsencode(path)!r} is not UTF-8; rename the folder")
    if reason := why_no_profile(Path(path)):
        raise UnusableInput(f"--data-dir: {reason}")
    return path


def initialize(host: Host, options: Json) -> Json:
    """Start the node and print its warnings. Raises RpcError."""
    client = {"name": "kukuri-sidecar", "version": __version__}
    result = host.call("initialize", api_version=1, client=client, **options)
    for warning in result["warnings"]:
        warn(f"warning: {warning}")
    return result


def own_options(arguments: argparse.Namespace) -> list[str]:
    """Return the command-line arguments to pass to the sidecar child process."""
    return [] if arguments.config is None else [f"--config={arguments.config}"]
