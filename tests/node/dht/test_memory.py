"""Good nodes survive a restart, but only for the DHT that they belong to."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kukuri_sidecar.node.dht.memory import DHT_FILE, DhtMemory
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.dht.saved import MAX_SAVED_NODES, SavedNode
from kukuri_sidecar.rooms.persistence.memory import Memory
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId

BOOTSTRAP = ["b.example:2", "a.example:1"]
OWN_ID = DhtNodeId(bytes(range(20)))


@pytest.fixture
def profile(tmp_path: Path) -> Iterator[Profile]:
    opened = Profile.open(tmp_path / "profile")
    yield opened
    opened.close()


def saved(count: int, host: str = "192.0.2.1") -> SavedNode:
    return SavedNode(
        OWN_ID,
        tuple(
            NodeInfo(DhtNodeId(number.to_bytes(20, "big")), SocketAddr(host, number))
            for number in range(1, 1 + count)
        ),
    )


BOTH = {False: saved(3), True: saved(2, "2001:db8::1")}


def load(profile: Profile, bootstrap: list[str] = BOOTSTRAP) -> tuple[dict[bool, SavedNode], list[str]]:
    memory = Memory(profile)
    return DhtMemory(memory, bootstrap).nodes(), memory.warnings


def test_what_was_saved_is_there_after_a_restart(profile: Profile) -> None:
    assert load(profile) == ({}, [])
    DhtMemory(Memory(profile), BOOTSTRAP).save_nodes(BOTH)
    assert load(profile) == (BOTH, [])
    assert load(profile, BOOTSTRAP[::-1]) == (BOTH, []), "the order of the list means nothing"


def test_who_moves_to_another_dht_saves_for_that_one(profile: Profile) -> None:
    memory = DhtMemory(Memory(profile), BOOTSTRAP)
    memory.moved(["127.0.0.1:6881"])
    memory.save_nodes(BOTH)
    assert load(profile) == ({}, [])
    assert load(profile, ["127.0.0.1:6881"]) == (BOTH, [])


@pytest.mark.parametrize("bootstrap", [[], ["a.example:1"], ["127.0.0.1:6881"]])
def test_nodes_of_another_dht_are_not_taken(profile: Profile, bootstrap: list[str]) -> None:
    """After a change to a private DHT, the node must not contact nodes of the public one."""
    DhtMemory(Memory(profile), BOOTSTRAP).save_nodes(BOTH)
    assert load(profile, bootstrap) == ({}, [])


def test_an_hour_offline_does_not_cost_the_old_nodes(profile: Profile) -> None:
    DhtMemory(Memory(profile), BOOTSTRAP).save_nodes(BOTH)
    DhtMemory(Memory(profile), BOOTSTRAP).save_nodes({False: saved(0), True: saved(0, "2001:db8::1")})
    assert load(profile) == (BOTH, [])


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_nodes_are_bounded(profile: Profile, over: int) -> None:
    DhtMemory(Memory(profile), BOOTSTRAP).save_nodes({False: saved(MAX_SAVED_NODES + over)})
    nodes, warnings = load(profile)
    assert len(nodes[False].nodes) == min(MAX_SAVED_NODES + over, MAX_SAVED_NODES)
    assert warnings == []


@pytest.mark.anyio
async def test_nodes_do_not_pass_to_a_dht_that_is_chosen_while_they_are_saved(
    profile: Profile, monkeypatch: pytest.MonkeyPatch
) -> None:
    memory, other = DhtMemory(Memory(profile), BOOTSTRAP), ["private.example:1"]

    async def late(function: Any, *arguments: Any) -> None:
        memory.moved(other)
        function(*arguments)

    monkeypatch.setattr("anyio.to_thread.run_sync", late)
    await memory.save(lambda: BOTH)
    assert (load(profile, other)[0], load(profile)[0]) == ({}, BOTH)


GOOD = {"version": 1, "bootstrap": sorted(BOOTSTRAP)}
NODE = {"id": "01" * 20, "address": "192.0.2.1:1"}
FAMILY = {"own_id": "00" * 20, "is_ipv6": False, "nodes": [NODE]}


@pytest.mark.parametrize("content", [7, GOOD | {"families": 7}, GOOD | {"version": 2, "families": []}])
def test_a_damaged_file_is_moved_aside_and_reported(profile: Profile, content: Any) -> None:
    (profile.path / DHT_FILE).write_bytes(msgspec.json.encode(content))
    nodes, warnings = load(profile)
    assert nodes == {}
    assert [DHT_FILE in warning for warning in warnings] == [True]
    assert (profile.path / f"{DHT_FILE}.corrupt").exists()
    assert load(profile) == ({}, [])


@pytest.mark.parametrize(
    "families",
    [
        [FAMILY, FAMILY | {"own_id": "02" * 20}],
        [FAMILY, FAMILY | {"is_ipv6": True, "own_id": "zz"}],
        [FAMILY | {"nodes": [NODE, NODE | {"address": "host.example:1"}]}],
        [FAMILY | {"nodes": [NODE | {"id": "01"}, NODE]}],
    ],
)
def test_a_damaged_family_or_node_costs_itself_only(profile: Profile, families: Any) -> None:
    (profile.path / DHT_FILE).write_bytes(msgspec.json.encode(GOOD | {"families": families}))
    nodes, warnings = load(profile)
    address = SocketAddr("192.0.2.1", 1)
    assert nodes == {False: SavedNode(DhtNodeId(bytes(20)), (NodeInfo(DhtNodeId(b"\1" * 20), address),))}
    assert [DHT_FILE in warning for warning in warnings] == [True]


def test_a_node_of_the_other_address_family_is_not_taken(profile: Profile) -> None:
    families = [FAMILY | {"nodes": [NODE | {"address": "[2001:db8::1]:1"}]}]
    (profile.path / DHT_FILE).write_bytes(msgspec.json.encode(GOOD | {"families": families}))
    assert load(profile) == ({False: SavedNode(DhtNodeId(bytes(20)), ())}, [])
