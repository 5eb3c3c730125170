"""How everyday_calls.py gives a host its orders, and reads the CPU time of all its processes."""

from __future__ import annotations

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

from everyday_bare import NUMBERS
from everyday_cases import TEXT
from everyday_friend import Friend
from everyday_list import TURNS
from host import cpu_seconds
from kukuri_client import Room

from peers.sidecar import DEADLINE_S

SETTLE_S = 0.03
Process = subprocess.Popen[str]


def family(pid: int) -> Iterator[int]:
    yield pid
    for listed in Path(f"/proc/{pid}/task").glob("*/children"):
        with suppress(OSError):  # The thread has ended.
            for child in listed.read_text().split():
                yield from family(int(child))


def children_seconds(pid: int) -> float:
    """Return the CPU time of the children that a process has waited for, and of theirs."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def finish(process: Process) -> None:
    assert process.stderr
    assert process.wait(DEADLINE_S) == 0, process.stderr.read()


class Host:
    """A process of everyday_hosts.py or everyday_hosts.mjs."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._empty_ms = 0.0
        self._parent = process.pid  # of the processes that a case starts and ends

    def wait(self) -> str:
        assert self._process.stdout
        if not (line := self._process.stdout.readline()):
            raise EOFError("a host has ended")
        return line

    def prepare(self, name: str, size: int) -> bool:
        """Return whether this interface offers the case."""
        print(json.dumps([name, size]), file=self._process.stdin, flush=True)
        return bool(json.loads(self.wait()))

    def run(self, repeats: int) -> None:
        self.prepare("run", repeats)

    def calibrate(self) -> None:
        """Learn what an order costs that makes no call."""
        self.wait()
        self.prepare("ping", 0)
        self.run(3000)  # JavaScript's compilers take so many calls to warm up.
        self._empty_ms = min(self._run_ms(0) for _ in range(2 * TURNS))

    def cpu_ms(self, repeats: int) -> float:
        return (self._run_ms(repeats) - self._empty_ms) / repeats

    def _run_ms(self, repeats: int) -> float:
        before = self._cpu_s()
        self.run(repeats)
        time.sleep(SETTLE_S)  # Saving and the last events come after the answer.
        return 1000 * sum(spent - before.get(pid, 0) for pid, spent in self._cpu_s().items())

    def _cpu_s(self) -> dict[int, float]:
        spent = {0: children_seconds(self._parent)}
        for pid in family(self._process.pid):
            with suppress(OSError):  # The process has ended.
                spent[pid] = cpu_seconds(pid)
        return spent


class Terminal(Host):
    """Commands between two pipes. Each group of its own takes a further ``chat``."""

    def __init__(self, command: Callable[..., Process], friend: Friend, group: Room, folder: Path) -> None:
        self._command, self._friend, self._group, self._folder = command, friend, group, folder
        self._guest = command("chat", str(group.invite()))
        self._crowds: dict[int, tuple[Process, str, str]] = {}
        super().__init__(self._guest)
        self._operation: Callable[[], object] = partial(self._hear, 1)

    def calibrate(self) -> None:
        self.run(1)

    def prepare(self, name: str, size: int) -> bool:
        self._parent = self._guest.pid
        if name in ("sends", "hear"):
            self._process = self._guest
            self._operation = partial(self._hear if name == "hear" else self._send, size)
        elif name == "invite":
            self._own_group(1)
            self._operation = self._invite
            self.run(size)
        elif name == "hide":
            _, group_id, person = self._own_group(1)
            self._friend.say(group_id, size)
            for _ in range(size):
                self._read(TEXT)
            self._operation = partial(self._toggle, person, "/hide", "are hidden", "/unhide", "shown again")
        elif name == "expiry":
            self._own_group(0)
            print(*[TEXT] * size, sep="\n", file=self._process.stdin, flush=True)
            self._operation = lambda: (
                self._type("/expiry 24 discard", "messages expire"),
                self._type("/expiry off", "no longer expire"),
            )
        elif name in ("people", "export_key", "owner", "read_only", "admit"):
            self._crowds[size] = self._crowds.get(size) or self._own_group(size)
            self._process, group_id, person = self._crowds[size]
            self._operation = {
                "people": lambda: [self._type("/people", "devices:"), *map(self._read, ["devices:"] * size)],
                "export_key": partial(self._type, "/export", "keep this key"),
                "owner": partial(self._make_owner, person),
                "read_only": partial(self._toggle, person, "/read-only", "is read", "/writable", "can write"),
                "admit": lambda: self._type(f"/remove {self._let_in(group_id, size)}", "no longer in"),
            }[name]
        elif name == "approve":
            _, group_id, _ = self._own_group(0)
            link = self._type("/invite approval", "can ask the admins").split()[-1]
            self._operation = partial(self._approve, group_id, self._friend.apply(group_id, link, size))
        elif name in ("keeper", "link_room"):
            _, group_id, _ = self._own_group(0)
            print(*[TEXT] * size, sep="\n", file=self._process.stdin, flush=True)
            self._invite()  # Its answer comes when the lines are sent.
            line = "/invite keeper" if name == "keeper" else "/link"
            self._operation = lambda: self._friend.catch_up(group_id, self._invite(line))
        elif name in ("backup_command", "restore", "transfer"):
            self._process, self._parent = self._guest, os.getpid()
            self._operation = self._whole_command(name, size)
        else:
            return False
        return True

    def run(self, repeats: int) -> None:
        for _ in range(repeats):
            self._operation()

    def _read(self, text: str) -> str:
        while text not in (line := self.wait()):
            pass
        return line

    def _type(self, line: str, answer: str) -> str:
        print(line, file=self._process.stdin, flush=True)
        return self._read(answer)

    def _toggle(self, person: str, do: str, done: str, undo: str, undone: str) -> None:
        self._type(f"{do} {person}", done)
        self._type(f"{undo} {person}", undone)

    def _make_owner(self, person: str) -> None:
        self._type(f"/role {person} owner", "the role owner")
        self._type(f"/role {person} member", "the role member")

    def _let_in(self, group: str, number: int) -> str:
        return self._friend.enter(number, group, [self._invite()])

    def _invite(self, line: str = "/invite") -> str:
        return self._type(line, "this lets in").split()[-1]

    def _approve(self, group: str, applicants: list[str]) -> None:
        self._type(f"/approve {(applicant := applicants.pop())}", "has joined")
        self._friend.await_approval(group, applicant)

    def _whole_command(self, name: str, size: int) -> Callable[[], None]:
        def new_path() -> str:
            return f"{self._folder}.{next(NUMBERS)}"

        def transfer() -> None:
            sender = self._command("send", "--once", "--json", source)
            assert sender.stdout
            ticket = json.loads(sender.stdout.readline())["ticket"]
            finish(self._command("receive", "--json", ticket, new_path()))
            finish(sender)

        if name == "transfer":
            source = self._friend.random_file(size)
            return transfer
        profile, backup = self._friend.archive(size)
        if name == "restore":
            return lambda: finish(self._command("restore", backup, "--data-dir", new_path()))
        return lambda: finish(self._command("backup", new_path(), "--unencrypted", "--data-dir", profile))

    def _own_group(self, guests: int) -> tuple[Process, str, str]:
        """Return a new chat, the friend's name for its group, and the person of a guest."""
        self._process, name = self._command("chat", "garden", "--group"), os.urandom(8).hex()
        invitations = [self._invite() for _ in range(guests)]
        return self._process, name, self._friend.enter(0, name, invitations) if guests else ""

    def _hear(self, size: int) -> None:
        self._friend.talk(self._group, size, last := os.urandom(8).hex())
        self._read(last)

    def _send(self, size: int) -> None:
        heard, last = self._group.messages(), os.urandom(8).hex()
        print(*[TEXT] * (size - 1), last, sep="\n", file=self._process.stdin, flush=True)
        while last not in str(heard.get(DEADLINE_S).data):
            pass
        heard.close()
