"""Add or upgrade our packages in a project of `make new`: `make vendor`.

    vendor.py --check           refuse what cannot work, before the program is built
    vendor.py FROZEN_FOLDER...  put these programs, and this clone's client, into the project

The folder comes in VENDOR_DIR, so that no shell reads it again.
"""

import os
import shutil
import signal
import sys
from pathlib import Path

import vendor_tauri
from vendor_archives import Archive, Program, commit, is_as_packed
from vendor_manifests import Manifest, Npm, Pip, RefusedError

import packages
from packages import ROOT, VERSION

EXAMPLE = "make vendor DIR=../my-app"
REPEAT = "make vendor DIR=<your project>"


def open_project(folder: Path) -> Manifest:
    """Return the manifest that takes our packages from vendor/, or refuse the folder."""
    if not folder.is_dir():
        raise RefusedError(f"There is no folder {folder}. A relative path starts at the clone: {EXAMPLE}")
    for kind in (Npm, Pip):
        if (folder / kind.FILE).is_file() and (manifest := kind(folder)).archives():
            manifest.check()
            return manifest
    raise RefusedError(
        f"{folder} is not a project of `make new`: it has no {Npm.FILE} or {Pip.FILE} that takes "
        "kukuri-sidecar from vendor/. For other projects, see docs/install.md."
    )


def write(path: Path, data: bytes) -> None:
    """Replace the file in one step, and keep its mode and any link to it."""
    path = path.resolve()
    if path.is_file() and path.read_bytes() == data:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    part = path.with_name(".kukuri-sidecar.part")  # The next run reuses one that a kill has left.
    try:
        part.write_bytes(data)
        if path.exists():
            shutil.copymode(path, part)
        part.replace(path)
    finally:
        part.unlink(missing_ok=True)


def vendor(folder: Path, kind: type[Manifest], programs: list[Program]) -> list[str]:
    """Put the packages into the project, and return notes for the user.

    A file is written before any that names it, and deleted after them, so an interrupted run can be repeated.
    """
    packed = dict(kind.pack(programs))
    manifest = kind(folder)  # Packing takes seconds, in which an editor may have saved it.
    tauri, notes = vendor_tauri.changes(folder)
    before = manifest.archives()
    new = {archive.system: archive for archive in packed}
    archives = before | new
    for archive, data in packed.items():
        path = folder / "vendor" / archive.name
        if path.exists() and path.read_bytes() != data and not is_as_packed(path):
            raise RefusedError(f"{path} was changed after we packed it. Move it out of vendor/ first.")
    changes = {f"vendor/{archive.name}": data for archive, data in packed.items()} | tauri
    for name, content in (changes | {kind.FILE: manifest.naming(archives)}).items():
        if content is None:
            (folder / name).unlink(missing_ok=True)
        else:
            write(folder / name, content)
    for path in sorted((folder / "vendor").iterdir()):
        old = kind.archive(path.name)
        if old and new.get(old.system, old) != old:
            if is_as_packed(path):
                path.unlink()
            else:
                notes.append(f"vendor/{old.name} is not used. It is kept, as it may be your own work.")
    if (old := before.get(None)) and old.origin != new[None].origin:
        notes.append(f"The client was {old.origin}, and is now {new[None].origin}.")
    kept = [archive for system, archive in archives.items() if system not in new]
    return notes + [state_of(archive, folder) for archive in kept]


def state_of(archive: Archive, folder: Path) -> str:
    """Say whether another system's program fits the client."""
    start = f"The program for {archive.system_name}"
    remedy = "Run `make vendor` on that system, with this commit."
    if not (folder / "vendor" / archive.name).is_file():
        return f"{start} is missing: there is no vendor/{archive.name}. {remedy}"
    if (archive.version, archive.commit) != (VERSION, commit()):
        return f"{start} is stale: it is {archive.origin}. {remedy}"
    if not archive.commit:
        return f"{start} may be stale: without git, this clone cannot tell its commit."
    return f"{start} is of the same commit."


def main(arguments: list[str]) -> None:
    typed = os.environ.get("VENDOR_DIR", "").strip()
    if not typed:
        raise RefusedError(f"Name the folder of your project: {EXAMPLE}")
    folder = Path(os.path.realpath(ROOT / os.path.expanduser(typed)))
    kind = type(open_project(folder))
    if arguments == ["--check"]:
        vendor_tauri.changes(folder)
        return
    programs = [packages.read_program(Path(frozen)) for frozen in arguments]
    notes = vendor(folder, kind, programs)
    print("", *(packages.needs(*program, REPEAT) for program in programs), *notes, sep="\n")
    print(f"\nIn {folder}, now run `{kind.INSTALL}`. Then commit all that has changed.")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        main(sys.argv[1:])
    except RefusedError as error:
        sys.exit(f"{error}\nNothing was changed.")
    except (OSError, KeyboardInterrupt) as error:
        sys.exit(
            f"`make vendor` has not finished: {str(error) or 'interrupted'}. It is safe to run it again."
        )
