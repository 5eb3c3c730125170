"""Sidecars with wrong clocks: they are still found by id, still talk, and are told of the difference."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from e2e.hosts import meet, new_topic, until
from e2e.signed_calls import node_ahead
from peers.dht_server import dht_server
from peers.record_server import record_server
from peers.sidecar import Json, Sidecar, node

pytestmark = pytest.mark.anyio

HOURS_S = 3 * 3600
END_OF_TIME_S = 1e13  # A record signed this far ahead gets the highest possible timestamp.


@asynccontextmanager
async def only_source(source: str) -> AsyncIterator[Json]:
    """Start a server of this kind and yield the configuration that uses it."""
    if source == "dht":
        async with dht_server("--nodes", "8") as dht:
            yield dht.config
    else:
        async with record_server() as server:
            yield server.config(pkarr=True)


async def first_finding(host: Sidecar, evidence: str) -> Json:
    """Run the diagnostics until the first result mentions ``evidence``."""

    async def read() -> Json | None:
        first = (await host.call("diagnostics.run"))["results"][0]
        return first if evidence in first["evidence"] else None

    return await until(read, evidence)


async def fate(host: Sidecar, topic: str) -> tuple[str, int]:
    sent = await host.publish(topic, secrets.token_bytes(8), confirm=True)
    event = await host.wait("topic.published", message_id=sent["message_id"])
    return event["state"], event["acked_by"]


@pytest.mark.parametrize("source", ["pkarr", "dht"])
@pytest.mark.long
async def test_an_endpoint_is_found_while_its_clock_is_ahead_and_after(source: str, tmp_path: Path) -> None:
    async with only_source(source) as config, node(config=config) as reader:
        for ahead_s in (HOURS_S, 0):
            async with node_ahead(ahead_s, config=config, data_dir=str(tmp_path)) as writer:
                await writer.wait("discovery.published", sink=source, ok=True)
                found = await reader.call("discovery.resolve", endpoint_id=writer.endpoint_id, until="all")
                assert [one["address"] for one in found["addresses"]] == writer.info["bound"]


@pytest.mark.long
async def test_publishing_fails_if_a_later_record_cannot_be_replaced(tmp_path: Path) -> None:
    async with only_source("pkarr") as config:
        # Of two records with the same timestamp the larger one wins, which is the one with the longer TTL.
        larger = config | {"publish": {"record_ttl_s": 60}}
        async with node_ahead(END_OF_TIME_S, config=larger, data_dir=str(tmp_path)) as before:
            await before.wait("discovery.published", sink="pkarr", ok=True)
        async with node(config=config, data_dir=str(tmp_path)) as after:
            await after.wait("discovery.published", sink="pkarr", ok=False, error="refused")


@pytest.mark.parametrize("ahead_s", [100, -100])
@pytest.mark.repeated
async def test_members_whose_clocks_differ_talk_and_are_told(ahead_s: int) -> None:
    signed, unsigned = new_topic(), new_topic()
    async with node_ahead(ahead_s) as wrong, node() as right:
        fast, slow = (wrong, right) if ahead_s > 0 else (right, wrong)
        await meet(signed, wrong, right, mode="signed")
        await meet(unsigned, wrong, right, mode="auto")
        for host, way in ((fast, "ahead of"), (slow, "behind")):
            first = await first_finding(host, f"{way} the time reported by 1 of 1 peer")
            assert (first["id"], first["status"], first["advice_id"]) == (
                "clock.skew",
                "warn",
                "clocks_differ",
            )
        for sender, receiver, topic in ((slow, fast, signed), (fast, slow, signed), (fast, slow, unsigned)):
            assert await fate(sender, topic) == ("acked", 1)
            await receiver.wait_messages(topic, 1)


@pytest.mark.long
async def test_two_peers_that_agree_outvote_our_clock() -> None:
    async with node_ahead(100) as wrong, node() as one, node() as two:
        for peer in (one, two):
            await wrong.call("peer.connect", peer=peer.address)
        first = await first_finding(wrong, "ahead of the time reported by 2 of 2 peers")
        assert (first["id"], first["status"], first["advice_id"]) == ("clock.skew", "fail", "clock_wrong")
