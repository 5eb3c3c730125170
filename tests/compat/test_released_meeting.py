"""The last release and we find each other by name, record, ticket and relay, and talk in each mode."""

import os
import subprocess
import sys

import pytest

from compat.kit import both_ways, pair
from e2e.direct_calls import inbox, to
from e2e.hosts import are_neighbors, meet, new_topic
from e2e.mistakes import ROOM, diagnosis
from peers import released
from peers.dht_server import dht_server
from peers.record_server import record_server
from peers.serve import serving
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


def test_the_release_gets_the_aioquic_that_it_pins() -> None:
    folder = released.folder_of()
    code = "import aioquic, kukuri_sidecar.proto.quic.endpoint; print(aioquic.__version__)"
    env = os.environ | {"PYTHONPATH": released.python_path(folder)}
    version = subprocess.check_output([sys.executable, "-c", code], env=env, text=True).strip()
    assert f"aioquic=={version} " in (folder / "requirements.lock").read_text()


@both_ways
@pytest.mark.parametrize("mode", ["raw", "auto", "signed"])
async def test_they_talk_and_part(first: str, mode: str) -> None:
    async with pair(first) as (dialer, listener):
        await meet(topic := new_topic(), dialer, listener, mode=mode, max_message_bytes=65_536)
        await talk(topic, dialer, listener, size=20_000)
        for sender, receiver in ((dialer, listener), (listener, dialer)):
            author = (await receiver.wait("topic.message"))["author"]
            assert author == (sender.endpoint_id if mode == "signed" else None)
        await dialer.call("topic.leave", topic_id=topic)
        assert (await listener.wait("topic.neighbor_down", topic_id=topic))["reason"] == "left"


async def test_they_send_each_other_direct_messages() -> None:
    async with pair("ours") as (ours, old):
        await meet(new_topic(), ours, old)
        for sender, receiver in ((ours, old), (old, ours)):
            await sender.call("peer.send", **to(receiver, b"psst", message_id="1"))
            await receiver.wait("peer.message")
            assert inbox(receiver) == [("1", b"psst")]


async def test_they_name_each_others_version_and_ask_for_no_update() -> None:
    async with pair("ours") as (ours, old):
        await meet(topic := new_topic(), ours, old, **ROOM)
        assert old.info["version"] == released.LAST_VERSION
        # Our sources have the number of the last release until the next one is prepared.
        findings = [] if ours.info["version"] == released.LAST_VERSION else ["version_differs"]
        for host, other in ((ours, old), (old, ours)):
            told = await diagnosis(host, topic)
            assert [one["version"] for one in told["neighbors"]] == [other.info["version"]]
            assert [one["code"] for one in told["findings"]] == findings
            assert "topic.mismatch" not in [one["type"] for one in host.events]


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


@pytest.mark.parametrize("whose", ["ours", "released"])
async def test_they_talk_through_the_relay_of_either(whose: str) -> None:
    async with serving("relay", command=released.command() if whose == "released" else ()) as relay:
        url, topic = f"http://{relay.line['addresses'][0]}/", new_topic()
        async with pair("ours", config={"relay": {"mode": "only", "urls": [url]}}) as (ours, old):
            for host in (old, ours):
                if (await host.call("node.info"))["relay_url"] != url:
                    await host.wait("node.changed", relay_url=url)
            await ours.join(topic)
            await old.join(topic, (await ours.call("node.ticket"))["ticket"])
            for host in (old, ours):
                await host.wait("topic.state", state="joined")
            await talk(topic, old, ours)
