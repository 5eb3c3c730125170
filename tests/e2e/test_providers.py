"""Discovery by the host, with hosts as they are: they answer, hang, fail or do not even listen."""

from __future__ import annotations

import json

import anyio
import pytest

from e2e.hosts import new_topic, nodes, peer_info, refusal
from peers.sidecar import LOOPBACK, Json, RpcError, Sidecar, node, sidecar

pytestmark = pytest.mark.anyio

STRANGER = "ab" * 32
CONFIG: Json = {"enable_dht": False}


async def asked(host: Sidecar, provider: str, kind: str) -> Json:
    return await host.wait("provider.request", provider=provider, kind=kind)


@pytest.mark.virtual
async def test_one_answers_and_one_hangs() -> None:
    """Whoever hangs costs nobody anything, and the connection remembers who knew the way."""
    async with nodes(2, config=CONFIG) as (one, other):
        for name in ("hangs", "knows"):
            await one.call("provider.register", name=name, kinds=["resolve"])
        resolving = await one.send("discovery.resolve", endpoint_id=other.endpoint_id)
        question = await asked(one, "knows", "resolve")
        await one.call("provider.respond", request_id=question["request_id"], items=[other.address])
        found = await one.answer(resolving)
        assert [entry["sources"] for entry in found["addresses"]] == [["provider"]]
        assert list(found["latency_ms"]) == ["provider"]

        connecting = await one.send("peer.connect", peer=other.endpoint_id)
        question = await asked(one, "knows", "resolve")
        await one.call("provider.respond", request_id=question["request_id"], items=[other.address])
        await one.answer(connecting)
        row = await peer_info(one, other.endpoint_id)
        assert row is not None
        assert "provider" in row["origins"]
        assert row["found_by"] == ["ticket", "provider"]


async def test_a_member_that_a_provider_names_is_found_by_it() -> None:
    async with nodes(2, config=CONFIG) as (one, other):
        await one.call("provider.register", name="knows", kinds=["rendezvous"])
        await other.join(topic := new_topic())
        await one.join(topic)
        question = await asked(one, "knows", "rendezvous")
        await one.call("provider.respond", request_id=question["request_id"], items=[other.address])
        found = await one.wait("discovery.peer_found", topic_id=topic)
        assert (found["source"], found["found_by"]) == ("rendezvous", "provider")
        await one.wait("topic.neighbor_up", topic_id=topic)
        assert [row["found_by"] for row in (await one.call("peer.list"))["peers"]] == [["provider"]]


async def test_a_search_by_name_is_timed() -> None:
    async with nodes(2, config=CONFIG) as (one, other):
        await one.call("provider.register", name="knows", kinds=["rendezvous"])
        await one.join(topic := new_topic())
        question = await asked(one, "knows", "rendezvous")
        await one.call("provider.respond", request_id=question["request_id"], items=[other.address])
        await one.wait("discovery.peer_found", topic_id=topic)
        metrics = await one.call("metrics.get")
        timed = metrics["discovery_latency_ms"]["provider"]
        assert (timed["count"], timed["last"]) == (1, metrics["discovery_latency"])


@pytest.mark.virtual
async def test_our_ticket_is_kept_and_taken_back() -> None:
    async with nodes(1, config=CONFIG) as (host,):
        await host.call("provider.register", name="keeps", kinds=["publish"])
        question = await asked(host, "keeps", "publish")
        assert question["ticket"] == (await host.call("node.ticket"))["ticket"]
        await host.call("provider.respond", request_id=question["request_id"])
        event = await host.wait("discovery.published", sink="provider")
        assert (event["ok"], event["error"]) == (True, None)
        (row,) = (await host.call("privacy.describe"))["published"]
        assert row["data"] == ["endpoint_id", host.info["bound"][0]]

        publishing = await host.send("discovery.publish", sinks=["provider"])
        question = await asked(host, "keeps", "publish")
        await host.call("provider.respond", request_id=question["request_id"], error="the disk is full")
        (result,) = (await host.answer(publishing))["sinks"]
        assert (result["ok"], result["error"]) == (False, "refused")


@pytest.mark.virtual
async def test_nobody_waits_for_a_host_that_does_not_listen() -> None:
    async with sidecar() as host:
        await host.call("initialize", api_version=1, ephemeral=True, config={**LOOPBACK, **CONFIG})
        await host.call("provider.register", name="deaf", kinds=["resolve"])
        with pytest.raises(RpcError) as caught:
            await host.call("discovery.resolve", endpoint_id=STRANGER)
        assert caught.value.details == {"source_errors": {"provider": "offline"}}


@pytest.mark.virtual
async def test_one_batch_can_register_and_ask() -> None:
    async with nodes(1, config=CONFIG) as (host,):
        requests = [
            {"id": 900, "method": "provider.register", "params": {"name": "ours", "kinds": ["resolve"]}},
            {"id": 901, "method": "discovery.resolve", "params": {"endpoint_id": STRANGER}},
        ]
        batch = [{"jsonrpc": "2.0", **request} for request in requests]
        await host.send_raw(json.dumps(batch).encode() + b"\n")
        question = await asked(host, "ours", "resolve")
        await host.call("provider.respond", request_id=question["request_id"])
        await host.answer(900)
        assert await refusal(host, "no_addresses", 901) == {"source_errors": {"provider": "no_addresses"}}


@pytest.mark.virtual
async def test_the_host_decides_who_comes_in() -> None:
    """A stranger waits, in no topic, until it is allowed in; another one is sent away."""
    topic = new_topic()
    async with node() as host, node() as friend, node() as foe:
        await host.call("provider.register", name="door", kinds=["admission"])
        await host.join(topic)

        async def answer(stranger, **refusal):
            question = await host.wait("provider.request", kind="admission", endpoint_id=stranger.endpoint_id)
            await host.call("provider.respond", request_id=question["request_id"], **refusal)

        async def keep_refusing():
            # A dial that is closed within its handshake causes no event, and is repeated.
            while True:
                await answer(foe, error="not a member")

        await friend.join(topic, host.address)
        await answer(friend)
        await host.wait("topic.neighbor_up", endpoint_id=friend.endpoint_id)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(keep_refusing)
            await foe.join(topic, host.address)
            await foe.wait("peer.state", endpoint_id=host.endpoint_id, state="disconnected")
            tasks.cancel_scope.cancel()
        assert not [
            event
            for event in host.events
            if event["type"] == "topic.neighbor_up" and event["endpoint_id"] == foe.endpoint_id
        ]


async def test_a_provider_is_registered_before_the_node_has_a_socket() -> None:
    """The first request of a process, and a start that fails in between, must not lose it."""
    async with sidecar() as host, node() as stranger:
        door = await host.call("provider.register", name="door", kinds=["admission"])
        assert door == {"replaced": False}
        taken = {"net": {"bind_v4": stranger.info["bound"][0], "bind_v6": None}}
        with pytest.raises(RpcError, match="invalid_config"):
            await host.call("initialize", api_version=1, ephemeral=True, config=LOOPBACK | taken)
        await host.call("provider.register", name="gone", kinds=["admission"])
        assert await host.call("provider.unregister", name="gone") == {"was_registered": True}
        await host.initialize()
        sending = await stranger.send(
            "peer.send", endpoint_id=host.address, message_id="a", payload_b64="aGk="
        )
        question = await asked(host, "door", "admission")
        await host.call("provider.respond", request_id=question["request_id"], error="not a member")
        await refusal(stranger, "refused", sending)
        assert {event["provider"] for event in host.events if event["type"] == "provider.request"} == {"door"}


@pytest.mark.virtual
async def test_a_provider_from_before_the_start_publishes_and_resolves() -> None:
    async with sidecar() as host, node() as other:
        await host.call("provider.register", name="directory", kinds=["publish", "resolve"])
        await host.initialize(config=CONFIG)
        assert (await asked(host, "directory", "publish"))["ticket"]
        connecting = await host.send("peer.connect", peer=other.endpoint_id)
        question = await asked(host, "directory", "resolve")
        await host.call("provider.respond", request_id=question["request_id"], items=[other.address])
        await host.answer(connecting)
