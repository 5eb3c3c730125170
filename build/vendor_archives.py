"""The tarballs and wheels in a project's vendor/.

A name has the version, the commit and a hash of the content. npm and pip keep what is installed as long as
its name or version is the same, so without the hash they would miss an upgrade within one version.
"""

import hashlib
import re
import subprocess
import tarfile
import tempfile
import zipfile
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import packages
from packages import ROOT, TARGETS, VERSION, Entry, Target

Program = tuple[Target, list[Entry]]
BUILD = r"(?P<version>\d+\.\d+\.\d+)[-+](?:g(?P<commit>[0-9a-f]+)\.)?h[0-9a-f]+"


@dataclass(frozen=True)
class Archive:
    name: str
    system: Target | None  # None is the client alone.
    version: str
    commit: str | None

    @property
    def origin(self) -> str:
        return (
            f"{self.version} of commit {self.commit}"
            if self.commit
            else f"{self.version} of an unknown commit"
        )

    @property
    def system_name(self) -> str:
        return self.system.triple if self.system else "any system"


def git(*arguments: str, stdin: str = "") -> str:
    """Return git's answer about the clone, or nothing if the clone was downloaded without its history."""
    if not (ROOT / ".git").exists():
        return ""
    try:
        done = subprocess.run(["git", *arguments], cwd=ROOT, input=stdin.encode(), capture_output=True)
    except FileNotFoundError:
        return ""
    return "" if done.returncode else done.stdout.decode()


@cache
def commit() -> str | None:
    return git("rev-parse", "HEAD")[:8] or None


def label(content: bytes) -> str:
    """The letters keep pip from reading digits as a number, and dropping their zeros."""
    return (f"g{commit()}." if commit() else "") + f"h{hashlib.sha256(content).hexdigest()[:8]}"


def npm_name(system: Target | None) -> str:
    return system.npm_name if system else "kukuri-sidecar"


def tarball(name: str) -> Archive | None:
    for system in (None, *TARGETS.values()):
        if found := re.fullmatch(rf"{npm_name(system)}-{BUILD}\.tgz", name):
            return Archive(name, system, found["version"], found["commit"])
    return None


def wheel(name: str) -> Archive | None:
    for system in (None, *TARGETS.values()):
        tag = system.wheel.format(r"\d+_\d+") if system else "any"
        if found := re.fullmatch(rf"kukuri_sidecar-{BUILD}-py3-none-{tag}\.whl", name):
            return Archive(name, system, found["version"], found["commit"])
    return None


def pack_tarballs(programs: list[Program]) -> Iterator[tuple[Archive, bytes]]:
    # Any version will do as a peer, or one stale program would stop `npm install` for the whole team.
    about = packages.node_client("*", [], for_registry=False) | {"version": VERSION}
    contents: dict[Target | None, Iterator[Entry]] = {None: packages.npm_sources(packages.NODE, about)}
    for target, program in programs:
        contents[target] = packages.node_program(VERSION, target, packages.without_links(program))
    with tempfile.TemporaryDirectory() as scratch:
        for system, entries in contents.items():
            path = Path(scratch, f"{npm_name(system)}-{VERSION}.tgz")
            packages.write_tar(path, entries)
            data = path.read_bytes()
            yield Archive(f"{path.stem}-{label(data)}.tgz", system, VERSION, commit()), data


def pack_wheels(programs: list[Program]) -> Iterator[tuple[Archive, bytes]]:
    """The wheel without a program is for all other systems, where its error says how to add one."""
    contents: list[tuple[Target | None, list[Entry]]] = [(None, []), *programs]
    with tempfile.TemporaryDirectory() as scratch:
        for system, program in contents:
            files = packages.without_links(program)
            content = "".join(
                f"{entry.name} {packages.digest(entry.data)}\n" for entry in packages.python_sources() + files
            )
            path = packages.write_wheel(Path(scratch), f"{VERSION}+{label(content.encode())}", system, files)
            yield Archive(path.name, system, VERSION, commit()), path.read_bytes()


def is_as_packed(path: Path) -> bool:
    """Our packer dates every file 1980, so one that somebody has edited or added shows."""
    if path.is_symlink():
        return False
    try:
        if path.suffix == ".whl":
            with zipfile.ZipFile(path) as archive:
                return {one.date_time for one in archive.infolist()} == {zipfile.ZipInfo().date_time}
        with tarfile.open(path) as tar:
            return {one.mtime for one in tar} == {packages.TIME}
    except (OSError, EOFError, zlib.error, tarfile.TarError, zipfile.BadZipFile):
        return False
