"""Unpacks the archives of this folder in the town, and compares a node with what a release has reported."""

import json
import tarfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from functools import cache, wraps
from inspect import Parameter, signature
from math import inf
from pathlib import Path
from typing import Any
from unittest.mock import patch

import anyio

from kukuri_sidecar.rooms.replication import two_cores
from peers.sidecar import Json, Sidecar
from sim.town.host import NO_SERVERS, Host
from sim.town.loop import RUNNING
from sim.town.processes import run_test
from sim.town.town import Town

FOLDER = Path(__file__).absolute().parent
PASSWORD = "correct horse"
ALBUM = {"rose.txt": b"a rose", "beds/tulip.txt": b"a tulip"}
# These count from the start of a run, or describe its neighbours.
PER_RUN = {"version", "roles"}


def archives_with(part: str) -> list[str]:
    """Return the releases whose archive has this file or folder."""
    return [
        one.name.removesuffix(".tar.xz") for one in sorted(FOLDER.glob("*.tar.xz")) if part in _names(one)
    ]


@cache
def _names(path: Path) -> list[str]:
    with tarfile.open(path) as archive:
        return archive.getnames()


def unpack(name: str, folder: Path, town: Town | None = None) -> Json:
    """Return what the release has reported, and set the clocks to its time, as its data expires."""
    (path,) = FOLDER.rglob(f"{name}.tar.xz")
    with tarfile.open(path) as archive:
        archive.extraction_filter = lambda member, _: member  # The modes are part of the data.
        archive.extractall(folder)  # noqa: S202 - our own archive
    expected = json.loads((folder / "expected.json").read_bytes())
    town = town or RUNNING.get().laptop.town
    town.skip_days((expected["written_s"] + 10 - town.unix_s) / 86_400)
    return expected


def on_virtual_clock(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Run a test like the twin of a `virtual` one. With real processes it would depend on the date."""

    @wraps(test)
    def plain(seed: int, **arguments: Any) -> None:
        with patch.object(two_cores, "SHARED_CHECKS", inf):  # The town has no threads.
            run_test(lambda: test(**arguments), seed)

    seed = Parameter("seed", Parameter.POSITIONAL_OR_KEYWORD)
    plain.__signature__ = signature(test).replace(parameters=[seed, *signature(test).parameters.values()])
    return plain


def laptop_with(town: Town, profile: Path, config: Json | None = None) -> Any:
    """Return a laptop of the town that uses this profile and the key in it."""
    laptop = town.laptop(NO_SERVERS | (config or {}), router="none")
    laptop._profile, laptop._seed = profile, None
    return laptop


@asynccontextmanager
async def host_with(town: Town, profile: Path, config: Json | None = None) -> AsyncIterator[Host]:
    host = Host(laptop_with(town, profile, config))
    await host.laptop.start()
    host.info = await host.call("node.info")
    yield host
    await host.laptop.quit()


def differences(found: Any, wanted: Any, where: str) -> Iterator[str]:
    """Fields that the release did not report do not count, but every entry of a list does."""
    if isinstance(found, dict) and isinstance(wanted, dict):
        for name in sorted(wanted.keys() - PER_RUN):
            yield from differences(found.get(name, "no such field"), wanted[name], f"{where}.{name}")
    elif isinstance(found, list) and isinstance(wanted, list) and len(found) == len(wanted):
        for at, pair in enumerate(zip(found, wanted, strict=True)):
            yield from differences(*pair, f"{where}[{at}]")
    elif found != wanted:
        yield f"{where} is {found!r}, and was {wanted!r}"


async def assert_answers(host: Sidecar, answers: list[Json]) -> None:
    """Make each call that the release has answered, and expect the same."""
    assert answers
    await anyio.sleep(1)
    changed = []
    for one in answers:
        found, wanted = await host.call(one["method"], **one["params"]), one["result"]
        if one["method"] == "topic.list":  # Its order is not stored.
            for result in (found, wanted):
                result["topics"].sort(key=lambda row: row["topic_id"])
        changed += differences(found, wanted, one["method"])
    assert not changed, "\n".join(changed)
