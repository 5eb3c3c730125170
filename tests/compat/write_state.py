"""Writes the state file in ``state-1``. Run it only to add the file of a new format version.

PYTHONPATH=sidecar:tests python -m compat.write_state FOLDER
"""

import shutil
import sys
import tempfile
from pathlib import Path

import anyio

from peers.sidecar import node
from sim.devices import b64

TOPIC = {"key_hex": bytes(range(32)).hex(), "state": {}}


async def write(profile: str) -> None:
    async with node(data_dir=profile) as host:
        topic = (await host.call("topic.join", **TOPIC))["topic_id"]
        entries = [{"key": key, "value_b64": b64(b"first")} for key in "abc"]
        await host.call("state.set", topic_id=topic, entries=entries)
        await host.call("state.set", topic_id=topic, key="b", value_b64=b64(b"second"))
        await host.call("state.delete", topic_id=topic, key="c")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        anyio.run(write, folder)
        shutil.copy(*Path(folder).glob("state-*"), sys.argv[1])
