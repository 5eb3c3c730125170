"""`make app-deb`: each kind of package with the sidecar, installed and started."""

import json
import os
import platform
import shutil
import subprocess
from pathlib import Path

import pytest

from app.kanoko import (
    PAGE,
    PLUGIN,
    ROOT,
    SIDECAR,
    TARGET,
    code_block,
    goes,
    private_dht,
    screen,
    sidecar_of,
    window,
)

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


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


def test_a_folder_for_several_platforms_ships_only_the_matching_program(
    display: str, network: dict[str, str], tmp_path: Path
) -> None:
    project = shutil.copytree(PAGE / "src-tauri", tmp_path / "tauri" / "src-tauri")
    (tmp_path / PLUGIN.name).symlink_to(PLUGIN)
    config = json.loads((project / "tauri.conf.json").read_text())
    del config["bundle"]["resources"]
    (project / "tauri.conf.json").write_text(json.dumps(config))
    machine = platform.machine()
    (project / "tauri.linux.conf.json").write_text(code_block("SHIPPING", "json").replace("x86_64", machine))
    own = f"sidecar/{machine}-unknown-linux-gnu"
    for folder in (own, "sidecar/aarch64-apple-darwin"):
        shutil.copytree(SIDECAR.parent, project / folder)
    (project / own / "link").symlink_to(SIDECAR.name)
    bundle = [str(PAGE / "node_modules/.bin/tauri"), "bundle", "--bundles", "deb"]
    subprocess.run(bundle, cwd=project, env=os.environ | {"CARGO_TARGET_DIR": str(TARGET)}, check=True)

    root = tmp_path / "root"
    install(next(TARGET.glob("release/bundle/deb/*.deb")), root)
    installed = root / "usr/lib/Kanoko" / own
    assert list(installed.parent.iterdir()) == [installed]
    # The guide's steps for macOS assume that Tauri replaces a link with a copy.
    assert (installed / "link").lstat().st_size == SIDECAR.stat().st_size
    with window(display, tmp_path / "profile", network, root / "usr/bin/kanoko") as one:
        assert Path(f"/proc/{sidecar_of(one)}/exe").readlink() == installed / SIDECAR.name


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
