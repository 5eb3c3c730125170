"""A forked sidecar is a process like any other."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from peers.launcher import from_source
from peers.sidecar import sidecar

pytestmark = pytest.mark.skipif(
    sys.platform != "linux" or bool(os.environ.get("KUKURI_TEST_REAL_STARTS")), reason="nothing is forked"
)


@pytest.fixture
def anyio_backend():
    return "asyncio"


def is_forked(process):
    return b"fork_server" in Path(f"/proc/{process.pid}/cmdline").read_bytes()


@pytest.mark.anyio
async def test_siblings_share_neither_randomness_nor_environment():
    env = {"KUKURI_SIDECAR_MAX_PEERS": "9"}
    async with sidecar(line=from_source(), env=env) as ada, sidecar(line=from_source()) as ben:
        drawn = []
        for host, locked in ((ada, ["max_peers"]), (ben, [])):
            assert (await host.initialize())["locked"] == locked
            assert is_forked(host.process)
            topic = (await host.call("group.create", name="same"))["topic_id"]
            sent = await host.publish(topic, b"same", if_isolated="queue")
            drawn += [host.endpoint_id, topic, sent["author_session"]]
        assert len(set(drawn)) == 6


def test_a_fork_is_our_child_with_its_own_folder_and_session(tmp_path):
    env = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2] / "sidecar")}
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "env": env}
    with subprocess.Popen(from_source(), cwd=tmp_path, start_new_session=True, **options) as process:
        assert is_forked(process)
        assert (Path(f"/proc/{process.pid}/cwd").readlink(), os.getsid(process.pid)) == (
            tmp_path,
            process.pid,
        )
        process.kill()
    assert process.returncode == -signal.SIGKILL
    refused = subprocess.run([*from_source(), "--no-such-flag"], **options)
    assert (refused.returncode, b"--no-such-flag" in refused.stderr) == (2, True)


@pytest.mark.anyio
@pytest.mark.real_start
async def test_a_mark_asks_for_a_real_start():
    async with sidecar(line=from_source()) as host:
        await host.call("ping")
        assert not is_forked(host.process)
