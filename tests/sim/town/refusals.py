"""What comparing costs among nodes that each refuse another author (docs/robustness.md).

PYTHONPATH=sidecar:tests .venv/bin/python -m sim.town.refusals [--nodes 20] [--posts 4000]
"""

from __future__ import annotations

import argparse
import shutil
from asyncio import sleep
from collections import Counter
from statistics import mean
from typing import NamedTuple
from unittest.mock import patch

from kits.public_kit import FOREVER, TOPIC, author, count, posts, put_history
from kukuri_sidecar.proto.history.exchange import HistoryMessage
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.history import HistoryPage, HistoryRequest, encode_history
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.reconcile import encode_reconcile
from sim.town.host import machine
from sim.town.town import Town, run

HOUR_S, FIRST_S = 3_600, 600
POST_EVERY_S = 60


class Phase(NamedTuple):
    """The bytes of history frames that each node has received, and of all packets at its router."""

    history: list[int]
    packets: list[int]


async def measure(town: Town, nodes: int, post_count: int, window_s: float = HOUR_S) -> dict[str, Phase]:
    """All begin with the posts of all, who have taken turns until now. Then each refuses the next one."""
    each, seed, step_ms = post_count // nodes, town.new_folder(), 1000 * POST_EVERY_S
    first_ms = int(1000 * town.unix_s) - step_ms * post_count
    written = (
        posts(one, each, first_ms=first_ms + step_ms * one, step_ms=step_ms * nodes) for one in range(nodes)
    )
    put_history(seed, [content for contents in written for content in contents])
    laptops, received, receive = [], Counter[str](), TopicHistory.receive
    for number in range(nodes):
        shutil.copy(next(seed.glob("history-*.sqlite2")), folder := town.new_folder())
        laptop = machine(town, folder)
        laptop._seed, laptop.id = number.to_bytes(32), author(number)
        laptops.append(await laptop.start())
        await laptop.call("peer.set", endpoint_id=author((number + 1) % nodes), refused=True)
        await laptop.join(topic_id=TOPIC, **FOREVER)
    await sleep(5)

    def counting(history: TopicHistory, peer: EndpointId, message: HistoryMessage) -> None:
        is_by_numbers = isinstance(message, HistoryRequest | HistoryPage)
        received[history.own_devices[0].hex()] += len(
            (encode_history if is_by_numbers else encode_reconcile)(message)
        )
        receive(history, peer, message)

    async def phase(seconds: float, new_posts: int = 0) -> Phase:
        received.clear()
        for laptop in laptops:
            laptop.router.bytes.clear()
        for number in range(new_posts):
            await laptops[number % nodes].say(TOPIC, b"news %d" % number)
            await sleep(seconds / new_posts)
        await sleep(0 if new_posts else seconds)
        return Phase([received[one.id] for one in laptops], [one.router.bytes.total() for one in laptops])

    with patch.object(TopicHistory, "receive", counting):
        first = f"{laptops[0].id}@{laptops[0].sidecar.node.local.addresses()[0]}"
        for laptop in laptops[1:]:
            await laptop.join(topic_id=TOPIC, bootstrap=[first], **FOREVER)
        news = int(window_s // POST_EVERY_S)
        phases = {"meeting": await phase(min(FIRST_S, window_s)), "idle": await phase(window_s)}
        phases["with posts"] = await phase(window_s, news)
    for number, laptop in enumerate(laptops):
        due = [(each + len(range(one, news, nodes))) * (one != (number + 1) % nodes) for one in range(nodes)]
        assert [await count(laptop, author(one)) for one in range(nodes)] == due
    return phases


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=20)
    parser.add_argument("--posts", type=int, default=4_000, help="in each history")
    options = parser.parse_args()
    for name, (history, packets) in run(measure, 0, options.nodes, options.posts).items():
        print(
            f"{name}, {'10 minutes' if name == 'meeting' else 'an hour'}: each node receives "
            f"{mean(history) / 1e3:,.0f} kB of history frames, at most {max(history) / 1e3:,.0f}; "
            f"all its packets in both directions are {mean(packets) / 1e3:,.0f} kB"
        )


if __name__ == "__main__":
    main()
