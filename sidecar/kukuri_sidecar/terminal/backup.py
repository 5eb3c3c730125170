"""``kukuri-sidecar backup``: starts no node, so it works beside the one that has the profile."""

from __future__ import annotations

import argparse

from kukuri_sidecar.errors import FileExists
from kukuri_sidecar.node.backup.writing import back_up
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.paths import absolute
from kukuri_sidecar.terminal.progress_bar import amount, shown
from kukuri_sidecar.terminal.screen import console, warn
from kukuri_sidecar.terminal.secret_files import read_password


def run(arguments: argparse.Namespace) -> int:
    """Write the backup. Return 1 if somebody should look at the profile, as cron jobs ignore warnings."""
    password = None
    if arguments.ask_password or arguments.password_file is not None:
        password = read_password(arguments.password_file)
    if arguments.ask_password and read_password(None, "once more: ") != password:
        raise UnusableInput("the two passwords differ")
    folder, path = absolute(arguments.data_dir), absolute(arguments.file)
    try:
        with shown("backing up") as report:
            written = back_up(
                folder,
                path,
                password,
                report,
                files=arguments.files,
                overwrite=arguments.overwrite,
                storage_key=arguments.storage_key,
            )
    except FileExists:
        raise UnusableInput("FILE exists: choose another name; --overwrite replaces only a backup") from None
    for warning in written.warnings:
        warn(f"warning: {warning}")
    console().print(f"backed up {amount(written.size)}")
    return 1 if written.is_damaged or written.kept_as else 0
