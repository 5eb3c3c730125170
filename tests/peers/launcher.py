"""The commands by which all tests start sidecars.

Under pytest on Linux, ``peers.forking`` answers those that run from source with a fork.
"""

import os
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
BINARY = ROOT / "dist/kukuri-sidecar" / ("kukuri-sidecar.exe" if os.name == "nt" else "kukuri-sidecar")
WRONG_CLOCK = str(Path(__file__).with_name("wrong_clock.py"))
RELABELLED = str(Path(__file__).with_name("relabelled.py"))
DHT_CROWD = str(ROOT / "tests" / "bench" / "dht_crowd.py")
TOY_SIDECAR = str(ROOT / "tests" / "rpc" / "toy_sidecar.py")


def command(frozen: bool = False) -> list[str]:
    """Return the command that starts the sidecar; a missing binary fails the test instead of skipping it."""
    if chosen := os.environ.get("KUKURI_SIDECAR_BIN"):
        return [chosen]
    if frozen:
        if not BINARY.exists():
            raise FileNotFoundError("the frozen binary is missing: run make binary")
        return [str(BINARY)]
    return from_source()


def from_source(*python_options: str) -> list[str]:
    """Return the command that runs the sources on PYTHONPATH, whatever KUKURI_SIDECAR_BIN says."""
    return [sys.executable, *python_options, "-m", "kukuri_sidecar"]


def with_wrong_clock(ahead: float | Path) -> list[str]:
    """Return the command for a clock that is ahead by some seconds, or by those that a file holds."""
    return [sys.executable, WRONG_CLOCK, f"@{ahead}" if isinstance(ahead, Path) else str(ahead)]
