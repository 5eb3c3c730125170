"""Node and Python hosts without a terminal: SIGTERM to both processes, and a disk that takes nothing."""

import _thread
import json
import os
import select
import signal
import subprocess
import sys
import threading
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
from kukuri_client import Kukuri, RpcError

from kits.python_nodes import CLIENTS, opened
from kits.python_nodes import ENV as USUAL_ENV
from peers import stand_ins
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, command

pytestmark = pytest.mark.needs("proc")

GONE_S = 1.5 + 0.75  # the guaranteed limit, plus scheduling delays of a shared machine
CONFIG = LOOPBACK | {"relay": {"mode": "disabled"}}
ENV = os.environ | {"PYTHONPATH": os.pathsep.join([str(ROOT / "sidecar"), str(ROOT / "packages/python")])}
OPEN_IN_NODE = f"""
import {{ once }} from "node:events";
import {{ Kukuri }} from "{(ROOT / "packages/node/client.mjs").as_uri()}";
const {{ data_dir: dataDir, quiet, ...options }} = JSON.parse(process.argv[1]);
const node = await Kukuri.open({{ app: "bot", dataDir, ...options, ...(quiet && {{ onLog() {{}} }}) }});
const room = await node.join("bots", {{ history: true }});
const told = once(process.stdin, "data");
"""
# Each bot says goodbye at a line on its stdin, so that the test decides when the handler goes on.
BOTS = {
    "node": OPEN_IN_NODE
    + """
process.once("SIGTERM", async () => {
  await told;
  await room.send("goodbye");
  console.log(JSON.stringify([node.sidecar.pid, await node.close()]));
});
console.log(node.sidecar.pid);
""",
    "blocking": """
import json, signal, sys
from kukuri_client import Kukuri
signal.signal(signal.SIGTERM, signal.default_int_handler)
with Kukuri.open("bot", **json.loads(sys.argv[1])) as node:
    room = node.join("bots", history=True)
    try:
        print(node.sidecar.pid, flush=True)
        for message in room.messages():
            pass
    except KeyboardInterrupt:
        input()
        room.send("goodbye")
    print(json.dumps([node.sidecar.pid, node.close()]))
""",
    "asyncio": """
import asyncio, json, signal, sys
from kukuri_client.aio import Kukuri
async def main():
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with Kukuri.open("bot", **json.loads(sys.argv[1])) as node:
        room = await node.join("bots", history=True)
        print(node.sidecar.pid, flush=True)
        await stopped.wait()
        await asyncio.to_thread(input)
        await room.send("goodbye")
    print(json.dumps([node.sidecar.pid, node.storage_error]))
asyncio.run(main())
""",
}
WRITER = (
    OPEN_IN_NODE
    + """
console.log(node.sidecar.pid);
await told;
for (const text of ["one", "two", "three"]) await room.send(text).catch(() => {});
const logged = async () => (await node.call("log.get", { level: "warning" })).lines.length > 0;
while (!(await logged())) await new Promise((resolve) => setTimeout(resolve, 50));
console.log(JSON.stringify([await node.close(), await node.close()]));
"""
)
# A request that the pipe cannot hold stays half written while the host blocks.
BUSY = (
    OPEN_IN_NODE
    + """
console.log(node.sidecar.pid);
await told;
const refused = node.call("ping", { padding: "x".repeat(900_000) }).catch(() => {});
await new Promise(setImmediate);
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2500);
await refused;
await room.send("still here");
await node.close();
"""
)


@contextmanager
def running(script, folder, **options):
    """Yield the host and its sidecar's pid."""
    line = (
        ["node", "--input-type=module", "-e"] if script.startswith(OPEN_IN_NODE) else [sys.executable, "-c"]
    )
    options = {"data_dir": str(folder), "config": CONFIG, "command": command(), **options}
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*line, script, json.dumps(options)], env=ENV, text=True, **pipes) as host:
        try:
            pid = host.stdout.readline()
            assert pid, host.stderr.read()
            yield host, int(pid)
        finally:
            host.kill()


@contextmanager
def running_with_fork(script, folder, **options):
    """The same where the sidecar need not be the host's own child."""
    with stand_ins.quick_command() as line, running(script, folder, command=line, **options) as (host, pid):
        yield host, stand_ins.sidecar_pid(line, pid), pid


def signal_both(host, pid):
    """Return once the sidecar has taken its signal."""
    os.kill(pid, signal.SIGTERM)
    host.terminate()
    while "ShdPnd:\t0000000000000000" not in Path(f"/proc/{pid}/status").read_text():
        pass


def refuse_writes(pid):
    resource = pytest.importorskip("resource")
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (0, 0))


@pytest.mark.parametrize("stops", [2, pytest.param(30, marks=pytest.mark.slow)])
@pytest.mark.parametrize("client", BOTS)
def test_a_host_says_goodbye_after_sigterm_to_both(client, stops, tmp_path):
    for _ in range(stops):
        with running_with_fork(BOTS[client], tmp_path) as (host, pid, child):
            signal_both(host, pid)
            out, err = host.communicate("\n", timeout=DEADLINE_S)
            assert (host.returncode, err) == (0, "")
            assert json.loads(out) == [child, None]  # The same process has served it, and saved everything.
    with Kukuri.open("bot", data_dir=tmp_path, config=CONFIG, command=command(), env=USUAL_ENV) as node:
        assert node.join("bots", history=True).count() == stops


def test_a_signal_that_does_not_end_the_wait_still_reaches_a_blocking_loop():
    """`interrupt_main` acts like a signal that has arrived just before the wait."""
    with opened("blocking") as host:
        messages = host.node.join("quiet").messages()
        began = time.monotonic()
        threading.Timer(0.1, _thread.interrupt_main).start()
        with pytest.raises(KeyboardInterrupt):
            messages.get(DEADLINE_S)
        assert time.monotonic() - began < DEADLINE_S / 2


@pytest.mark.alone
@pytest.mark.parametrize("is_in_grace", [False, True])
@pytest.mark.parametrize("client", BOTS)
def test_a_killed_host_leaves_no_sidecar(client, is_in_grace, tmp_path):
    with running(BOTS[client], tmp_path) as (host, pid), open(os.pidfd_open(pid), "rb") as ended:
        if is_in_grace:
            signal_both(host, pid)
            assert not select.select([ended], [], [], 0.5)[0]
        host.kill()
        assert select.select([ended], [], [], GONE_S)[0]


def test_a_sidecar_is_restarted_after_its_grace():
    with opened("blocking") as host:
        pid = host.node.sidecar.pid
        os.kill(pid, signal.SIGTERM)
        assert host.downs.get(timeout=DEADLINE_S)[0].code == 0
        host.call("ping")
        assert host.node.sidecar.pid != pid
    assert "KUKURI_SIGTERM_GRACE" not in os.environ


@pytest.mark.parametrize("case", ["json", "text", "onLog", "closed stderr"])
def test_node_tells_of_a_disk_that_takes_nothing(case, tmp_path):
    config = CONFIG | {"log": {"format": "text" if case == "text" else "json"}}
    with running_with_fork(WRITER, tmp_path, config=config, quiet=case == "onLog") as (host, pid, _):
        refuse_writes(pid)
        if case == "closed stderr":
            host.stderr.close()
        out, err = host.communicate("\n", timeout=DEADLINE_S)
    assert host.returncode == 0, err
    first, again = json.loads(out)
    assert "the profile cannot be written" in first
    assert again == first
    if case != "closed stderr":
        assert err.count(f"KukuriWarning: not everything is saved: {first}") == 1
        assert ("KukuriWarning: rooms." in err) == (case != "onLog")
        assert "ending:" not in err


@pytest.mark.long
@pytest.mark.needs("lab")
def test_a_busy_node_host_without_a_network_gets_no_warning(tmp_path):
    alone = ["unshare", "--net", "env", "-u", "KUKURI_TEST_GUARD", *command()]
    with running(BUSY, tmp_path, config={}, command=alone) as (host, _):
        assert host.communicate("\n", timeout=DEADLINE_S) == ("", "")
    assert host.returncode == 0


@pytest.mark.parametrize("client", CLIENTS)
def test_python_tells_of_a_disk_that_takes_nothing(client, tmp_path, caplog):
    with opened(client, ephemeral=False, data_dir=tmp_path) as host:
        room = host.do(host.node.join, "bots", history=True)
        refuse_writes(host.node.sidecar.pid)
        with pytest.raises(RpcError, match="nothing was sent"):
            host.do(room.send, "refused")
        if client == "blocking":
            assert "the profile cannot be written" in host.node.close()
    assert "the profile cannot be written" in host.node.storage_error
    assert caplog.text.count(f"not everything is saved: {host.node.storage_error}") == 1


@pytest.mark.long
@pytest.mark.parametrize("client", CLIENTS)
def test_a_sidecar_that_does_not_answer_is_not_taken_to_have_saved(client, tmp_path, monkeypatch):
    for module in ("client", "aio.client"):
        monkeypatch.setattr(f"kukuri_client.{module}.ENDING_S", 1.0)
    with opened(client, ephemeral=False, data_dir=tmp_path) as host:
        os.kill(host.node.sidecar.pid, signal.SIGSTOP)
    assert "may not have saved" in host.node.storage_error
