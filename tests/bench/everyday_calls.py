"""The part of everyday.py that makes the same calls through each interface, at two sizes.

A figure is the CPU time of all processes of one host, with its sidecar and its browser. The hosts take turns.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from everyday_hosts import TEXT, to_b64
from host import LOCAL, cpu_seconds
from kukuri_client import Kukuri, Room

from kits.terminal_kit import NOBODY
from peers.sidecar import DEADLINE_S, ROOT

HOSTS = ("node", "blocking", "async", "page", "terminal")
TURNS, MOST, SETTLE_S = 3, 2, 0.03
LIMITS = {"publish_per_s": 100_000, "messages_per_s_per_peer": 100_000}
CONFIG = {**LOCAL, "enable_dht": False, "relay": {"mode": "disabled"}, "limits": LIMITS}


@dataclass(frozen=True)
class Case:
    """``work`` says how much more there is to do at ten times the size."""

    title: str
    size: int
    repeats: tuple[int, int]
    work: int


CASES = {
    "ping": Case('`call("ping")` beside {} rooms', 1, (100, 100), 1),
    "send": Case("`send` of {} records", 30, (40, 20), 10),
    "send_beside": Case("`send` beside {} waiting rooms", 5, (40, 40), 1),
    "sends": Case("{} sends at once", 20, (2, 1), 10),
    "sends_alone": Case("{} sends at once, alone", 20, (2, 1), 10),
    "send_private": Case("`sendPrivate` of {} records", 30, (20, 10), 10),
    "edit": Case("`edit` among {} messages", 20, (10, 10), 1),
    "hear": Case("Hearing {} messages", 20, (2, 1), 10),
    "past": Case("A loop over {} stored messages", 30, (5, 1), 10),
    "history": Case("`history` of {} messages", 6, (30, 15), 10),
    "unread": Case("`unread` among {} messages", 20, (40, 40), 1),
    "request": Case("`request` of {} records", 30, (40, 20), 10),
    "put": Case("`state.set` of {} records", 30, (30, 15), 10),
    "set_beside": Case("`state.set` beside {} watches", 5, (30, 30), 1),
    "sets": Case("{} calls of `state.set` at once", 20, (2, 1), 10),
    "get": Case("`state.get` of {} records", 30, (60, 30), 10),
    "keys": Case("`state.list` of {} keys", 50, (20, 5), 10),
    "add": Case("`add` of {} kB", 50, (10, 4), 10),
    "fetch": Case("`fetch` of {} kB that are here", 50, (20, 8), 10),
    "receipts": Case("`synced` with {} unsent files", 5, (60, 30), 10),
    "preview": Case("`previewLeave` with {} unsent files", 5, (40, 20), 10),
    "leave": Case("`join` and `leave` beside {} rooms", 5, (2, 2), 1),
    "refuse": Case("`refuse` and undo beside {} rooms", 5, (10, 10), 1),
}


def family(pid: int) -> Iterator[int]:
    yield pid
    for listed in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):  # The thread has ended.
            for child in listed.read_text().split():
                yield from family(int(child))


class Host:
    """A process of everyday_hosts.py or everyday_hosts.mjs."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin
        assert process.stdout
        self._pid, self._stdin, self._stdout = process.pid, process.stdin, process.stdout
        self._empty_ms = 0.0

    def wait(self) -> str:
        if not (line := self._stdout.readline()):
            raise EOFError("a host has ended")
        return line

    def prepare(self, name: str, size: int) -> bool:
        """Return whether this interface offers the case."""
        print(json.dumps([name, size]), file=self._stdin, flush=True)
        return bool(self.wait())

    def run(self, repeats: int) -> None:
        self.prepare("run", repeats)

    def calibrate(self) -> None:
        """Learn what an order costs that makes no call."""
        self.prepare("ping", 0)
        self.run(300)  # This warms up the compilers of JavaScript.
        self._empty_ms = min(self._run_ms(0) for _ in range(2 * TURNS))

    def cpu_ms(self, repeats: int) -> float:
        return (self._run_ms(repeats) - self._empty_ms) / repeats

    def _run_ms(self, repeats: int) -> float:
        before = self._cpu_s()
        self.run(repeats)
        time.sleep(SETTLE_S)  # Saving and the last events come after the answer.
        return 1000 * sum(spent - before.get(pid, 0) for pid, spent in self._cpu_s().items())

    def _cpu_s(self) -> dict[int, float]:
        spent = {}
        for pid in family(self._pid):
            with suppress(OSError):  # The process has ended.
                spent[pid] = cpu_seconds(pid)
        return spent


class Terminal(Host):
    """``chat`` between two pipes."""

    def __init__(self, process: subprocess.Popen[str], friend: Kukuri, group: Room) -> None:
        super().__init__(process)
        self._friend, self._group, self._name, self._size = friend, group, "", 0

    def prepare(self, name: str, size: int) -> bool:
        self._name, self._size = name, size
        return name in ("sends", "hear")

    def run(self, repeats: int) -> None:
        for _ in range(repeats):
            last = os.urandom(8).hex()
            if self._name == "hear":
                talk(self._friend, self._group.id, self._size, last)
                while last not in self.wait():
                    pass
            else:
                heard = self._group.messages()
                print(*[TEXT] * (self._size - 1), last, sep="\n", file=self._stdin, flush=True)
                while last not in str(heard.get(DEADLINE_S).data):
                    pass
                heard.close()


def talk(friend: Kukuri, topic_id: str, size: int, last: str) -> None:
    def publish(text: str) -> None:
        friend.call(
            "topic.publish", topic_id=topic_id, payload_b64=to_b64(text), if_busy="wait", if_isolated="queue"
        )

    with ThreadPoolExecutor(16) as threads:
        list(threads.map(publish, [TEXT] * (size - 1)))
    publish(last)


@contextmanager
def started(kind: str, friend: Kukuri, folder: Path, program: list[str], packages: Path) -> Iterator[Host]:
    """Start a host that shares a group with ``friend``."""
    group = friend.create(kind)
    group.messages().close()
    group.handle("echo", lambda data, _: data)
    group.handle("talk", lambda data, _: talk(friend, group.id, *data))
    invitation, stranger = str(group.invite()), NOBODY
    ids = {"invitation": invitation, "id": friend.id, "person": group.person, "stranger": stranger}
    given = {"folder": str(folder), "config": CONFIG, "command": program, "packages": str(packages)}
    script, arguments = (
        Path(__file__).with_name("everyday_hosts"),
        [kind, json.dumps(given | {"friend": ids})],
    )
    if kind == "terminal":
        folder.mkdir()
        (folder / "config.json").write_text(json.dumps(CONFIG))
        line = [*program, "chat", invitation, "--data-dir", str(folder)]
    elif kind in ("node", "page"):
        line = ["node", "--no-warnings", f"{script}.mjs", *arguments]
    else:
        line = [sys.executable, f"{script}.py", *arguments]
    env = {**os.environ, "PYTHONPATH": f"{ROOT / 'sidecar'}:{packages / 'python'}"}
    with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env) as process:
        host = Terminal(process, friend, group) if kind == "terminal" else Host(process)
        try:
            if kind == "terminal":
                host.prepare("hear", 1)
                host.run(1)
            else:
                host.wait()
                host.calibrate()
            yield host
        finally:
            with suppress(subprocess.TimeoutExpired):
                process.communicate(timeout=DEADLINE_S)
            process.kill()


def measure(hosts: dict[str, Host], name: str, size: int, repeats: int) -> dict[str, float]:
    """Other programs and cold caches only ever add time, so the least of the turns counts."""
    with ThreadPoolExecutor(len(hosts)) as threads:
        is_offered = {kind: threads.submit(host.prepare, name, size) for kind, host in hosts.items()}
    offered = {kind: host for kind, host in hosts.items() if is_offered[kind].result()}
    turns = [{kind: host.cpu_ms(repeats) for kind, host in offered.items()} for _ in range(TURNS)]
    return {kind: min(turn[kind] for turn in turns) for kind in offered}


def compare(
    folder: Path, program: list[str], packages: Path, kinds: Sequence[str], names: Sequence[str]
) -> list[str]:
    """Print the table, and return the cells that grow more than twice as fast as their work."""
    too_steep = []
    with ExitStack() as stack:
        options = {"data_dir": folder / "friend", "config": CONFIG, "command": program}
        friend = stack.enter_context(Kukuri.open("bench", **options))
        hosts = {
            kind: stack.enter_context(started(kind, friend, folder / kind, program, packages))
            for kind in ("bare", *kinds)
        }
        print("| What | Bare, ms |", *(f"{kind.title()} |" for kind in kinds))
        print("|---" * (2 + len(kinds)) + "|")
        for name in names:
            case = CASES[name]
            both = [measure(hosts, name, case.size * 10**at, case.repeats[at]) for at in (0, 1)]
            cells = [
                case.title.format(f"{case.size}, {10 * case.size:,}"),
                ", ".join(f"{ms['bare']:.{int(ms['bare'] < 10) + int(ms['bare'] < 1)}f}" for ms in both),
                *(", ".join(ratio(ms[kind] / ms["bare"]) for ms in both if kind in ms) for kind in kinds),
            ]
            print("|", " | ".join(cells), "|", flush=True)
            too_steep += [
                f"{cells[0]} grows {growth:.1f} times through {kind}"
                for kind in both[0]
                if (growth := both[1][kind] / both[0][kind]) > MOST * case.work
                and (kind == "bare" or both[1][kind] > MOST * both[1]["bare"])  # Below that it is noise.
            ]
    return too_steep


def ratio(times: float) -> str:
    return f"**{times:.1f}**" if round(times, 1) > MOST else f"{times:.1f}"
