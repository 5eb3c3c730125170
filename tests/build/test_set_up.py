"""Set-up on a new computer: the real Makefile and pip, with a lock file of empty wheels."""

import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from peers import wheels

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="builds a PATH out of the tools of Linux")

ROOT = Path(__file__).parents[2]
CAN_BUILD = ".venv/.can-build"
# libtorrent's wheel fits no Python that can run this.
TAGS = {"anyio": "py3", "pyinstaller": "py3", "pytest": "py3", "iroh": "py3", "libtorrent": "py2"}
TAGS |= {"ruff": "py3", "matplotlib": "py3"}


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    folder = tmp_path / "My Projects 庭"
    shutil.copytree(ROOT / "build", folder / "build")
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, folder)
    (folder / "rpc-schema").symlink_to(ROOT / "rpc-schema")
    lock = ""
    for name, tag in TAGS.items():
        wheel = folder / f"{name}-1-{tag}-none-any.whl"
        with zipfile.ZipFile(wheel, "w") as archive:
            about = f"{name}-1.dist-info"
            archive.writestr(f"{about}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n")
            archive.writestr(f"{about}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
            archive.writestr(f"{about}/RECORD", "")
        lock += f"{name}==1 \\\n    --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n"
        lock += f"    # via kukuri-sidecar (pyproject.toml{'' if name == 'anyio' else ':dev'})\n"
    (folder / "requirements.lock").write_text(lock)
    return folder


def make(clone: Path, *arguments: str, fails: bool = False, **changes: str) -> str:
    env = {"PATH": os.environ["PATH"], "HOME": str(clone), "PYTHON": sys.executable}
    env |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": clone.as_uri(), **changes}
    done = subprocess.run(["make", *arguments], cwd=clone, env=env, capture_output=True, text=True)
    assert bool(done.returncode) == fails, done.stdout + done.stderr
    return done.stdout + done.stderr


def installed(clone: Path) -> set[str]:
    return {path.name.partition("-")[0] for path in clone.glob(".venv/lib/*/site-packages/*-1.dist-info")}


def script(path: Path, code: str) -> None:
    path.unlink(missing_ok=True)
    path.write_text(f"#!/bin/sh\n{code}\n")
    path.chmod(0o755)


@pytest.fixture
def bare(clone: Path) -> Path:
    """Return a folder for PATH that has make and what every system has."""
    (clone / "bin").mkdir()
    for tool in ("make", "uname", "sed", "find"):
        (clone / "bin" / tool).symlink_to(shutil.which(tool))
    return clone / "bin"


@pytest.mark.long
def test_building_gets_no_test_tools_and_tests_do_without_a_peer_that_has_no_wheel(clone: Path) -> None:
    make(clone, CAN_BUILD)
    assert installed(clone) == {"anyio", "pyinstaller"}
    assert "libtorrent==1 has no wheel" in make(clone, ".venv/.can-test")
    assert installed(clone) == {"anyio", "pyinstaller", "pytest", "iroh"}
    make(clone, "setup")
    assert installed(clone) == TAGS.keys() - {"libtorrent"}
    assert "(once)" not in make(clone, "setup") + make(clone, "setup", PYTHON="")

    # A wrong hash is not taken for a missing wheel.
    (clone / "libtorrent-1-py3-none-any.whl").write_text("something else")
    (clone / ".venv/.can-test").unlink()
    assert "HASHES" in make(clone, "setup", fails=True)


@pytest.mark.long
def test_a_venv_is_replaced_if_it_is_unfinished_or_of_another_python(clone: Path) -> None:
    trace = clone / ".venv/trace"
    assert "make PYTHON=" in make(clone, CAN_BUILD, fails=True, PIP_FIND_LINKS="")
    trace.touch()
    make(clone, CAN_BUILD)
    assert not trace.exists()

    trace.touch()
    make(clone, "--what-if=requirements.lock", CAN_BUILD, PYTHON="")
    assert trace.exists()

    script(clone / ".venv/bin/python", "echo Python 3.99")
    make(clone, CAN_BUILD)
    assert not trace.exists()
    assert installed(clone) == {"anyio", "pyinstaller"}


@pytest.mark.parametrize("goal", ["demo", "chat", "binary", "packages", "npm-packages", "npm-folder"])
def test_commands_that_only_build_stop_at_the_first_stage(clone: Path, goal: str) -> None:
    steps = make(clone, "--dry-run", goal)
    assert re.findall(r"set_up\.py (\w+)", steps) == ["build"]
    assert ("--one-file" in steps) == ("--archive" in steps) == (goal == "packages")


def test_commands_that_run_python_of_the_tests_set_up_their_tools() -> None:
    text = "".join(file.read_text() for file in (ROOT / "Makefile", *ROOT.glob("build/make/*.mk")))
    rules = re.findall(r"^([a-z -]+): (.*)\n((?:\t.*\n)+)", text, re.MULTILINE)
    needs = {name: line for name, line, recipe in rules if "$(PY)" in recipe and "test" in recipe}
    assert "bench-rpc" in needs
    assert [
        name for name, line in needs.items() if not re.search("CAN_(TEST|LINT|PLOT)|released", line)
    ] == []


@pytest.mark.parametrize("goal", ["demo", "chat", "board", "plugin-test", "app-test", "sendme", "dumbpipe"])
def test_the_paths_of_the_clone_and_the_home_stay_one_word(clone: Path, goal: str) -> None:
    for name in ("host-example", "packages"):
        (clone / name).symlink_to(ROOT / name)
    words = shlex.split(make(clone, "--dry-run", goal), comments=True)
    paths = [word for word in words if str(clone.parent) in word]
    assert paths
    assert [word for word in paths if str(clone) not in word] == []


def test_windows_gets_its_own_names(clone: Path) -> None:
    assert 'kukuri-sidecar.exe" node' in make(clone, "--dry-run", "demo", OS="Windows_NT")
    assert "--one-file" not in make(clone, "--dry-run", "packages", OS="Windows_NT")


@pytest.mark.parametrize(("system", "code"), [("Linux", 1), ("Darwin", 0), ("MINGW64_NT", 0)])
def test_only_linux_is_asked_for_webkitgtk(clone: Path, bare: Path, system: str, code: int) -> None:
    script(bare / "uname", f"echo {system}")
    done = subprocess.run([clone / "build/need.sh", "webkit"], env={"PATH": bare}, capture_output=True)
    assert (done.returncode, b"Xvfb" in done.stderr) == (code, False)


def test_one_message_names_all_that_a_bare_debian_lacks(clone: Path, bare: Path) -> None:
    said = make(clone, "npm-packages", fails=True, PATH=str(bare), PYTHON="")
    assert "apt-get install python3 python3-venv libpython3-dev binutils\n" in said
    assert "missing: Node.js" in said
    assert "missing: npm" in said
    assert not (clone / ".venv").exists()


def test_an_intel_mac_is_told_what_compiles_cryptography(clone: Path, bare: Path) -> None:
    def is_told(machine: str, openssl: Path) -> bool:
        script(bare / "uname", f"echo Darwin {machine}")
        return "Intel Mac" in make(clone, "demo", fails=True, PATH=str(bare), OPENSSL_DIR=str(openssl))

    assert not is_told("arm64", clone)
    assert is_told("x86_64", clone)
    script(bare / "cargo", "true")
    assert is_told("x86_64", clone / "absent")
    assert not is_told("x86_64", clone)


@pytest.mark.parametrize(("all_peers", "outcome"), [("", "Skipped"), ("1", "Failed")])
def test_a_peer_without_a_wheel_skips_tests_but_fails_ci(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, all_peers: str, outcome: str
) -> None:
    monkeypatch.delenv("KUKURI_TEST_STRICT", raising=False)
    monkeypatch.setenv("KUKURI_TEST_ALL_PEERS", all_peers)
    monkeypatch.setattr(wheels, "IROH_WHEELS", tmp_path)
    (tmp_path / "absent.no-wheel").touch()
    for ask in (wheels.need, wheels.wheel_folder):
        with pytest.raises((pytest.skip.Exception, pytest.fail.Exception), match="has no wheel") as caught:
            ask("absent")
        assert caught.typename == outcome
