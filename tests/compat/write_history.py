"""Writes the history file in ``history-2``. Run it only to add the file of a new format version.

PYTHONPATH=sidecar:tests python -m compat.write_history FOLDER
"""

import shutil
import sys
import tempfile
from pathlib import Path

import anyio

from peers.sidecar import node


async def write(profile: str) -> None:
    async with node(data_dir=profile) as host:
        topic = (await host.call("topic.join", topic="garden", mode="signed", history={"forever": True}))[
            "topic_id"
        ]
        sent = [
            await host.publish(topic, one, if_isolated="queue") for one in (b"first", b"second", b"third")
        ]
        await host.call("topic.retract", topic_id=topic, message_id=sent[1]["message_id"])


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        anyio.run(write, folder)
        shutil.copy(*Path(folder).glob("history-*"), sys.argv[1])
