"""An unreadable entry in any file of a profile is skipped; all other entries are loaded."""

from __future__ import annotations

import json
import random
from pathlib import Path
from typing import Any

import pytest

from kukuri_sidecar.node.dht.memory import DHT_FILE, DhtMemory
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.remembered import RememberedPlan, RememberedTopic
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
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId

COUNT = 5
NO_ENTRY = [None, 7, "text", [], {}]
IDS = [f"{number:064x}" for number in range(1, 1 + COUNT)]
PLAN = RememberedPlan(["announce"], b"secret")
NODES = tuple(
    NodeInfo(DhtNodeId(bytes([number]) * 20), SocketAddr("192.0.2.1", number))
    for number in range(1, 1 + COUNT)
)


def save(profile: Profile) -> None:
    memory = Memory(profile)
    memory.save_topics([RememberedTopic(id_, "name", Mode.AUTO, 4096, IDS, PLAN) for id_ in IDS])
    memory.save_peers([RememberedPeer(id_, "192.0.2.1:1", 1) for id_ in IDS])
    memory.save_opinions([RememberedOpinion(id_, weight=7) for id_ in IDS])
    memory.save_bans([RememberedBan(id_, Fault.FLOOD, 1, 1) for id_ in IDS])
    memory.save_records([RememberedRecord(id_, 1) for id_ in IDS])
    DhtMemory(memory, []).save_nodes({False: SavedNode(NODES[0].node_id, NODES)})


def load(profile: Profile) -> tuple[dict[str, list[Any]], list[str]]:
    memory = Memory(profile)
    lists = {
        TOPICS_FILE: memory.topics(),
        PEERS_FILE: memory.peers(1),
        OPINIONS_FILE: memory.opinions(),
        BANS_FILE: memory.bans(),
        RECORDS_FILE: memory.records(),
        DHT_FILE: list(DhtMemory(memory, []).nodes()[False].nodes),
    }
    return lists, memory.warnings


def damage(path: Path, at: int, rng: random.Random) -> None:
    """Replace an entry, or one of its values, by something else."""
    content = json.loads(path.read_bytes())
    entries: list[Any] = content["families"][0]["nodes"] if path.name == DHT_FILE else content[path.stem]
    if rng.random() < 0.5:
        entries[at] = rng.choice(NO_ENTRY)
    else:
        entries[at][rng.choice(list(entries[at]))] = {"no": "value"}
    path.write_text(json.dumps(content))


@pytest.mark.parametrize("seed", range(20))
def test_one_damaged_entry_in_each_file_leaves_all_others(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    profile = Profile.open(tmp_path / "profile")
    try:
        save(profile)
        before, warnings = load(profile)
        assert warnings == []
        places = {name: rng.randrange(COUNT) for name in before}
        for name, at in places.items():
            damage(profile.path / name, at, rng)
        after, warnings = load(profile)
        for name, at in places.items():
            del before[name][at]
        assert after == before
        assert [warning.partition(":")[0] for warning in warnings] == list(before)
    finally:
        profile.close()
