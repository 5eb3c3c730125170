"""What a host asks for while everything runs: opinions of peers, pauses, another identity, a second look."""

import json
from contextlib import suppress
from pathlib import Path

import anyio
import pytest

from e2e.hosts import (
    are_neighbors,
    black_hole,
    close_stdin,
    meet,
    new_topic,
    peer_info,
    refusal,
    refused,
    topic_info,
)
from kukuri_sidecar.wire.hashes import proof_bits
from kukuri_sidecar.wire.ids import EndpointId
from peers.sidecar import Sidecar, node, sidecar

pytestmark = pytest.mark.anyio
NO_AUTHOR = {"refused": False, "favoured": False}


# --- opinions -------------------------------------------------------------------------------------------


@pytest.mark.virtual
async def test_a_blocked_peer_is_refused_now_and_after_a_restart(tmp_path: Path) -> None:
    """Both ways; forgiven it is as welcome as before."""
    profile, topic = str(tmp_path), new_topic()
    async with node() as other:
        async with node(data_dir=profile) as host:
            await meet(topic, host, other)
            opinion = await host.call("peer.set", endpoint_id=other.endpoint_id, blocked=True, weight=-5)
            assert opinion == {"blocked": True, "pinned": False, "weight": -5} | NO_AUTHOR
            await other.wait("topic.neighbor_down", topic_id=topic)
            assert await refused(host, "peer_blocked", "peer.connect", peer=other.address) == {
                "reason": "application"
            }
            await refused(other, "refused", "peer.connect", peer=host.address)
            (row,) = (await host.call("peer.list", state="blocked"))["peers"]
            assert (row["endpoint_id"], row["state"], row["weight"]) == (other.endpoint_id, "blocked", -5)
            # An unanswered Join would make `other` close the connection that the last line opens.
            await other.call("topic.leave", topic_id=topic)
            assert await close_stdin(host) == 0
        async with node(data_dir=profile) as host:
            await refused(host, "peer_blocked", "peer.connect", peer=other.address)
            opinion = await host.call("peer.set", endpoint_id=other.endpoint_id, blocked=False)
            assert opinion == {"blocked": False, "pinned": False, "weight": -5} | NO_AUTHOR
            await host.call("peer.connect", peer=other.address)


async def test_what_is_set_for_a_peer_survives_a_kill_right_after_the_answer(tmp_path: Path) -> None:
    async def killed_after(method, **params):
        async with node(data_dir=str(tmp_path)) as host:
            await host.call(method, **params)
            host.process.kill()
            await host.process.wait()

    async with node() as other:
        await killed_after("peer.connect", peer=other.address, persist=True)
        await killed_after("peer.set", endpoint_id=other.endpoint_id, pinned=True, weight=7)
        async with node(data_dir=str(tmp_path)) as host:
            await host.wait("peer.state", endpoint_id=other.endpoint_id, state="connected")
            opinion = await host.call("peer.set", endpoint_id=other.endpoint_id)
            assert opinion == {"blocked": False, "pinned": True, "weight": 7} | NO_AUTHOR
        await killed_after("peer.disconnect", endpoint_id=other.endpoint_id, forget=True)
        assert other.endpoint_id not in (tmp_path / "peers.json").read_text()
        await killed_after("peer.set", endpoint_id=other.endpoint_id, blocked=True)
        async with node(data_dir=str(tmp_path)) as host:
            await refused(host, "peer_blocked", "peer.connect", peer=other.address)


@pytest.mark.long
async def test_a_peer_that_was_to_be_kept_is_dialled_after_a_restart(tmp_path: Path) -> None:
    """One run after the other, until it is disconnected; without `persist` it is only remembered."""
    profile = str(tmp_path)
    async with node() as kept, node() as other:
        async with node(data_dir=profile) as host:
            await host.call("peer.connect", peer=kept.address, persist=True)
            await host.call("peer.connect", peer=other.address)
            assert await close_stdin(host) == 0
        for _ in range(2):
            async with node(data_dir=profile) as host:
                await host.wait("peer.state", endpoint_id=kept.endpoint_id, state="connected")
                assert await close_stdin(host) == 0
                assert not [event for event in host.events if event.get("endpoint_id") == other.endpoint_id]
        async with node(data_dir=profile) as host:
            await host.wait("peer.state", endpoint_id=kept.endpoint_id, state="connected")
            await host.call("peer.disconnect", endpoint_id=kept.endpoint_id)
            assert await close_stdin(host) == 0
        async with node(data_dir=profile) as host:
            row = await peer_info(host, kept.endpoint_id)
            assert row is not None
            assert row["state"] == "disconnected"


# --- pause ----------------------------------------------------------------------------------------------


@pytest.mark.long
async def test_a_topic_pauses_over_a_restart(tmp_path: Path) -> None:
    """The choice is remembered; the topic is not joined, and a join finds its members by itself."""
    profile, topic = str(tmp_path), new_topic()
    async with node() as other:
        async with node(data_dir=profile) as host:
            await meet(topic, host, other, remember=True)
            assert await host.call("topic.leave", topic_id=topic, forget=False) == {
                "state": "paused",
                "reasons": [],
            }
            assert (await host.wait("topic.state", topic_id=topic, state="paused"))["neighbors"] == 0
            assert await close_stdin(host) == 0
        async with sidecar() as host:
            assert (await host.initialize(data_dir=profile))["restored_topics"] == 0
            row = await topic_info(host, topic)
            assert (row["state"], row["remember"], row["next_attempt_at_ms"]) == ("paused", True, None)
            assert not (await host.join(topic))["created"]
            await are_neighbors(topic, host, other)


# --- a reload -------------------------------------------------------------------------------------------


@pytest.mark.virtual
async def test_a_reloaded_page_hears_again_what_it_has_forgotten() -> None:
    """events.subscribe with after_seq: the same events once more, then the new ones; nothing twice."""
    async with node() as host:
        topic = new_topic()
        await host.join(topic)
        await host.wait("topic.state", topic_id=topic)
        before, last_seq = list(host.events), host.last_seq
        host.events.clear()
        again = await host.call("events.subscribe", subscription=1, after_seq=1)
        assert again == {"subscription": 1, "warnings": []}
        await host.call("topic.leave", topic_id=topic)
        await host.wait("topic.state", topic_id=topic, state="left")
        # New events may have been on their way when the host subscribed again.
        seqs = [event["seq"] for event in host.events]
        early = len(seqs) - (host.last_seq - 1)
        assert seqs == [*range(last_seq + 1, last_seq + 1 + early), *range(2, host.last_seq + 1)]
        assert host.events[early : early + last_seq - 1] == before[1:]

        for params, path in (
            ({"after_seq": 1}, "after_seq"),
            ({"subscription": 1, "after_seq": 10**6}, "after_seq"),
            ({"subscription": 1, "types": ["log"]}, "subscription"),
        ):
            assert (await refused(host, "invalid_params", "events.subscribe", **params))["path"] == path
        await refused(host, "unknown_subscription", "events.subscribe", subscription=2)


# --- another identity -----------------------------------------------------------------------------------


@pytest.mark.virtual
async def test_another_identity_goes_on_with_everything_else(tmp_path: Path) -> None:
    """One leaves, a stranger comes; topics, opinions and settings are as before, the old key is gone."""
    topic, paused = new_topic(), new_topic()
    async with node() as other, node(data_dir=str(tmp_path)) as host:
        await meet(topic, host, other)
        await host.join(paused, remember=True)
        await host.call("topic.leave", topic_id=paused, forget=False)
        await host.call("peer.set", endpoint_id=other.endpoint_id, pinned=True)
        await host.call("config.set", patch={"max_peers": 7})
        old_key = json.loads((tmp_path / "identity.json").read_text())["secret_key_hex"]

        with black_hole() as address:
            dial = await host.send("peer.connect", peer=f"{'ab' * 32}@{address}")
            rotation = await host.send("identity.rotate")
            await refusal(host, "cancelled", dial)
            late = await host.send("node.info")
            rotated = await host.answer(rotation)
        assert rotated["previous_endpoint_id"] == host.endpoint_id != rotated["endpoint_id"]
        assert (await host.answer(late))["endpoint_id"] == rotated["endpoint_id"], "it has waited"
        await host.wait("node.changed", endpoint_id=rotated["endpoint_id"])
        await other.wait("topic.neighbor_down", endpoint_id=host.endpoint_id, reason="left")
        await other.wait("topic.neighbor_up", endpoint_id=rotated["endpoint_id"])
        row = await peer_info(host, other.endpoint_id)
        assert row is not None
        assert row["pinned"]
        assert (await host.call("config.get"))["config"]["max_peers"] == 7
        assert (await topic_info(host, paused))["state"] == "paused"
        assert not (await topic_info(host, topic))["remember"]
        host.info = await host.call("node.info")
        await host.publish(topic, b"who am I?")
        await other.wait("topic.message", delivered_from=host.endpoint_id)
        assert old_key not in (tmp_path / "identity.json").read_text()
        assert await close_stdin(host) == 0
        async with sidecar() as again:
            assert (await again.initialize(data_dir=str(tmp_path)))["endpoint_id"] == rotated["endpoint_id"]


async def test_the_files_of_an_ephemeral_node_outlast_a_rotation_but_not_the_exit(tmp_path: Path) -> None:
    (source := tmp_path / "photo").write_bytes(data := bytes(range(256)) * 400)
    async with node() as host:
        added = await host.call("blob.add", path=str(source), copy=True)
        source.unlink()
        await host.call("identity.rotate")
        await host.call("identity.rotate")
        stored = Path((await host.call("blob.get", hash=added["hash"]))["path"])
        assert await anyio.Path(stored).read_bytes() == data
        await host.call("identity.rotate")
    assert not stored.parent.exists()


@pytest.mark.virtual
async def test_a_key_of_the_host_is_not_ours_to_change() -> None:
    async with node(secret_key_hex="11" * 32) as host:
        assert await refused(host, "host_identity", "identity.rotate") == {}
        assert (await host.call("node.info"))["endpoint_id"] == host.endpoint_id


async def test_a_key_that_cannot_be_written_is_not_taken(tmp_path: Path) -> None:
    async with node(data_dir=str(tmp_path)) as host:
        (tmp_path / "identity.json").unlink()
        (tmp_path / "identity.json").mkdir()
        assert (await refused(host, "storage_error", "identity.rotate"))["operation"] in ("read", "write")
        assert (await host.call("node.info"))["endpoint_id"] == host.endpoint_id
        (tmp_path / "identity.json").rmdir()


async def test_an_identity_can_come_with_a_proof_of_work() -> None:
    """For nodes with `admission.pow_bits`; whoever asks meanwhile is answered."""
    async with node() as host:
        rotation = await host.send("identity.rotate", pow_bits=10)
        assert (await host.call("node.info"))["endpoint_id"] == host.endpoint_id
        rotated = await host.answer(rotation)
        assert proof_bits(EndpointId.from_hex(rotated["endpoint_id"])) >= 10


@pytest.mark.parametrize("times", [3])
@pytest.mark.needs("proc")
async def test_nothing_is_left_of_earlier_identities(times: int) -> None:
    """No socket, no provider, no task: only the last one is bound."""
    async with node() as host:
        await host.call("provider.register", name="ours", kinds=["resolve"])
        for _ in range(times):
            await host.call("identity.rotate")
        assert _sockets(host) == 1
        assert (await host.call("provider.unregister", name="ours"))["was_registered"]


def _sockets(host: Sidecar) -> int:
    files = []
    for link in Path(f"/proc/{host.process.pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            files.append(link.readlink().name)
    inodes = {name.partition("[")[2].rstrip("]") for name in files if name.startswith("socket:")}
    rows = Path(f"/proc/{host.process.pid}/net/udp").read_text().splitlines()[1:]
    return sum(row.split()[9] in inodes for row in rows)
