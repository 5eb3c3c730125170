"""The part of everyday.py that makes the same calls through each interface, at two sizes.

A figure is the CPU time of all processes of one host, with its sidecar and its browser. The hosts take turns.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from everyday_drivers import Host, Process, Terminal
from everyday_friend import Friend
from everyday_list import CASES
from host import LOCAL

from kits.terminal_kit import NOBODY
from peers.sidecar import DEADLINE_S, ROOT

HOSTS = ("node", "blocking", "async", "page", "terminal")
MOST = 2
LIMITS = {"publish_per_s": 100_000, "messages_per_s_per_peer": 100_000}
CONFIG = {**LOCAL, "enable_dht": False, "relay": {"mode": "disabled"}, "limits": LIMITS}


@contextmanager
def running(line: list[str], packages: Path, stderr: int | None = None) -> Iterator[Process]:
    env = {**os.environ, "PYTHONPATH": f"{ROOT / 'sidecar'}:{packages / 'python'}"}
    with subprocess.Popen(
        line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr, text=True, env=env
    ) as process:
        try:
            yield process
        finally:
            with suppress(subprocess.TimeoutExpired):
                process.communicate(timeout=DEADLINE_S)
            process.kill()


@contextmanager
def started(kind: str, friend: Friend, folder: Path, program: list[str], packages: Path) -> Iterator[Host]:
    """Start a host that shares a group with ``friend``."""

    def command(*arguments: str) -> Process:
        """Start a terminal command, on a new profile unless it names one."""
        if "--data-dir" not in arguments:
            profile = Path(tempfile.mkdtemp(dir=folder))
            (profile / "config.json").write_text(json.dumps(CONFIG))
            arguments += ("--data-dir", str(profile))
        stderr = None if arguments[0] == "chat" else subprocess.PIPE  # Their reports would break the table.
        return stack.enter_context(running([*program, *arguments], packages, stderr))

    group = friend.group_for(kind)
    with ExitStack() as stack:
        if kind == "terminal":
            host: Host = Terminal(command, friend, group, folder / kind)
        else:
            ids = {"invitation": group.invite(), "id": friend.id, "person": group.person, "stranger": NOBODY}
            given = {"folder": str(folder / kind), "config": CONFIG, "command": program, "friend": ids}
            script = Path(__file__).with_name("everyday_hosts")
            is_node = kind in ("node", "page")
            line = ["node", "--no-warnings", f"{script}.mjs"] if is_node else [sys.executable, f"{script}.py"]
            line += [kind, json.dumps(given | {"packages": str(packages)})]
            host = Host(stack.enter_context(running(line, packages)))
        host.calibrate()
        yield host


def measure(hosts: dict[str, Host], name: str, size: int, repeats: int) -> dict[str, float]:
    """Other programs and cold caches only ever add time, so the least of the turns counts."""
    with ThreadPoolExecutor(len(hosts)) as threads:
        is_offered = {kind: threads.submit(host.prepare, name, size) for kind, host in hosts.items()}
    offered = {kind: host for kind, host in hosts.items() if is_offered[kind].result()}
    turns = [{kind: host.cpu_ms(repeats) for kind, host in offered.items()} for _ in range(CASES[name].turns)]
    return {kind: min(turn[kind] for turn in turns) for kind in offered}


def compare(
    folder: Path, program: list[str], packages: Path, kinds: Sequence[str], names: Sequence[str]
) -> list[str]:
    """Print the table, and return the cells that grow more than twice as fast as their work."""
    too_steep = []
    with ExitStack() as stack:
        friend = Friend(stack, folder, CONFIG, program)
        hosts = {
            kind: stack.enter_context(started(kind, friend, folder, program, packages))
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
