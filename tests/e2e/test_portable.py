"""The programs that `make portable` makes, each started on this machine: by qemu and Wine where it must."""

import json
import os
import re
import shutil
import subprocess

import anyio
import pytest

from kukuri_sidecar import __version__
from peers.orphans import STATES, WAYS, kill_again_and_again
from peers.sidecar import ROOT
from peers.talk import talk

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

PLATFORMS = os.environ.get("PLATFORMS", "linux-64").split()
DIST = ROOT / "dist"
each = pytest.mark.parametrize("platform", PLATFORMS)
each_linux = pytest.mark.parametrize("platform", [name for name in PLATFORMS if name.startswith("linux")])


def run(platform: str, *arguments: str) -> str:
    done = subprocess.run(
        [DIST / platform / "start", *arguments], capture_output=True, text=True, timeout=300
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@each
def test_it_is_complete(platform: str) -> None:
    assert run(platform, "--version") == f"kukuri-sidecar {__version__}\n"
    assert run(platform, "--selftest").startswith("selftest ok, ")


@each
def test_it_knows_version_and_licence_of_every_library(platform: str) -> None:
    parts = json.loads(run(platform, "--sbom"))["components"]
    conda = {part["name"]: part for part in parts if part.get("purl", "").startswith("pkg:conda/")}
    assert conda.keys() >= {"libffi", "libzlib", "openssl"}
    texts = DIST / platform / "kukuri-sidecar" / "_internal" / "licences"
    for name, part in conda.items():
        assert part["version"]
        assert part["licenses"]
        if "blessing" in str(part["licenses"]):
            continue  # SQLite is in the public domain
        assert len((texts / f"{name}.txt").read_text()) > 200, name
    assert {part["bom-ref"] for part in parts if "version" not in part} <= {"pkg:generic/libffi"}
    assert not [part["name"] for part in parts if "pkg:deb/" in part.get("purl", "")]


@each
def test_thousand_messages_each_way_with_linux(platform: str) -> None:
    anyio.run(talk, [str(DIST / platform / "start")], [str(DIST / "linux-64" / "start")], 1_000)


@each_linux
def test_it_ends_with_its_host(platform: str) -> None:
    """The Python in these programs has no `os.pidfd_open`."""
    ends, _ = kill_again_and_again([str(DIST / platform / "start")], len(WAYS) * len(STATES))
    assert [end for end in ends if end.seconds is None] == []


@pytest.mark.needs("root", "debootstrap")
@each_linux
def test_it_talks_in_debian_11(platform: str) -> None:
    """With nothing but that system's own libraries, of 2021."""
    system = ROOT / ".cache" / "debian-11" / platform
    if not (system / "etc" / "debian_version").exists():
        architecture = {"linux-64": "amd64", "linux-aarch64": "arm64"}[platform]
        options = ["--foreign", "--variant=minbase", f"--arch={architecture}"]  # unpacked, not set up
        subprocess.run(["debootstrap", *options, "bullseye", system], check=True, capture_output=True)
    shutil.copytree(DIST / platform / "kukuri-sidecar", system / "opt", symlinks=True, dirs_exist_ok=True)
    start = [str(ROOT / ".cache" / "python" / platform / "run"), "chroot", str(system), "/opt/kukuri-sidecar"]
    anyio.run(talk, start, [str(DIST / "linux-64" / "start")], 100)


@pytest.mark.skipif("win-64" not in PLATFORMS, reason="not made")
def test_windows_is_told_whose_program_it_is() -> None:
    program = DIST / "win-64" / "kukuri-sidecar"
    texts = (program / "kukuri-sidecar.exe").read_bytes().decode("utf-16-le", errors="ignore")
    for name, text in (
        ("CompanyName", "the kukuri-sidecar authors"),
        ("ProductName", "kukuri-sidecar"),
        ("ProductVersion", __version__),
    ):
        assert re.search(f"{name}\0+{re.escape(text)}\0", texts), name
    assert not list(program.rglob("bcryptprimitives.dll")), "only this machine's Wine needs it"
