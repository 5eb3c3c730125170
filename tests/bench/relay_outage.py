"""`make bench-relay-outage`: how long a chat pauses when its relay fails, beside the last release.

Two friends in relay mode `only` write four messages a second on loopback. All cases run side by side.
A pause lasts from the fault, or from the end of a restart, until each has a new message of the other.
"""

import argparse
import os
import signal
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import count, product
from math import inf
from urllib.parse import urlsplit

import anyio

from peers import released
from peers.iroh_relay import iroh_relay
from peers.record_server import record_server
from peers.serve import serving
from peers.sidecar import RpcError, node

PATIENCE_S, DOWN_S, SAY_S = 75.0, 5.0, 0.25
SETTLE_S = 80.0  # By then a node has left the relay that is not its home.
CASES = ("dies", "dies-without-discovery", "restarts", "hangs", "hangs-without-discovery")
VERSIONS = {"ours": node, released.LAST_VERSION: released.node}


@asynccontextmanager
async def our_relay(bind="127.0.0.1:0"):
    async with serving("relay", "--bind", bind) as served:
        yield f"http://{served.line['addresses'][0]}/", served.process


@asynccontextmanager
async def their_relay(bind="127.0.0.1:0"):
    async with iroh_relay(bind) as relay:
        yield relay.url, relay.process


RELAYS = {"serve-relay": our_relay, "iroh-relay": their_relay}


async def pause_s(friends, topic_id, patience_s=PATIENCE_S):
    began, mark = anyio.current_time(), os.urandom(8)
    for number in count():
        if all(any(one.startswith(mark) for one in friend.messages(topic_id)) for friend in friends):
            return anyio.current_time() - began
        if anyio.current_time() > began + patience_s:
            break
        if number % 5 == 0:
            for friend in friends:
                with suppress(RpcError):
                    await friend.publish(topic_id, mark + os.urandom(8))
        await anyio.sleep(SAY_S / 5)
    return inf


async def outage(stack, case, relay, version, records, starts):
    async with starts:
        url, process = await stack.enter_async_context(relay())
        others = [] if case == "restarts" else [await stack.enter_async_context(relay())]
        for _, other in others:
            other.send_signal(signal.SIGSTOP)  # This makes the first relay the home of both friends.
        config = records.config(pkarr="without" not in case)
        config["relay"] = {"mode": "only", "urls": [url, *(one for one, _ in others)]}
        friends = [await stack.enter_async_context(version(config=config)) for _ in range(2)]
    await anyio.sleep(3)
    topic_id = os.urandom(32).hex()
    await friends[0].join(topic_id, mode="auto")
    await friends[1].join(topic_id, (await friends[0].call("node.ticket"))["ticket"], mode="auto")
    assert await pause_s(friends, topic_id) < inf
    for _, other in others:
        other.send_signal(signal.SIGCONT)
    await anyio.sleep(SETTLE_S)
    assert await pause_s(friends, topic_id) < inf
    assert {(await friend.call("node.info"))["relay_url"] for friend in friends} == {url}
    process.send_signal(signal.SIGSTOP if case.startswith("hangs") else signal.SIGKILL)
    await anyio.sleep(SAY_S / 5)
    if case == "restarts":
        await pause_s(friends, topic_id, DOWN_S)
        await stack.enter_async_context(relay(urlsplit(url).netloc))
    return await pause_s(friends, topic_id)


async def measure(case, relay, version, records, starts):
    with anyio.CancelScope() as scope:
        async with AsyncExitStack() as stack:
            took_s = await outage(stack, case, RELAYS[relay], VERSIONS[version], records, starts)
            figure = f"{took_s:.1f} s" if took_s < inf else f"over {PATIENCE_S:.0f} s"
            print(f"{relay:13}{case:25}{version:7}{figure}", flush=True)
            scope.cancel()  # A relay that was killed or stopped cannot end by itself.
            await anyio.sleep_forever()


async def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=CASES, default=CASES[:-1])
    parser.add_argument("--relays", nargs="+", choices=RELAYS, default=list(RELAYS))
    arguments, starts = parser.parse_args(), anyio.Semaphore(2)
    async with record_server() as records, anyio.create_task_group() as tasks:
        for row in product(arguments.only, arguments.relays, VERSIONS):
            tasks.start_soon(measure, *row, records, starts)


if __name__ == "__main__":
    anyio.run(main)
