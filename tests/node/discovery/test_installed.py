"""A plugin package installed by pip and found by two real sidecars."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import anyio
import pytest

from peers.sidecar import LOOPBACK, ROOT, sidecar

pytestmark = pytest.mark.anyio

PACKAGE = ROOT / "tests" / "peers" / "directory-plugin"


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


def install(site: Path, work: Path) -> None:
    """Build and install without a network.

    Builds a copy, because the build leaves files beside its source.
    """
    for file in PACKAGE.iterdir():
        (work / file.name).write_bytes(file.read_bytes())
    options = ["--quiet", "--no-index", "--no-deps", "--no-build-isolation", "--disable-pip-version-check"]
    subprocess.run(
        [sys.executable, "-m", "pip", "install", *options, "--target", str(site), str(work)], check=True
    )


@pytest.mark.long
async def test_two_sidecars_find_each_other_by_a_plugin(tmp_path: Path) -> None:
    site, work, shared = (tmp_path / name for name in ("site", "work", "shared"))
    work.mkdir()
    shared.mkdir()
    await anyio.to_thread.run_sync(install, site, work)
    env = {"PYTHONPATH": f"{ROOT / 'sidecar'}:{site}", "DIRECTORY_PLUGIN": str(shared)}
    config = {**LOOPBACK, "enable_dht": False}
    async with sidecar(env=env) as one, sidecar(env=env) as other:
        for host in (one, other):
            await host.initialize(config=config)
            await host.wait("discovery.published", sink="provider", ok=True)
        found = await one.call("discovery.resolve", endpoint_id=other.endpoint_id)
        assert found["addresses"] == [{"address": other.info["bound"][0], "sources": ["provider"]}]
        await one.call("peer.connect", peer=other.endpoint_id)
        (row,) = (await one.call("privacy.describe"))["published"]
        assert row["data"] == ["endpoint_id", one.info["bound"][0]]
        assert "python:directory" in row["visible_to"]
