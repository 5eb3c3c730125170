"""Make what app developers install out of frozen programs: `make packages`.

    python build/packages.py OUT FROZEN_FOLDER... [--archive] [--one-file PROGRAM] [--registry] [--only-npm]

Writes the npm package and the one for pages in Tauri; for each program a platform package for npm, a wheel
and with ``--archive`` a tar.xz or zip; with ``--one-file`` a copy named for Tauri's externalBin; at last
SHA256SUMS. Equal input gives equal bytes: no time, user or order of the build gets in. The program itself
tells its platform: any system can pack what another one froze.
"""

import argparse
import base64
import gzip
import hashlib
import io
import json
import re
import shlex
import shutil
import struct
import sys
import tarfile
import tomllib
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

ROOT = Path(__file__).parents[1]
NODE, PYTHON = ROOT / "packages" / "node", ROOT / "packages" / "python"
TAURI_PAGE = ROOT / "host-example" / "tauri-plugin-kukuri" / "guest-js"
NPM_FOLDERS = ("inspector", "page", "stores", "tables", "vite")  # the subfolders that are packed
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
VERSION = PROJECT["version"]
TIME = 315_532_800  # 1980, the first year that a zip file can hold
PORTABLE_GLIBC = 28  # build/freeze_for.sh allows no newer glibc than 2.28
EXECUTABLE, PLAIN = 0o755, 0o644
ENTRY_POINTS = b"""[console_scripts]
kukuri-sidecar = kukuri_client.find:main

[pyinstaller40]
hook-dirs = kukuri_client._pyinstaller:hook_dirs
"""


@dataclass(frozen=True)
class Target:
    """One platform, as Rust, npm and pip call it."""

    triple: str
    npm_os: str
    npm_cpu: str
    wheel: str  # {} is the oldest system that it runs on: a glibc, a macOS
    machine: str  # in pip's markers, whose `sys_platform` is the same as npm_os

    @property
    def npm_name(self) -> str:
        return f"kukuri-sidecar-{self.npm_os}-{self.npm_cpu}"


TARGETS = {  # by the format of its programs and the number that this has for the processor
    ("ELF", 62): Target("x86_64-unknown-linux-gnu", "linux", "x64", "manylinux_{}_x86_64", "x86_64"),
    ("ELF", 183): Target("aarch64-unknown-linux-gnu", "linux", "arm64", "manylinux_{}_aarch64", "aarch64"),
    ("Mach-O", 0x0100_0007): Target("x86_64-apple-darwin", "darwin", "x64", "macosx_{}_x86_64", "x86_64"),
    ("Mach-O", 0x0100_000C): Target("aarch64-apple-darwin", "darwin", "arm64", "macosx_{}_arm64", "arm64"),
    ("PE", 0x8664): Target("x86_64-pc-windows-msvc", "win32", "x64", "win_amd64", "AMD64"),
}
MACH_O = b"\xcf\xfa\xed\xfe"
LC_VERSION_MIN_MACOSX, LC_BUILD_VERSION = 0x24, 0x32


@dataclass(frozen=True)
class Entry:
    """A file of a package, or a symbolic link."""

    name: str
    data: bytes
    mode: int = PLAIN
    link: str = ""


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("out", type=Path)
    parser.add_argument("programs", type=Path, nargs="+", help="folders of frozen builds")
    parser.add_argument("--archive", action="store_true")
    parser.add_argument("--one-file", type=Path)
    parser.add_argument("--registry", action="store_true", help="the packages are going to be published")
    parser.add_argument("--only-npm", action="store_true", help="no wheel, and no package for Tauri")
    arguments = parser.parse_args()
    version, out = VERSION, arguments.out.resolve()
    one_file = target_of(arguments.one_file.read_bytes()) if arguments.one_file else None
    if one_file and one_file.npm_os == "win32":
        parser.error("--one-file: on Windows it outlives whoever kills it")
    # Read first, so that swapped arguments fail before the program is deleted.
    programs = dict(read_program(folder) for folder in arguments.programs)
    shutil.rmtree(out, ignore_errors=True)
    out.mkdir(parents=True)

    client = out / f"kukuri-sidecar-{version}.tgz"
    write_tar(client, npm_sources(NODE, node_client(version, list(programs), arguments.registry)))
    if not arguments.only_npm:
        write_tar(
            out / f"tauri-plugin-kukuri-api-{version}.tgz", npm_sources(TAURI_PAGE, {"version": version})
        )
    advice = [f"\nThe packages and their SHA256SUMS are in {out}"]
    for target, program in programs.items():
        platform = out / f"{target.npm_name}-{version}.tgz"
        write_tar(platform, node_program(version, target, without_links(program)))
        ways = {"npm install": [client, platform], "yarn add": [client, platform]}
        if not arguments.only_npm:
            ways["pip install"] = [write_wheel(out, version, target, without_links(program))]
        if arguments.archive:
            write_archive(out, version, target, program)
        advice.append(needs(target, program))
        advice.append(f"In your project, on {target.triple}, type one of:")
        advice += [
            f"  {command} {shlex.join(file.as_posix() for file in files)}" for command, files in ways.items()
        ]
    if one_file:
        shutil.copy(arguments.one_file, out / f"kukuri-sidecar-{one_file.triple}")
    sums = [
        f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in sorted(out.iterdir())
    ]
    (out / "SHA256SUMS").write_text("".join(sums))
    print(*advice, sep="\n")


def needs(target: Target, program: list[Entry], command: str = "make packages") -> str:
    """Say which system the program needs, and how to build for older ones."""
    start = f"The program for {target.triple} needs"
    if target.npm_os == "win32":
        return f"{start} Windows 10 or newer."
    if target.npm_os == "darwin":
        return f"{start} macOS {oldest_macos(program).replace('_', '.')} or newer."
    minor = int(oldest_glibc(program).partition("_")[2])
    text = f"{start} glibc 2.{minor} or newer."
    if minor <= PORTABLE_GLIBC:
        return text
    chosen = f"PLATFORMS={'linux-64' if target.npm_cpu == 'x64' else 'linux-aarch64'}"
    return (
        f"{text} It does not start on an older Linux.\n"
        f"Before you ship it, run `make portable {chosen}` and `{command} {chosen}` in the clone."
    )


def write_archive(out: Path, version: str, target: Target, program: list[Entry]) -> None:
    folder = f"kukuri-sidecar-{version}-{target.triple}"
    entries = [replace(entry, name=f"{folder}/{entry.name}") for entry in program]
    if target.npm_os == "win32":  # Windows 10 itself unpacks no xz
        write_zip(out / f"{folder}.zip", entries)
    else:
        write_tar(out / f"{folder}.tar.xz", entries)


def read_program(folder: Path) -> tuple[Target, list[Entry]]:
    """Return the platform and the files of a frozen build."""
    program = list(read(folder))
    return target_of((folder / executable(program)).read_bytes()), program


def read(folder: Path) -> Iterator[Entry]:
    """Every file and symbolic link below. A link to a file has its data too."""
    for path in sorted(folder.rglob("*")):
        name, link = (
            path.relative_to(folder).as_posix(),
            path.readlink().as_posix() if path.is_symlink() else "",
        )
        if path.is_file():
            yield Entry(name, path.read_bytes(), EXECUTABLE if path.stat().st_mode & 0o100 else PLAIN, link)
        elif link:
            yield Entry(name, b"", PLAIN, link)


def read_source(path: Path) -> bytes:
    """Read a file of the clone. Without `core.symlinks`, git writes a link as a file that holds its path."""
    data = path.read_bytes()
    return read_source(path.parent / data.decode()) if re.fullmatch(rb"\.\./[\w./-]+", data) else data


def without_links(program: list[Entry]) -> list[Entry]:
    """Put files in the place of links, which neither npm nor pip keeps.

    The folder of a macOS framework stays out: the program takes its library by a link beside that.
    """
    files = [entry for entry in program if entry.data or not entry.link]
    return [replace(entry, link="") for entry in files if ".framework/" not in entry.name]


def target_of(program: bytes) -> Target:
    """Tell where it runs by its format, and that one's number for the processor."""
    if program.startswith(b"\x7fELF"):
        return TARGETS["ELF", *struct.unpack_from("<H", program, 18)]
    if program.startswith(MACH_O):
        return TARGETS["Mach-O", *struct.unpack_from("<I", program, 4)]
    (header,) = struct.unpack_from("<I", program, 0x3C)
    return TARGETS["PE", *struct.unpack_from("<H", program, header + 4)]


# --- npm -----------------------------------------------------------------------------------------------


def npm_sources(folder: Path, changes: dict[str, object]) -> Iterator[Entry]:
    about = json.loads((folder / "package.json").read_text()) | changes
    yield Entry("package/package.json", json.dumps(about, indent=2).encode())
    yield Entry("package/LICENSE", (ROOT / "LICENSE").read_bytes())
    inner = [path for name in NPM_FOLDERS for path in (folder / name).rglob("*")]
    for path in sorted([*folder.iterdir(), *inner]):
        if path.suffix in (".mjs", ".cjs", ".mts", ".cts", ".ts", ".md", ".html", ".css"):
            name = path.relative_to(folder).as_posix()
            yield Entry(f"package/{name}", read_source(path), EXECUTABLE if name == "command.mjs" else PLAIN)


def node_client(version: str, built: list[Target], for_registry: bool) -> dict[str, object]:
    """Return the fields of the client's package.json that depend on the build.

    Yarn fails if an optional dependency is not in the registry. Unpublished platform packages are therefore
    optional peers, which no package manager downloads.
    """
    if for_registry:
        return {"version": version, "optionalDependencies": {target.npm_name: version for target in built}}
    peers = json.loads((NODE / "package.json").read_text())["peerDependencies"]
    peers |= {target.npm_name: version for target in TARGETS.values()}
    return {
        "version": version,
        "peerDependencies": peers,
        "peerDependenciesMeta": {name: {"optional": True} for name in peers},
    }


def node_program(version: str, target: Target, program: list[Entry]) -> Iterator[Entry]:
    about = {
        "name": target.npm_name,
        "version": version,
        "description": f"The program of kukuri-sidecar for {target.triple}",
        "license": "MIT",
        "os": [target.npm_os],
        "cpu": [target.npm_cpu],
        **({"libc": ["glibc"]} if target.npm_os == "linux" else {}),
        "main": f"program/{executable(program)}",  # findSidecar resolves it
        "preferUnplugged": True,  # yarn: a program cannot run from a zip file
    }
    yield Entry("package/package.json", json.dumps(about, indent=2).encode())
    for entry in program:
        yield Entry(f"package/program/{entry.name}", entry.data, entry.mode)


def executable(program: list[Entry]) -> str:
    return next(entry.name for entry in program if entry.name in ("kukuri-sidecar", "kukuri-sidecar.exe"))


# --- pip -----------------------------------------------------------------------------------------------


def python_sources() -> list[Entry]:
    names = [entry.name for entry in read(PYTHON) if entry.name.endswith((".py", ".pyi", "py.typed"))]
    return [Entry(name, read_source(PYTHON / name)) for name in names]


def write_wheel(out: Path, version: str, target: Target | None, program: list[Entry]) -> Path:
    """Write the client with the program inside, and a command that runs it (PEP 427).

    Without a target it is the client alone, for any system.
    """
    oldest = oldest_macos if target and target.npm_os == "darwin" else oldest_glibc
    tag = f"py3-none-{target.wheel.format(oldest(program)) if target else 'any'}"
    about = f"kukuri_sidecar-{version}.dist-info"
    extras = "".join(
        f"Provides-Extra: {extra}\n"
        + "".join(f'Requires-Dist: {need}; extra == "{extra}"\n' for need in needs)
        for extra, needs in PROJECT["optional-dependencies"].items()
    )
    metadata = (
        f"Metadata-Version: 2.4\nName: kukuri-sidecar\nVersion: {version}\n"
        "Summary: Serverless peer-to-peer topics for Python apps: the program, and a typed client\n"
        "License-Expression: MIT\nLicense-File: LICENSE\nRequires-Python: >=3.9\n"
        f"{extras}Description-Content-Type: text/markdown\n\n"
    )
    entries = [
        *python_sources(),
        *(Entry(f"kukuri_client/sidecar/{entry.name}", entry.data, entry.mode) for entry in program),
        Entry(f"{about}/METADATA", metadata.encode() + (PYTHON / "README.md").read_bytes()),
        Entry(
            f"{about}/WHEEL",
            f"Wheel-Version: 1.0\nGenerator: kukuri\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
        ),
        Entry(f"{about}/entry_points.txt", ENTRY_POINTS),
        Entry(f"{about}/licenses/LICENSE", (ROOT / "LICENSE").read_bytes()),
    ]
    record = "".join(f"{entry.name},sha256={digest(entry.data)},{len(entry.data)}\n" for entry in entries)
    entries.append(Entry(f"{about}/RECORD", f"{record}{about}/RECORD,,\n".encode()))
    wheel = out / f"kukuri_sidecar-{version}-{tag}.whl"
    write_zip(wheel, entries)
    return wheel


def digest(data: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()


def oldest_glibc(program: list[Entry]) -> str:
    """The newest symbol version that any file asks for, "2_35"; the same as auditwheel finds."""
    found = {(2, 17)}
    for entry in program:
        if entry.data.startswith(b"\x7fELF"):
            found |= {(2, int(minor)) for minor in re.findall(rb"GLIBC_2\.(\d+)", entry.data)}
    return "{}_{}".format(*max(found))


def oldest_macos(program: list[Entry]) -> str:
    """The newest macOS that any file asks for, "10_13". From 11 on pip knows whole ones: 11.3 is "12_0"."""
    files = [entry.data for entry in program if entry.data.startswith(MACH_O)]
    major, minor = divmod(max(asked for data in files for asked in asked_macos(data)), 256)
    return f"{major}_{minor}" if major < 11 else f"{major + (minor > 0)}_0"


def asked_macos(data: bytes) -> Iterator[int]:
    """Major * 256 + minor version, from the load commands of a Mach-O file (mach-o/loader.h)."""
    (count,), at = struct.unpack_from("<I", data, 16), 32
    for _ in range(count):
        command, size = struct.unpack_from("<2I", data, at)
        if command in (LC_VERSION_MIN_MACOSX, LC_BUILD_VERSION):
            (version,) = struct.unpack_from("<I", data, at + (8 if command == LC_VERSION_MIN_MACOSX else 12))
            yield version >> 8
        at += size


# --- archives ------------------------------------------------------------------------------------------


def write_zip(path: Path, entries: list[Entry]) -> None:
    print(f"packing {path.name} ...", flush=True)
    with zipfile.ZipFile(path, "w") as archive:
        for entry in entries:
            info = zipfile.ZipInfo(entry.name)  # its time is 1980
            info.create_system = 3  # Unix, which has modes
            info.external_attr = (0o100000 | entry.mode) << 16
            info.compress_type = zipfile.ZIP_DEFLATED
            archive.writestr(info, entry.data)


def write_tar(path: Path, entries: Iterator[Entry] | list[Entry]) -> None:
    print(f"packing {path.name} ...", flush=True)
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for entry in entries:
            info = tarfile.TarInfo(entry.name)
            info.mode, info.mtime = entry.mode, TIME
            if entry.link:
                info.type, info.linkname = tarfile.SYMTYPE, entry.link
            else:
                info.size = len(entry.data)
            tar.addfile(info, io.BytesIO(entry.data))
    if path.suffix == ".xz":
        import lzma

        path.write_bytes(lzma.compress(plain.getvalue(), preset=9))
    else:
        path.write_bytes(gzip.compress(plain.getvalue(), compresslevel=6, mtime=0))


if __name__ == "__main__":
    sys.exit(main())
