"""``kukuri-sidecar backup``: starts no node, so it works beside the one that has the profile."""

from __future__ import annotations

import argparse

from kukuri_sidecar.errors import FileExists, InvalidParams
from kukuri_sidecar.rooms.backup.writing import IS_SEALED, back_up
from kukuri_sidecar.terminal.decoding import UnusableInput
from kukuri_sidecar.terminal.paths import absolute
from kukuri_sidecar.terminal.progress_bar import amount, shown
from kukuri_sidecar.terminal.screen import console, warn
from kukuri_sidecar.terminal.secret_files import read_password
from kukuri_sidecar.terminal.streams import has_keyboard

WOULD_LEAK = (
    "a backup holds private keys, so it needs a password: give it with --password-file, or pass --unencrypted"
)


def run(arguments: argparse.Namespace) -> int:
    """Write the backup. Return 1 if somebody should look at the profile, as cron jobs ignore warnings."""
    if arguments.password_file is not None:
        return _back_up(arguments, read_password(arguments.password_file))
    if not arguments.ask_password:
        try:
            return _back_up(arguments, None)
        except InvalidParams as exc:
            if exc.details["path"] != "password":
                raise
            if arguments.unencrypted or not has_keyboard():
                sealed = f"{IS_SEALED}: give it with --password-file"
                raise UnusableInput(sealed if exc.message == IS_SEALED else WOULD_LEAK) from None
    password = read_password(None)
    if read_password(None, "once more: ") != password:
        raise UnusableInput("the two passwords differ")
    return _back_up(arguments, password)


def _back_up(arguments: argparse.Namespace, password: str | None) -> int:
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
                unencrypted=arguments.unencrypted,
                storage_key=arguments.storage_key,
                check_secret=arguments.check_secret,
            )
    except FileExists:
        raise UnusableInput("FILE exists: choose another name; --overwrite replaces only a backup") from None
    for warning in written.warnings:
        warn(f"warning: {warning}")
    console().print(f"backed up {amount(written.size)}")
    return 1 if written.is_damaged or written.kept_as else 0
