"""`make bench-presence`: lists, bytes per node and the time to see a leave or crash, of real sidecars."""

import argparse
import time
from contextlib import AsyncExitStack

import anyio
from rows import Row

from e2e.hosts import close_stdin, new_topic
from e2e.test_presence import lists, named
from peers.sidecar import node

SETTLE_S = 20.0  # The neighbours have stopped changing.
IDLE_S = 60.0  # Each topic shuffles once a minute.


async def main(count):
    topic = new_topic()
    async with AsyncExitStack() as stack:
        hosts = [await stack.enter_async_context(node(frozen=True)) for _ in range(count)]
        names = {f"member {number}": host for number, host in enumerate(hosts)}
        for number, (name, host) in enumerate(names.items()):
            await host.join(topic, hosts[number // 2].address, **named(name))
        for name, host in names.items():
            await lists(host, topic, names.keys() - {name})
        print(Row("complete lists", f"{count} of {count}"))

        async def sent():
            return [(await host.call("metrics.get"))["gossip"]["bytes_out"] for host in hosts]

        await anyio.sleep(SETTLE_S)
        before = await sent()
        await anyio.sleep(IDLE_S)
        rates = [(now - then) / IDLE_S for then, now in zip(before, await sent(), strict=True)]
        print(
            Row("stream bytes per node, mean and most", f"{sum(rates) / count:.0f} and {max(rates):.0f} B/s")
        )
        for change, most_s in (("left", 1), ("timed_out", 30)):
            gone, begun_ms = hosts.pop(), 1e3 * time.time()
            await close_stdin(gone) if change == "left" else gone.process.kill()
            events = [
                await host.wait("topic.member", 60, endpoint_id=gone.endpoint_id, change=change)
                for host in hosts
            ]
            took_s = (max(event["ts_ms"] for event in events) - begun_ms) / 1e3
            print(Row(f"{change}, at the last member", f"{took_s:.2f} s", f"<= {most_s}", took_s <= most_s))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=20)
    anyio.run(main, parser.parse_args().count)
