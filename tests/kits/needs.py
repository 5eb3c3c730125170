"""The rights and programs that tests need: ``@pytest.mark.needs("lab", "cc")``, or ``require`` in a fixture.

A test that lacks one skips, or fails if KUKURI_TEST_STRICT is set. A name that is not in ``NEEDS`` is a
program on PATH. Rights are tried out, because root may lack them and an ordinary user may have them.
"""

import os
import shutil
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NoReturn

import pytest

from peers.launcher import ROOT

DEBIAN = ROOT / ".cache" / "debian"
IS_ROOT = os.name == "posix" and os.geteuid() == 0


def _works(*line: str) -> bool:
    return bool(shutil.which(line[0])) and not subprocess.run(line, capture_output=True).returncode


def _can_build_networks() -> bool:
    script = "ip link add name a type veth peer name b && ip tuntap add name c mode tun"
    return IS_ROOT and _works("unshare", "--net", "--mount", "sh", "-c", script)


def _can_bind(family: socket.AddressFamily, host: str) -> bool:
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as trial:
            trial.bind((host, 0))
    except OSError:
        return False
    return True


def _can_make_symlinks() -> bool:
    with tempfile.TemporaryDirectory() as folder:
        link = Path(folder, "link")
        with suppress(OSError):
            link.symlink_to("target")
        return link.is_symlink()  # Wine reports success without making one.


NEEDS = {
    "root": ("root", lambda: IS_ROOT),
    "lab": ("root with the right to network namespaces, and the program ip", _can_build_networks),
    "isolation": (
        "the right to a network namespace",
        lambda: _works(sys.executable, str(ROOT / "tests/peers/isolation.py")),
    ),
    "mounts": (
        "the right to a mount namespace",
        lambda: _works("unshare", "-rm", "mount", "-t", "tmpfs", "none", "/mnt"),
    ),
    "debian": (
        "the router, the proxies, the nginx, the sshd and the promtool that make fetches on Debian",
        (DEBIAN / ".ready").exists,
    ),
    "proc": ("the /proc of Linux", Path("/proc/self/statm").exists),
    "ipv6": ("IPv6 on loopback", lambda: _can_bind(socket.AF_INET6, "::1")),
    "symlinks": ("the right to make symbolic links", _can_make_symlinks),
    "links": ("a clone with symbolic links", (ROOT / "packages/node/schema.d.ts").is_symlink),
}


@cache
def has(need: str) -> bool:
    return NEEDS[need][1]() if need in NEEDS else bool(shutil.which(need))


def require(*needs: str) -> None:
    """End the test if it lacks one. Call it outside task groups, which would wrap the skip."""
    for need in needs:
        if not has(need):
            do_without(f"needs {NEEDS[need][0] if need in NEEDS else f'the program {need}'}")


def do_without(reason: str) -> NoReturn:
    if os.environ.get("KUKURI_TEST_STRICT"):
        pytest.fail(f"{reason}, and KUKURI_TEST_STRICT forbids skipping", pytrace=False)
    pytest.skip(reason)
