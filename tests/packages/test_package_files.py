"""What `make packages` makes of programs that other systems froze: pip itself says where a wheel belongs."""

import json
import os
import posixpath
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from kits.program_headers import MACOS, PROGRAMS, SILICON, elf, mach_o, version
from kukuri_sidecar import __version__
from peers.sidecar import ROOT

FRAMEWORK = "_internal/Python.framework"
LINKS = {  # as PyInstaller leaves them
    "_internal/Python": "Python.framework/Versions/3.11/Python",
    f"{FRAMEWORK}/Python": "Versions/Current/Python",
    f"{FRAMEWORK}/Resources": "Versions/Current/Resources",
    f"{FRAMEWORK}/Versions/Current": "3.11",
}


def pack(folder: Path, files: dict[str, bytes], *options: str) -> Path:
    program, out = folder / "program", folder / "packages"
    for name, data in files.items():
        (program / name).parent.mkdir(parents=True, exist_ok=True)
        (program / name).write_bytes(data)
        (program / name).chmod(0o755)
    for name, link in LINKS.items() if f"{FRAMEWORK}/Versions/3.11/Python" in files else ():
        (program / name).symlink_to(link)
    subprocess.run([sys.executable, ROOT / "build" / "packages.py", out, program, *options], check=True)
    return out


def pip_takes(wheel: Path, platform: str, target: Path) -> bool:
    command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--only-binary=:all:"]
    done = subprocess.run([*command, "--platform", platform, "--target", target, wheel], capture_output=True)
    return done.returncode == 0


@pytest.mark.long
@pytest.mark.parametrize(
    ("triple", "npm", "oldest", "older"),
    [
        ("aarch64-apple-darwin", "darwin-arm64", "macosx_11_0_arm64", "macosx_10_16_arm64"),
        ("x86_64-apple-darwin", "darwin-x64", "macosx_10_13_x86_64", "macosx_10_12_x86_64"),
        ("x86_64-unknown-linux-gnu", "linux-x64", "manylinux_2_28_x86_64", "manylinux_2_27_x86_64"),
        ("aarch64-unknown-linux-gnu", "linux-arm64", "manylinux_2_28_aarch64", "manylinux_2_27_aarch64"),
        ("x86_64-pc-windows-msvc", "win32-x64", "win_amd64", "win_arm64"),
    ],
)
def test_a_program_tells_where_it_runs(
    tmp_path: Path, triple: str, npm: str, oldest: str, older: str
) -> None:
    name = "kukuri-sidecar.exe" if "windows" in triple else "kukuri-sidecar"
    out = pack(tmp_path, {name: PROGRAMS[triple]}, "--archive")
    assert {path.name for path in out.glob(f"*{npm}*")} == {f"kukuri-sidecar-{npm}-{__version__}.tgz"}
    archive = f"kukuri-sidecar-{__version__}-{triple}"
    shutil.unpack_archive(out / (archive + (".zip" if "windows" in triple else ".tar.xz")), tmp_path)
    assert (tmp_path / archive / name).read_bytes() == PROGRAMS[triple]
    (wheel,) = out.glob("*.whl")
    assert pip_takes(wheel, oldest, tmp_path / "installed")
    assert (tmp_path / "installed" / "kukuri_client" / "sidecar" / name).read_bytes() == PROGRAMS[triple]
    assert not pip_takes(wheel, older, tmp_path / "older")


@pytest.mark.parametrize(
    ("triple", "library", "needed", "remedy"),
    [
        ("x86_64-unknown-linux-gnu", elf(62, "2.36"), "glibc 2.36", ["linux-64"]),
        ("aarch64-unknown-linux-gnu", elf(183, "2.29"), "glibc 2.29", ["linux-aarch64"]),
        ("x86_64-unknown-linux-gnu", elf(62, "2.9"), "glibc 2.28", []),
        ("x86_64-apple-darwin", b"", "macOS 10.13", []),
    ],
    ids=["Debian 12", "arm64", "portable", "macOS"],
)
def test_the_packer_names_the_oldest_system(tmp_path, capfd, triple, library, needed, remedy):
    pack(tmp_path, {"kukuri-sidecar": PROGRAMS[triple], "_internal/library": library}, "--only-npm")
    said = capfd.readouterr().out
    assert f"needs {needed} or newer" in said
    assert re.findall(r"make portable PLATFORMS=([\w-]+)", said) == remedy


def test_pyinstaller_finds_the_hook_of_the_wheel_and_the_hook_the_program(tmp_path: Path) -> None:
    program = {"kukuri-sidecar": PROGRAMS["x86_64-unknown-linux-gnu"], "_internal/module.abi3.so": b""}
    (wheel,) = pack(tmp_path, program).glob("*.whl")
    shutil.unpack_archive(wheel, tmp_path / "site", "zip")
    code = """import pathlib, runpy
from PyInstaller.building.build_main import discover_hook_directories
from PyInstaller.building.utils import format_binaries_and_datas
for folder, _ in discover_hook_directories():
    for hook in pathlib.Path(folder).glob("hook-kukuri_client.py"):
        print(*(name for name, _ in format_binaries_and_datas(runpy.run_path(str(hook))["datas"])))"""
    env = {**os.environ, "PYTHONPATH": str(tmp_path / "site")}
    bundled = subprocess.check_output([sys.executable, "-c", code], env=env, text=True).split()
    assert set(bundled) == {f"kukuri_client/sidecar/{name}" for name in program}


@pytest.mark.long
def test_a_framework_keeps_its_links_where_links_are_kept(tmp_path: Path) -> None:
    """In the archive. npm and pip have none: there the library stands where the program takes it, once."""
    library = mach_o(SILICON, 0x32, MACOS, version(11, 3), version(15, 0), 0)
    files = {
        "kukuri-sidecar": PROGRAMS["aarch64-apple-darwin"],
        "_internal/empty": b"",
        f"{FRAMEWORK}/Versions/3.11/Python": library,
        f"{FRAMEWORK}/Versions/3.11/Resources/Info.plist": b"<plist/>",
    }
    out = pack(tmp_path, files, "--archive")

    (archive,) = out.glob("*.tar.xz")
    subprocess.run(["tar", "-xf", archive, "--strip-components=1", "-C", tmp_path / "packages"], check=True)
    assert {name: os.readlink(out / name) for name in LINKS} == LINKS
    assert {name: (out / name).read_bytes() for name in files} == files

    flat = {"kukuri-sidecar": files["kukuri-sidecar"], "_internal/empty": b"", "_internal/Python": library}
    (wheel,) = out.glob("*.whl")
    assert pip_takes(wheel, "macosx_12_0_arm64", tmp_path / "installed")  # 11.3 has no name of its own
    installed = tmp_path / "installed" / "kukuri_client" / "sidecar"
    assert {
        str(path.relative_to(installed)): path.read_bytes() for path in installed.rglob("*") if path.is_file()
    } == flat
    with tarfile.open(next(out.glob("kukuri-sidecar-darwin-arm64-*.tgz"))) as package:
        held = {member.name: package.extractfile(member) for member in package if member.isfile()}
        program = {name: file.read() for name, file in held.items() if file and "/program/" in name}
        assert len(held) == len(package.getmembers())
    assert program == {f"package/program/{name}": data for name, data in flat.items()}


def test_programs_of_several_systems_share_their_client(tmp_path: Path) -> None:
    folders = [tmp_path / triple for triple in PROGRAMS]
    for folder, program in zip(folders, PROGRAMS.values(), strict=True):
        folder.mkdir()
        (folder / f"kukuri-sidecar{'.exe' * program.startswith(b'MZ')}").write_bytes(program)
    out = tmp_path / "packages"
    subprocess.run([sys.executable, ROOT / "build" / "packages.py", out, *folders, "--registry"], check=True)
    with tarfile.open(out / f"kukuri-sidecar-{__version__}.tgz") as client:
        about = client.extractfile("package/package.json")
        assert about
        wanted = {
            f"{name}-{version}.tgz" for name, version in json.load(about)["optionalDependencies"].items()
        }
    assert {path.name for path in out.glob("kukuri-sidecar-*-*.tgz")} == wanted
    assert len(list(out.glob("*.whl"))) == len(PROGRAMS)
    subprocess.run(["sha256sum", "--check", "--quiet", "SHA256SUMS"], cwd=out, check=True)


def test_the_npm_packages_hold_every_module_that_they_import_and_no_tests(tmp_path: Path) -> None:
    out = pack(tmp_path, {"kukuri-sidecar": PROGRAMS["x86_64-unknown-linux-gnu"]})
    for package in ("kukuri-sidecar", "tauri-plugin-kukuri-api"):
        with tarfile.open(out / f"{package}-{__version__}.tgz") as archive:
            texts = {one.name: archive.extractfile(one).read().decode() for one in archive}
        imported = {
            posixpath.normpath(f"{name}/../{path}")
            for name, text in texts.items()
            if name.endswith("js")
            for path in re.findall(r'(?:from |import\(|require\()"(\.[^"]+js)"', text)
        }
        assert "package/page/port.mjs" in imported
        assert imported <= texts.keys()
        assert not [name for name in texts if name.startswith(("package/test/", "package/testing/"))]


def test_windows_gets_no_one_file_program(tmp_path: Path) -> None:
    program = tmp_path / "program" / "kukuri-sidecar.exe"
    with pytest.raises(subprocess.CalledProcessError, match="exit status 2"):
        pack(tmp_path, {program.name: PROGRAMS["x86_64-pc-windows-msvc"]}, "--one-file", str(program))


def test_swapped_arguments_do_not_delete_the_program(tmp_path: Path) -> None:
    out = pack(tmp_path, {"kukuri-sidecar": PROGRAMS["x86_64-unknown-linux-gnu"]})
    assert subprocess.run([sys.executable, ROOT / "build/packages.py", tmp_path / "program", out]).returncode
    assert (tmp_path / "program/kukuri-sidecar").exists()


@pytest.mark.needs("links")
def test_a_clone_without_links_packs_the_same_bytes(tmp_path: Path) -> None:
    whole = pack(tmp_path, {"kukuri-sidecar": PROGRAMS["x86_64-unknown-linux-gnu"]})
    clone, guest = tmp_path / "clone", "host-example/tauri-plugin-kukuri/guest-js"
    for folder in ("build", "packages", "rpc-schema", guest):
        ignored = shutil.ignore_patterns("node_modules", "__pycache__")
        shutil.copytree(ROOT / folder, clone / folder, symlinks=True, ignore=ignored)
    for name in ("LICENSE", "pyproject.toml"):
        shutil.copy(ROOT / name, clone)
    links = {path: path.readlink() for path in clone.rglob("*") if path.is_symlink()}
    assert links
    for path, target in links.items():
        path.unlink()
        path.write_text(target.as_posix())
    subprocess.run([sys.executable, "build/packages.py", "out", tmp_path / "program"], cwd=clone, check=True)
    assert (clone / "out/SHA256SUMS").read_text() == (whole / "SHA256SUMS").read_text()
