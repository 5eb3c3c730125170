"""Where the Python client finds the program, from scripts, zipapps and PyInstaller bundles."""

import os
import shutil
import subprocess
import sys
import zipapp
from pathlib import Path

import pytest
from kukuri_client import Sidecar
from kukuri_client.find import FROZEN, PROGRAM

from kits.cases import slow
from peers.sidecar import ROOT, command

CLIENT = ROOT / "packages/python/kukuri_client"
FIND = "from kukuri_client import find_sidecar; print(find_sidecar())\n"


def put(path: Path, content: bytes = FROZEN) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(0o755)
    return path


def output(*line: str | Path, **env: str) -> str:
    done = subprocess.run(
        line, env={**os.environ, "KUKURI_SIDECAR_BIN": "", **env}, capture_output=True, text=True
    )
    return (done.stderr if done.returncode else done.stdout).strip()


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no execute bit")
def test_a_lost_execute_bit_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    put(tmp_path / PROGRAM).chmod(0o644)
    monkeypatch.setenv("KUKURI_SIDECAR_BIN", str(tmp_path / PROGRAM))
    with pytest.raises(PermissionError, match=f"{PROGRAM} is not executable: .* chmod"):
        Sidecar()


@pytest.mark.parametrize("name", ["app.py", "app.pyz"])
@pytest.mark.repeated
def test_the_order_and_an_error_that_names_every_place(tmp_path: Path, name: str) -> None:
    app, site = put(tmp_path / "app" / name, FIND.encode()), tmp_path / "site"
    shutil.copytree(CLIENT, site / CLIENT.name)
    if app.suffix == ".pyz":
        put(site / "__main__.py", FIND.encode())
        zipapp.create_archive(site, app)
    put(site / "kukuri_sidecar-1.dist-info/METADATA", b"Name: kukuri-sidecar\nVersion: 1\n")
    named, shim = put(tmp_path / "named"), put(tmp_path / "shims" / PROGRAM, b"#!/bin/sh\n")
    places = [
        put(tmp_path / folder / PROGRAM) for folder in ("app/sidecar", "site/kukuri_client/sidecar", "bin")
    ]

    def find(**env: str) -> str:
        path = f"{shim.parent}{os.pathsep}{tmp_path / 'bin'}"
        return output(sys.executable, "-S", app, PYTHONPATH=str(site), PATH=path, **env)

    assert find(KUKURI_SIDECAR_BIN=str(named)) == str(named)
    assert find(KUKURI_SIDECAR_BIN="missing").endswith("KUKURI_SIDECAR_BIN: no program at missing")
    for place in places:
        assert find() == str(place)
        place.unlink()
    error = find()
    for part in (*places, shim, "KUKURI_SIDECAR_BIN: not set", "make -C ../kukuri-sidecar packages"):
        assert str(part) in error


@pytest.mark.parametrize("site", ["lib/python3.12/site-packages", "Lib/site-packages"])
def test_a_launcher_on_path_leads_to_a_global_install(tmp_path: Path, site: str) -> None:
    launcher = put(tmp_path / "bin" / PROGRAM, b"#!python\n")
    env = {"PYTHONPATH": str(CLIENT.parent), "PATH": str(launcher.parent)}
    put(tmp_path / site / "kukuri_sidecar/cli.py")
    assert output(sys.executable, "-Sc", FIND, **env) == str(launcher)
    program = put(tmp_path / site / "kukuri_client/sidecar" / PROGRAM)
    assert output(sys.executable, "-Sc", FIND, **env) == str(program)


def test_a_frozen_app_prefers_its_resources_to_the_folder_of_its_executable(tmp_path: Path) -> None:
    frozen = "import sys; sys.frozen = True; _, sys._MEIPASS, sys.executable = sys.argv; "
    line = [sys.executable, "-Sc", frozen + FIND, tmp_path / "_internal", tmp_path / "app"]
    for folder in ("sidecar", "_internal/sidecar"):
        program = put(tmp_path / folder / PROGRAM)
        assert output(*line, PYTHONPATH=str(CLIENT.parent)) == str(program)


@pytest.mark.long
@pytest.mark.parametrize("layout", ["--onedir", *slow("--onefile")])
def test_a_pyinstaller_bundle_runs_the_program_inside_it(tmp_path: Path, layout: str) -> None:
    code = b"""from kukuri_client import Sidecar
with Sidecar() as sidecar:
    print(sidecar.subscribe().id, sidecar.close())"""
    data = f"{Path(command(frozen=True)[0]).parent}:sidecar"
    options = [layout, "--paths", CLIENT.parent, "--add-data", data, put(tmp_path / "app.py", code)]
    subprocess.run([sys.executable, "-m", "PyInstaller", *options], cwd=tmp_path, check=True)
    assert output(tmp_path / ("dist/app/app" if layout == "--onedir" else "dist/app"), PATH="") == "1 0"
