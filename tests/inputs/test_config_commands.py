"""The terminal commands with a mistaken configuration, in a network namespace that nothing can leave."""

import json
import os
import subprocess
from pathlib import Path

import anyio
import pytest

from lab.net import needs_lab
from peers.capture import Space, captured
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, command, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_lab]

MEANT = 'config.json: enableDht: unknown field; did you mean "enable_dht"?'
REFUSED = [
    (["chat", "holiday", "--config", "config.json"], MEANT),
    (["watch", "--data-dir", "."], MEANT),
    (["--config", "config.json", "doctor"], MEANT),
    (["chat", "holiday", "--config", ""], '--config "": the path is empty'),
    (["--config", ""], '--config "": the path is empty'),
    (["doctor", "--config", "none.json"], '--config "none.json": No such file'),
    (["resolve", "ab" * 32, "--config", "note.json"], "note.json, line 2, column 1: not valid JSON"),
]


async def run(space: Space, folder: Path, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    env = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    line = [*space.prefix, *command(), *arguments]
    with anyio.fail_after(2 * DEADLINE_S):
        return await anyio.run_process(line, stdin=subprocess.DEVNULL, check=False, cwd=folder, env=env)


async def test_a_command_names_the_mistake_and_stops_before_any_packet(tmp_path: Path) -> None:
    # A node that ignored the key would pass the test guard and query this bootstrap address.
    config = {**LOOPBACK, "enableDht": False, "dht": {"bootstrap_nodes": ["127.0.0.1:9"]}}
    (tmp_path / "config.json").write_text(json.dumps(config), "utf-8-sig")
    (tmp_path / "note.json").write_text("{\r\n// mine\r\n}", "utf-16")
    with captured() as space:
        for arguments, message in REFUSED:
            done = await run(space, tmp_path, *arguments)
            (line,) = done.stderr.decode().splitlines()
            assert message in line
            assert (done.returncode, done.stdout) == (2, b"")
        assert space.datagrams() == []


@pytest.mark.long
async def test_doctor_keeps_the_configuration_of_a_profile_that_is_in_use(tmp_path: Path) -> None:
    config = {**LOOPBACK, "net": {"bind_v4": "127.0.0.1:4433", "bind_v6": None}, "enable_dht": False}
    (tmp_path / "config.json").write_text(json.dumps(config))
    with captured() as space:
        async with node(prefix=space.prefix, data_dir=str(tmp_path), config=config):
            done = await run(space, tmp_path, "doctor", "--json", "--data-dir", ".")
        *rest, last = json.loads(done.stdout)["results"]
        assert "running app" in last["evidence"]
        assert len(rest) > 10
        assert {sent.host for sent in space.datagrams()} <= {"127.0.0.1"}
