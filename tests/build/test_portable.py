"""The scripts that `make portable` needs besides PyInstaller, tested without a build."""

import importlib.util
import json
import sys
from pathlib import Path
from types import ModuleType

import pytest

ROOT = Path(__file__).parents[2]


def load(name: str) -> ModuleType:
    spec = importlib.util.spec_from_file_location(name, ROOT / "build" / f"{name}.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_each_platform_gets_what_it_needs_and_no_tools() -> None:
    lock = (ROOT / "requirements.lock").read_text()
    linux, windows = (
        {text.partition("==")[0]: text for text in load("frozen_requirements").needed(lock, platform)}
        for platform in ("linux", "win32")
    )
    assert linux.keys() >= {"aioquic", "pyinstaller", "cffi", "rpds-py"}
    assert windows.keys() >= {"aioquic", "pyinstaller", "pefile", "pywin32-ctypes"}
    assert not (linux.keys() | windows.keys()) & {"pytest", "mypy", "trio", "matplotlib", "libtorrent"}
    assert "pefile" not in linux
    for text in (*linux.values(), *windows.values()):
        assert "--hash=sha256:" in text
        assert ";" not in text


@pytest.mark.parametrize(("symbol", "newest"), [("GLIBC_2.28", 28), ("GLIBC_2.29", 29), ("GLIBC_2.2.5", 2)])
def test_the_glibc_that_a_library_needs(tmp_path: Path, symbol: str, newest: int) -> None:
    (tmp_path / "library.so").write_bytes(b"\x7fELF\0GLIBC_2.2.5\0" + symbol.encode() + b"\0GLIBC_PRIVATE\0")
    (tmp_path / "notes.txt").write_bytes(b"\0GLIBC_2.99\0")
    assert load("oldest_glibc").needs(tmp_path) == {"library.so": newest}


@pytest.mark.long
def test_libraries_of_conda_are_named_with_their_licence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The layout is that of conda: a record per installed package, and its licence in the package cache."""
    library, licence = (
        tmp_path / "lib" / "libffi.so.8.2.0",
        tmp_path / "pkgs" / "info" / "licenses" / "LICENSE",
    )
    record = {
        "name": "libffi",
        "version": "3.7.0",
        "build": "h81df57d_1",
        "subdir": "linux-64",
        "license": "MIT",
        "files": ["lib/libffi.so.8.2.0"],
        "extracted_package_dir": str(tmp_path / "pkgs"),
    }
    for path, text in (
        (library, ""),
        (licence, "libffi - Copyright (c) Anthony Green"),
        (tmp_path / "conda-meta" / "libffi.json", json.dumps(record)),
    ):
        path.parent.mkdir(parents=True)
        path.write_text(text)
    monkeypatch.setattr(sys, "base_prefix", str(tmp_path))

    load("sbom").collect([str(library)], "1.0.0", ROOT / "LICENSE", tmp_path / "papers")

    parts = json.loads((tmp_path / "papers" / "sbom.json").read_text())["components"]
    (libffi,) = [part for part in parts if part["name"] == "libffi"]
    assert (libffi["version"], libffi["licenses"]) == ("3.7.0", [{"license": {"name": "MIT"}}])
    assert libffi["purl"].startswith("pkg:conda/libffi@3.7.0?")
    assert "Anthony Green" in (tmp_path / "papers" / "licences" / "libffi.txt").read_text()


@pytest.mark.long
@pytest.mark.skipif(not Path("/usr/share/doc/libssl3/copyright").exists(), reason="needs Debian's OpenSSL")
def test_the_libraries_of_the_systems_python_are_listed_with_whole_licences(tmp_path, monkeypatch):
    monkeypatch.setattr("sys.base_prefix", "/usr")
    libraries = [str(next(Path("/usr/lib").glob(f"*/{name}"))) for name in ("libssl.so.3", "libz.so.1")]
    load("sbom").collect(libraries, "1.0.0", ROOT / "LICENSE", tmp_path)
    parts = json.loads((tmp_path / "sbom.json").read_text())["components"]
    assert {part["name"] for part in parts} == {"python", "libssl3", "zlib1g"}
    assert "END OF TERMS AND CONDITIONS" in (tmp_path / "licences" / "libssl3.txt").read_text()
