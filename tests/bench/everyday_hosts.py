"""One Python host of everyday_calls.py: bare JSON-RPC, or the blocking or the async client.

It answers each line of stdin with one line, which says whether it offers the case.
"""

from __future__ import annotations

import asyncio
import json
import logging
import sys
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from everyday_bare import Bare, Json
from everyday_cases import Cases, done
from kukuri_client import Kukuri, aio


def at_once(steps: Coroutine[Any, Any, Any]) -> Any:
    try:
        steps.send(None)
    except StopIteration as end:
        return end.value
    raise RuntimeError("a blocking host has awaited something")


async def serve(node: Any, given: Json, read_line: Callable[[], Any]) -> None:
    cases, operation = Cases(node, given), None
    await cases.enter()
    print(flush=True)
    while line := await done(read_line()):
        name, number = json.loads(line)
        if name == "run":
            assert operation
            for _ in range(number):
                await done(operation())
        else:
            await cases.end()
            operation = await getattr(cases, name)(number)
        print(json.dumps(bool(operation)), flush=True)


async def serve_async(given: Json, options: Json) -> None:
    async with aio.Kukuri.open("bench", **options) as node:
        await serve(node, given, partial(asyncio.to_thread, sys.stdin.readline))


def main(kind: str, given: Json) -> None:
    options = {"data_dir": given["folder"], "config": given["config"], "command": given["command"]}
    logging.getLogger("kukuri").setLevel(logging.ERROR)  # Each leave warns of what it discards.
    if kind == "async":
        asyncio.run(serve_async(given, options))
    elif kind == "blocking":
        with Kukuri.open("bench", **options) as node:
            at_once(serve(node, given, sys.stdin.readline))
    else:
        bare = Bare(options.pop("command"))
        bare.call("initialize", api_version=1, **options)
        types = ["topic.entry", "state.changed", "topic.member", "topic.signal", "provider.request"]
        bare.call("events.subscribe", types=types)
        at_once(serve(bare, given, sys.stdin.readline))
        bare.close()


if __name__ == "__main__":
    main(sys.argv[1], json.loads(sys.argv[2]))
