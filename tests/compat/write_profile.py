"""Let the released sidecar write a profile in which every file has content.

    PYTHONPATH=sidecar:tests python -m compat.write_profile tests/compat/profile-1

That command made the committed folder (format version 1) with commit 6784e80 on Linux. No byte was edited,
and its keys protect nothing. Keep it as it is: a new format gets a new folder.
"""

import sys
from pathlib import Path

import anyio

from e2e.hosts import meet, peer_info, until
from peers import released
from peers.sidecar import LOOPBACK, Json

# The profile stores these addresses, so their port is fixed, and below those that the kernel hands out.
FRIEND_ADDRESS = "127.0.0.84:24433"
BOOTSTRAP_ADDRESS = "127.0.0.85:24433"
FLOODER_ADDRESS = "127.0.0.86:24433"
FRIEND: Json = {
    "secret_key_hex": "11" * 32,
    "config": {
        "net": {"bind_v4": FRIEND_ADDRESS, "bind_v6": None},
        "dht": {"bootstrap_nodes": [BOOTSTRAP_ADDRESS], "mode": "server"},
    },
}
CONFIG = LOOPBACK | {"dht": {"bootstrap_nodes": [BOOTSTRAP_ADDRESS]}}
PERSISTED = {"max_peers": 77, "limits": {"topics": 33}}
GARDEN: Json = {"topic": "garden", "mode": "signed", "max_message_bytes": 8_192}
RENDEZVOUS = {"schemes": ["announce", "tracker", "provider"], "secret_b64": "c2VjcmV0"}
UNNAMED, PAUSED, FLOODED = "5a" * 32, "5b" * 32, "5c" * 32


async def write(folder: Path) -> None:
    bootstrap = {
        "net": {"bind_v4": BOOTSTRAP_ADDRESS, "bind_v6": None},
        "dht": {"bootstrap_nodes": [], "mode": "server"},
    }
    async with (
        released.node(config=bootstrap) as blocked,
        released.node(**FRIEND) as friend,
        released.node(config=CONFIG | {"net": {"bind_v4": FLOODER_ADDRESS, "bind_v6": None}}) as flooder,
        released.node(config=CONFIG, data_dir=str(folder)) as host,
    ):
        await host.call("config.set", patch=PERSISTED, persist=True)
        await host.call("peer.connect", peer=friend.address, persist=True)
        await host.call("peer.set", endpoint_id=friend.endpoint_id, pinned=True, weight=40)
        await host.call("peer.connect", peer=blocked.address)
        await host.call("peer.set", endpoint_id=blocked.endpoint_id, blocked=True)

        await friend.call("topic.join", **GARDEN)
        await host.call("topic.join", **GARDEN, bootstrap=[friend.address], remember=True)
        await host.wait("topic.neighbor_up", endpoint_id=friend.endpoint_id)
        await host.join(UNNAMED, remember=True, rendezvous=RENDEZVOUS)
        await host.join(PAUSED, remember=True)
        await host.call("topic.leave", topic_id=PAUSED, forget=False)

        await flooder.wait("discovery.published", sink="dht", ok=True)
        await host.call("discovery.resolve", endpoint_id=flooder.endpoint_id, sources=["dht"])

        await host.call("config.set", patch={"limits": {"messages_per_s_per_peer": 1}})
        await meet(FLOODED, flooder, host)

        async def flood() -> bool:
            await flooder.publish(FLOODED, b"%f" % anyio.current_time(), if_isolated="queue")
            row = await peer_info(host, flooder.endpoint_id)
            return row is not None and row["banned_until_ms"] is not None

        await until(flood, "ban", 60)
        assert (await host.call("shutdown", deadline_ms=5_000))["graceful"]
    (folder / "lock").unlink()


if __name__ == "__main__":
    anyio.run(write, Path(sys.argv[1]).absolute())
