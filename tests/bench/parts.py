"""The parts of `make bench-check`: what each measures, and which other programs it needs."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path

import builds
import compare
from budgets import reference_row
from footprint import folder_size, idle
from host import PING, Program
from rows import Row, median
from starts import evict, resident, time_start, warm_starts

# The reference for times; other work needs a new `reference_ms` in budgets.toml.
# Node's start would not do, because it triples where NODE_EXTRA_CA_CERTS is set.
_MODULES = "argparse, asyncio, dataclasses, http.client, json, logging, pathlib, ssl"
_REFERENCE = ["-I", "-S", "-u", "-c", f"import {_MODULES}; print(input()); input()"]
REFERENCE_STARTS = 3  # after each turn of a part
TIMING_THE_BINARY = {"start", "hosts", "signed", "idle"}  # The other parts with times run from source.
Between = Callable[[], None]


def _python_of(binary: Path) -> str:
    """Return the Python that should have frozen a program."""
    is_shipped = builds.is_shipped(binary) and builds.SHIPPED_PYTHON.exists()
    return str(builds.SHIPPED_PYTHON) if is_shipped else sys.executable


def _reference(part: str, binary: Path) -> Program:
    return Program([_python_of(binary) if part in TIMING_THE_BINARY else sys.executable, *_REFERENCE], PING)


def _start(binary: Path, is_quick: bool, _between: Between) -> Iterator[Row]:
    sidecar = Program([str(binary)], PING)
    evict(binary.parent)  # the state of the page cache changes RSS by up to 4.5 MiB
    yield from resident(sidecar, {})
    others = {"the reference": _reference("start", binary)}
    *own, reference = warm_starts(sidecar, others, 3 if is_quick else 21)
    yield from own
    yield replace(reference, name=reference_row("start"))
    yield from idle(sidecar)


def _signed(binary: Path, is_quick: bool, between: Between) -> Iterator[Row]:
    import signed  # late, like the next ones, so that `missing` can report an incomplete environment

    variants = ("unsigned", "rust", "signed", "private", "history", "release")
    seconds, turns = (1.0, 1) if is_quick else (signed.SECONDS, signed.TURNS)
    return signed.measure([str(binary)], variants, seconds, turns, between)


def _lookups(_binary: Path, is_quick: bool, _between: Between) -> list[Row]:
    import anyio
    from lookups import look_ups

    return anyio.run(look_ups, 1 if is_quick else 5)


def _idle(binary: Path, is_quick: bool, between: Between) -> list[Row]:
    import open_rooms

    return open_rooms.measure(binary, is_quick, between)


def _sixty(binary: Path, is_quick: bool, _between: Between) -> Iterator[Row]:
    import sixty
    from sixty_host import Version

    frozen = Version("frozen", [str(binary)], binary.parent)
    return sixty.measure([frozen], ["small"], sixty.USES, 1 if is_quick else 5)


PARTS: dict[str, Callable[[Path, bool, Between], Iterable[Row]]] = {
    "start": _start,
    "size": lambda binary, *_: [folder_size(binary.parent)],
    "stream": lambda _, is_quick, _between: compare.streams([compare.OURS], is_quick),
    "hub": lambda _, is_quick, between: compare.hubs([compare.OURS], is_quick, between),
    "hosts": compare.hosts,
    "signed": _signed,
    "idle": _idle,
    "sixty": _sixty,
    "lookups": _lookups,
}


def measure(part: str, binary: Path, is_quick: bool) -> Iterator[Row]:
    """Yield the part's rows, and the reference's if the part has had it timed between its turns."""
    wall_ms: list[float] = []
    cpu_ms: list[float] = []
    reference = _reference(part, binary)

    def time_reference() -> None:
        for _ in range(REFERENCE_STARTS):
            time_start(reference, wall_ms, cpu_ms)

    yield from PARTS[part](binary, is_quick, time_reference)
    if not wall_ms:
        return
    p50, cpu = median(wall_ms), median(cpu_ms)
    yield Row(
        reference_row(part), f"p50 {p50:.0f} ms  (CPU {cpu:.0f})", figures={"p50_ms": p50, "cpu_ms": cpu}
    )


def missing(parts: Collection[str], binary: Path) -> Iterator[str]:
    """Yield each program that the parts need and this machine lacks, with the remedy."""
    needs = [
        ("the frozen program: run make binary", binary.exists(), "start size hosts signed idle sixty"),
        ("unshare, nsenter and ip", all(map(shutil.which, ("unshare", "nsenter", "ip"))), "sixty"),
        ("openssl, for the relay's certificate", shutil.which("openssl"), "signed sixty"),
        (
            "the native Rust peer: run tests/peers/build_rust_peers.sh --release",
            compare.rust_peer(),
            "hosts signed",
        ),
        ("the iroh wheel: run make setup", find_spec("iroh"), "stream hub"),
        ("uvloop, on which the iroh wheel runs: run make setup", find_spec("uvloop"), "stream hub"),
        ("libtorrent: run make setup", find_spec("libtorrent"), "lookups"),
        ("bittorrent-dht: install Node and npm", shutil.which("node") and shutil.which("npm"), "lookups"),
    ]
    yield from (what for what, found, users in needs if not found and set(users.split()) & set(parts))
    # Builds of Python differ by half in speed, so a slower one as the reference would excuse a slow program.
    is_timed = binary.exists() and TIMING_THE_BINARY & set(parts)
    if is_timed and (frozen := _frozen_python(binary)) != _version_of(_python_of(binary)):
        yield f"Python {frozen} as the reference: run the bench with the Python that froze the program"


def _version_of(python: str) -> str:
    return subprocess.check_output([python, "--version"], text=True).split()[1]


def _frozen_python(binary: Path) -> str:
    sbom = json.loads(subprocess.run([binary, "--sbom"], check=True, capture_output=True).stdout)
    return next(str(one["version"]) for one in sbom["components"] if one["name"] == "python")
