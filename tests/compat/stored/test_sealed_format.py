"""``sealed-1`` has the format of commit c2d8968a and the key ``KEY``. Never write it again."""

import shutil
from pathlib import Path

import pytest

from e2e.groups import texts
from e2e.hosts import close_stdin, refused
from kits.sealing_kit import KEY, OTHER_KEY, files_of, spellings
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable
from peers.sidecar import LOOPBACK, named, node, sidecar

pytestmark = pytest.mark.anyio


@pytest.fixture
def folder(tmp_path):
    copy = shutil.copytree(Path(__file__).with_name("sealed-1"), tmp_path / "profile")
    (copy / "identity.json").chmod(0o600)
    return copy


async def assert_family(host):
    (topic,) = (await host.call("topic.list"))["topics"]
    assert await texts(host, topic["topic_id"]) == [b"hello"]


async def test_a_stored_profile_opens_with_its_key_which_is_told_to_nobody(folder):
    start = {"api_version": 1, "data_dir": named(folder), "config": LOOPBACK}
    async with sidecar("--log-level", "debug") as host:
        told = [
            await refused(host, kind, "initialize", **start, storage_key_hex=key)
            for kind, key in (
                ("profile_locked", None),
                ("profile_locked", OTHER_KEY.hex()),
                ("invalid_params", ""),
                ("invalid_params", KEY.hex() + "\n"),
            )
        ]
        opened = await host.initialize(data_dir=named(folder), storage_key_hex=KEY.hex())
        assert (opened["identity"], opened["warnings"]) == ("loaded", [])
        await assert_family(host)
        await refused(host, "invalid_params", "profile.backup", path=named(folder.with_name("backup")))
        told += [await host.call("health.get"), await host.call("config.get")]
        assert await close_stdin(host) == 0
    said = repr((told, host.log, host.events)).encode()
    assert not any(form in said for key in (KEY, OTHER_KEY) for form in spellings(key))
    assert [one.access_key for one in EnrolledTable(folder, KEY).read("kept")] == [b"a" * 32]


async def test_a_first_start_seals_and_keeps_the_lock(tmp_path):
    start = {"data_dir": named(tmp_path), "storage_key_hex": KEY.hex()}
    async with node(**start), sidecar() as second:
        await refused(second, "profile_in_use", "initialize", api_version=1, config=LOOPBACK, **start)
        assert b"secret_key_hex" not in files_of(tmp_path)["identity.json"]


async def test_a_backup_leads_to_another_key(folder, tmp_path):
    backup = {"path": named(tmp_path / "backup"), "password": "roses"}
    async with node(data_dir=named(folder), storage_key_hex=KEY.hex()) as host:
        assert not (await host.call("profile.backup", **backup))["damaged"]
    async with sidecar() as host:
        new = {"data_dir": named(tmp_path / "new"), "storage_key_hex": OTHER_KEY.hex()}
        await host.call("profile.restore", **backup, **new)
        await refused(
            host, "profile_locked", "initialize", api_version=1, config=LOOPBACK, data_dir=new["data_dir"]
        )
        await host.initialize(**new)
        await assert_family(host)
