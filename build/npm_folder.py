"""Write the files that the repository's own package.json exports: `npm_folder.py OUT FROZEN_FOLDER`.

An install from git or from a folder yields a single package, so the platform package is nested in the client.
It is not put into `node_modules` there, because electron-builder skips such a folder.
"""

import shutil
import sys
from collections.abc import Iterable
from pathlib import Path

from packages import NODE, VERSION, Entry, needs, node_program, npm_sources, read_program, without_links


def main(out: Path, frozen: Path) -> None:
    target, program = read_program(frozen)
    shutil.rmtree(out, ignore_errors=True)
    unpack(npm_sources(NODE, {"version": VERSION}), out)
    unpack(node_program(VERSION, target, without_links(program)), out / target.npm_name)
    print(needs(target, program), file=sys.stderr)  # `npm pack` prints its result on stdout.


def unpack(entries: Iterable[Entry], folder: Path) -> None:
    for entry in entries:
        path = folder / entry.name.removeprefix("package/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(entry.data)
        path.chmod(entry.mode)


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
