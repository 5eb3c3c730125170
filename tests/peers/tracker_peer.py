"""Drive the crate distributed-topic-tracker (tests/peers/tracker-peer) from a test. Linux only.

async with tracker_dht(BOOTSTRAP), tracker_node(dht="127.9.8.7") as rust:
    await rust.command("track", topic="name", secret="secret")
    await rust.wait("neighbor_up")
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from peers.peer import RustPeer, binary, running


@asynccontextmanager
async def tracker_dht(bind: str, bootstrap: str | None = None) -> AsyncIterator[RustPeer]:
    """Run a DHT server of crate mainline at ``bind``."""
    more = [] if bootstrap is None else ["--bootstrap", bootstrap]
    async with running([str(binary("tracker-peer")), "dht", "--bind", bind, *more]) as peer:
        yield peer


@asynccontextmanager
async def tracker_node(
    *, dht: str, lookup: Sequence[str] = (), rust_log: str = "warn"
) -> AsyncIterator[RustPeer]:
    """Run an iroh-gossip node whose DHT client uses the IP ``dht`` for every public bootstrap host.

    With ``lookup`` it publishes its addresses in the DHT of these nodes, and finds others there by id.
    """
    more = ["--lookup", ",".join(lookup)] if lookup else []
    async with running([str(binary("tracker-peer")), "node", "--dht", dht, *more], rust_log) as peer:
        yield peer
