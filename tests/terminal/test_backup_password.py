"""No command writes the private keys in plain unless it is told to, or brings a removed key back."""

import os

import anyio
import pytest

from e2e.groups import bring, create, invite
from kits.terminal_kit import run, terminal
from kukuri_sidecar.rooms.backup.encryption import MAGIC
from peers.sidecar import named, node

pytestmark = pytest.mark.anyio


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
async def words(tmp_path):
    async with node(data_dir=named(tmp_path / "me")):
        pass
    return "backup", "--data-dir", named(tmp_path / "me"), named(tmp_path / "backup")


async def test_a_cron_job_without_a_password_fails_and_names_both_ways(words, tmp_path):
    ended = run(*words, said="typed\ntyped\n")
    assert (ended.returncode, os.listdir(tmp_path)) == (2, ["me"])
    assert "give it with --password-file, or pass --unencrypted" in ended.stderr
    assert run(*words, "--unencrypted").returncode == 0
    assert b"secret_key_hex" in (tmp_path / "backup").read_bytes()


async def test_a_terminal_asks_for_the_password_twice(words, tmp_path):
    for again, code in (("roses\n", 2), ("tulips\n", 0)):
        with terminal(*words) as screen:
            for prompt, typed in (("password: ", "tulips\n"), ("once more: ", again)):
                screen.until(prompt)
                screen.type(typed)
            assert screen.end() == code, screen.seen
    assert (tmp_path / "backup").read_bytes().startswith(MAGIC)


async def test_chat_brings_a_removed_key_back_only_with_same_device(tmp_path):
    old, new, backup = (named(tmp_path / name) for name in ("old", "new", "backup"))
    async with node() as ada:
        topic = await create(ada)
        async with node(data_dir=old) as ben:
            await bring(ada, topic, ben)
            await ada.call("group.remove", topic_id=topic, endpoint_id=ben.endpoint_id)
            await ben.wait("group.changed", standing="removed")
        for line in (("backup", "--unencrypted", "--data-dir", old), ("restore", "--data-dir", new)):
            assert run(*line, backup).returncode == 0
        (tmp_path / "invitation").write_text(await invite(ada, topic))
        chat = ("chat", "--data-dir", new, "--invitation-file", named(tmp_path / "invitation"))
        ended = await anyio.to_thread.run_sync(run, *chat)
        assert (ended.returncode, "--new-device" in ended.stderr) == (2, True), ended.stderr
        ended = await anyio.to_thread.run_sync(run, *chat, "--same-device")
        assert ended.returncode == 0, ended.stderr
