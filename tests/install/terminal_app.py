"""Follows docs/guides/terminal-app.md: edits the file, types into terminals, and reads them."""

import os
import re
import select
import signal
from contextlib import ExitStack
from pathlib import Path

from install.projects import PATIENCE_S, EmptyProject, Terminal
from kits.pidfd import pidfd_open

BLOCK = re.compile(r"(.*?)```(\w+)\n(.*?)```", re.DOTALL)
INVITATION = "kukuritopic…"


def family(pid: int) -> list[int]:
    """Return a process and all that descend from it."""
    children = " ".join(task.read_text() for task in Path(f"/proc/{pid}/task").glob("*/children"))
    return [pid, *(one for child in children.split() for one in family(int(child)))]


def interrupt(terminal: Terminal) -> None:
    """Press Ctrl-C, and wait until the program and its sidecar have ended."""
    processes = [pidfd_open(pid) for pid in family(terminal.process.pid)]
    os.killpg(terminal.process.pid, signal.SIGINT)
    with ExitStack() as stack:
        for process in processes:
            stack.callback(os.close, process)
            assert select.select([process], [], [], PATIENCE_S)[0]


class Reader:
    def __init__(self, project: EmptyProject) -> None:
        self._project = project
        self._terminals: dict[str, tuple[Terminal, ExitStack]] = {}
        self._invitation = ""
        self.seen: dict[str, list[str]] = {}

    def follow(self, page: str) -> None:
        try:
            for prose, language, code in BLOCK.findall(page):
                sentence = " ".join(prose.split()).rpartition(". ")[2]
                {"sh": self._run, "js": self._edit, "console": self._play}[language](sentence, code)
        finally:
            for _, stack in self._terminals.values():
                stack.close()

    def _run(self, _sentence: str, code: str) -> None:
        for line in code.splitlines():
            self._project.run(line)

    def _edit(self, sentence: str, code: str) -> None:
        order, quoted = re.fullmatch(r"(?:.* )?(Create|Add|Replace) [^`]*`(.+)`:", sentence).groups()
        if order == "Replace":
            lines = self._file.read_text("utf-8").splitlines(keepends=True)
            (index,) = (index for index, line in enumerate(lines) if line.startswith(quoted))
            lines[index] = code
        else:
            self._file: Path = self._project.folder / quoted
            lines = [self._file.read_text("utf-8"), code] if order == "Add" else [code]
        self._file.write_text("".join(lines), "utf-8")

    def _play(self, sentence: str, transcript: str) -> None:
        who = re.fullmatch(r"In (?:the )?(\w+)'s terminal:", sentence)[1]
        for action, output in re.findall(r"([$>] .*\n|\^C\n)?((?:[^$>^].*\n)*)", transcript):
            line = action[2:].strip().replace(INVITATION, self._invitation)
            if action.startswith("$") and not output:
                self._project.run(line)
            elif action.startswith("$"):
                assert who not in self._terminals, f"{who}'s terminal is busy"
                stack = ExitStack()
                self._terminals[who] = stack.enter_context(self._project.start(line)), stack
            elif action.startswith(">"):
                self._terminals[who][0].type(line)
            elif action:
                self._interrupt(who)
            self._expect(who, output.splitlines())

    def _interrupt(self, who: str) -> None:
        terminal, stack = self._terminals.pop(who)
        with stack:
            # Whoever has quit must be gone, or the step with the keeper would prove nothing.
            interrupt(terminal)

    def _expect(self, who: str, shown: list[str]) -> None:
        """Read until each line of the page has come, in any order, as the app's loops run side by side."""
        missing = {line: re.escape(line).replace("…", ".+") for line in shown}
        seen = self.seen.setdefault(who, [])
        while missing:
            line = self._terminals[who][0].process.stdout.readline()
            assert line, f"{who}'s terminal has not shown {[*missing]}, only {seen}"
            seen.append(line := line.removesuffix("\n"))
            missing = {text: pattern for text, pattern in missing.items() if not re.fullmatch(pattern, line)}
            if invitation := re.search(r"kukuritopic\w+", line):
                self._invitation = invitation[0]
