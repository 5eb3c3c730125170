"""A sidecar of the released commit and ours meet and talk."""

import os
import subprocess
import sys

import pytest

from e2e.hosts import are_neighbors, meet, new_topic
from peers import released
from peers.dht_server import dht_server
from peers.record_server import record_server
from peers.sidecar import Sidecar, node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def talk(topic: str, *pair: Sidecar, size: int = 3_000) -> None:
    """Send 20 messages each way, the last one with a confirmation."""
    for sender, receiver in (pair, pair[::-1]):
        sent = [f"{sender.endpoint_id} {number:02}".encode().ljust(size) for number in range(20)]
        for payload in sent:
            published = await sender.publish(topic, payload, confirm=payload is sent[-1])
        assert sorted(await receiver.wait_messages(topic, len(sent))) == sent
        event = await sender.wait("topic.published", message_id=published["message_id"])
        assert (event["state"], event["acked_by"]) == ("acked", 1)


@pytest.mark.parametrize("commit", released.ALL)
def test_each_release_gets_the_aioquic_that_it_pins(commit: str) -> None:
    folder = released.folder_of(commit)
    code = "import aioquic, kukuri_sidecar.proto.quic.endpoint; print(aioquic.__version__)"
    env = os.environ | {"PYTHONPATH": released.python_path(folder)}
    version = subprocess.check_output([sys.executable, "-c", code], env=env, text=True).strip()
    assert f"aioquic=={version} " in (folder / "requirements.lock").read_text()


@pytest.mark.parametrize("who_dials", ["ours", "released"])
@pytest.mark.parametrize("mode", ["raw", "auto", "signed"])
async def test_they_talk_and_part(who_dials: str, mode: str) -> None:
    async with released.node() as old, node() as ours:
        dialer, listener = (ours, old) if who_dials == "ours" else (old, ours)
        topic = new_topic()
        await meet(topic, dialer, listener, mode=mode, max_message_bytes=65_536)
        await talk(topic, ours, old, size=20_000)
        for sender, receiver in ((ours, old), (old, ours)):
            author = (await receiver.wait("topic.message"))["author"]
            assert author == (sender.endpoint_id if mode == "signed" else None)
        await dialer.call("topic.leave", topic_id=topic)
        assert (await listener.wait("topic.neighbor_down", topic_id=topic))["reason"] == "left"


@pytest.mark.parametrize("mode", ["auto", "signed"])
async def test_it_hears_our_repeated_words(mode: str) -> None:
    async with released.node() as old, node() as ours:
        topic = new_topic()
        await meet(topic, ours, old, mode=mode)
        await old.publish(topic, b"hi")
        await ours.wait_messages(topic, 1)
        words = [b"hi", b"hi", b"bye", b"bye"]
        await ours.publish_batch(topic, words)
        assert await old.wait_messages(topic, len(words)) == words


@pytest.mark.parametrize("scheme", ["announce", "tracker"])
async def test_they_meet_by_the_name_of_a_topic(scheme: str) -> None:
    async with (
        dht_server("--nodes", "8") as dht,
        released.node(config=dht.config) as old,
        node(config=dht.config) as ours,
    ):
        for host in (old, ours):
            rendezvous = {"schemes": [scheme], "secret_b64": "c2VjcmV0"}
            joined = await host.call("topic.join", topic="garden", rendezvous=rendezvous)
        await are_neighbors(joined["topic_id"], ours, old, timeout_s=150)  # the tracker's keys last a minute
        await talk(joined["topic_id"], ours, old)


async def test_each_reads_the_record_and_the_ticket_of_the_other() -> None:
    async with (
        record_server() as server,
        released.node(config=server.config(pkarr=True)) as old,
        node(config=server.config(pkarr=True)) as ours,
    ):
        for host in (old, ours):
            await host.wait("discovery.published", sink="pkarr", ok=True)
        for seeker, other in ((ours, old), (old, ours)):
            found = await seeker.call("discovery.resolve", endpoint_id=other.endpoint_id, sources=["pkarr"])
            assert [row["address"] for row in found["addresses"]] == other.info["bound"]
            ticket = (await other.call("node.ticket"))["ticket"]
            assert (await seeker.call("peer.connect", peer=ticket))["endpoint_id"] == other.endpoint_id
