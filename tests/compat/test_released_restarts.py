"""A restart keeps the settings, or fails aloud, when either the client or the sidecar is that of 0.11.0."""

import json
import os
import subprocess
import sys

import pytest

from peers import released
from peers.launcher import ROOT, from_source
from peers.sidecar import LOOPBACK

pytestmark = [pytest.mark.long, pytest.mark.last_release]

# Each host has one patch accepted and one cut off, and prints the settings after the restart or the error.
IN_PYTHON = """
import json, os, sys
from contextlib import suppress
from queue import Queue
from kukuri_client import Sidecar, SidecarTooOld

command, params = json.loads(sys.argv[1])
downs = Queue()
options = {"first_pause_s": 0.01, "on_down": lambda *why: downs.put(why)}
try:
    with Sidecar.keep(lambda one: one.call("initialize", **params), command, **options) as kept:
        kept.call("config.set", patch={"max_peers": 7})
        with kept._restarts.latest._session._lock, suppress(TimeoutError):
            os.kill(kept.pid, 9)
            kept.call("config.set", patch={"enable_dht": False}, timeout_s=0)
        downs.get(timeout=60)
        config = kept.call("config.get")["config"]
        print(json.dumps([config["max_peers"], config["enable_dht"]]))
except SidecarTooOld as error:
    print(json.dumps(error.kind))
"""
IN_NODE = """
import { Sidecar } from "./packages/node/client.mjs";

const [command, params] = JSON.parse(process.argv[1]);
const kept = Sidecar.keep((one) => one.call("initialize", params), { command, firstPauseMs: 1 });
try {
  await kept.start();
  await kept.call("config.set", { patch: { max_peers: 7 } });
  process.kill(kept.pid, "SIGKILL");
  await kept.call("config.set", { patch: { enable_dht: false } }).catch(() => {});
  const { config } = await kept.call("config.get");
  console.log(JSON.stringify([config.max_peers, config.enable_dht]));
} catch (error) {
  console.log(JSON.stringify(error.kind));
}
await kept.close();
"""
HOSTS = {"python": [sys.executable, "-c", IN_PYTHON], "node": ["node", "--input-type=module", "-e", IN_NODE]}


def outcome(host, clients, command):
    given = json.dumps([command, {"api_version": 1, "ephemeral": True, "config": LOOPBACK}])
    env = os.environ | {"PYTHONPATH": str(clients / "packages/python")}
    return json.loads(subprocess.check_output([*HOSTS[host], given], cwd=clients, env=env, timeout=120))


@pytest.mark.parametrize("host", HOSTS)
def test_our_client_refuses_the_released_sidecar_rather_than_lose_a_patch(host):
    assert outcome(host, ROOT, released.command()) == "sidecar_too_old"


@pytest.mark.parametrize("host", HOSTS)
def test_the_released_client_keeps_its_patches_with_our_sidecar(host):
    ours = ["env", f"PYTHONPATH={ROOT / 'sidecar'}", *from_source()]
    assert outcome(host, released.folder_of(), ours) == [7, False]
