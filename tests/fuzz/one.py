"""Run one target, guided by coverage: `python -m fuzz.one NAME [options of libFuzzer] CORPUS`."""

from __future__ import annotations

import shlex
import sys

import atheris

with atheris.instrument_imports(include=["kukuri_sidecar", "aioquic"]):
    from fuzz.ordeal import endure, tighten
    from fuzz.targets import INPUTS_PER_LIFE, TARGETS


def main() -> None:
    """Fuzz until one of libFuzzer's limits is reached."""
    name, *options = sys.argv[1:]
    tighten()
    new_target, most = TARGETS[name], INPUTS_PER_LIFE.get(name)
    target, heard = new_target(), list[bytes]()

    def one_input(data: bytes) -> None:
        nonlocal target
        if len(heard) == most:
            heard.clear()
            target = new_target()
        endure(name, target, [data], heard if most else None)
        if most:
            heard.append(data)

    again = (
        f"{shlex.quote(sys.executable)} -m fuzz.one {name}"  # libFuzzer restarts itself with this to merge
    )
    atheris.Setup([again, *options], one_input)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
