"""Reads files of passwords and invitations. No error quotes a line or a path, as either may be the secret."""

from __future__ import annotations

import argparse
import getpass
import os
import re
import warnings
from io import BytesIO

from kukuri_sidecar.node.config.file import MAX_CONFIG_BYTES
from kukuri_sidecar.node.storage.sealing import CHECK_FILE
from kukuri_sidecar.terminal.decoding import UnusableInput, checked_text, split_lines
from kukuri_sidecar.terminal.screen import warn
from kukuri_sidecar.wire.pasted import clean_id


def read_lines(path: str, option: str, *, is_lenient: bool = False) -> list[str]:
    """Return the lines of a file or pipe. Raises UnusableInput. ``is_lenient`` replaces what is no text."""
    try:
        # Shells do not expand the tilde in --password-file=~/secret.
        with open(os.path.expanduser(path), "rb") as file:
            data = file.read(MAX_CONFIG_BYTES + 1)
        if len(data) > MAX_CONFIG_BYTES:
            raise UnusableInput(f"the file is larger than {MAX_CONFIG_BYTES >> 20} MiB")
        if is_lenient:
            data = data.decode(errors="replace").replace("\0", "\ufffd").encode()
        return list(split_lines(BytesIO(data)))
    except OSError as exc:
        raise UnusableInput(f"{option}: {exc.strerror}; give the path of a file") from None
    except UnusableInput as exc:
        raise UnusableInput(f"{option}: {exc}") from None


def read_invitation_lines(path: str, option: str, *, is_lenient: bool = False) -> dict[int, str]:
    """Return the lines by their numbers, without comments and blank lines. Raises UnusableInput."""
    whole = read_lines(path, option, is_lenient=is_lenient)
    lines = enumerate((line.partition("#")[0].strip() for line in whole), 1)
    return {number: line for number, line in lines if line}


def read_password(path: str | None, prompt: str = "password: ") -> str:
    """Return the password in a file, or else ask for it. Raises UnusableInput."""
    lines = [_ask(prompt)] if path is None else read_lines(path, "--password-file")
    lines = [line for line in lines if line.strip()]
    if not lines:
        raise UnusableInput("the password is blank")
    if len(lines) > 1:
        raise UnusableInput("--password-file: the file has several lines; leave only the password in it")
    password = checked_text(lines[0], "the password")
    if password != password.strip():
        warn("warning: the password begins or ends with a space, which is part of it")
    return password


def read_storage_key(arguments: argparse.Namespace) -> bytes | None:
    """Return the storage key from its file or the terminal, if either is chosen. Raises UnusableInput."""
    path = arguments.storage_key_file
    if path is None and not arguments.ask_storage_key:
        return None
    if arguments.data_dir is None:
        raise UnusableInput("a storage key belongs to a profile: add --data-dir DIR")
    lines = [_ask("storage key: ", "storage-key")] if path is None else read_lines(path, "--storage-key-file")
    if not re.fullmatch("[0-9a-f]{64}", text := clean_id("".join(lines))):
        raise UnusableInput("a storage key is 64 hexadecimal digits")
    # A slip of the finger would seal the profile with a key that nobody has.
    is_new = path is None and not os.path.exists(os.path.join(arguments.data_dir, CHECK_FILE))
    if is_new and clean_id(_ask("once more: ", "storage-key")) != text:
        raise UnusableInput("the two storage keys differ")
    return bytes.fromhex(text)


def _ask(prompt: str, what: str = "password") -> str:
    try:
        # Without a terminal, getpass would warn and then take the first chat line for the password.
        with warnings.catch_warnings(action="error", category=getpass.GetPassWarning):
            return getpass.getpass(prompt)
    except getpass.GetPassWarning:
        raise UnusableInput(f"--ask-{what} needs a terminal; use --{what}-file") from None
    except UnicodeError:
        raise UnusableInput(f"the terminal does not send UTF-8; use --{what}-file") from None
    except EOFError:
        return ""
