"""Reads files of passwords and invitations. No error quotes a line or a path, as either may be the secret."""

from __future__ import annotations

import os

from kukuri_sidecar.node.config.file import MAX_CONFIG_BYTES
from kukuri_sidecar.terminal.decoding import UnusableInput, split_lines


def read_lines(path: str, option: str) -> list[str]:
    """Return the lines of a file or pipe. Raises UnusableInput."""
    try:
        # Shells do not expand the tilde in --password-file=~/secret.
        with open(os.path.expanduser(path), "rb") as file:
            data = file.read(MAX_CONFIG_BYTES + 1)
        if len(data) > MAX_CONFIG_BYTES:
            raise UnusableInput(f"the file is larger than {MAX_CONFIG_BYTES >> 20} MiB")
        return list(split_lines([data] if data else []))
    except OSError as exc:
        raise UnusableInput(f"{option}: {exc.strerror}; give the path of a file") from None
    except UnusableInput as exc:
        raise UnusableInput(f"{option}: {exc}") from None


def read_invitation_lines(path: str, option: str) -> dict[int, str]:
    """Return the lines by their numbers, without comments and blank lines. Raises UnusableInput."""
    lines = enumerate((line.partition("#")[0].strip() for line in read_lines(path, option)), 1)
    return {number: line for number, line in lines if line}
