"""`Kukuri.open` and `Sidecar.keep` refuse an older sidecar, in both Python clients and in Node."""

import asyncio
import json
import os
import subprocess
import sys
from pathlib import Path
from queue import Queue

import pytest
from kukuri_client import Kukuri, Sidecar, SidecarTooOld, aio, version

from kukuri_sidecar import __version__
from peers.launcher import RELABELLED, ROOT

ENV = os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}
CONFIG = {
    **dict.fromkeys(("enable_dht", "enable_dns", "enable_local", "enable_pkarr"), False),
    "relay": {"mode": "disabled"},
    "net": {"bind_v4": "127.0.0.1:0", "bind_v6": None},
}
IN_NODE = """
import assert from "node:assert/strict";
import { Kukuri, Sidecar, SidecarTooOld } from "./client.mjs";
import { loadPage } from "./testing/tauri_page.mjs";

const { command, config, dataDir, folder, details, message } = JSON.parse(process.argv[1]);
const expected = { kind: "sidecar_too_old", details, message: new RegExp(message) };
const opening = Kukuri.open({ app: "garden", command, config, dataDir });
await assert.rejects(opening, SidecarTooOld);
await assert.rejects(opening, expected);

// A process that was left behind would still hold the profile.
const params = { api_version: 1, client: { name: "garden" }, config, data_dir: dataDir };
const prepare = (one) => one.call("initialize", params);
await assert.rejects(Sidecar.keep(prepare, { command }).start(), expected);
// The host of a page may be older than the page's client, and so go on.
const sidecar = Sidecar.keep((one) => assert.rejects(prepare(one), SidecarTooOld), { command });
try {
  await sidecar.start();
  const page = await loadPage(folder, sidecar, "main");
  await assert.rejects(page.Kukuri.open(), { ...expected, name: "KukuriError" });
} finally {
  await sidecar.close();
}
"""


def relabelled(folder: Path, label: str) -> list[str]:
    (folder / "version").write_text(label)
    return [sys.executable, RELABELLED, str(folder / "version")]


def run_in_node(script: str, given: object) -> str:
    line = ["node", "--input-type=module", "-e", script, json.dumps(given)]
    return subprocess.check_output(line, cwd=ROOT / "packages/node", env=ENV, text=True, timeout=120)


@pytest.fixture
def older(tmp_path):
    """The command of an older sidecar, and its version."""
    return relabelled(tmp_path, "0.9.0"), "0.9.0"


@pytest.mark.parametrize("client", ["blocking", "async"])
def test_python_refuses_an_older_sidecar_and_ends_it(older, client, tmp_path):
    command, theirs = older
    options = {"command": command, "config": CONFIG, "data_dir": tmp_path / "profile", "env": ENV}

    async def open_async():
        async with aio.Kukuri.open("garden", **options):
            pass

    with pytest.raises(SidecarTooOld, match=f"{theirs} is older .* {__version__}: update") as refused:
        asyncio.run(open_async()) if client == "async" else Kukuri.open("garden", **options).close()
    assert refused.value.details == {"sidecar": theirs, "client": __version__}

    params = {"client": {"name": "garden"}, "config": CONFIG, "data_dir": str(options["data_dir"])}

    def prepare(process):
        return process.call("initialize", api_version=1, **params)

    async def keep_async():
        async with aio.Sidecar.keep(prepare, command, env=ENV):
            pass

    with pytest.raises(SidecarTooOld):
        asyncio.run(keep_async()) if client == "async" else Sidecar.keep(prepare, command, env=ENV).start()

    # A process that was left behind would still hold the profile.
    with Sidecar(command, env=ENV) as sidecar:
        assert sidecar.call("initialize", api_version=1, **params)["version"] == theirs


def test_node_and_a_page_refuse_an_older_sidecar(older, tmp_path):
    command, theirs = older
    given = {"command": command, "config": CONFIG, "dataDir": f"{tmp_path}/profile", "folder": str(tmp_path)}
    details = {"sidecar": theirs, "client": __version__}
    run_in_node(
        IN_NODE, given | {"details": details, "message": f"{theirs} is older .* {__version__}: update"}
    )


def test_a_restart_into_an_older_sidecar_is_the_last(tmp_path):
    downs = Queue()
    options = {"config": CONFIG, "ephemeral": True, "env": ENV, "first_pause_s": 0.01}
    command = relabelled(tmp_path, __version__)
    with Kukuri.open("garden", command=command, on_down=lambda *why: downs.put(why), **options) as node:
        loop = node.join("roses").messages()
        relabelled(tmp_path, "0.9.0")
        os.kill(node.sidecar.pid, 9)
        assert float("inf") in [downs.get(timeout=60)[1] for _ in range(2)]
        with pytest.raises(SidecarTooOld):
            node.call("ping")
        with pytest.raises(SidecarTooOld):
            next(iter(loop))


def test_both_clients_have_our_version_and_compare_its_parts_as_numbers():
    major, minor, patch = map(int, version.VERSION.split("."))
    older = ["0.9.0", "0.2.100", "0.10.0"]
    others = [__version__, f"{major}.{minor}.{patch + 1}", f"{major}.{minor + 100}.0", f"{major + 1}.0.0"]
    script = """import { refusalOf, VERSION } from "./version.mjs";
        console.log(JSON.stringify([VERSION, JSON.parse(process.argv[1]).filter(refusalOf)]));"""
    assert json.loads(run_in_node(script, older + others)) == [__version__, older]
    assert __version__ == version.VERSION
    for one in others:
        version.require_version(one)
    for one in older:
        with pytest.raises(SidecarTooOld):
            version.require_version(one)
