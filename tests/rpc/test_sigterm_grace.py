"""With KUKURI_SIGTERM_GRACE, a SIGTERM saves at once and ends the process only later."""

import json
import signal
import sys
from contextlib import ExitStack

import pytest

from kukuri_sidecar.rpc.lifetime import SIGTERM_GRACE_S
from peers.launcher import from_source
from peers.sidecar import DEADLINE_S, LOOPBACK
from rpc.process import TOY, Host

pytestmark = [
    pytest.mark.real_start,
    pytest.mark.skipif(sys.platform == "win32", reason="Windows has no SIGTERM"),
]

GRACE = {"KUKURI_SIGTERM_GRACE": "1"}
BEFORE_EXPIRY_S = SIGTERM_GRACE_S - 1
# Without its periodic saves, only the signal can have written the files.
NO_AUTOSAVE = """
from kukuri_sidecar import cli
from kukuri_sidecar.rpc import node_task
load = node_task.load
def load_without_autosave():
    load()
    from kukuri_sidecar.node import disk
    from kukuri_sidecar.rooms.persistence import memory
    disk.CHECKPOINT_S = memory.SAVE_INTERVAL_S = 3600
node_task.load = load_without_autosave
cli.main()
"""
TELLS_ENVIRONMENT = """
import os
from kukuri_sidecar import cli
cli.main()
os.system("echo inherited: ${KUKURI_SIGTERM_GRACE:-nothing} >&2")
"""


def begin_grace(host):
    host.result("ping")
    host.terminate()
    host.await_stderr("serving the host", DEADLINE_S)
    host.result("ping")


def test_it_serves_until_the_grace_is_over():
    with Host(*TOY, env=GRACE) as host:
        begin_grace(host)
        assert host.wait(DEADLINE_S) == 0
        assert "ending: SIGTERM" in host.stderr()


@pytest.mark.parametrize("trigger", ["stdin", "SIGTERM", "SIGINT", "shutdown"])
def test_another_trigger_cuts_the_grace_short(trigger):
    with Host(*TOY, env=GRACE) as host:
        begin_grace(host)
        if trigger == "stdin":
            host.close_stdin()
        elif trigger == "shutdown":
            host.request("shutdown")
        else:
            host.process.send_signal(signal.Signals[trigger])
        assert host.wait(BEFORE_EXPIRY_S) == 0


def test_other_signals_other_values_and_servers_get_no_grace():
    with ExitStack() as stack:
        interrupted = stack.enter_context(Host(*TOY, env=GRACE))
        declined = stack.enter_context(Host(*TOY, env={"KUKURI_SIGTERM_GRACE": "0"}))
        server = stack.enter_context(Host(*from_source(), "serve", "dht", env=GRACE))
        interrupted.result("ping")
        declined.result("ping")
        assert server.is_readable(DEADLINE_S)
        interrupted.process.send_signal(signal.SIGINT)
        declined.terminate()
        server.terminate()
        assert [one.wait(BEFORE_EXPIRY_S) for one in (interrupted, declined, server)] == [0, 0, 0]
        assert "serving the host" not in interrupted.stderr() + declined.stderr()


def test_what_the_program_starts_does_not_inherit_the_variable():
    with Host(sys.executable, "-c", TELLS_ENVIRONMENT, "--version", env=GRACE) as host:
        host.await_stderr("inherited: nothing", DEADLINE_S)


def test_it_saves_before_the_grace_is_over(tmp_path):
    config = LOOPBACK | {"log": {"modules": ["rpc.node_task=debug"]}}
    with Host(sys.executable, "-c", NO_AUTOSAVE, env=GRACE) as host:
        host.result(
            "initialize", api_version=1, client={"name": "bot"}, data_dir=str(tmp_path), config=config
        )
        topic_id = host.result("topic.join", topic="notes", mode="signed", history={})["topic_id"]
        host.result("topic.publish", topic_id=topic_id, payload_b64="bGFzdCB3b3Jkcw==", if_isolated="queue")

        def is_flushed():
            return any(b"last words" in path.read_bytes() for path in tmp_path.rglob("history-*.sqlite2"))

        assert not is_flushed()
        assert not (tmp_path / "peers.json").exists()
        host.terminate()
        host.await_stderr("saving is done", DEADLINE_S)
        assert is_flushed()
        assert json.loads((tmp_path / "peers.json").read_text())
