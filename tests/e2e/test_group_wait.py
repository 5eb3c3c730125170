"""`group.wait` keeps its timeout while the disk stalls, and reports no admission that a kill would undo."""

import sys

import pytest

from e2e.groups import create, invite
from e2e.hosts import until
from peers.sidecar import node, sidecar

pytestmark = [pytest.mark.anyio, pytest.mark.long]

STALLING = """
import os, sys, time
from kukuri_sidecar.cli import main
from kukuri_sidecar.rooms.groups.log_file import LogFile

go_on, append = sys.argv.pop(), LogFile.append

def stall(*arguments):
    while not os.path.exists(go_on):
        time.sleep(0.02)
    return append(*arguments)

LogFile.append = stall
sys.exit(main())
"""


async def test_a_stalled_disk_does_not_hold_up_the_answer(tmp_path):
    async with node() as ada, sidecar(line=[sys.executable, "-c", STALLING, str(tmp_path / "go")]) as ben:
        await ben.initialize(data_dir=str(tmp_path / "ben"))
        topic = await create(ada)
        await ben.send("topic.join", invitation=await invite(ada, topic))
        await ben.wait("peer.state", state="connected")

        async def is_admitted():
            return len((await ben.call("group.wait", topic_id=topic, timeout_ms=50))["people"]) == 2

        await until(is_admitted, "the admission")
        assert (await ben.call("group.wait", topic_id=topic, timeout_ms=50))["standing"] == "waiting"
        (tmp_path / "go").touch()
        assert (await ben.call("group.wait", topic_id=topic))["standing"] == "active"
