"""``profile-1``, in which every file has content, opens whole with real processes."""

import json
import os
import shutil
import socket
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import pytest

from compat.stored import first_profile as written
from e2e.hosts import are_neighbors, peer_info, topic_info, until
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.keys import SecretKey
from peers.launcher import with_wrong_clock
from peers.sidecar import Json, Sidecar, sidecar

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.skipif(sys.platform != "linux", reason="its peers live in 127/8, which others do not have"),
]


def read(folder: Path) -> Json:
    return {file.stem: json.loads(file.read_bytes()) for file in folder.glob("*.json")}


FIXTURE = Path(__file__).with_name("profile-1")
OLD = read(FIXTURE)


@pytest.fixture
def profile(tmp_path: Path) -> Iterator[Path]:
    """A copy with the permissions that git drops. Its bootstrap node and the banned peer stay silent."""
    for file in FIXTURE.iterdir():
        Path(shutil.copy(file, tmp_path)).chmod(0o600)
    with ExitStack() as stack:
        for address in (written.BOOTSTRAP_ADDRESS, written.FLOODER_ADDRESS):
            stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(tuple(SocketAddr.parse(address)))
        yield tmp_path


@asynccontextmanager
async def sidecar_back_then() -> AsyncIterator[Sidecar]:
    """Start ours with its clock at the time of the profile, because bans and addresses expire."""
    ahead_s = max(peer["seen_ms"] for peer in OLD["peers"]["peers"]) / 1000 - time.time()
    async with sidecar(line=with_wrong_clock(ahead_s)) as host:
        yield host


async def test_it_opens_whole_and_is_written_back_whole(profile: Path) -> None:
    (ban,), (_, blocked) = OLD["bans"]["bans"], OLD["opinions"]["opinions"]
    async with sidecar_back_then() as friend, sidecar_back_then() as host:
        await friend.initialize(**written.FRIEND)
        garden = (await friend.call("topic.join", **written.GARDEN))["topic_id"]

        answer = await host.initialize(data_dir=str(profile), config=written.CONFIG)
        assert (answer["identity"], answer["warnings"], answer["restored_topics"]) == ("loaded", [], 2)
        key = SecretKey(bytes.fromhex(OLD["identity"]["secret_key_hex"]))
        assert answer["endpoint_id"] == key.endpoint_id.hex()
        config = (await host.call("config.get"))["config"]
        assert (config["max_peers"], config["limits"]["topics"]) == (77, 33)

        await are_neighbors(garden, host, friend)
        row = await topic_info(host, garden)
        assert (row["name"], row["mode"], row["remember"]) == ("garden", "signed", True)
        await host.publish(garden, bytes(6_000))  # more than a topic takes by default
        assert await friend.wait_messages(garden, 1) == [bytes(6_000)]

        row = await peer_info(host, friend.endpoint_id)
        assert (row["pinned"], row["weight"]) == (True, 40)
        assert (await peer_info(host, blocked["endpoint_id"]))["state"] == "blocked"
        row = await peer_info(host, ban["endpoint_id"])
        assert row["banned_until_ms"] == pytest.approx(ban["until_ms"], abs=10_000)

        async def responses() -> int:
            return (await host.call("metrics.get"))["dht"]["responses"]

        await until(responses, "answer of the remembered DHT node")
        await host.call("shutdown", deadline_ms=5_000)

    new = read(profile)
    assert [one["name"] for one in new["topics"]["topics"] if one.pop("expected_ms", None)] == ["garden"]
    assert set(os.listdir(profile)) == {*os.listdir(FIXTURE), "format", "lock"}
    for name in ("identity", "config", "opinions"):
        assert new[name] == OLD[name]
    assert OLD["records"]["records"][0] in new["records"]["records"]
    assert new["dht"]["families"][0]["own_id"] == OLD["dht"]["families"][0]["own_id"]
    for name, changing in (("bans", "until_ms"), ("peers", "seen_ms"), ("topics", "members")):
        assert lasting(new[name][name], changing) == lasting(OLD[name][name], changing)


def lasting(entries: list[Json], changing: str) -> Json:
    """Return the entries by id, without the field that a run changes."""
    found = {}
    for entry in entries:
        if plan := entry.get("rendezvous"):  # a third scheme has its own field now
            schemes = [*plan["schemes"], *filter(None, [plan.get("third_scheme")])]
            entry = entry | {"rendezvous": (schemes, plan["secret_b64"])}
        found[entry.get("topic_id") or entry["endpoint_id"]] = entry | {changing: None}
    return found
