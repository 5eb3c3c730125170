"""What an app repeats all day, in a small room and in one of ten times the size (docs/performance.md).

    make bench-everyday [ARGS="--source --only send leave --hosts async page"]

Linux. The figures are CPU time. It fails if the large room takes more than twice as much. A second
table makes the same calls through each interface, and fails if one grows twice as fast as its work.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from random import Random

import anyio
from archive_messages import keys_of
from archive_stores import add_to_store
from everyday_calls import HOSTS, compare
from everyday_list import CASES
from host import cpu_seconds
from rows import Row, median, table

from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.wire.access import SharedKeyAccess
from kukuri_sidecar.wire.envelope import FLAG_LOGGED
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.keys import SecretKey
from peers.launcher import command
from peers.sidecar import ROOT, Sidecar, node, sidecar

SIZES, AUTHORS, SAMPLES, MOST = (600, 6_000), 20, 60, 2
POST = json.dumps({"channel": "garden", "text": "The roses by our old gate need more water"}).encode()
BADGE, COUNT, MARK = (
    "The badge after one more message",
    "A channel's count after one more message",
    "Marking one more message as read",
)


def messages(size: int) -> Iterator[bytes]:
    rng, access, first_ms = Random(0), SharedKeyAccess(keys_of(size)), int(1000 * time.time()) - 3_600_000
    for at in range(size):
        secret = SecretKey((at % AUTHORS).to_bytes(32))
        place = {"ts_ms": first_ms + at, "session": 1, "seq": at // AUTHORS + 1}
        yield access.seal(secret, POST, rng.getrandbits, flags=FLAG_LOGGED, **place)


async def cpu_ms(host: Sidecar, method: str, **params: object) -> tuple[float, dict]:
    await anyio.sleep(0.05)  # The last message is saved meanwhile.
    before = cpu_seconds(host.process.pid)
    result = await host.call(method, **params)
    return 1000 * (cpu_seconds(host.process.pid) - before), result


async def measure(folder: Path, ids: dict[int, list[str]], frozen: bool) -> dict[str, list[float]]:
    """The rooms take turns, so that a change in the machine's speed affects both alike."""
    times = defaultdict(list)
    async with sidecar(frozen=frozen) as reader, node(frozen=frozen) as writer:
        await reader.initialize(data_dir=str(folder))
        for size in SIZES:
            key = {"key_hex": keys_of(size).secret.hex()}
            await reader.call("topic.join", history={"forever": True}, index=["channel"], **key)
            await writer.call("topic.join", bootstrap=[reader.address], **key)
            await writer.wait("topic.neighbor_up", topic_id=keys_of(size).topic_id.hex())
        for at in range(SAMPLES):
            for size in SIZES:
                room = {"topic_id": keys_of(size).topic_id.hex()}
                for number, (name, filters) in enumerate(
                    ((BADGE, {"unread": "", "folded": True}), (COUNT, {"where": {"channel": "garden"}})), 1
                ):
                    await writer.publish(room["topic_id"], POST)
                    await reader.wait("topic.message", **room)
                    ms, result = await cpu_ms(reader, "topic.count", **room, **filters)
                    assert result["count"] == size + 2 * at + number, (name, result)
                    times[name, size].append(ms)
                ms, _ = await cpu_ms(reader, "topic.mark_read", mark="list", up_to=ids[size][at], **room)
                times[MARK, size].append(ms)
        for size in SIZES:
            left = await reader.call("topic.count", topic_id=keys_of(size).topic_id.hex(), unread="list")
            assert left["count"] == size + SAMPLES, left
    return {name: [median(times[name, size]) for size in SIZES] for name in (BADGE, COUNT, MARK)}


def one_cell(frozen: bool) -> list[float]:
    script = Path(__file__).with_name("tables.mjs")
    done = subprocess.run(
        ["node", script, "--one-change", *command(frozen)], check=True, stdout=subprocess.PIPE
    )
    figures = json.loads(done.stdout)
    return [figures["small_ms"], figures["large_ms"]]


def row_of(name: str, small_ms: float, large_ms: float) -> Row:
    ratio = large_ms / small_ms
    return Row(
        name, f"{small_ms:.1f} and {large_ms:.1f} ms: {ratio:.2f} times", f"{MOST} times", ratio <= MOST
    )


def rooms_of_two_sizes(frozen: bool) -> bool:
    """Print the table, and return whether it fails."""
    ids = {}
    with tempfile.TemporaryDirectory() as folder:
        for size in SIZES:
            contents = list(messages(size))
            add_to_store(Path(folder), file_name(keys_of(size).topic_id, True), contents)
            ids[size] = [message_id(one).hex() for one in contents]
        found = anyio.run(measure, Path(folder), ids, frozen)
    rows = [row_of(f"{name} (600, 6,000)", *times) for name, times in found.items()]
    rows.insert(0, row_of("One cell of a table changes (500, 5,000 rows)", *one_cell(frozen)))
    print(table(rows))
    return any(row.fails for row in rows)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", action="store_true", help="run the sources, not the frozen program")
    parser.add_argument("--only", nargs="+", choices=["rooms", *CASES], default=["rooms", *CASES])
    parser.add_argument("--hosts", nargs="+", choices=HOSTS, default=HOSTS)
    parser.add_argument("--packages", type=Path, default=ROOT / "packages", help="other clients to measure")
    options, too_steep = parser.parse_args(), []
    fails = "rooms" in options.only and rooms_of_two_sizes(not options.source)
    if names := [name for name in CASES if name in options.only]:
        with tempfile.TemporaryDirectory() as folder:
            program = command(not options.source)
            too_steep = compare(Path(folder), program, options.packages.resolve(), options.hosts, names)
        print(*too_steep, sep="\n")
    return fails or bool(too_steep)


if __name__ == "__main__":
    sys.exit(main())
