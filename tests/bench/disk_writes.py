"""What writing costs beside the last release: bytes, waits for a slow disk, and CPU time in many rooms.

One sidecar is alone in its rooms, so each answer waits for its commit. Bytes are those that Linux counts as
sent to the disk, without the file system's journal. Linux only.
"""

import argparse
import json
import subprocess
import tempfile
import time
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from bench.host import LOCAL, Host, Program, cpu_seconds, peak_rss_mb, request
from disk.kit import Disk
from peers import released
from peers.sidecar import ROOT, command

CONFIG = {**LOCAL, "enable_dht": False, "limits": {"publish_per_s": 100_000}}
TEXT = b64encode(bytes(100)).decode()
FLUSH_MS = 100


def call(host: Host, method: str, **params: Any) -> Any:
    return json.loads(host.call(request(method, params)))["result"]


@contextmanager
def in_rooms(line: Sequence[str], profile: Path, count: int) -> Iterator[tuple[Host, list[str]]]:
    with Host(Program(line, b"")) as host:
        call(host, "initialize", api_version=1, data_dir=str(profile), config=CONFIG)
        room = {"mode": "signed", "history": {}, "state": {}}
        topics = [call(host, "topic.join", topic=f"room {n}", **room)["topic_id"] for n in range(count)]
        time.sleep(1.5)  # The new files get their first checkpoint.
        yield host, topics


def say(host: Host, topic: str) -> None:
    call(host, "topic.publish", topic_id=topic, payload_b64=TEXT, if_isolated="queue")


def put(host: Host, topic: str, key: int) -> None:
    call(host, "state.set", topic_id=topic, key=str(key), value_b64=TEXT)


def paced(per_s: int, seconds: int) -> Iterator[int]:
    start = time.monotonic()
    for number in range(per_s * seconds):
        yield number
        time.sleep(max(0, start + (number + 1) / per_s - time.monotonic()))


def written_bytes(host: Host) -> int:
    return int(Path(f"/proc/{host.pid}/io").read_text().partition("write_bytes:")[2].split()[0])


def two_a_second(line: Sequence[str], folder: Path, seconds: int) -> dict[str, float]:
    with in_rooms(line, folder, 1) as (host, (topic,)):
        before = written_bytes(host)
        for _ in paced(2, seconds):
            say(host, topic)
        return {"two messages a second: kB/s": (written_bytes(host) - before) / seconds / 1e3}


def slow_disk(line: Sequence[str], folder: Path, seconds: int) -> dict[str, float]:
    source, library = ROOT / "tests/disk/faulty_disk.c", folder / "faulty.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    disk, figures = Disk.below(folder, library), dict[str, float]()
    with in_rooms([*disk.prefix, *line], disk.path, 1) as (host, (topic,)):
        put(host, topic, -1)  # SQLite flushes the header of an empty log.
        disk.flush_ms = FLUSH_MS
        for kind in ("new keys that wait (goal: none)", "replaced keys that wait"):
            waits = []
            for number in paced(10, seconds // 2):
                start = time.monotonic()
                put(host, topic, number)
                waits.append(time.monotonic() - start > FLUSH_MS / 2_000)
            figures[f"flushes of {FLUSH_MS} ms: % of {kind}"] = 100 * sum(waits) / len(waits)
        disk.flush_ms = 0
    return figures


def many_rooms(line: Sequence[str], folder: Path, seconds: int) -> dict[str, float]:
    figures, turns = dict[str, float](), 30 * seconds
    with in_rooms(line, folder, 60) as (host, topics):
        for count in (5, 20, 40, 60):
            before = cpu_seconds(host.pid)
            for number in range(turns):
                say(host, topics[number % count])
                put(host, topics[number % count], count * turns + number)
            name = f"{count} rooms in turn: CPU ms a write" + " (goal: as in 5)" * (count > 5)
            figures[name] = 1e3 * (cpu_seconds(host.pid) - before) / (2 * turns)
        return figures | {"60 rooms: peak MB (goal: under 100)": peak_rss_mb(host.pid)}


def main() -> None:
    parts = {"bytes": two_a_second, "slow": slow_disk, "rooms": many_rooms}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=parts, default=list(parts))
    parser.add_argument("--seconds", type=int, default=16, help="about how long each program does each part")
    parser.add_argument("--source", action="store_true", help="run from the sources, not the frozen programs")
    options = parser.parse_args()
    lines = released.command(not options.source), command(frozen=not options.source)
    print(f"{'':58}{released.LAST_VERSION:>8}{'now':>8}{'times':>8}")
    for part in options.only:
        # The system's temporary folder may be in memory.
        with tempfile.TemporaryDirectory(dir=ROOT / ".cache") as scratch:
            old, new = (
                parts[part](one, Path(tempfile.mkdtemp(dir=scratch)), options.seconds) for one in lines
            )
        for name, before in old.items():
            print(f"{name:58}{before:8.2f}{new[name]:8.2f}{new[name] / (before or float('nan')):8.2f}")


if __name__ == "__main__":
    main()
