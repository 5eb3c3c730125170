"""A shopping list in JavaScript and in Python, which share one list, in a year of a family's life."""

import json
import os
import select
import shlex
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from kukuri_client import Kukuri, TestNetwork

from install.guides import shopping_list
from install.projects import EmptyProject, Terminal
from kits.cases import slow
from kits.pidfd import pidfd_open
from kukuri_sidecar.wire.keys import SecretKey
from life.hosts import Clock
from peers.sidecar import DEADLINE_S, ROOT

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs sh and signals")

PASSWORD = "five words of your own"
KEEPER = "kukuri-sidecar serve keeper --data-dir keeper --invitations invitations.txt"
ENTRY_BYTES = 300  # what the sidecar adds to a write of a private room
# The only addition to the program: it tells the bytes that neighbours have sent for topics.
PROBE = """process.on("SIGUSR2", async () => {
  console.log("bytes:", (await node.call("metrics.get")).gossip.bytes_in);
});
"""


class Family:
    """Runs the programs on sidecars whose clock can jump."""

    def __init__(self, folder: Path, network: TestNetwork, command: list[str]) -> None:
        self.project = project = EmptyProject(folder)
        (folder / "node_modules").mkdir()
        (folder / "node_modules/kukuri-sidecar").symlink_to(ROOT / "packages/node")
        project.write(shopping_list() | {"measured.mjs": PROBE + shopping_list()["list.mjs"]})
        project.write({"kukuri-sidecar": f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n'})
        (folder / "kukuri-sidecar").chmod(0o755)
        project.prefer(Path(sys.executable).parent)
        project.prefer(folder)
        project.env |= {
            "KUKURI_SIDECAR_BIN": str(folder / "kukuri-sidecar"),
            "KUKURI_SIDECAR_DHT__BOOTSTRAP_NODES": network.config["dht"]["bootstrap_nodes"][0],
            "PYTHONPATH": f"{ROOT}/packages/python",
        }

    @contextmanager
    def device(self, program: str, name: str) -> Iterator[Terminal]:
        """Run a device until the block's end kills it, and wait until its sidecar is gone too."""
        with self.project.start(f"exec {program} {name} '{PASSWORD}'") as terminal:
            yield terminal
            tasks = Path(f"/proc/{terminal.process.pid}/task").glob("*/children")
            (sidecar,) = (pidfd_open(int(pid)) for task in tasks for pid in task.read_text().split())
        assert select.select([sidecar], [], [], DEADLINE_S)[0]
        os.close(sidecar)

    def id_of(self, name: str) -> str:
        identity = json.loads((self.project.folder / name / "identity.json").read_text())
        return SecretKey(bytes.fromhex(identity["secret_key_hex"])).endpoint_id.hex()


def after(items: dict[str, bool], *lines: str) -> dict[str, bool]:
    """Return a list as it is after these commands."""
    items = dict(items)
    for verb, text in map(str.split, lines):
        items[text] = verb == "tick"
        if verb == "drop":
            del items[text]
    return items


def all_show(items: dict[str, bool], *devices: Terminal) -> None:
    wanted = ", ".join(text + " (done)" * items[text] for text in sorted(items))
    for device in devices:
        while device.shows("list:") != [wanted]:
            pass


def edit(device: Terminal, items: dict[str, bool], *lines: str) -> dict[str, bool]:
    """Type commands whose last one leads to a list that was not shown before."""
    device.type("\n".join(lines))
    all_show(items := after(items, *lines), device)
    return items


@pytest.mark.parametrize("ticks", [400, *slow(20_000)])
@pytest.mark.long
def test_a_family_keeps_its_list_for_a_year(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ticks: int
) -> None:
    monkeypatch.setattr("install.projects.PATIENCE_S", 500)  # The programs live as long as the test.
    node, python = "node list.mjs", "python list.py"
    clock = Clock(tmp_path / "clock")
    command = clock.command()
    with TestNetwork(command) as network, ExitStack() as always_on:
        family = Family(tmp_path / "family", network, command)
        with family.device(python, "cy") as cy:
            with family.device(node, "ada") as ada, family.device(python, "ben") as ben:
                family.project.write({"invitations.txt": ada.shows("for a keeper:")[0]})
                first = edit(ada, {}, "add eggs", "add 牛乳", *(f"add thing{number}" for number in range(16)))
                all_show(first, ben, cy)
            # Each is now alone. Cy's tick of the eggs is older than Ada's drop, and stays unheard for a year.
            edit(cy, first, "tick eggs", "add candles")
        with family.device(node, "ada") as ada:
            edit(ada, first, "drop eggs", "add tea")
        with family.device(python, "ben") as ben:
            edit(ben, first, "tick 牛乳", "drop thing15", "add rice")
            always_on.enter_context(family.project.start(KEEPER))
            with family.device(node, "ada") as ada:
                items = after(first, "drop eggs", "add tea", "tick 牛乳", "drop thing15", "add rice")
                all_show(items, ada, ben)
                for batch in range(ticks // 200):
                    one, other = (ada, ben) if batch % 2 else (ben, ada)
                    lines = [f"{('add', 'tick')[(at + batch) % 2]} thing{at % 15}" for at in range(200)]
                    items = edit(one, items, *lines, f"{('add', 'tick')[batch % 2]} bread")
                    all_show(items, other)
                clock.jump(days=365)
                with family.device(python, "cy") as cy:
                    all_show(items := after(items, "add candles"), cy, ada, ben)
                wait_for_the_keeper(family, network, command, items)

        with family.device("node measured.mjs", "dee") as dee:
            all_show(items, dee)
            dee.process.send_signal(signal.SIGUSR2)
            fetched_bytes = int(dee.shows("bytes:")[0])
        print(f"{len(items)} items after {ticks} ticks: the new device has received {fetched_bytes} bytes")
        entries = len(items) + 2  # A deletion leaves a mark.
        assert entries * ENTRY_BYTES / 2 < fetched_bytes < 3 * entries * ENTRY_BYTES


def wait_for_the_keeper(
    family: Family, network: TestNetwork, command: list[str], items: dict[str, bool]
) -> None:
    """Nobody learns what a keeper has but by fetching from it, so this member talks to no other."""
    with Kukuri.open("shopping", network=network, command=command) as node:
        others = {family.id_of(name) for name in ("ada", "ben")}
        node.join(
            "shopping", password=PASSWORD
        )  # Only a known peer can be blocked, so it meets them without state.
        deadline = time.monotonic() + DEADLINE_S
        while not others <= {one["endpoint_id"] for one in node.call("peer.list")["peers"]}:
            assert time.monotonic() < deadline
            time.sleep(0.05)
        for endpoint_id in others:
            node.call("peer.set", endpoint_id=endpoint_id, blocked=True)
        watch = node.join("shopping", password=PASSWORD, state=True).state.watch(prefix="item/")
        while {entry.key[5:]: entry.value["done"] for entry in watch.get(DEADLINE_S)} != items:
            pass
