"""Tells the shipped build, which conda-forge's Python has frozen, from that of `make binary`. Linux."""

from __future__ import annotations

import platform
from pathlib import Path

PLATFORM = "linux-aarch64" if platform.machine() == "aarch64" else "linux-64"
SHIPPED_PYTHON = Path(__file__).parents[2] / ".cache" / "python" / PLATFORM / "bin" / "python3.11"


def is_shipped(binary: Path) -> bool:
    """Look at the program's Python and not at its path, so that a copy counts too."""
    libraries = binary.resolve().parent.glob("_internal/libpython*")
    return any(b"conda-forge" in one.read_bytes() for one in libraries)


def described(binary: Path) -> str:
    if is_shipped(binary):
        return f"{binary}: the shipped build"
    return f"{binary}: NOT the shipped build, which needs conda and has other figures"
