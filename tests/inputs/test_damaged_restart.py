"""The program starts again after damage to each of its files, and opens the profiles of earlier commits."""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import anyio
import pytest

from compat.stored.first_profile import SAID, TOPIC, add_history
from e2e.hosts import black_hole, refused, until
from e2e.test_topic_history import kept
from kukuri_sidecar.assembly.servers.record_server.store import PacketStore
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.endpoint_info import EndpointData, sign_endpoint_data
from kukuri_sidecar.wire.keys import SecretKey
from peers.launcher import with_wrong_clock
from peers.serve import serving
from peers.sidecar import DEADLINE_S, LOOPBACK, ROOT, Sidecar, command, sidecar

pytestmark = pytest.mark.anyio

Copy = Callable[[Path, Path], None]
COMPAT = ROOT / "tests/compat/stored"
KEY = SecretKey(
    bytes.fromhex(json.loads((COMPAT / "profile-1/identity.json").read_bytes())["secret_key_hex"])
)


@pytest.fixture(scope="module")
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="module")
def copy() -> Iterator[Copy]:
    """A function that copies a profile and redirects its saved addresses to a socket of this test."""

    def copy(source: Path, target: Path) -> None:
        for name, data in contents(source).items():
            (target / name).write_bytes(re.sub(rb"127\.0\.0\.\d+:\d+", address.encode(), data))
            (target / name).chmod(0o600)

    with black_hole() as address:
        yield copy


def contents(folder: Path) -> dict[str, bytes]:
    """Return the bytes of every file except the lock, by name."""
    return {file.name: file.read_bytes() for file in folder.glob("*.*")}


@pytest.fixture(scope="module")
async def whole(copy: Copy, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A profile in which every file has content."""
    folder = tmp_path_factory.mktemp("whole")
    copy(COMPAT / "profile-1", folder)
    await add_history(folder)
    topics = (folder / "topics.json").read_bytes()
    copy(COMPAT / "profile-1", folder)  # This restores the ban and the addresses that the run let expire.
    (folder / "topics.json").write_bytes(topics)
    return folder


async def tells_of_damage(host: Sidecar) -> bool:
    return "damaged" in (await host.call("health.get"))["components"]["storage"]["detail"]


@pytest.mark.parametrize("name", ["topics", "peers", "opinions", "bans", "records", "dht", "history"])
@pytest.mark.repeated
async def test_a_restart_after_each_damaged_file(whole: Path, copy: Copy, tmp_path: Path, name: str) -> None:
    copy(whole, tmp_path)
    (tmp_path / "lock").write_bytes(b"\xff\0damaged")
    (file,) = (tmp_path / one for one in contents(tmp_path) if one.startswith(name))
    marker = {"topics": b"garden", "dht": b"address", "history": b"second"}.get(name, b"endpoint_id")
    file.write_bytes(data := file.read_bytes().replace(marker, b"\xff" * len(marker), 1))
    async with sidecar() as host:
        answer = await host.initialize(data_dir=str(tmp_path))
        assert answer["endpoint_id"] == KEY.endpoint_id.hex()
        if name == "history":  # Its damage is found when that part is read.
            await kept(host, TOPIC)
            await until(partial(tells_of_damage, host), "the repair")
        else:
            assert [name in warning for warning in answer["warnings"]] == [True]
        assert await kept(host, TOPIC) == (SAID[::2] if name == "history" else SAID)
        assert answer["restored_topics"] == (2 if name == "topics" else 3)
        await host.call("shutdown", deadline_ms=5_000)
    # A node without DHT contacts does not rewrite dht.json.
    suffix = {"dht": "", "history": ".damaged.corrupt"}.get(name, ".corrupt")
    assert contents(tmp_path)[file.name + suffix] == data


async def test_a_damaged_key_or_configuration_is_refused_and_nothing_changes(
    whole: Path, copy: Copy, tmp_path: Path
) -> None:
    async with sidecar() as host:
        for name, kind in (("identity.json", "identity_corrupt"), ("config.json", "invalid_config")):
            copy(whole, tmp_path)
            (tmp_path / name).write_bytes((whole / name).read_bytes()[:-9])
            before = contents(tmp_path)
            await refused(host, kind, "initialize", api_version=1, data_dir=str(tmp_path), config=LOOPBACK)
            assert contents(tmp_path) == before
        copy(whole, tmp_path)
        assert (await host.initialize(data_dir=str(tmp_path)))["restored_topics"] == 3


async def test_a_profile_with_history_in_the_legacy_folder_opens_whole(copy: Copy, tmp_path: Path) -> None:
    (folder := tmp_path / "kukuri-sidecar").mkdir()
    copy(COMPAT / "profile-1-history", folder)
    # Set the sidecar's clock to the time of the profile, because messages expire.
    then_ms = max(peer["seen_ms"] for peer in json.loads((folder / "peers.json").read_bytes())["peers"])
    line = with_wrong_clock(then_ms / 1000 - time.time())
    async with sidecar(line=line, env={"XDG_DATA_HOME": str(tmp_path)}) as host:
        answer = await host.initialize(data_dir=None, client={"name": "garden"})
        assert answer["endpoint_id"] == KEY.endpoint_id.hex()
        assert (answer["warnings"], answer["restored_topics"]) == ([], 3)
        assert await kept(host, TOPIC) == SAID
        assert (await host.call("config.get"))["config"]["max_peers"] == 77


def status_of(address: str, key: bytes) -> int:
    with closing(HTTPConnection(address, timeout=DEADLINE_S)) as connection:
        connection.request("GET", f"/{encode_zbase32(key)}")
        return connection.getresponse().status


async def test_a_relay_restarts_with_a_damaged_store(tmp_path: Path) -> None:
    file = tmp_path / "store"
    packets = [sign_endpoint_data(SecretKey(byte * 32), EndpointData(), 5) for byte in (b"a", b"b")]
    with closing(PacketStore(file, wall_ms)) as store:
        assert all(map(store.put, packets))
    file.write_bytes(
        data := file.read_bytes().replace(packets[0].signature, bytes(64)).replace(b"signature", b"signaturx")
    )
    async with serving("pkarr-relay", "--store", str(file), command=command()) as relay:
        (address,) = relay.line["addresses"]
        statuses = [await anyio.to_thread.run_sync(status_of, address, one.public_key) for one in packets]
        relay.process.terminate()  # Under Wine, `serve` does not see a Linux pipe close.
    assert statuses == [404, 200]
    assert (tmp_path / "store.corrupt").read_bytes() == data
