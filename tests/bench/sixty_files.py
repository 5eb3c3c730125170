"""`make bench-sixty-files`: 60 groups whose messages name 20,000 files, and the traffic of receipts. Linux.

Half of the files are the device's own, as many as its store takes, and nobody takes any of them, which is the
most work. It holds a quarter as spare copies, and lacks the rest.
"""

from __future__ import annotations

import argparse
import json
import shutil
import time
from asyncio import gather, sleep
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from random import Random

import builds
import sixty_uses
from blake3 import blake3
from compare import machine
from rows import Row
from sixty import _isolated, _release
from sixty_groups import GROUPS, device, set_clock
from sixty_host import Sidecar, Version, require
from sixty_profiles import _cached, nearly_empty

from kukuri_sidecar.proto.pins import PinKind
from kukuri_sidecar.rooms.blobs.constants import MAX_BLOBS
from kukuri_sidecar.rooms.blobs.directory import DATA_SUFFIX
from kukuri_sidecar.rooms.blobs.records import Use
from kukuri_sidecar.rooms.room_files.spares import MAX_SPARES
from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.blob_request import encode_blob_ticket
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from sim import safe_files
from sim.family import founder
from sim.town.town import Town, run

FILES, FILE_BYTES, FILES_PER_MESSAGE = 20_000, 1_000, 10
IDLE_S, MOST_IDLE_PERCENT, MOST_START = 60.0, 5.0, 1.1
QUIET_HOURS, MOST_MB = 6, 100


async def _share(town: Town, folder: Path) -> None:
    set_clock(town, 1)
    ada, rng = await device(town, folder, "ada").start(), Random(1)
    with ada._running():
        store = await ada.sidecar.node.blobs.transfers.loaded()
    rooms, friend = list(json.loads((folder / "rooms.json").read_text())), EndpointAddr(EndpointId(bytes(32)))

    async def ticket(number: int, topic: str) -> str:
        data = rng.randbytes(FILE_BYTES)
        if number < MAX_BLOBS:
            return (await ada.call("blob.add", topic_id=topic, data_b64=b64encode(data).decode()))["ticket"]
        blob_hash = BlobHash(blake3(data).digest())
        if number < MAX_BLOBS + MAX_SPARES:
            with ada._running():
                store.directory.write(blob_hash.hex() + DATA_SUFFIX, data)
                store.keep(blob_hash, FILE_BYTES, Use(topic, topic, PinKind.SPARE), None)
        return encode_blob_ticket(friend, blob_hash)

    for first in range(0, FILES, FILES_PER_MESSAGE):
        topic = rooms[first // FILES_PER_MESSAGE % GROUPS]
        tickets = [await ticket(first + at, topic) for at in range(FILES_PER_MESSAGE)]
        await ada.say(topic, json.dumps(tickets).encode(), if_isolated="queue", if_busy="wait")
        ada.events.clear()
    await sleep(5)
    await gather(*(ada.call("topic.sync", topic_id=one, timeout_ms=0) for one in rooms))
    await ada.quit()


def _fill(folder: Path) -> None:
    shutil.copytree(
        nearly_empty(), folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("done", "ready")
    )
    run(_share, 3, folder)


def _start(versions: list[Version], made: Path, turns: int) -> Row:
    ours, old = (
        sixty_uses.bare_start(one.without_relay(), made / "ada", turns).cpu_s or 0 for one in versions
    )
    value = f"{ours:.2f} s beside {old:.2f} s: {ours / old:.2f}x"
    return Row("CPU time of initialize", value, f"at most {MOST_START}x", ours <= MOST_START * old)


def _refused(version: Version, made: Path) -> Iterator[Row]:
    with sixty_uses.scratch() as folder, Sidecar(version) as phone:
        phone.initialize(shutil.copytree(made / "phone", folder / "phone"))
        phone.ask("config.set", patch={"limits": {"spare_bytes": 0}})
        with sixty_uses.on_a_copy(version, made / "ada") as ada:
            rooms = sixty_uses.open_rooms(ada, [phone.address()])
            sixty_uses._meet(ada, {phone.address().partition("@")[0]})
            sixty_uses.in_all(ada, rooms, "topic.sync")
            ada.rest(15)
            before_s, began = ada.cpu_s(), time.monotonic()
            ada.rest(IDLE_S)
            percent = 100 * (ada.cpu_s() - before_s) / (time.monotonic() - began)
            told = sixty_uses.in_all(ada, rooms, "topic.sync")
            require(
                all(any(x["state"] == "no_room" for x in one["unsent_files"]) for one in told),
                "refused files",
            )
            require(ada.ask("blob.usage")["spare_bytes"] == MAX_SPARES * FILE_BYTES, "all spare copies")
            mb = ada.cost().mb
    yield Row("peak memory", f"{mb:.1f} MB", f"under {MOST_MB} MB", mb < MOST_MB)
    yield Row(
        "idle CPU", f"{percent:.2f} % of a core", f"{MOST_IDLE_PERCENT} %", percent <= MOST_IDLE_PERCENT
    )


async def _quiet_bytes(town: Town, holder: str, has_file: bool) -> float:
    """Return the bytes a day at the router of an author whose group has one other device online."""
    ada = await founder(town)
    other = await (safe_files.keeper_of if holder == "keeper" else safe_files.member)(town, ada)
    if holder == "nobody":
        await safe_files.limit(other, spare_bytes=0)
    await (safe_files.share(ada) if has_file else sleep(0))
    await sleep(3_600)
    ada.laptop.router.bytes.clear()
    await sleep(QUIET_HOURS * 3_600)
    return ada.laptop.router.bytes.total() * 24 / QUIET_HOURS


def _traffic() -> Iterator[Row]:
    for holder in ("member", "keeper", "nobody"):
        without, with_file = (run(_quiet_bytes, 0, holder, one) for one in (False, True))
        value = f"{(with_file - without) / 1e3:.0f} kB a day, beside {without / 1e3:.0f} kB"
        yield Row(f"a quiet group's file that {holder} holds", value)


def main() -> int:
    """Return 1 if a budget is broken."""
    parser = argparse.ArgumentParser(description=__doc__)
    parts = ("start", "refused", "traffic")
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    parser.add_argument("--turns", type=int, default=5, help="starts, of which the median counts")
    parser.add_argument(
        "--binary", type=Path, required=True, help="a frozen program; make names the shipped build"
    )
    arguments = parser.parse_args()
    binary = arguments.binary.resolve()
    print(machine(), builds.described(binary), sep="\n")
    rows = list(_traffic()) if "traffic" in arguments.only else []
    if {"start", "refused"} & set(arguments.only):
        made = _cached("files", [__file__], _fill)
        versions = [Version("frozen", [str(binary)], binary.parent)]
        with _isolated(versions + [_release(binary) for _ in {"start"} & set(arguments.only)]) as versions:
            rows += [_start(versions, made, arguments.turns)] if "start" in arguments.only else []
            rows += _refused(versions[0], made) if "refused" in arguments.only else []
    print(*rows, sep="\n")
    return int(any(one.fails for one in rows))


if __name__ == "__main__":
    raise SystemExit(main())
