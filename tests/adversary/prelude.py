"""Traffic among honest peers before a victim's memory is measured.

A sidecar that has just started has empty buffers, which any traffic fills: the replay buffer of events,
message ids, payloads kept for new neighbors. Only growth beyond that is the effect of an attack.
"""

from __future__ import annotations

from collections.abc import Sequence

import anyio

from kukuri_sidecar.rpc.event_queue import MAX_EVENTS
from peers.sidecar import Sidecar
from peers.swarm import TOPIC, Member

BATCH = 50  # requests per JSON-RPC batch
BATCH_EVERY_S = 0.1  # half the rate at which a sidecar may publish
PAYLOAD_BYTES = 100


async def warm_up(members: Sequence[Member]) -> None:
    """Let all honest sidecars but the first publish as many messages as a sidecar keeps events."""
    hosts = [member.host for member in members[1:] if isinstance(member.host, Sidecar)]

    async def say(host: Sidecar) -> None:
        for number in range(0, MAX_EVENTS // len(hosts) + BATCH, BATCH):
            texts = [f"warm {host.endpoint_id} {number + i} " for i in range(BATCH)]
            await host.publish_batch(TOPIC, [text.encode().ljust(PAYLOAD_BYTES, b".") for text in texts])
            await anyio.sleep(BATCH_EVERY_S)

    async with anyio.create_task_group() as tasks:
        for host in hosts:
            tasks.start_soon(say, host)
