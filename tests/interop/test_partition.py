"""A swarm of Rust nodes and sidecars on a network that is split in two and healed."""

from __future__ import annotations

import time

import anyio
import pytest

from guards.history import History
from peers.halves import two_halves
from peers.swarm import form, history_of, swarm, talking

pytestmark = [pytest.mark.interop, pytest.mark.net, pytest.mark.anyio]

CUT_S = 40.0  # by then every connection across has ended: between Rust nodes that takes 30 s
MERGED_S = 60.0  # probes are sent every 20 s, and one may reach a peer that already has the message
WINDOW_S = 3.0  # merged means: every message of this period has reached every member
WAY_S = 3.0  # time that a message may take


def is_complete(history: History, start: float, end: float, among: set[str]) -> bool:
    """Say whether all messages that ``among`` published in this period reached all of them."""
    delivered = history.delivered_to()
    messages = [p for p in history.published().values() if p.member in among and start <= p.at < end]
    return bool(messages) and all(among <= delivered[p.message] | {p.member} for p in messages)


@pytest.mark.needs("lab")
async def test_a_partition_heals() -> None:
    """iroh-gossip alone would stay split for ever; the sidecars' IHave probes find the other half."""
    with two_halves() as halves:
        async with swarm(rusts=4, sidecars=4, halves=halves) as members:
            await form(members)
            everybody = {member.name for member in members}
            async with talking(members, "over", every_s=0.5):
                await anyio.sleep(WINDOW_S + WAY_S)
                now = time.time()
                assert is_complete(history_of(members), now - WINDOW_S - WAY_S, now - WAY_S, everybody)
                halves.cut()
                await anyio.sleep(CUT_S)
                now = time.time()
                # A half may itself be split: a Rust node whose neighbors were all in the other half contacts
                # no new ones.
                assert not is_complete(history_of(members), now - WINDOW_S - WAY_S, now - WAY_S, everybody)
                healed_at = time.time()
                halves.heal()
                merged_at = None
                with anyio.move_on_after(MERGED_S):
                    while merged_at is None:
                        await anyio.sleep(0.5)
                        end = time.time() - WAY_S
                        start = end - WINDOW_S
                        if start >= healed_at and is_complete(history_of(members), start, end, everybody):
                            merged_at = start
            assert merged_at is not None, "the halves are still apart"
            print(
                f"partition of {CUT_S:.0f} s: all hear all again {merged_at - healed_at:.1f} s after the end"
            )
            assert history_of(members).repeats() == {}
