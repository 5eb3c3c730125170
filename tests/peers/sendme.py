"""The real sendme and our commands, on hosts of the lab.

sendme looks for public servers whatever its options say, so it runs nowhere else.
"""

import os
import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

from peers.sidecar import ROOT, command

SENDME = os.environ.get("KUKURI_SENDME", str(Path.home() / ".cache/kukuri-sidecar/sendme/bin/sendme"))
ENV = {
    **os.environ,
    **{f"KUKURI_SIDECAR_ENABLE_{source}": "false" for source in ("DHT", "DNS", "PKARR", "LOCAL")},
    "KUKURI_SIDECAR_RELAY__URLS": "",
    "KUKURI_SIDECAR_NET__BIND_V6": "off",
    "PYTHONPATH": str(ROOT / "sidecar"),
}


def theirs(host, verb, *arguments):
    return [*host.prefix, SENDME, verb, "--relay", "disabled", "--no-progress", *map(str, arguments)]


def ours(host, verb, *arguments, frozen=False):
    return [*host.prefix, *command(frozen), verb, *map(str, arguments)]


@contextmanager
def started(line, folder):
    """Run a command in a new ``folder``, where sendme keeps its store."""
    folder.mkdir()
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "encoding": "utf-8"}
    with subprocess.Popen(line, cwd=folder, env=ENV, stdin=subprocess.DEVNULL, **output) as process:
        try:
            yield process
        finally:
            process.kill()


def printed(sender, pattern=r"\bblob[a-z2-7]{100,}"):
    """Read a sender's output up to the first match, by default its ticket."""
    lines = []
    for line in sender.stdout:
        if found := re.search(pattern, line):
            return found[0]
        lines.append(line)
    raise AssertionError("".join(lines))
