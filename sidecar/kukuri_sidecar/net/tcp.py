"""Opens a TCP connection to a host name by racing its addresses (Happy Eyeballs, RFC 8305)."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

import anyio
from anyio.abc import SocketStream

from kukuri_sidecar.net.hosts import resolve_host
from kukuri_sidecar.net.own_line import own_line
from kukuri_sidecar.wire.addr import HostPort, SocketAddr

HEAD_START_S = 0.25  # delay before the next address is tried (RFC 8305 section 5)


async def connect_tcp(
    host: HostPort, allows: Callable[[str], bool] | None = None, timeout_s: float | None = None
) -> SocketStream:
    """Connect to ``host`` by racing its IP addresses (Happy Eyeballs).

    ``timeout_s`` begins once the name is resolved, which has a time limit of its own.

    If no address answers promptly, we try the first address again, because TCP takes 1 s to retransmit a lost
    SYN. Raises OSError if the name does not resolve, ``allows`` refuses all its IPs, or all attempts fail.
    """
    addresses = await resolve_host(host)
    if addresses and allows:
        addresses = tuple(address for address in addresses if allows(address.host))
        if not addresses:
            raise OSError(None, f"{host.host} leads into a private network, and only a stranger has named it")
    with own_line().fail_after(timeout_s or inf):
        return await _race(host, addresses)


async def _race(host: HostPort, addresses: tuple[SocketAddr, ...]) -> SocketStream:
    connected: list[SocketStream] = []
    errors = [OSError(None, f"{host.host} has no address")]

    async def connect(address: SocketAddr, failed: anyio.Event) -> None:
        began_at = anyio.current_time()
        try:
            stream = await anyio.connect_tcp(*address)
        except OSError as exc:
            errors.append(exc)
            failed.set()
            return
        if not connected:
            own_line().observe(anyio.current_time() - began_at)
        connected.append(stream)
        tasks.cancel_scope.cancel()

    try:
        async with anyio.create_task_group() as tasks:
            failures = {address: anyio.Event() for address in addresses}
            for address in (*addresses, *addresses[:1]):
                failed = failures[address]
                if not failed.is_set():
                    tasks.start_soon(connect, address, failed)
                    with anyio.move_on_after(HEAD_START_S):
                        await failed.wait()
        if not connected:
            raise errors[-1]
        return connected.pop(0)
    finally:
        for unused in connected:
            with anyio.CancelScope(shield=True):
                await unused.aclose()
