"""What the end-to-end tests share: several nodes at once, refusals, reads repeated until they are true."""

import base64
import secrets
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from typing import Any

import anyio

from kukuri_sidecar.rpc.schema.document import error_kinds
from peers.sidecar import DEADLINE_S, Json, RpcError, Sidecar, sidecar
from sim.town.loop import OUTSIDE, RUNNING

POLL_S = 0.02  # reads have no side effects ; used only where no event tells
DOCUMENTED = {error.kind: (error.code, error.retryable) for error in error_kinds()}


@asynccontextmanager
async def nodes(count: int, **options: Any) -> AsyncIterator[list[Sidecar]]:
    """Start ephemeral nodes on loopback side by side, all events subscribed."""
    async with AsyncExitStack() as stack:
        hosts = [await stack.enter_async_context(sidecar()) for _ in range(count)]
        async with anyio.create_task_group() as tasks:
            for host in hosts:
                tasks.start_soon(partial(host.initialize, **options))
        yield hosts


async def refused(host: Sidecar, kind: str, method: str, /, **params: Any) -> Json:
    """Expect the error `kind`; return its details."""
    return await refusal(host, kind, await host.send(method, **params))


async def refusal(host: Sidecar, kind: str, request_id: int | None) -> Json:
    """The same for a request under way; code and `retryable` must be the documented ones."""
    try:
        answer = await host.answer(request_id)
    except RpcError as exc:
        error = exc
    else:  # `pytest.raises` would end the loop that the other tests of the module need
        raise AssertionError(f"no {kind}, but {answer}")
    assert error.kind == kind, error
    assert (error.code, error.is_retryable) == DOCUMENTED[kind]
    return error.details


async def until(read: Callable[[], Awaitable[Any]], what: str, timeout_s: float = DEADLINE_S) -> Any:
    """Call `read` until it returns something true; return that."""
    found = None
    with anyio.move_on_after(timeout_s):
        while not (found := await read()):  # noqa: ASYNC110 - the event would have to cross a pipe
            await anyio.sleep(POLL_S)
    assert found, f"no {what} within {timeout_s} s"
    return found


async def topic_info(host: Sidecar, topic_id: str) -> Json:
    """The row of one topic."""
    (row,) = (await host.call("topic.list", topic_ids=[topic_id]))["topics"]
    return row


async def peer_info(host: Sidecar, endpoint_id: str) -> Json | None:
    """The row of one peer, None when it is not listed."""
    rows = (await host.call("peer.list", endpoint_id=endpoint_id))["peers"]
    return rows[0] if rows else None


async def close_stdin(host: Sidecar) -> int:
    """Hang up as a host does; return the exit code."""
    assert host.process.stdin is not None
    await host.process.stdin.aclose()
    return await ended(host)


async def ended(host: Sidecar) -> int:
    """Wait for the end of the process; return the exit code."""
    with anyio.fail_after(DEADLINE_S):
        return await host.process.wait()


@contextmanager
def black_hole() -> Iterator[str]:
    """Give an address that swallows every packet."""
    if RUNNING.get() is not OUTSIDE:  # In the town every port does, and none below 20,000 is given out.
        yield f"127.0.0.1:{1024 + secrets.randbelow(18_000)}"
        return
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as hole:
        hole.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{hole.getsockname()[1]}"


def new_topic() -> str:
    return secrets.token_hex(32)


async def meet(topic_id: str, dialer: Sidecar, listener: Sidecar, **options: Any) -> None:
    """Join both, the dialer with the listener's address, until each has seen the other."""
    await listener.join(topic_id, **options)
    await dialer.join(topic_id, listener.address, **options)
    await are_neighbors(topic_id, dialer, listener)


async def are_neighbors(topic_id: str, *pair: Sidecar, timeout_s: float = DEADLINE_S) -> None:
    for one, other in (pair, pair[::-1]):
        await one.wait("topic.neighbor_up", timeout_s, topic_id=topic_id, endpoint_id=other.endpoint_id)


async def health_of(host, component, *states, timeout_s=DEADLINE_S):
    """Wait until the component is in one of the states; return its row."""

    async def read():
        row = (await host.call("health.get"))["components"][component]
        await anyio.sleep(0 if row["state"] in states else 0.2)
        return row if row["state"] in states else None

    return await until(read, f"{component} in {states}", timeout_s)


async def ticket_of(host, **options):
    return (await host.call("node.ticket", **options))["ticket"]


async def exchange(topic_id, one, other, count, size=256):
    """Let each publish ``count`` messages, and check that the other hears all of them in order."""
    for sender, receiver in ((one, other), (other, one)):
        before = len(receiver.messages(topic_id))
        said = [f"{sender.endpoint_id[:8]} {n} ".encode().ljust(size, b".") for n in range(count)]
        for start in range(0, count, 50):
            await sender.publish_batch(topic_id, said[start : start + 50], if_busy="wait")
        assert (await receiver.wait_messages(topic_id, before + count))[before:] == said


async def join(host, **params):
    return (await host.call("topic.join", **params))["topic_id"]


def holds(folder, *secrets_):
    """Return the files that hold one of the secrets, raw or in a common encoding."""
    forms = [form for one in secrets_ for form in (one, one.hex().encode(), base64.b64encode(one)[:-4])]
    return [
        path.name
        for path in folder.rglob("*")
        if path.is_file() and any(map(path.read_bytes().__contains__, forms))
    ]
