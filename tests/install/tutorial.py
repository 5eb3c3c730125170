"""Follows docs/tutorial.md as a reader does: runs its commands, and edits the files that it names."""

import json
import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from shlex import quote

from install.projects import EmptyProject, clone
from install.terminal_app import BLOCK
from peers.launcher import BINARY
from peers.sidecar import ROOT

TUTORIAL = ROOT / "docs/tutorial.md"
CREATE = re.compile(r"Create `([^`]+)`:$")
CHANGE = re.compile(r"In `([^`]+)`, (add this above|replace) the line that begins with `([^`]+)`:$")
# The only departure from the page: a test listens on loopback, and on a port that is free.
PUBLIC_BIND, OWN_BIND = "--bind 0.0.0.0:4433", "--bind 127.0.0.1:0"


def steps() -> list[str]:
    """Return the text of each numbered step."""
    return re.split(r"^## \d+\. ", TUTORIAL.read_text("utf-8"), flags=re.MULTILINE)[1:]


class Reader:
    def __init__(self, shell: EmptyProject, running: ExitStack) -> None:
        self.shell = shell
        self.ticket = ""
        self._running = running

    def follow(self, step: str) -> str:
        """Do what a step says, and return what its commands have printed."""
        printed = ""
        for prose, language, code in BLOCK.findall(step):
            if language == "sh":
                printed += "".join(self._run(line) for line in code.splitlines())
            else:
                self._edit(" ".join(prose.split()), code.replace("TICKET", self.ticket))
        return printed

    def _run(self, line: str) -> str:
        if line.startswith("cd "):
            self.shell.folder = (self.shell.folder / line.removeprefix("cd ")).resolve()
        elif line == "npm run dev":
            with self.shell.start(line) as terminal:
                terminal.shows("  ➜  Local:")
        elif " serve keeper " in line:
            assert PUBLIC_BIND in line
            self.ticket = json.loads(self.keep_running(line.replace(PUBLIC_BIND, OWN_BIND)))["ticket"]
        else:
            return self.shell.run(line)
        return ""

    def keep_running(self, line: str) -> str:
        """Start a server that lasts as long as the reader, and return its first line."""
        options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "process_group": 0}
        server = subprocess.Popen(["sh", "-c", line], cwd=self.shell.folder, env=self.shell.env, **options)
        self._running.enter_context(server)
        self._running.callback(os.killpg, server.pid, signal.SIGKILL)
        return server.stdout.readline()

    def _edit(self, prose: str, code: str) -> None:
        if created := CREATE.search(prose):
            path = self.shell.folder / created[1]
            path.parent.mkdir(exist_ok=True)
            path.write_text(code, "utf-8")
            return
        change = CHANGE.search(prose)
        assert change, f"the page does not say where this goes:\n{code}"
        name, order, start = change.groups()
        lines = (self.shell.folder / name).read_text("utf-8").splitlines(keepends=True)
        found = [index for index, line in enumerate(lines) if line.lstrip().startswith(start)]
        assert len(found) == 1, f"{len(found)} lines of {name} begin with {start}"
        lines[found[0]] = code if order == "replace" else code + lines[found[0]]
        self.shell.write({name: "".join(lines)})


@contextmanager
def reader_in_a_clone(workspace: Path) -> Iterator[Reader]:
    """Give a reader whose "real network" is a DHT on loopback."""
    shell = EmptyProject(workspace / "kukuri-sidecar")
    clone(shell.folder)
    # npm and cargo need their registries, and so the user's settings. The profiles go into the workspace.
    del shell.env["npm_config_offline"]
    shell.env = {
        **os.environ,
        **shell.env,
        "HOME": str(Path.home()),
        "XDG_DATA_HOME": str(workspace / "data"),
    }
    shell.env |= {"PYTHONPATH": "", "NO_COLOR": "1", "npm_config_prefer_offline": "true"}
    shell.env["KUKURI_SIDECAR_RELAY__MODE"] = "disabled"
    with ExitStack() as running:
        reader = Reader(shell, running)
        (address,) = json.loads(reader.keep_running(f"{quote(str(BINARY))} serve dht"))["addresses"]
        shell.env["KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES"] = address
        yield reader
