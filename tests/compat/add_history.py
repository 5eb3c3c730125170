"""Open a copy of ``profile-1`` with the sidecar of commit 6c972df, and add a topic with history.

    KUKURI_SIDECAR_BIN=<that sidecar> PYTHONPATH=sidecar:tests python -m compat.add_history <the copy>

That command made ``profile-1-history`` on Linux. No byte was edited, and its keys protect nothing.
"""

import sys
from pathlib import Path

import anyio

from e2e.hosts import meet
from peers.sidecar import node

TOPIC = "5d" * 32
SAID = [b"first message", b"second message", b"third message"]


async def add_history(folder: Path) -> None:
    async with node() as friend, node(data_dir=str(folder)) as host:
        await meet(TOPIC, host, friend, remember=True, mode="signed", history={})
        for payload in SAID:
            await host.publish(TOPIC, payload)
        await host.call("shutdown", deadline_ms=5_000)
    (folder / "lock").unlink()


if __name__ == "__main__":
    anyio.run(add_history, Path(sys.argv[1]).absolute())
