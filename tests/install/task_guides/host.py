"""The twin of host.mjs, with its names in snake case. `background(function, *args)` starts a thread."""

import json
import os
import runpy
import sys
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from kukuri_client import Kukuri, TestNetwork

PATIENCE_S = 45


def until(condition: Callable[[], object]) -> object:
    end = time.monotonic() + PATIENCE_S
    while not (value := condition()):
        assert time.monotonic() < end, "it never came true"
        time.sleep(0.05)
    return value


def background(function: Callable[..., object], *args: object) -> None:
    threading.Thread(target=function, args=args, daemon=True).start()


def run(path: str, page: str) -> None:
    os.chdir(Path(path).parent)
    room = node.create("family")
    ben_room = ben_node.join(room.invite())
    ben_room.admitted()
    until(lambda: all(len(one.members) == len(one.people) == 2 for one in (room, ben_room)))
    printed.clear()
    names = {
        "background": background,
        "ben_node": ben_node,
        "ben_room": ben_room,
        "guide": Path(page).read_text("utf-8"),
        "Kukuri": Kukuri,
        "network": network,
        "node": node,
        "print": lambda *values, **_: printed.append(" ".join(map(str, values))),
        "printed": printed,
        "room": room,
        "until": until,
    }
    runpy.run_path(path, names)
    for joined in (*ben_node.remembered(), *node.remembered()):
        joined.leave(discard=True)


printed: list[str] = []
network = TestNetwork.__new__(TestNetwork)  # The test has started its DHT already.
network.config = json.loads(sys.argv[1])
node, ben_node = (Kukuri.open(app, network=network, ephemeral=False) for app in ("ada", "ben"))
for line in sys.stdin:
    failure = None
    try:
        run(*json.loads(line))
    except Exception:
        failure = f"{traceback.format_exc()}printed: {printed}"
    print(json.dumps(failure), flush=True)
