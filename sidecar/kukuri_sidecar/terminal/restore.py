"""``kukuri-sidecar restore``."""

from __future__ import annotations

import argparse

from kukuri_sidecar.errors import WrongPassword
from kukuri_sidecar.node.storage.location import naming
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.paths import absolute
from kukuri_sidecar.terminal.progress_bar import shown
from kukuri_sidecar.terminal.screen import console, warn
from kukuri_sidecar.terminal.secret_files import read_password
from kukuri_sidecar.terminal.streams import has_keyboard


def run(arguments: argparse.Namespace) -> int:
    """Restore the backup, and ask for its password if it has one."""
    if arguments.ask_password or arguments.password_file is not None:
        return _restore(arguments, read_password(arguments.password_file))
    try:
        return _restore(arguments, None)
    except WrongPassword:
        if not has_keyboard():
            raise UnusableInput("the backup is encrypted: give its password with --password-file") from None
    return _restore(arguments, read_password(None))


def _restore(arguments: argparse.Namespace, password: str | None) -> int:
    path, folder = absolute(arguments.file), absolute(arguments.data_dir)
    with shown("restoring") as report, naming(folder, is_default=False):
        warnings = restore(
            path, folder, password, report, new_device=arguments.new_device, storage_key=arguments.storage_key
        )
    for warning in warnings:
        warn(f"warning: {warning}")
    if arguments.new_device:
        console().print("restored as a new device")
    else:
        console().print("restored; do not run this profile and its original at the same time")
    return 0
