"""`make screenshots`: creates the pictures of the README from the real program in a lab (root).

The coloured output of a command is drawn unchanged.
"""

import json
import os
import re
import secrets
import sys
from io import StringIO
from pathlib import Path
from tempfile import NamedTemporaryFile

import anyio
from rich.console import Console
from rich.terminal_theme import MONOKAI
from rich.text import Text

from e2e.faults import World, silent_firewall, well, world
from lab.net import Host, lab
from peers.sidecar import ROOT, Sidecar, command, node

HERE = Path(__file__).parent
COLUMNS = 96
TOPICS = ("holiday", "garden")
WATCH_S = 30
BLANK, CELL = "&#160;", 12.2  # rich's encoding of a space, and the width of a character


async def main() -> None:
    with lab(delay_s=0.02) as net:
        async with world(net) as there:
            ill = well(there, net.host())
            silent_firewall(there, ill)
            await picture("doctor", ill.host, there)
            await watch(there)


async def watch(there: World) -> None:
    """Run some peers that publish in two topics."""
    async with anyio.create_task_group() as tasks:
        for index in range(5):
            tasks.start_soon(friend, there, index)
        await anyio.sleep(2)
        topics = [part for topic in TOPICS for part in ("--topic", topic)]
        await picture("watch", there.net.host(), there, *topics, "--seconds", str(WATCH_S))
        tasks.cancel_scope.cancel()


async def friend(there: World, index: int) -> None:
    async with node(prefix=there.net.host().prefix, config=there.config) as one:
        topics = [(await one.call("topic.join", topic=name))["topic_id"] for name in TOPICS[: 1 + index % 2]]
        while True:
            await speak(one, topics[secrets.randbelow(len(topics))])


async def speak(one: Sidecar, topic_id: str) -> None:
    await one.publish(topic_id, secrets.token_bytes(secrets.randbelow(1500)), if_isolated="queue")
    await anyio.sleep(0.2 + secrets.randbelow(100) / 100)


async def picture(name: str, host: Host, there: World, *arguments: str) -> None:
    """Run a command on a host and draw its output."""
    look = {"FORCE_COLOR": "1", "COLUMNS": str(COLUMNS), "TERM": "xterm-256color", "COLORTERM": "truecolor"}
    env = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar"), **look}
    with NamedTemporaryFile("w", suffix=".json") as config:
        json.dump(there.config, config)
        config.flush()
        line = [*host.prefix, *command(), name, "--config", config.name, *arguments]
        run = await anyio.run_process(line, env=env, check=False, stderr=None)
    screen = Console(record=True, width=COLUMNS, file=StringIO(), force_terminal=True)
    screen.print(Text.from_ansi(run.stdout.decode().rstrip()))
    shown = [*arguments[: arguments.index("--seconds")]] if "--seconds" in arguments else [*arguments]
    title = " ".join(["kukuri-sidecar", name, *shown])
    (HERE / f"{name}.svg").write_text(portable(screen.export_svg(title=title, theme=MONOKAI, unique_id=name)))


def portable(svg: str) -> str:
    """Make the SVG look the same everywhere: some programs drop leading spaces, and none may load a font."""

    def moved(text: re.Match[str]) -> str:
        before, x, between, width, after, blanks, words = text.groups()
        indent = CELL * blanks.count(BLANK)
        return f"{before}{float(x) + indent:g}{between}{float(width) - indent:g}{after}{words}"

    svg = re.sub(r"@font-face \{.*?\}", "", svg, flags=re.DOTALL)
    found = rf'(<text [^>]*? x=")([\d.]+)(" [^>]*?textLength=")([\d.]+)("[^>]*>)((?:{BLANK})+)([^<])'
    return re.sub(found, moved, svg)


if __name__ == "__main__":
    if os.geteuid() or sys.platform != "linux":
        sys.exit("the pictures are taken in network namespaces: Linux and root")
    anyio.run(main)
