"""Anybody can announce an address in the DHT, so a silent one does not prove that a room has members."""

from types import SimpleNamespace

import anyio
import pytest

from kukuri_sidecar.assembly.diagnostics import topic_meeting
from kukuri_sidecar.assembly.diagnostics.probes import SETTLE_S
from kukuri_sidecar.assembly.diagnostics.topic_meeting import Search, meeting_findings
from kukuri_sidecar.node.states import RelayFacts
from sim.nodes import TOPIC, simulated_world

pytestmark = pytest.mark.anyio

NO_RELAY = SimpleNamespace(id="relay.each", status="fail", advice_id="relay_dead")
SILENT = SimpleNamespace(error="dial_timeout", has_other_alpn=False)


@pytest.mark.parametrize(
    ("way", "checks", "dials", "codes"),
    [
        ("announce", [], {}, ["alone", "members_unreachable"]),
        ("announce", [NO_RELAY], {}, ["alone", "members_unreachable", "relay_dead"]),
        ("announce", [], {b"m" * 32: SILENT}, ["members_unreachable", "alone"]),
        ("tracker", [], {}, ["members_unreachable", "alone"]),
        ("pkarr", [NO_RELAY], {}, ["relay_dead", "members_unreachable", "alone"]),
    ],
)
async def test_only_a_sign_of_a_member_comes_before_alone(rng, monkeypatch, way, checks, dials, codes):
    monkeypatch.setattr(topic_meeting, "searches_of", lambda *_: [Search(way, 3, 1, announced=True)])
    monkeypatch.setattr(topic_meeting, "_is_address_shared", lambda *_: False)
    monkeypatch.setattr(topic_meeting, "_is_port_taken", lambda *_: False)
    async with simulated_world(rng) as world:
        node = await world.node()
        node.home = SimpleNamespace(facts=RelayFacts)
        await node.join()
        await anyio.sleep(SETTLE_S + 1)
        findings = meeting_findings(node, node.topics.require(TOPIC), checks, dials)
        assert [one.code for one in findings] == codes
