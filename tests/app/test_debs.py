"""`make app-deb`: both kinds of packages with the sidecar, installed and started."""

import os
import subprocess
from pathlib import Path

import pytest

from app.kanoko import ROOT, goes, private_dht, screen, sidecar_of, window

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.mark.parametrize(
    ("package", "sidecar"),
    [("kanoko", "usr/lib/Kanoko/sidecar/kukuri-sidecar"), ("kanoko-one-file", "usr/bin/kanoko-sidecar")],
)
def test_an_installed_package_starts_its_own_sidecar(package: str, sidecar: str, tmp_path: Path) -> None:
    root = tmp_path / "root"
    install(ROOT / "dist" / "app" / f"{package}.deb", root)
    with screen() as display, private_dht() as env:
        with window(display, tmp_path / "profile", env, root / "usr" / "bin" / "kanoko") as one:
            pid = sidecar_of(one)
            assert Path(f"/proc/{pid}/exe").readlink() == root / sidecar
            children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            one.wait("mark", lambda: one.run("return document.querySelector('.greeting .dot') !== null"))
        assert all(goes(int(process)) for process in [pid, *children])


def install(package: Path, root: Path) -> None:
    """Install into a separate root folder; the dependencies are those of this machine."""
    state = root / "var" / "lib" / "dpkg"
    for folder in ("info", "updates"):
        (state / folder).mkdir(parents=True)
    (state / "status").touch()
    if os.geteuid() == 0:
        command = ["dpkg", f"--root={root}", "--force-depends", "-i", package]
    else:
        command = ["dpkg-deb", "-x", package, root]
    subprocess.run(command, check=True, capture_output=True)
