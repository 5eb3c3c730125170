"""What release A was given when it wrote ``profile-1``, and what ``profile-1-history`` adds to it."""

from pathlib import Path

from e2e.hosts import meet
from peers.sidecar import LOOPBACK, Json, node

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
GARDEN: Json = {"topic": "garden", "mode": "signed", "max_message_bytes": 8_192}
TOPIC = "5d" * 32
SAID = [b"first message", b"second message", b"third message"]


async def add_history(folder: Path) -> None:
    async with node() as friend, node(data_dir=str(folder)) as host:
        await meet(TOPIC, host, friend, remember=True, mode="signed", history={})
        for payload in SAID:
            await host.publish(TOPIC, payload)
        await host.call("shutdown", deadline_ms=5_000)
    (folder / "lock").unlink()
