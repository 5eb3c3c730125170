"""A profile folder that runs twice is reported; a restart is not."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

import anyio
import pytest

from e2e.hosts import ended, meet, new_topic, until
from kits.terminal_kit import ALONE
from peers.sidecar import ROOT, Json, Sidecar, command, node

pytestmark = pytest.mark.anyio


def copy_of(profile: Path) -> str:
    """Copy only the key, because the running sidecar may be replacing the other files."""
    copy = profile.with_name("copy")
    copy.mkdir(mode=0o700)
    shutil.copy(profile / "identity.json", copy)
    return str(copy)


async def identity_check(host: Sidecar) -> Json:
    (result,) = (await host.call("diagnostics.run", checks=["identity.unique"]))["results"]
    return result


@pytest.mark.virtual
async def test_both_copies_and_their_common_peer_are_told(tmp_path: Path) -> None:
    topic, profile = new_topic(), tmp_path / "first"
    async with (
        node() as friend,
        node(data_dir=str(profile)) as first,
        node(data_dir=copy_of(profile)) as second,
    ):
        await meet(topic, first, friend)
        await second.join(topic, friend.address)
        for host, witness in ((friend, None), (first, friend.endpoint_id), (second, friend.endpoint_id)):
            await host.wait("identity.duplicate", endpoint_id=first.endpoint_id, reported_by=witness)
        for host, advice in ((friend, "peer_identity_copied"), (first, "identity_copied")):
            assert (await identity_check(host))["advice_id"] == advice


@pytest.mark.long
async def test_doctor_names_the_copy(tmp_path: Path) -> None:
    profile = tmp_path / "first"
    async with node() as friend, node(data_dir=str(profile)) as first:
        await meet(new_topic(), first, friend)
        line = [*command(), "doctor", "--json", "--data-dir", copy_of(profile)]
        env = {**os.environ, **ALONE, "PYTHONPATH": str(ROOT / "sidecar")}
        env["KUKURI_SIDECAR_BOOTSTRAP_PEERS"] = friend.address

        async def is_named_first() -> bool:
            await first.call("peer.connect", peer=friend.address)
            doctor = await anyio.run_process(line, env=env, check=False)
            return json.loads(doctor.stdout)["results"][0]["advice_id"] == "identity_copied"

        await until(is_named_first, "advice about the copy", 60)


@pytest.mark.long
async def test_a_restart_at_another_address_after_a_crash_is_no_copy(tmp_path: Path) -> None:
    async with node() as friend:
        for _ in range(2):
            async with node(data_dir=str(tmp_path)) as host:
                await host.call("peer.connect", peer=friend.address)

                async def is_unique(host: Sidecar = host) -> bool:
                    return [(await identity_check(one))["status"] for one in (host, friend)] == ["ok", "ok"]

                await until(is_unique, "answer of both")
                host.process.kill()
                await ended(host)
        assert [event for event in friend.events if event["type"] == "identity.duplicate"] == []
