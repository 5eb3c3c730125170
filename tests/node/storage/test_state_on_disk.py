"""Every file of a profile survives kill -9 or a fault at each step of each write.

This file tests all files together; ``test_profile`` tests a single write.
"""

from __future__ import annotations

import errno
import json
import os
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import anyio
import pytest

from kukuri_sidecar.assembly.identity_rotation import rotate_identity
from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.config.settings import CONFIG_FILE, Settings
from kukuri_sidecar.node.dht.memory import DHT_FILE, DhtMemory
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE
from kukuri_sidecar.node.storage.profile import LOCK_FILE, Profile
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.remembered import RememberedTopic
from kukuri_sidecar.proto.dht.saved import SavedNode
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.rooms.persistence.memory import (
    BANS_FILE,
    OPINIONS_FILE,
    PEERS_FILE,
    RECORDS_FILE,
    TOPICS_FILE,
    Memory,
    RememberedBan,
    RememberedOpinion,
    RememberedPeer,
    RememberedRecord,
)
from kukuri_sidecar.rooms.persistence.persistence import Autosave
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId
from kukuri_sidecar.wire.keys import SecretKey
from node.services import service
from peers.sidecar import LOOPBACK, ROOT

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="fork, and the steps of a POSIX write")

CACHES = [TOPICS_FILE, PEERS_FILE, OPINIONS_FILE, BANS_FILE, RECORDS_FILE, DHT_FILE]
FILES = {IDENTITY_FILE, CONFIG_FILE, *CACHES}
STEPS = ["open", "fdopen", "fchmod", "fsync", "replace", "ftruncate", "write", "unlink"]
KILLED = 9


def write_everything(folder: Path, generation: int) -> None:
    """Write every file that a node can write, with different content in each generation."""
    profile = Profile.open(folder)
    try:
        identity.from_profile(profile)
        if generation > 1:
            identity.replace(profile, SecretKey(os.urandom(32)))
        settings = Settings(bundle=None, host={}, profile=profile)
        settings.save(settings.propose({"max_peers": 10 + generation}, persist=True))
        memory, id_ = Memory(profile), f"{generation:064x}"
        memory.save_topics([RememberedTopic(id_, "name", Mode.AUTO, 4096, [id_])])
        memory.save_peers([RememberedPeer(id_, "127.0.0.1:1", (1 << 47) + generation)])
        memory.save_opinions([RememberedOpinion(id_, blocked=True)])
        memory.save_bans([RememberedBan(id_, Fault.FLOOD, (1 << 47) + generation, 1)])
        memory.save_records([RememberedRecord(id_, generation)])
        node_id = DhtNodeId(generation.to_bytes(20, "big"))
        known = (NodeInfo(node_id, SocketAddr("127.0.0.1", generation)),)
        DhtMemory(memory, ["127.0.0.1:1"]).save_nodes({False: SavedNode(node_id, known)})
    finally:
        profile.close()


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir() if path.name != LOCK_FILE}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    write_everything(tmp_path / "profile", 1)
    return tmp_path / "profile"


def steps(folder: Path) -> int:
    """Count the system calls of all writes together."""
    counted = 0

    def count() -> None:
        nonlocal counted
        counted += 1

    with pytest.MonkeyPatch.context() as patch:
        watch(patch, count)
        write_everything(folder, 2)
    return counted


def watch(patch: pytest.MonkeyPatch, before: Callable[[], None], after: Callable[[], None] = int) -> None:
    """Call a function before and after every system call of a write."""
    for name in STEPS:
        original = getattr(os, name)

        def step(*args: Any, original: Callable[..., Any] = original, **kwargs: Any) -> Any:
            before()
            result = original(*args, **kwargs)
            after()
            return result

        patch.setattr(os, name, step)


def countdown(number: int, action: Callable[[], None]) -> Callable[[], None]:
    left = iter(range(number, -(10**9), -1))

    def step() -> None:
        if next(left) == 0:
            action()

    return step


def test_these_are_all_files_and_each_has_a_version(folder: Path) -> None:
    """config.json is written by the user and has no version."""
    found = contents(folder)
    assert set(found) == FILES
    assert [name for name, data in found.items() if json.loads(data).get("version") != 1] == [CONFIG_FILE]
    assert all(path.stat().st_mode & 0o777 == 0o600 for path in folder.iterdir())


def test_a_kill_at_any_step_leaves_every_file_old_or_new(tmp_path: Path, folder: Path) -> None:
    # Only a process without threads can fork safely, and pytest has some.
    environment = os.environ | {"PYTHONPATH": f"{ROOT / 'sidecar'}:{ROOT / 'tests'}"}
    subprocess.run([sys.executable, "-W", "error", __file__, tmp_path, folder], check=True, env=environment)


def kill_at_each_step(tmp_path: Path, folder: Path) -> None:
    """The killed process is a fork, so no cleanup code runs in it."""
    total = steps(tmp_path / "counted")
    assert total > 5 * len(FILES)
    before = contents(folder)
    for number in range(total):
        pid = os.fork()
        if pid == 0:
            with pytest.MonkeyPatch.context() as patch:
                watch(patch, countdown(number, lambda: os._exit(KILLED)))
                write_everything(folder, 3 + number)
            os._exit(0)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        Profile.open(folder).close()  # the next start removes temporary files
        after = contents(folder)
        assert set(after) == FILES
        changed = [name for name in FILES if after[name] != before[name]]
        for name in changed:
            assert is_whole(name, after[name], 3 + number), (number, name)
        assert status == KILLED or len(changed) == len(FILES)
        before = after


def is_whole(name: str, data: bytes, generation: int) -> bool:
    """Say whether the content is complete and belongs to the generation."""
    content = json.loads(data)
    if name == IDENTITY_FILE:
        return set(content) == {"version", "secret_key_hex"} and len(content["secret_key_hex"]) == 64
    if name == CONFIG_FILE:
        return bool(content == {"max_peers": 10 + generation})
    return f"{generation:040x}" in data.decode() and data.endswith(b"}\n")


def test_a_fault_at_any_step_leaves_every_file_old_or_new(tmp_path: Path, folder: Path) -> None:
    """A full disk: the step fails, the process continues and may write again."""

    def fail() -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    before = contents(folder)
    for number in range(steps(tmp_path / "counted")):
        with pytest.MonkeyPatch.context() as patch:
            watch(patch, countdown(number, fail))
            with suppress(StorageError):  # any other exception is a bug; faults in cleanup steps are ignored
                write_everything(folder, 3 + number)
        after = contents(folder)
        assert {name for name in after if not name.startswith(".")} == FILES
        for name in FILES:
            assert after[name] == before[name] or is_whole(name, after[name], 3 + number), (number, name)
        before = after


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"  # files are read in a thread


@pytest.mark.anyio
async def test_a_save_during_the_end_forgets_no_topic(folder: Path) -> None:
    """The topics are left one by one while the keeper still runs."""
    node = await Node.open(NodeOptions(data_dir=folder, config=LOOPBACK), lambda _: None)
    async with anyio.create_task_group() as tasks:
        await tasks.start(node.run)
        await node.shutdown(0)
        before = contents(folder)[TOPICS_FILE]
        await service(node, Autosave).keeper.save()
        assert contents(folder)[TOPICS_FILE] == before
        tasks.cancel_scope.cancel()


@pytest.mark.anyio
async def test_a_new_identity_keeps_the_rest_of_the_profile(folder: Path) -> None:
    """Everything by which others could recognise us changes; our knowledge of other peers stays."""
    config = {**LOOPBACK, "dht": {"bootstrap_nodes": ["127.0.0.1:1"]}}
    node = await Node.open(NodeOptions(data_dir=folder, config=config), lambda _: None)
    before, known = contents(folder), node.dht.saved()[False]
    heir = await rotate_identity(node, SecretKey(os.urandom(32)), 0)
    try:
        assert heir.endpoint_id != node.endpoint_id
        assert heir.dht.saved()[False].nodes == known.nodes
        assert heir.dht.saved()[False].node_id != known.node_id
        assert heir.peers.book.proven() == node.peers.book.proven() != []
        assert heir.peers.opinions.all() == node.peers.opinions.all() != {}
        assert heir.startup.freshness.newest() == node.startup.freshness.newest() != {}
        after = contents(folder)
        assert [name for name in FILES if after[name] != before[name]] == [IDENTITY_FILE]
    finally:
        assert heir.profile is not None
        heir.profile.close()


@pytest.mark.anyio
@pytest.mark.parametrize("damage", [b"", b"{", b'{"version":2}', b"\xff" * 100])
async def test_damaged_caches_are_moved_aside_and_reported(folder: Path, damage: bytes) -> None:
    """All caches are damaged at once: the node keeps its identity and starts with empty caches."""
    for name in CACHES:
        (folder / name).write_bytes(damage)
    config = {**LOOPBACK, "dht": {"bootstrap_nodes": ["127.0.0.1:1"]}}
    node = await Node.open(NodeOptions(data_dir=folder, config=config), lambda _: None)
    try:
        assert node.opened.identity == "loaded"
        assert len(node.opened.warnings) == len(CACHES)
        for name in CACHES:
            assert any(name in warning for warning in node.opened.warnings)
            assert (folder / f"{name}.corrupt").read_bytes() == damage
            assert not (folder / name).exists()
    finally:
        assert node.profile is not None
        node.profile.close()


if __name__ == "__main__":
    kill_at_each_step(*map(Path, sys.argv[1:]))
