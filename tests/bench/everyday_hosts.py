"""One Python host of everyday_calls.py: bare JSON-RPC, or the blocking or the async client.

It answers each line of stdin with one line. everyday_hosts.mjs has the same cases.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import logging
import os
import subprocess
import sys
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable, Coroutine, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from types import SimpleNamespace
from typing import Any

from kukuri_client import Kukuri, aio

Json = dict[str, Any]
Operation = Callable[[], Any]
TEXT = "The roses by our old gate need more water"
WINDOW = 64  # calls that the bare host has open, and threads of the blocking one
NUMBERS = count()


def records(size: int) -> list[Json]:
    return [
        {"id": at, "title": "Água for the roses", "done": False, "tags": ["a", "b"]} for at in range(size)
    ]


def to_b64(data: object) -> str:
    return b64encode(json.dumps(data, ensure_ascii=False, separators=(",", ":")).encode()).decode()


def from_b64(text: str) -> Any:
    return json.loads(b64decode(text))


class Bare:
    """The least that a host must do: one thread, no checks, no time-outs and no restarts."""

    def __init__(self, command: list[str]) -> None:
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        )
        self._open, self.is_pipelined = 0, False
        self.entries: dict[int, deque[Any]] = {}  # by cursor

    def call(self, method: str, **params: object) -> Any:
        assert self._process.stdin
        line = json.dumps({"jsonrpc": "2.0", "id": next(NUMBERS), "method": method, "params": params})
        self._process.stdin.write(line.encode() + b"\n")
        self._process.stdin.flush()
        self._open += 1
        return self.wait(WINDOW - 1 if self.is_pipelined else 0)

    def wait(self, most_open: int) -> Any:
        result = None
        while self._open > most_open:
            result = self.read()
        return result

    def read(self) -> Any:
        assert self._process.stdout
        message = json.loads(self._process.stdout.readline())
        if "id" in message:
            self._open -= 1
            assert "error" not in message, message
        elif (event := message["params"]).get("kind") == "message":
            data = from_b64(event["payload_b64"])
            self.entries.setdefault(event["cursor"], deque(maxlen=10_000)).append(data)
        return message.get("result")

    def join(self, which: str, *, key: str = "", **_: object) -> BareRoom:
        own = {"topic": which, "key_hex": key, "history": {"forever": True}, "state": {}}
        how = {**own, "max_message_bytes": 256 << 10} if key else {"invitation": which}
        follow = {"name": str(next(NUMBERS))}
        return BareRoom(self, self.call("topic.join", **how, presence={"state": {}}, follow=follow))

    def refuse(self, author: str) -> None:
        self.call("peer.set", endpoint_id=author, refused=True)

    def unrefuse(self, author: str) -> None:
        self.call("peer.set", endpoint_id=author, refused=False)

    def close(self) -> None:
        self._process.communicate()


class BareRoom:
    """The calls behind the methods of a room."""

    def __init__(self, node: Bare, joined: Json) -> None:
        self._node, self._cursor = node, joined["follow"]["cursor"]
        call = self._call = partial(node.call, topic_id=joined["topic_id"])
        self.state = SimpleNamespace(
            set=lambda key, value: call("state.set", key=key, value_b64=to_b64(value)),
            get=lambda key: from_b64(call("state.get", key=key)["value_b64"]),
            list=lambda: [from_b64(one["value_b64"]) for one in call("state.list", limit=1000)["entries"]],
            watch=lambda prefix: iter([[]]),
        )
        self.admitted = partial(call, "group.wait")
        self.unread = partial(call, "topic.count", unread="", folded=True)
        self.synced = partial(call, "topic.sync", timeout_ms=0)
        self.preview_leave = partial(call, "topic.leave", dry_run=True)
        self.leave = partial(call, "topic.leave")

    def send(self, data: object) -> Any:
        sent = self._call("topic.publish", payload_b64=to_b64(data), if_busy="wait", if_isolated="queue")
        return sent and SimpleNamespace(id=sent["message_id"])

    def send_private(self, person: str, data: object) -> None:
        self._call("group.send_private", person=person, payload_b64=to_b64(data))

    def edit(self, message_id: str, fields: Json) -> None:
        self._call("topic.edit", message_id=message_id, fields=fields)

    def request(self, member: str, name: str, data: object) -> Any:
        told = self._call("topic.request", endpoint_id=member, name=name, payload_b64=to_b64(data))
        return from_b64(told["payload_b64"])

    def history(self, limit: int) -> list[Any]:
        return [from_b64(one["payload_b64"]) for one in self._call("topic.history", limit=limit)["messages"]]

    def messages(self, *, past: bool = False) -> Iterator[Any]:
        cursor = self._call("topic.follow", name="past", past=True)["cursor"] if past else self._cursor
        while True:
            while not self._node.entries.get(cursor):
                self._node.read()
            yield SimpleNamespace(data=self._node.entries[cursor].popleft())

    def add(self, data: bytes) -> Json:
        added: Json = self._call("blob.add", data_b64=b64encode(data).decode())
        return added

    def share(self, data: bytes) -> None:
        added = self.add(data)
        self.send({"file": {name: added[name] for name in ("size", "hash", "ticket")}})

    def fetch(self, file: Json) -> bytes:
        return b64decode(self._call("blob.get", ticket=file["ticket"])["data_b64"])


async def done(result: Any) -> Any:
    """Lets one text serve all three hosts."""
    return await result if inspect.isawaitable(result) else result


def at_once(steps: Coroutine[Any, Any, Any]) -> Any:
    try:
        steps.send(None)
    except StopIteration as end:
        return end.value
    raise RuntimeError("a blocking host has awaited something")


async def take(loop: Any) -> Any:
    return await anext(loop, None) if hasattr(loop, "__anext__") else next(loop, None)


class Cases:
    """Each case prepares its size, and returns what is timed."""

    def __init__(self, node: Any, friend: Json) -> None:
        self._node, self._friend = node, friend
        self._group: Any = None
        self._rooms: list[Any] = []
        self._tasks: list[asyncio.Task[Any]] = []
        self._threads = ThreadPoolExecutor(WINDOW)

    async def enter(self) -> None:
        self._group = await done(self._node.join(self._friend["invitation"]))
        await done(self._group.admitted())

    async def _room(self) -> Any:
        name, key = f"room {next(NUMBERS)}", os.urandom(32).hex()
        self._rooms.append(await done(self._node.join(name, key=key, history="forever", state=True)))
        return self._rooms[-1]

    def _wait_in(self, loop: Any) -> None:
        if isinstance(self._node, aio.Kukuri):
            self._tasks.append(asyncio.create_task(take(loop)))
        elif isinstance(self._node, Kukuri):
            self._threads.submit(next, loop, None)

    async def _together(self, calls: Iterable[Operation]) -> None:
        if isinstance(self._node, aio.Kukuri):
            await asyncio.gather(*(call() for call in calls))
        elif isinstance(self._node, Kukuri):
            list(self._threads.map(lambda call: call(), calls))
        else:
            self._node.is_pipelined = True
            for call in calls:
                call()
            self._node.is_pipelined = False
            self._node.wait(0)

    async def _stored(self, size: int) -> Any:
        room = await self._room()
        await self._together(partial(room.send, {"text": TEXT, "n": at}) for at in range(size))
        return room

    async def _unsent(self, size: int) -> Any:
        room = await self._room()
        for _ in range(size):
            await done(room.share(os.urandom(100)))
        return room

    async def _beside_rooms(self, size: int) -> None:
        for _ in range(size):
            self._wait_in((await self._room()).messages())

    async def end(self) -> None:
        while self._rooms:
            await done(self._rooms.pop().leave(discard=True))
        self._tasks.clear()

    async def ping(self, size: int) -> Operation:
        await self._beside_rooms(size)
        return partial(self._node.call, "ping")

    async def send(self, size: int) -> Operation:
        return partial(self._group.send, records(size))

    async def send_beside(self, size: int) -> Operation:
        await self._beside_rooms(size)
        return partial(self._group.send, TEXT)

    async def sends(self, size: int) -> Operation:
        return partial(self._together, [partial(self._group.send, TEXT)] * size)

    async def sends_alone(self, size: int) -> Operation:
        return partial(self._together, [partial((await self._room()).send, TEXT)] * size)

    async def send_private(self, size: int) -> Operation:
        return partial(self._group.send_private, self._friend["person"], records(size))

    async def edit(self, size: int) -> Operation:
        room = await self._stored(size)
        sent = await done(room.send({"text": TEXT}))
        return lambda: room.edit(sent.id, {"text": str(next(NUMBERS))})

    async def hear(self, size: int) -> Operation:
        async def operation() -> None:
            last = os.urandom(8).hex()
            await done(self._group.request(self._friend["id"], "talk", [size, last]))
            while (await take(loop)).data != last:
                pass

        loop = self._group.messages()
        return operation

    async def past(self, size: int) -> Operation:
        async def operation() -> None:
            loop = room.messages(past=True)
            for _ in range(size):
                await take(loop)
            loop.close()

        room = await self._stored(size)
        return operation

    async def history(self, size: int) -> Operation:
        return partial((await self._stored(size)).history, limit=size)

    async def unread(self, size: int) -> Operation:
        operation: Operation = (await self._stored(size)).unread
        return operation

    async def request(self, size: int) -> Operation:
        return partial(self._group.request, self._friend["id"], "echo", records(size))

    async def put(self, size: int) -> Operation:
        return partial((await self._room()).state.set, "key", records(size))

    async def set_beside(self, size: int) -> Operation:
        room = await self._room()
        for at in range(size):
            await take(watch := room.state.watch(prefix=f"{at}/"))
            self._wait_in(watch)
        return partial(room.state.set, "key", TEXT)

    async def sets(self, size: int) -> Operation:
        room = await self._room()
        return partial(self._together, [partial(room.state.set, str(at), TEXT) for at in range(size)])

    async def get(self, size: int) -> Operation:
        await done((await self.put(size))())
        return partial(self._rooms[-1].state.get, "key")

    async def keys(self, size: int) -> Operation:
        await (await self.sets(size))()
        operation: Operation = self._rooms[-1].state.list
        return operation

    async def add(self, size: int) -> Operation:
        room = await self._room()
        return lambda: room.add(os.urandom(1000 * size))

    async def fetch(self, size: int) -> Operation:
        room = await self._room()
        return partial(room.fetch, await done(room.add(os.urandom(1000 * size))))

    async def receipts(self, size: int) -> Operation:
        room = await self._unsent(size)
        return room.synced if isinstance(room, BareRoom) else partial(room.synced, timeout_s=0)

    async def preview(self, size: int) -> Operation:
        operation: Operation = (await self._unsent(size)).preview_leave
        return operation

    async def leave(self, size: int) -> Operation:
        async def operation() -> None:
            await self._room()
            await done(self._rooms.pop().leave(discard=True))

        await self._beside_rooms(size)
        return operation

    async def refuse(self, size: int) -> Operation:
        async def operation() -> None:
            await done(self._node.refuse(self._friend["stranger"]))
            await done(self._node.unrefuse(self._friend["stranger"]))

        await self._beside_rooms(size)
        return operation


async def serve(node: Any, friend: Json, read_line: Callable[[], Any]) -> None:
    cases, operation = Cases(node, friend), None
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
        print(flush=True)


async def serve_async(friend: Json, options: Json) -> None:
    async with aio.Kukuri.open("bench", **options) as node:
        await serve(node, friend, partial(asyncio.to_thread, sys.stdin.readline))


def main(kind: str, given: Json) -> None:
    options = {"data_dir": given["folder"], "config": given["config"], "command": given["command"]}
    logging.getLogger("kukuri").setLevel(logging.ERROR)  # Each leave warns of what it discards.
    if kind == "async":
        asyncio.run(serve_async(given["friend"], options))
    elif kind == "blocking":
        with Kukuri.open("bench", **options) as node:
            at_once(serve(node, given["friend"], sys.stdin.readline))
    else:
        bare = Bare(options.pop("command"))
        bare.call("initialize", api_version=1, **options)
        bare.call("events.subscribe", types=["topic.entry", "state.changed"])
        at_once(serve(bare, given["friend"], sys.stdin.readline))
        bare.close()


if __name__ == "__main__":
    main(sys.argv[1], json.loads(sys.argv[2]))
